//! [`TempUrls`]: temporary URLs of the images that Glance stores in Swift.

use crate::objects::{self, Account, ServiceLogin, Swift};
use crate::web::{Web, WebAddress};
use baton_config::sections::GlanceSection;
use baton_model::env::Clock;
use std::sync::Arc;
use uuid::Uuid;

/// Signs URLs. Anybody who has such a URL can read the image until the URL expires.
pub(super) struct TempUrls {
    options: GlanceSection,
    /// The login whose account supplies what `options` leave out.
    swift: Option<Swift>,
    clock: Arc<dyn Clock>,
}

impl TempUrls {
    pub(super) fn new(
        options: &GlanceSection,
        swift: Option<ServiceLogin>,
        clock: Arc<dyn Clock>,
    ) -> Self {
        Self {
            swift: swift.map(|login| Swift::new(login, &options.swift_container)),
            options: options.clone(),
            clock,
        }
    }

    /// Returns a URL of the image that is valid from now on.
    pub(super) async fn sign(&self, web: &Web, image: Uuid) -> Result<WebAddress, String> {
        let options = &self.options;
        let own = match &self.swift {
            Some(swift) => swift.account().await?,
            None => Account::default(),
        };
        let key = options.swift_temp_url_key.as_ref();
        let account = Account {
            url: account_url(options, &own.url),
            key: key.map(|key| key.expose().as_bytes().to_vec()).or(own.key),
        };
        let until = objects::now(&*self.clock) + options.swift_temp_url_duration;
        let (container, name) = (container(options, image), image.to_string());
        account
            .temp_url(web, &container, &name, until.as_second())
            .await
    }
}

/// Returns the URL of Glance's account. `own` is the URL of the account of baton's login.
fn account_url(options: &GlanceSection, own: &str) -> String {
    /// Splits a URL into endpoint and account. In the catalog, Ceph can lack the account.
    fn split(url: &str) -> (&str, &str) {
        let url = url.trim_end_matches('/');
        let without_account = || (url.strip_suffix("/v1").unwrap_or(url), "");
        url.rsplit_once("/v1/").unwrap_or_else(without_account)
    }
    let (endpoint, _) = split(options.swift_endpoint_url.as_deref().unwrap_or(own));
    let account = options.swift_account.as_deref().unwrap_or(split(own).1);
    format!("{endpoint}/v1/{account}")
}

/// Returns the container of an image, as `glance_store` names it: the suffix is the start of the
/// id, lengthened by one character for each hyphen among the first `seed` ones.
fn container(options: &GlanceSection, image: Uuid) -> String {
    let (name, seed) = (
        &options.swift_container,
        options.swift_store_multiple_containers_seed,
    );
    if seed == 0 {
        return name.clone();
    }
    let id = image.to_string();
    let hyphens = id.chars().take(seed).filter(|c| *c == '-').count();
    let suffix: String = id.chars().take(seed + hyphens).collect();
    format!("{name}_{suffix}")
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn options_replace_the_parts_of_the_logins_account() {
        for (endpoint, account, own, expected) in [
            (None, None, "http://a/v1/AUTH_1", "http://a/v1/AUTH_1"),
            (
                None,
                Some("AUTH_2"),
                "http://a/swift/v1",
                "http://a/swift/v1/AUTH_2",
            ),
            (
                Some("http://b/"),
                None,
                "http://a/v1/AUTH_1",
                "http://b/v1/AUTH_1",
            ),
            (
                Some("http://b/v1/AUTH_3"),
                Some("AUTH_2"),
                "",
                "http://b/v1/AUTH_2",
            ),
        ] {
            let options = GlanceSection {
                swift_endpoint_url: endpoint.map(Into::into),
                swift_account: account.map(Into::into),
                ..GlanceSection::default()
            };
            assert_eq!(account_url(&options, own), expected);
        }
    }

    #[test]
    fn the_seed_counts_digits_and_not_hyphens() {
        let image = "fdae39a1-bac5-4238-aba4-69bcc726e848".parse().unwrap();
        for (seed, expected) in [(0, "glance"), (3, "glance_fda"), (9, "glance_fdae39a1-b")] {
            let options = GlanceSection {
                swift_store_multiple_containers_seed: seed,
                ..GlanceSection::default()
            };
            assert_eq!(container(&options, image), expected);
        }
    }
}
