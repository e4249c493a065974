//! `PUT /v1/nodes/{node}/states/provision`: validates each provision verb, and forwards it to the
//! node's conductor.

mod arguments;
mod chooser;

pub(crate) use arguments::check_step_list;
pub(crate) use chooser::check_allowed;

use super::states_location;
use crate::cluster::{Cluster, Handle};
use crate::http::call::Call;
use crate::http::error::ApiError;
use crate::http::ident::random_uuid;
use crate::http::query::{Arguments, flag_of};
use crate::http::reply::Reply;
use crate::resource::item::Item as _;
use crate::v1::object::ObjectItem;
use crate::v1::runbooks::RUNBOOKS;
use arguments::check_arguments;
use baton_config::sections::LesseeSource;
use baton_model::authority::authors::record_inspection_author;
use baton_model::boot_report::check_port;
use baton_model::env::Entropy;
use baton_model::hardware::check_instance_traits;
use baton_model::json::Json;
use baton_model::node::edit::Refused;
use baton_model::node::provision::{ProvisionState, Verb};
use baton_model::node::ramdisk::HASHED_PASSWORD;
use baton_model::node::record::NodeRecord;
use baton_model::node::steps::{DISABLE_RAMDISK, LESSEE};
use baton_model::object::{Kind, runbook, volume};
use baton_model::port::node::NodeRequest;
use chooser::{StepSource, check_children, check_choice};
use serde_json::{Map, Value};
use sha_crypt::{PasswordHasher as _, ShaCrypt};

/// Every argument of the endpoint.
const KNOWN: [&str; 8] = [
    "target",
    "configdrive",
    "clean_steps",
    "service_steps",
    "deploy_steps",
    "rescue_password",
    "disable_ramdisk",
    "runbook",
];

/// Handles `PUT …/states/provision`.
pub(crate) async fn set(cluster: Handle, mut call: Call) -> Result<Reply, ApiError> {
    if call.is_body_deferred() {
        // The body is large and can contain a config drive. It is read into memory only after
        // checking that the caller is allowed to provision this node.
        cluster.node(&call).await?;
        call.read_body().await?;
    }
    let mut arguments = call.arguments(&KNOWN)?;
    let Some(Value::String(word)) = arguments.take("target") else {
        return Err(ApiError::missing("target"));
    };
    change(&cluster, &call, &word, arguments).await?;
    Ok(Reply::accepted(Some(&states_location(&call))))
}

/// Has the node's conductor begin a verb. `word` is the verb as the caller wrote it.
pub(crate) async fn change(
    cluster: &Cluster,
    call: &Call,
    word: &str,
    arguments: Arguments,
) -> Result<(), ApiError> {
    let mut node = cluster.node(call).await?;
    check_choice(call, &node, &arguments)?;
    let verb = Verb::parse_target(word).ok_or_else(|| illegal(&node, word))?;
    call.require_version(since(verb, word))?;
    let deadline = cluster.lock_deadline();
    while let Err(error) = check_move(call, &node, verb, word) {
        if node.lock_against_edits(cluster.state().level()).is_none() {
            return Err(error);
        }
        // The verb might become valid when the running operation ends or starts to wait for the
        // machine, so wait for that. If the deadline passes first, the error says that the node is
        // locked.
        cluster.until_moved(&node, deadline).await?;
        node = cluster.node(call).await?;
    }
    check_arguments(call, verb, &arguments)?;
    if let Some(drive) = arguments.get("configdrive") {
        let checked = cluster.drives.check(drive.clone()).await;
        checked.map_err(|reason| ApiError::bad(reason.into_string()))?;
    }
    if matches!(verb, Verb::Deploy | Verb::Rebuild) {
        check_instance_traits(&node).map_err(ApiError::bad)?;
        volume::check(&cluster.state(), &node, cluster.options().provided)
            .map_err(ApiError::bad)?;
    }
    let mut arguments = arguments.into_map();
    let chooser = expand(cluster, call, &node, verb, &mut arguments)?;
    check_allowed(&cluster.options(), &arguments)?;
    check_children(cluster, call, &node, &arguments, chooser)?;
    if let Some(Value::String(password)) = arguments.remove("rescue_password") {
        let hash = hash(&password, &*cluster.env.entropy)?;
        arguments.insert(HASHED_PASSWORD.to_owned(), hash.into());
    }
    if let Some(drive) = arguments.get_mut("configdrive") {
        let kept = cluster.drives.keep(node.clone(), drive.take()).await;
        *drive = kept.map_err(|reason| {
            ApiError::unavailable(format!("The config drive could not be stored: {reason}"), 1)
        })?;
    }
    if verb == Verb::Inspect {
        let is_by_project = call.access.is_limited();
        let note = |node: &NodeRecord| {
            let edit = record_inspection_author(node, is_by_project);
            Ok(Vec::from_iter(edit))
        };
        cluster.edit(call, note).await?;
    }
    let work = NodeRequest::Provision {
        verb,
        arguments: Json::from_map(&arguments),
    };
    cluster.work(call, &node, work).await
}

