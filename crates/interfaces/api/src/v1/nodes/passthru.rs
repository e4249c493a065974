//! `/v1/nodes/{node}/vendor_passthru`: the methods that are specific to a vendor interface.
//! Sources: Ironic `ipmitool.py` `VendorPassthru`, `redfish/vendor.py`, `fake.py`.

use crate::cluster::{Cluster, Handle};
use crate::http::call::Call;
use crate::http::error::ApiError;
use crate::http::query::parse_object;
use crate::http::reply::Reply;
use axum::http::Method;
use baton_model::hardware::VendorInterface::{self, Fake, Ipmitool, Redfish};
use baton_model::json::Json;
use baton_model::machine::{self, BmcCommand, CallResponse};
use baton_model::node::record::NodeRecord;
use baton_model::url::Url;
use serde_json::{Map, Value, json};

/// A method of a vendor interface.
struct VendorMethod {
    /// The vendor interface that has this method.
    interface: VendorInterface,
    name: &'static str,
    verb: Method,
    /// Whether the response is sent before the method has finished.
    is_async: bool,
    exclusive: bool,
    description: &'static str,
}

const FAKE: &str = "A method of the fake vendor interface; it needs the argument bar.";

const fn vendor_method(
    interface: VendorInterface,
    name: &'static str,
    verb: Method,
    is_async: bool,
    description: &'static str,
) -> VendorMethod {
    VendorMethod {
        interface,
        name,
        verb,
        is_async,
        exclusive: true,
        description,
    }
}

static METHODS: [VendorMethod; 11] = [
    VendorMethod {
        interface: Fake,
        name: "fourth_method_shared_lock",
        verb: Method::POST,
        is_async: true,
        exclusive: false,
        description: FAKE,
    },
    vendor_method(Fake, "log_passthrough", Method::POST, true, FAKE),
    vendor_method(Fake, "second_method", Method::POST, true, FAKE),
    vendor_method(Fake, "third_method_sync", Method::POST, false, FAKE),
    vendor_method(
        Ipmitool,
        "bmc_reset",
        Method::POST,
        true,
        "Restarts the BMC. Argument: warm (true or false, default: true).",
    ),
    vendor_method(
        Ipmitool,
        "send_raw",
        Method::POST,
        true,
        "Sends a raw IPMI command. Argument: raw_bytes (network function, command and data, such as 0x00 0x01).",
    ),
    vendor_method(
        Redfish,
        "create_subscription",
        Method::POST,
        false,
        "Creates an event subscription. Arguments: Destination (a URL), Protocol, Context, EventTypes, HttpHeaders.",
    ),
    vendor_method(
        Redfish,
        "delete_subscription",
        Method::DELETE,
        false,
        "Deletes an event subscription. Argument: id.",
    ),
    vendor_method(
        Redfish,
        "eject_vmedia",
        Method::POST,
        true,
        "Ejects virtual media. Argument: boot_device (cd, dvd, usb or floppy; default: all).",
    ),
    vendor_method(
        Redfish,
        "get_all_subscriptions",
        Method::GET,
        false,
        "Lists the event subscriptions.",
    ),
    vendor_method(
        Redfish,
        "get_subscription",
        Method::GET,
        false,
        "Shows an event subscription. Argument: id.",
    ),
];

fn methods_of(node: &NodeRecord) -> impl Iterator<Item = &'static VendorMethod> {
    METHODS
        .iter()
        .filter(move |method| method.interface == node.interfaces.vendor)
}

/// `GET …/vendor_passthru/methods`.
pub(crate) async fn methods(cluster: Handle, call: Call) -> Result<Reply, ApiError> {
    let node = cluster.node(&call).await?;
    let mut methods = Map::new();
    for method in methods_of(&node) {
        let shown = json!({
            "http_methods": [method.verb.as_str()],
            "async": method.is_async,
            "description": method.description,
            "attach": false,
            "require_exclusive_lock": method.exclusive,
        });
        methods.insert(method.name.to_owned(), shown);
    }
    Ok(Reply::of(&methods))
}

/// The vendor method that the path or else the query names.
pub(crate) fn method_name(call: &Call) -> &str {
    match call.segment(1) {
        "" => call.query.get("method").unwrap_or("None"),
        name => name,
    }
}

/// Merges the arguments in the body with the query parameters. Clients use query parameters for GET
/// and DELETE, which have no body.
fn arguments(call: &Call) -> Result<Map<String, Value>, ApiError> {
    let mut all: Map<String, Value> = call
        .query
        .without(&["method"])
        .map(|(key, value)| (key.clone(), Value::from(value.as_str())))
        .collect();
    all.extend(parse_object(&call.body)?);
    Ok(all)
}

