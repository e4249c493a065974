//! Checks whether one machine can be managed and deployed: its BMC, its interfaces and its boot
//! files.

use super::CheckResult;
use crate::BMC_LIMIT;
use crate::client::Client;
use crate::status::display_text;
use crate::{AdminClient, ClientError, POLL_INTERVAL, list};
use baton_admin_types as wire;
use baton_config::{Config, VerifyCa};
use baton_model::causes::with_causes;
use baton_model::ids::glance_id;
use baton_model::node::protection::ProtectionKind;
use baton_model::text::one_line;
use baton_model::url::{Url, strip_scheme};
use hyper::{Method, Uri};
use serde_json::Value;
use std::path::Path;

/// The Ironic hardware interfaces that every node needs.
const ALWAYS: [&str; 2] = ["power", "management"];
/// These take 10 s, which is enough for a commit on a slow disk.
const COMMIT_POLLS: usize = 50;

/// Runs all checks of a node in sequence. The checks contact the node's BMC and the servers of its
/// boot files. `config` is the configuration of a conductor, if available.
pub(super) async fn examine(
    operator: &AdminClient,
    config: Option<&Config>,
    name: &str,
) -> Result<Vec<CheckResult>, ClientError> {
    let path = format!("/v1/nodes/{name}");
    let node = operator.get(&path).await?;
    let uuid = display_text(&node["uuid"]);
    let boot_device = format!("{path}/management/boot_device");
    let mut device = operator
        .ask_bmc(Method::GET, &boot_device, Value::Null)
        .await;
    if device.is_ok() {
        device = check_identity(operator, &uuid).await.and(device);
    }
    let admin_path = format!("/admin/v1/nodes/{uuid}");
    let details = if device.is_ok() {
        details_after_login(|| operator.fetch(&admin_path)).await
    } else {
        operator.fetch(&admin_path).await
    };
    let details = details.ok();
    let mut found = vec![bmc(&node, details.as_ref(), device)];
    found.extend(details.as_ref().and_then(operation));
    let is_deployed = matches!(
        node["deploy_interface"].as_str(),
        Some("direct" | "autodetect" | "ramdisk")
    );
    let image = node["instance_info"]["image_source"].as_str();
    let mut slots = ALWAYS.to_vec();
    slots.extend(is_deployed.then_some("boot"));
    // Validate the deploy interface only if the node already has an image to deploy.
    slots.extend(image.filter(|_| is_deployed).map(|_| "deploy"));
    let validated = operator.get(&format!("{path}/validate")).await?;
    for slot in slots {
        let interface = display_text(&node[format!("{slot}_interface")]);
        found.push(match validated[slot]["reason"].as_str() {
            Some(reason) => Err(format!("{slot} interface {interface}: {reason}")),
            None => Ok(format!("{slot} interface {interface} is valid")),
        });
    }
    if !is_deployed {
        return Ok(found);
    }
    if config.is_some_and(|config| config.deploy.listen.is_none()) {
        let text = "deployment: `[deploy] listen` is not set on this conductor, so machines cannot boot from it";
        found.push(Err(text.to_owned()));
    }
    let ports = operator.get(&format!("{path}/ports")).await?;
    found.push(match list(&ports["ports"]).len() {
        0 => Err("deployment: no port; the deploy agent finds its node by a MAC address; run `baton enroll` with its row, or inspect the node".to_owned()),
        count => Ok(format!("ports: {count}")),
    });
    if operator.login.is_some() {
        found.push(Ok(
            "boot files and image: not checked; run this on a conductor".to_owned(),
        ));
        return Ok(found);
    }
    let verify_ca = config.map(|config| config.default.webserver_verify_ca.clone());
    let verify_ca = verify_ca.unwrap_or_default();
    let files = config.map(baton_config::BootFiles::of);
    let arch = node["properties"]["cpu_arch"].as_str();
    let [kernel, ramdisk] = files.as_ref().map_or([None; 2], |files| files.agent(arch));
    let defaults = [("deploy_kernel", kernel), ("deploy_ramdisk", ramdisk)];
    for (key, default) in defaults {
        let own = node["driver_info"][key].as_str();
        // If neither the node nor the configuration names the file, the validation of the boot
        // interface above has already reported that.
        if let Some(url) = own.or(default) {
            found.push(fetch_with(&verify_ca, key, url).await);
        }
    }
    if let Some(url) = image {
        let scheme = Url::split(url).scheme().map(str::to_ascii_lowercase);
        found.push(match scheme.as_deref() {
            None | Some("glance") => Ok(format!("image_source {url}: in Glance; not checked")),
            Some("oci") => Ok("image_source: in a registry; not checked".to_owned()),
            Some(_) => fetch_with(&verify_ca, "image_source", url).await,
        });
    }
    Ok(found)
}

/// Reads the power state, which fails if the BMC belongs to another machine.
async fn check_identity(operator: &AdminClient, uuid: &str) -> Result<(), ClientError> {
    let (path, body) = (format!("/admin/v1/nodes/{uuid}/power/read"), Value::Null);
    match operator
        .client
        .send_within(BMC_LIMIT, Method::POST, &path, &body)
        .await?
    {
        // The node has no BMC, the user may not switch it, or the conductor is too old. Then the
        // stored protection is the only evidence.
        (400 | 403..=405, _) => Ok(()),
        (status, body) => operator.checked(status, body).map(drop),
    }
}