/// Hashes a rescue password for the machine. baton never stores the password itself.
fn hash(password: &str, entropy: &dyn Entropy) -> Result<String, ApiError> {
    // The length is limited because the hashing time grows with the square of the password's
    // length.
    const BYTES_MAX: usize = 255;
    let refuse = || {
        ApiError::bad(format!(
            "rescue_password must not have more than {BYTES_MAX} bytes"
        ))
    };
    if password.len() > BYTES_MAX {
        return Err(refuse());
    }
    // crypt(3) uses 16 characters of salt, which encode 12 bytes.
    let random = random_uuid(entropy);
    let salt = &random.as_bytes()[..12];
    let hash = ShaCrypt::SHA512.hash_password_with_salt(password.as_bytes(), salt);
    hash.map(|hash| hash.to_string()).map_err(|_| refuse())
}

/// Expands runbooks and deploy templates to steps in `arguments`, and returns who chose the steps.
fn expand(
    cluster: &Cluster,
    call: &Call,
    node: &NodeRecord,
    verb: Verb,
    arguments: &mut Map<String, Value>,
) -> Result<StepSource, ApiError> {
    let mut chooser = StepSource::Caller;
    if let Some(Value::String(ident)) = arguments.remove("runbook") {
        let found = ObjectItem::find_visible(&cluster.state(), &RUNBOOKS.source, call, &ident)?;
        let use_it = "baremetal:runbook:use";
        let of_runbook = || ObjectItem::ownership(&cluster.state(), found.record());
        call.access.check_also(use_it, of_runbook)?;
        let body = found.fields();
        if !runbook::suits(found.record(), node) {
            return Err(ApiError::bad(format!(
                "Runbook {ident} has not been approved for use on node {}: the node has neither the runbook's name nor one \
                 of its traits among its own traits.",
                node.id
            )));
        }
        let steps = runbook::steps_to_run(found.record());
        let is_of_operators = body.get("owner").is_none_or(Value::is_null)
            || body.get("public") == Some(&Value::Bool(true));
        chooser = if is_of_operators {
            StepSource::Operators
        } else {
            StepSource::Project
        };
        chooser.check(call, node, None, &steps)?;
        let key = if verb == Verb::Clean {
            "clean_steps"
        } else {
            "service_steps"
        };
        arguments.insert(key.to_owned(), Value::Array(steps));
        if body.get(DISABLE_RAMDISK) == Some(&Value::Bool(true)) {
            arguments.insert(DISABLE_RAMDISK.to_owned(), true.into());
        }
    }
    if verb == Verb::Clean {
        let given = arguments.get(DISABLE_RAMDISK);
        let is_given = given.is_some_and(|value| flag_of(DISABLE_RAMDISK, value) == Ok(true));
        let cannot_boot = check_port(&cluster.state(), node).is_err();
        arguments.remove(DISABLE_RAMDISK);
        arguments
            .extend((is_given || cannot_boot).then(|| (DISABLE_RAMDISK.to_owned(), true.into())));
    }
    if matches!(verb, Verb::Deploy | Verb::Rebuild) {
        let info = node.instance_info.summary_map();
        let lessee = match cluster.options().lessee_source {
            // Nova writes `project_id` to `instance_info`.
            LesseeSource::Instance => info.get("project_id").and_then(Value::as_str),
            LesseeSource::Request => call.access.project_of_caller(),
            LesseeSource::None => None,
        };
        if let Some(lessee) = lessee {
            arguments.insert(LESSEE.to_owned(), lessee.into());
        }
        let traits = info.get("traits").and_then(Value::as_array);
        let state = cluster.state();
        let steps: Vec<Value> = traits
            .into_iter()
            .flatten()
            .filter_map(Value::as_str)
            .filter_map(|name| state.objects().by_name(Kind::DeployTemplate, name))
            .filter_map(|template| template.fields().remove("steps"))
            .filter_map(|steps| steps.as_array().cloned())
            .flatten()
            .collect();
        if !steps.is_empty() {
            arguments.insert("template_steps".to_owned(), Value::Array(steps));
        }
    }
    Ok(chooser)
}

/// Returns the microversion that introduced a verb. `word` is the verb as the client wrote it:
/// `deploy` and `undeploy` are newer aliases of `active` and `deleted`.
fn since(verb: Verb, word: &str) -> u16 {
    match verb {
        Verb::Deploy if word == "deploy" => 73,
        Verb::Delete if word == "undeploy" => 73,
        Verb::Manage | Verb::Provide => 4,
        Verb::Inspect => 6,
        Verb::Abort => 13,
        Verb::Clean => 15,
        Verb::Adopt => 17,
        Verb::Rescue | Verb::Unrescue => 38,
        Verb::Unhold => 85,
        Verb::Service => 87,
        Verb::Deploy
        | Verb::Delete
        | Verb::Rebuild
        | Verb::Done
        | Verb::Fail
        | Verb::Wait
        | Verb::Resume
        | Verb::Hold => 1,
    }
}

fn illegal(node: &NodeRecord, word: &str) -> ApiError {
    let word: String = word.chars().take(255).collect();
    Refused::in_state(node.id, word, node.provision_state).into()
}

fn check_move(call: &Call, node: &NodeRecord, verb: Verb, word: &str) -> Result<(), ApiError> {
    let state = node.provision_state;
    if verb == Verb::Abort {
        if state == ProvisionState::InspectWait {
            call.require_version(41)?;
        } else if state == ProvisionState::WaitCallBack {
            call.require_version(110)?;
        }
    }
    if state.after(verb).is_some() && verb.is_for_users(state) {
        Ok(())
    } else {
        Err(illegal(node, word))
    }
}
