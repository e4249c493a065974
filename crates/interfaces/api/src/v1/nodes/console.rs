//! `/v1/nodes/{node}/states/console`, and the paths below it, which Ironic does not have: they read
//! the console's output, search that output, and send keystrokes.

use crate::audit::KEYSTROKES;
use crate::cluster::{Cluster, Handle, node_tenancy};
use crate::http::call::Call;
use crate::http::error::ApiError;
use crate::http::out::time;
use crate::http::reply::Reply;
use baton_model::console::is_enabled;
use baton_model::driver::console::ConsoleTarget;
use baton_model::hardware::ConsoleInterface::{Fake, Graphical, Ipmi, NoConsole, Ssh, Unset};
use baton_model::hardware::check_enabled;
use baton_model::node::boot::unsupported;
use baton_model::node::edit::{NodeEdit, Refused};
use baton_model::node::record::NodeRecord;
use baton_model::port::console::{ConsoleRequest, ConsoleResponse, Cursor, KEYS_MAX};
use baton_model::port::node::{NodeRequest, NodeResponse};
use serde_json::{Value, json};

async fn console_request(
    cluster: &Cluster,
    call: &Call,
    node: &NodeRecord,
    request: ConsoleRequest,
) -> Result<ConsoleResponse, ApiError> {
    if !is_enabled(node) {
        return Err(Refused::no_console(node.id).into());
    }
    if node.interfaces.console == Graphical
        && !matches!(request, ConsoleRequest::Url | ConsoleRequest::Viewer)
    {
        return Err(ApiError::bad(
            "The console of this node is graphical; see `baremetal node console show`.",
        ));
    }
    let response = cluster
        .request(call, node, NodeRequest::Console(request))
        .await?;
    // Looks up the node and checks the caller's access again, because the node may have passed to
    // another tenant while the request waited.
    match (response, cluster.node(call).await?.id == node.id) {
        (NodeResponse::Console(response), true) => Ok(response),
        (_, false) => Err(Refused::no_such_node(call.segment(0)).into()),
        _ => Err(ApiError::unexpected_reply()),
    }
}

fn location(call: &Call) -> String {
    format!("{}/v1/nodes/{}/states/console", call.base, call.segment(0))
}

fn cursor(text: &str) -> Result<Cursor, ApiError> {
    let parts = text.split_once('-');
    let cursor = parts.and_then(|(stream, position)| {
        Some(Cursor {
            stream: stream.parse().ok()?,
            position: position.parse().ok()?,
        })
    });
    cursor
        .ok_or_else(|| ApiError::bad("Invalid cursor: use that of the last output of the console."))
}

/// `console_info` of a graphical console.
async fn graphical(cluster: &Cluster, call: &Call, node: &NodeRecord) -> Result<Value, ApiError> {
    // The link and the error messages contain the BMC's address, so they need the permission to see
    // `driver_info`.
    const RULE: &str = "baremetal:node:get:driver_info";
    let viewer = match call.access.check_also(RULE, || node_tenancy(node)) {
        Ok(_) => match console_request(cluster, call, node, ConsoleRequest::Viewer).await? {
            ConsoleResponse::Viewer(viewer) => viewer,
            _ => return Err(ApiError::unexpected_reply()),
        },
        Err(_) => Err(format!("The link requires the permission {RULE}.")),
    };
    let (link, problem) = (viewer.as_ref().ok(), viewer.as_ref().err());
    let response = console_request(cluster, call, node, ConsoleRequest::Url).await?;
    Ok(match response {
        ConsoleResponse::Url(Some(port)) => {
            json!({"type": "vnc", "url": link, "problem": problem, "vnc": port})
        }
        _ => json!({"type": "link", "url": link, "problem": problem}),
    })
}

/// Returns the node with `vnc_host` and `vnc_port` in its `driver_internal_info`, where Nova
/// expects them. The two values are not stored: after another conductor has taken over the node, a
/// stored TCP port could lead to the console of another machine.
pub(super) async fn with_vnc_port(
    cluster: &Cluster,
    call: &Call,
    node: &NodeRecord,
) -> Option<NodeRecord> {
    let action = "baremetal:node:get_console";
    if node.interfaces.console != Graphical
        || !node.driver_info.to_map().contains_key("redfish_vnc_port")
        || !call.access.allows(action, || node_tenancy(node))
    {
        return None;
    }
    let Ok(ConsoleResponse::Url(Some(url))) =
        console_request(cluster, call, node, ConsoleRequest::Url).await
    else {
        return None;
    };
    let (host, port) = url.strip_prefix("tcp://")?.rsplit_once(':')?;
    let mut info = node.driver_internal_info.to_map();
    info.insert("vnc_host".into(), host.trim_matches(['[', ']']).into());
    info.insert("vnc_port".into(), port.parse::<u16>().ok()?.into());
    Some(NodeRecord {
        driver_internal_info: info.into(),
        ..node.clone()
    })
}