/// Handles a vendor passthru call with any HTTP method.
pub(crate) async fn call(cluster: Handle, call: Call) -> Result<Reply, ApiError> {
    let node = cluster.node(&call).await?;
    let name = method_name(&call);
    let method = methods_of(&node)
        .find(|method| method.name == name)
        .ok_or_else(|| ApiError::bad(format!("No handler for method {name}")))?;
    if call.method != method.verb {
        return Err(ApiError::bad(format!(
            "The method {name} does not support HTTP {}",
            call.method
        )));
    }
    let given = arguments(&call)?;
    let passthru = PassthruCall {
        cluster: &cluster,
        call: &call,
        node: &node,
        is_async: method.is_async,
    };
    match (&method.interface, method.name) {
        (Fake, _) => fake(method, &given),
        (_, "get_all_subscriptions") => passthru.subscriptions().await?.collection(),
        (_, "get_subscription") => passthru.subscription(id_of(&given)?).await,
        (_, "create_subscription") => passthru.subscribe(subscription(given)?).await,
        (_, "delete_subscription") => {
            let id = id_of(&given)?.into();
            passthru.execute(BmcCommand::Unsubscribe(id)).await
        }
        (_, "eject_vmedia") => {
            let device = media(&given)?;
            passthru.execute(BmcCommand::EjectMedia(device)).await
        }
        (_, "send_raw") => passthru.execute(BmcCommand::SendRaw(raw(&given)?)).await,
        (_, "bmc_reset") => {
            let warm = is_warm_reset(&given)?;
            passthru.execute(BmcCommand::ResetBmc { warm }).await
        }
        (_, _) => Err(ApiError::internal(
            "Internal error: the method has no handler.",
        )),
    }
}

// --- Arguments -----------------------------------------------------------------------------------

fn fake(method: &VendorMethod, given: &Map<String, Value>) -> Result<Reply, ApiError> {
    let Some(bar) = given.get("bar") else {
        return Err(ApiError::bad(format!(
            "Parameter 'bar' not passed to method '{}'.",
            method.name
        )));
    };
    Ok(if method.is_async {
        Reply::accepted(None)
    } else {
        Reply::of(&json!(bar == "meow"))
    })
}

/// Refuses arguments that are not in `known`.
fn only(given: &Map<String, Value>, known: &[&str]) -> Result<(), ApiError> {
    match given.keys().find(|key| !known.contains(&key.as_str())) {
        None => Ok(()),
        Some(key) => Err(ApiError::bad(format!(
            "The method takes no argument {key}; it takes {}",
            known.join(", ")
        ))),
    }
}

fn id_of(given: &Map<String, Value>) -> Result<&str, ApiError> {
    only(given, &["id"])?;
    let id = given.get("id").and_then(Value::as_str);
    id.filter(|id| !id.is_empty())
        .ok_or_else(|| ApiError::bad("id can't be None"))
}

fn raw(given: &Map<String, Value>) -> Result<Box<str>, ApiError> {
    only(given, &["raw_bytes"])?;
    let missing = || ApiError::bad("Parameter raw_bytes (string of bytes) was not specified.");
    let bytes = given.get("raw_bytes").and_then(Value::as_str);
    let bytes = bytes
        .filter(|bytes| !bytes.trim().is_empty())
        .ok_or_else(missing)?;
    let is_byte = |word: &str| match word.strip_prefix("0x").or_else(|| word.strip_prefix("0X")) {
        Some(digits) => u8::from_str_radix(digits, 16).is_ok(),
        None => word.parse::<u8>().is_ok(),
    };
    if let Some(odd) = bytes.split_whitespace().find(|word| !is_byte(word)) {
        return Err(ApiError::bad(format!(
            "raw_bytes: '{odd}' is not a byte; write 0 to 255 or 0x00 to 0xff"
        )));
    }
    Ok(bytes.into())
}

fn is_warm_reset(given: &Map<String, Value>) -> Result<bool, ApiError> {
    only(given, &["warm"])?;
    match given.get("warm") {
        None | Some(Value::Null) => Ok(true),
        Some(Value::Bool(warm)) => Ok(*warm),
        Some(Value::String(word)) if word.eq_ignore_ascii_case("true") => Ok(true),
        Some(Value::String(word)) if word.eq_ignore_ascii_case("false") => Ok(false),
        Some(other) => Err(ApiError::bad(format!("warm is true or false, not {other}"))),
    }
}

