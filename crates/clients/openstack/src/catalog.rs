//! The service catalog of a token, and the selection of an endpoint from it.

use crate::options::ComputeOptions;
use baton_model::url::Url;
use serde::Deserialize;

#[derive(Clone, Debug, Deserialize)]
pub(crate) struct Service {
    #[serde(rename = "type")]
    service_type: String,
    #[serde(default)]
    name: String,
    #[serde(default)]
    endpoints: Vec<Endpoint>,
}

#[derive(Clone, Debug, Deserialize)]
struct Endpoint {
    interface: String,
    url: String,
    #[serde(default)]
    region: Option<String>,
    #[serde(default)]
    region_id: Option<String>,
}

impl Endpoint {
    fn is_in_region(&self, options: &ComputeOptions) -> bool {
        let wanted = &options.login.region_name;
        wanted.is_none() || self.region_id == *wanted || self.region == *wanted
    }
}

/// Whether the catalog shows that the region has no compute service. False for an empty catalog,
/// which proves nothing.
pub(crate) fn lacks_compute(catalog: &[Service], options: &ComputeOptions) -> bool {
    let compute = catalog
        .iter()
        .filter(|service| service.service_type == "compute");
    let mut endpoints = compute.flat_map(|service| &service.endpoints);
    !catalog.is_empty() && !endpoints.any(|endpoint| endpoint.is_in_region(options))
}

/// Returns the URL of the service with the configured type, name and region, for the first
/// configured interface that exists. The error lists the wanted and the available endpoints.
pub(crate) fn endpoint(catalog: &[Service], options: &ComputeOptions) -> Result<String, String> {
    let login = &options.login;
    let services = catalog.iter().filter(|service| {
        // Older clouds list Cinder only under its old service type.
        let is_alias = login.service_type == "block-storage" && service.service_type == "volumev3";
        (service.service_type == login.service_type || is_alias)
            && login
                .service_name
                .as_ref()
                .is_none_or(|name| *name == service.name)
    });
    let candidates: Vec<&Endpoint> = services.flat_map(|service| &service.endpoints).collect();
    for interface in &login.valid_interfaces {
        let interface = interface.strip_suffix("URL").unwrap_or(interface);
        let found = candidates
            .iter()
            .filter(|endpoint| endpoint.is_in_region(options))
            .find(|endpoint| endpoint.interface == interface);
        if let Some(found) = found {
            return Ok(found.url.clone());
        }
    }
    let has: Vec<String> = candidates
        .iter()
        .map(|one| {
            let region = one.region_id.as_deref().or(one.region.as_deref());
            format!("{} in {}", one.interface, region.unwrap_or("no region"))
        })
        .collect();
    Err(format!(
        "the catalog has no `{}` service with an interface of [{}] in region {}; it has [{}]",
        login.service_type,
        login.valid_interfaces.join(", "),
        login.region_name.as_deref().unwrap_or("any"),
        has.join(", ")
    ))
}

/// Returns the URL without a trailing slash. If the URL has no path, Nova's API version is
/// appended.
pub(crate) fn base(url: &str) -> String {
    let url = url.trim_end_matches('/');
    if Url::split(url).path.is_empty() {
        format!("{url}/v2.1")
    } else {
        url.to_owned()
    }
}

#[cfg(test)]
mod tests {
    use super::*;
    use baton_config::sections::NovaSection;

    fn options(change: impl FnOnce(&mut NovaSection)) -> ComputeOptions {
        let mut nova = NovaSection {
            auth_type: Some("none".into()),
            endpoint_override: Some("http://unused".into()),
            ..NovaSection::default()
        };
        change(&mut nova);
        ComputeOptions::from_section(&nova).unwrap().unwrap()
    }

    fn catalog() -> Vec<Service> {
        serde_json::from_str(
            r#"[{"type": "identity", "name": "keystone", "endpoints": []},
                {"type": "compute", "name": "nova", "endpoints": [
                  {"interface": "public", "url": "http://pub-one", "region": "one", "region_id": "one"},
                  {"interface": "internal", "url": "http://int-two/v2.1/", "region_id": "two"},
                  {"interface": "public", "url": "http://pub-two", "region_id": "two"}]}]"#,
        )
        .unwrap()
    }

    #[test]
    fn interface_order_region_type_and_name_decide() {
        let pick = |change: fn(&mut NovaSection)| endpoint(&catalog(), &options(change));
        assert_eq!(pick(|_| {}).unwrap(), "http://int-two/v2.1/");
        assert_eq!(
            pick(|nova| nova.region_name = Some("one".into())).unwrap(),
            "http://pub-one"
        );
        let public = |nova: &mut NovaSection| {
            nova.region_name = Some("two".into());
            nova.valid_interfaces = vec!["publicURL".into()];
        };
        assert_eq!(pick(public).unwrap(), "http://pub-two");
        let error = pick(|nova| nova.region_name = Some("three".into())).unwrap_err();
        assert!(
            error.contains("region three") && error.contains("public in one"),
            "{error}"
        );
        assert!(pick(|nova| nova.service_type = "baremetal".into()).is_err());
        assert!(pick(|nova| nova.service_name = Some("other".into())).is_err());
    }

    #[test]
    fn an_address_without_a_path_gets_novas_version() {
        assert_eq!(base("http://nova:8774"), "http://nova:8774/v2.1");
        assert_eq!(base("http://nova:8774/"), "http://nova:8774/v2.1");
        assert_eq!(
            base("http://host/compute/v2.1/"),
            "http://host/compute/v2.1"
        );
    }
}