/// `GET …/states/console`.
pub(crate) async fn show(cluster: Handle, call: Call) -> Result<Reply, ApiError> {
    call.query.only(&[])?;
    let node = cluster.node(&call).await?;
    let info = match node.interfaces.console {
        Unset | NoConsole if node.console_enabled => {
            return Err(unsupported(&node, "console").into());
        }
        Fake if node.console_enabled => json!({}),
        Ipmi | Ssh if node.console_enabled => {
            match console_request(&cluster, &call, &node, ConsoleRequest::Url).await? {
                ConsoleResponse::Url(Some(url)) => json!({"type": "socat", "url": url}),
                // There is no `socat` URL. For any other type, Nova reports to its user that there
                // is no serial console.
                _ => json!({"type": "baton", "url": location(&call) + "/output"}),
            }
        }
        Graphical if node.console_enabled => graphical(&cluster, &call, &node).await?,
        _ => Value::Null,
    };
    Ok(Reply::of(
        &json!({"console_enabled": node.console_enabled, "console_info": info}),
    ))
}

/// `PUT …/states/console`.
pub(crate) async fn set(cluster: Handle, call: Call) -> Result<Reply, ApiError> {
    let enabled = call.arguments(&["enabled"])?.needed_flag("enabled")?;
    cluster
        .edit(&call, |node| {
            match node.interfaces.console {
                Ipmi | Ssh | Graphical if enabled => {
                    check_enabled(node, &cluster.options().enabled)?;
                    ConsoleTarget::parse(node, &node.interfaces.console)
                        .map_err(|error| ApiError::bad(error.to_string()))?;
                }
                Ipmi | Ssh | Graphical | Fake => {}
                // Disabling is always allowed, because the node's console interface can have been
                // changed while the console was enabled.
                _ if node.console_enabled && !enabled => {}
                _ => return Err(unsupported(node, "console").into()),
            }
            let changes = node.console_enabled != enabled;
            let edit = changes.then_some(NodeEdit::ConsoleEnabled(enabled));
            Ok(Vec::from_iter(edit))
        })
        .await?;
    Ok(Reply::accepted(Some(&location(&call))))
}

/// `GET …/states/console/output`.
pub(crate) async fn output(cluster: Handle, call: Call) -> Result<Reply, ApiError> {
    let node = cluster.node(&call).await?;
    call.query.only(&["cursor"])?;
    let after = call.query.get("cursor").map(cursor).transpose()?;
    let ConsoleResponse::Read {
        text,
        cursor,
        mut problem,
    } = console_request(&cluster, &call, &node, ConsoleRequest::Read(after)).await?
    else {
        return Err(ApiError::unexpected_reply());
    };
    // The error text is replaced for callers without this permission, because it contains the BMC's
    // address and user name.
    let action = "baremetal:node:get:last_error";
    if problem.is_some() && !call.access.allows(action, || node_tenancy(&node)) {
        problem = Some("no session with the BMC".to_owned());
    }
    Ok(Reply::of(&json!({
        "text": text, "cursor": format!("{}-{}", cursor.stream, cursor.position), "problem": problem,
        "restarted": after.is_some_and(|after| after.stream != cursor.stream),
    })))
}

/// `GET …/states/console/history`.
pub(crate) async fn history(cluster: Handle, call: Call) -> Result<Reply, ApiError> {
    let node = cluster.node(&call).await?;
    call.query.only(&["search"])?;
    let search = ConsoleRequest::Search(call.query.get("search").unwrap_or_default().to_owned());
    let ConsoleResponse::Search(lines) = console_request(&cluster, &call, &node, search).await?
    else {
        return Err(ApiError::unexpected_reply());
    };
    let lines = lines
        .iter()
        .map(|(at, text)| json!({"at": time(*at), "text": text}));
    Ok(Reply::of(&json!({"lines": lines.collect::<Value>()})))
}

/// `POST …/states/console/input`.
pub(crate) async fn input(cluster: Handle, call: Call) -> Result<Reply, ApiError> {
    let node = cluster.node(&call).await?;
    call.query.only(&[])?;
    let arguments = call.arguments(&["cursor", KEYSTROKES])?;
    let stream = cursor(arguments.text("cursor")?)?.stream;
    let keys = arguments
        .get(KEYSTROKES)
        .and_then(Value::as_str)
        .filter(|keys| keys.len() <= KEYS_MAX);
    let text = || format!("{KEYSTROKES} must be a string of at most {KEYS_MAX} bytes.");
    let keys = keys.ok_or_else(|| ApiError::bad(text()))?.into();
    let request = ConsoleRequest::Type { stream, keys };
    console_request(&cluster, &call, &node, request).await?;
    Ok(Reply::accepted(None))
}