/// Fetches the node once its record says which password has worked. After a change of the password,
/// the conductor can respond to a request before it has committed that.
async fn details_after_login<F: Future<Output = Result<wire::Node, ClientError>>>(
    mut fetch: impl FnMut() -> F,
) -> Result<wire::Node, ClientError> {
    for _ in 0..COMMIT_POLLS {
        let details = fetch().await?;
        let previous = details.previous_password.as_ref();
        if previous.is_none_or(|previous| previous.in_use) {
            return Ok(details);
        }
        tokio::time::sleep(POLL_INTERVAL).await;
    }
    fetch().await
}

/// Reports an operation that runs or has failed. `details` is the node in the admin API.
fn operation(details: &wire::Node) -> Option<CheckResult> {
    let (state, live) = (&details.provision_state, details.live.as_ref());
    let has_failed = state.ends_with("failed") || state == "error";
    let error = details.last_error.as_deref().filter(|_| has_failed);
    if let Some(problem) = live.and_then(|live| live.boot_problem.as_deref()).or(error) {
        return Some(Err(format!("{state}: {}", one_line(problem, usize::MAX))));
    }
    let what = live?.waiting_for.as_deref();
    let what = what.filter(|_| details.lock.is_some())?;
    Some(Ok(format!(
        "{state}: waits for {}",
        one_line(what, usize::MAX)
    )))
}

/// Judges the read of the boot device from the BMC, which tests the network path, the login and a
/// request.
fn bmc(
    node: &Value,
    details: Option<&wire::Node>,
    response: Result<Value, ClientError>,
) -> CheckResult {
    let info = &node["driver_info"];
    let [ipmi, redfish] = ["ipmi_address", "redfish_address"].map(|key| info[key].as_str());
    let address = ipmi.or(redfish).unwrap_or("without an address");
    let previous = details.and_then(|details| details.previous_password.as_ref());
    let uses_previous = previous.is_some_and(|previous| previous.in_use);
    let mut protections = details.into_iter().flat_map(|details| &details.protections);
    let identity = ProtectionKind::Identity;
    let is_other = protections.any(|one| one.kind == identity.as_str());
    match response {
        Ok(_) if is_other => Err(format!(
            "BMC {address} belongs to another machine. {}",
            identity.remedy()
        )),
        Ok(_) if uses_previous => Err(format!(
            "BMC {address} refuses the password in driver_info; baton logs in with the previous one"
        )),
        Ok(_) if previous.is_some() => Ok(format!(
            "BMC {address} accepts a login, but baton has not yet confirmed the new password in driver_info"
        )),
        Ok(device) => Ok(format!(
            "BMC {address} accepts the login; the machine boots from {}",
            device["boot_device"]
                .as_str()
                .unwrap_or("its default boot device")
        )),
        Err(error) => Err(format!("BMC {address}: {}", with_causes(&error))),
    }
}

/// Checks that the file at `url` can be reached from this host.
pub(crate) async fn fetch_with(verify_ca: &VerifyCa, what: &str, url: &str) -> CheckResult {
    if let Some(id) = glance_id(url) {
        return Ok(format!("{what} {id}: in Glance; not checked"));
    }
    if let Some(path) = strip_scheme(url, "file") {
        return match std::fs::metadata(Path::new(path)) {
            Ok(file) => Ok(format!("{what} {path}: {} MiB", file.len() >> 20)),
            Err(error) => Err(format!(
                "{what} {path}: {error}; the file must be on each conductor"
            )),
        };
    }
    let parsed = url.parse::<Uri>().ok();
    let parts = parsed.as_ref().and_then(|url| {
        let host = Url::split(url.authority()?.as_str()).host;
        Some((format!("{}://{host}", url.scheme_str()?), url))
    });
    let Some((base, url)) = parts else {
        return Err(format!("{what}: not an http, https or file URL"));
    };
    let shown = format!("{what} {base}{}", url.path());
    let path = url.path_and_query().map_or("/", |path| path.as_str());
    let tls = verify_ca.client().map_err(|error| with_causes(&error))?;
    let client = Client::with_tls(vec![base], tls, None);
    match client.send(Method::HEAD, path, None).await {
        Ok((200..=299 | 405, _)) => Ok(shown),
        // A redirect or a 401 is not a failure. This check follows no redirects and sends no
        // credentials, but a real deployment can do both.
        Ok((300..=399 | 401, _)) => Ok(format!(
            "{shown}: the server responds; the file was not checked"
        )),
        Ok((status, _)) => Err(format!("{shown}: the server responds with {status}")),
        Err(error) => Err(format!("{shown}: {}", with_causes(&error))),
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[tokio::test]
    async fn a_mistyped_password_is_reported_although_the_commit_is_slow() {
        let node = |in_use| wire::Node {
            previous_password: Some(wire::PreviousPassword {
                since: None,
                in_use,
            }),
            ..wire::Node::default()
        };
        let judge = |details| bmc(&Value::Null, Some(&details), Ok(Value::Null));
        let mut responses = [false, false, true].map(node).into_iter();
        let details = details_after_login(|| std::future::ready(Ok(responses.next().unwrap())));
        let problem = judge(details.await.unwrap()).unwrap_err();
        assert!(problem.contains("refuses the password"), "{problem}");
        assert!(judge(node(false)).unwrap().contains("not yet confirmed"));
    }

    #[tokio::test]
    async fn an_image_of_glance_is_no_wrong_address() {
        let id = "2d0ab8d9-0000-4000-8000-000000000001";
        for named in [id.to_owned(), format!("glance://{id}")] {
            let found = fetch_with(&VerifyCa::System, "deploy_kernel", &named).await;
            assert!(found.is_ok_and(|message| message.contains(id)));
        }
        let found = fetch_with(&VerifyCa::System, "deploy_kernel", "debian").await;
        assert!(found.is_err());
    }
}