fn media(given: &Map<String, Value>) -> Result<Option<Box<str>>, ApiError> {
    only(given, &["boot_device"])?;
    match given.get("boot_device") {
        None | Some(Value::Null) => Ok(None),
        Some(Value::String(word)) if ["cd", "dvd", "usb", "floppy"].contains(&word.as_str()) => {
            Ok(Some(word.as_str().into()))
        }
        Some(other) => Err(ApiError::bad(format!(
            "Boot device {other} is not a valid value; it is cd, dvd, usb or floppy"
        ))),
    }
}

/// Builds the Redfish body of a new subscription, with Ironic's defaults.
fn subscription(mut given: Map<String, Value>) -> Result<Map<String, Value>, ApiError> {
    only(
        &given,
        &[
            "Destination",
            "Protocol",
            "Context",
            "EventTypes",
            "HttpHeaders",
        ],
    )?;
    let url = given.get("Destination").and_then(Value::as_str);
    let is_url = url.map(Url::split).is_some_and(|url| {
        url.scheme().is_some_and(|scheme| !scheme.is_empty()) && !url.host.is_empty()
    });
    if !is_url {
        let shown = given.get("Destination").cloned().unwrap_or_default();
        return Err(ApiError::bad(format!(
            "Destination {shown} is not a valid URI"
        )));
    }
    for (key, default) in [
        ("Protocol", json!("Redfish")),
        ("Context", json!("")),
        ("EventTypes", json!(["Alert"])),
    ] {
        given.entry(key).or_insert(default);
    }
    for key in ["Protocol", "Context"] {
        if !given.get(key).is_some_and(Value::is_string) {
            return Err(ApiError::bad(format!("{key} is not a string")));
        }
    }
    for key in ["EventTypes", "HttpHeaders"] {
        if !given.get(key).is_none_or(Value::is_array) {
            return Err(ApiError::bad(format!("{key} is not a list")));
        }
    }
    Ok(given)
}

// --- Work ----------------------------------------------------------------------------------------

/// One passthru call of one node.
struct PassthruCall<'a> {
    cluster: &'a Cluster,
    call: &'a Call,
    node: &'a NodeRecord,
    /// See [`VendorMethod::is_async`].
    is_async: bool,
}

/// The Redfish event subscriptions of a BMC.
struct Subscriptions(Map<String, Value>);

impl Subscriptions {
    fn by_id(&self) -> Option<&Map<String, Value>> {
        self.0.get("by_id")?.as_object()
    }

    fn collection(&self) -> Result<Reply, ApiError> {
        let found = self.0.get("collection").and_then(Value::as_object);
        found.map(Reply::of).ok_or_else(ApiError::unexpected_reply)
    }
}

impl PassthruCall<'_> {
    async fn execute(&self, command: BmcCommand) -> Result<Reply, ApiError> {
        self.cluster.send(self.call, self.node, command).await?;
        Ok(if self.is_async {
            Reply::accepted(None)
        } else {
            Reply::done(None)
        })
    }

    async fn subscriptions(&self) -> Result<Subscriptions, ApiError> {
        let bmc_call = machine::Call::ReadSubscriptions;
        match self
            .cluster
            .query_bmc(self.call, self.node, bmc_call)
            .await?
        {
            CallResponse::Subscriptions(all) => Ok(Subscriptions(all.to_map())),
            _ => Err(ApiError::unexpected_reply()),
        }
    }

    async fn subscription(&self, id: &str) -> Result<Reply, ApiError> {
        let all = self.subscriptions().await?;
        let found = all.by_id().and_then(|all| all.get(id));
        let found = found.and_then(Value::as_object);
        found.map(Reply::of).ok_or_else(|| {
            ApiError::not_found(format!(
                "Subscription {id} of node {} could not be found.",
                self.node.id
            ))
        })
    }

    /// Creates an event subscription. The response is the subscription in the BMC's list that was
    /// not there before and has the requested `Destination`.
    async fn subscribe(&self, request: Map<String, Value>) -> Result<Reply, ApiError> {
        let before = self.subscriptions().await?;
        let destination = request.get("Destination").cloned();
        self.execute(BmcCommand::Subscribe(Json::from_map(&request)))
            .await?;
        let after = self.subscriptions().await?;
        let is_new = |id: &str| before.by_id().is_none_or(|all| !all.contains_key(id));
        let made = after
            .by_id()
            .into_iter()
            .flatten()
            .find(|(id, one)| is_new(id) && one.get("Destination") == destination.as_ref())
            .and_then(|(_, one)| one.as_object());
        made.map(Reply::of).ok_or_else(|| {
            ApiError::internal("The BMC accepted the subscription but does not list it yet.")
        })
    }
}
