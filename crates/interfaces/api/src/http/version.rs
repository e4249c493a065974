//! Microversion negotiation, and the response of a route to a version that is too old for it.

use axum::http::{HeaderMap, HeaderName, HeaderValue};
use std::sync::LazyLock;

/// Lowest minor served.
pub(crate) const MIN: u16 = 1;
/// Highest minor served.
pub(crate) const MAX: u16 = 115;

/// `X-OpenStack-Ironic-API-Version`, in requests and replies.
pub(crate) const HEADER: HeaderName = HeaderName::from_static("x-openstack-ironic-api-version");
/// The lowest version, in replies.
pub(crate) const HEADER_MIN: HeaderName =
    HeaderName::from_static("x-openstack-ironic-api-minimum-version");
/// The highest version, in replies.
pub(crate) const HEADER_MAX: HeaderName =
    HeaderName::from_static("x-openstack-ironic-api-maximum-version");
/// The common header of all services: `OpenStack-API-Version: baremetal 1.72`.
const HEADER_COMMON: HeaderName = HeaderName::from_static("openstack-api-version");
/// The service type of the Bare Metal API in the header `OpenStack-API-Version`.
const SERVICE: &str = "baremetal";

/// A negotiated version, by its minor; the major is always 1.
#[derive(Clone, Copy, PartialEq, Eq, PartialOrd, Ord, Debug)]
pub(crate) struct Version(pub(crate) u16);

/// Why a version header cannot be served; all are 406.
#[derive(Clone, PartialEq, Eq, Debug, thiserror::Error)]
pub(crate) enum VersionError {
    #[error(
        "Version 1.{0} was requested but the minor version is not supported by this service. The supported version \
         range is: [1.{MIN}, 1.{MAX}]."
    )]
    Minor(u64),
    #[error(
        "Mutually exclusive versions requested. Version {0}.{1} requested but not supported by this service. The \
         supported version range is: [1.{MIN}, 1.{MAX}]."
    )]
    Major(u64, u64),
    #[error("Invalid value for X-OpenStack-Ironic-API-Version header")]
    Garbage,
}

impl Version {
    /// Whether the client's version includes the features of 1.`since`.
    pub(crate) const fn has(self, since: u16) -> bool {
        self.0 >= since
    }

    /// The value of the reply header.
    pub(crate) fn header(self) -> HeaderValue {
        static VALUES: LazyLock<Vec<HeaderValue>> = LazyLock::new(|| {
            (0..=MAX)
                .flat_map(|minor| HeaderValue::from_str(&format!("1.{minor}")))
                .collect()
        });
        VALUES
            .get(usize::from(self.0))
            .cloned()
            .unwrap_or(HeaderValue::from_static("1.1"))
    }

    /// Returns the version that the request's headers ask for. `OpenStack-API-Version` takes
    /// precedence over Ironic's own header if it has a version for the service `baremetal`. As in
    /// Ironic, the last of several versions counts, and an empty one means the default.
    pub(crate) fn negotiate(headers: &HeaderMap) -> Result<Self, VersionError> {
        let mut requested = "";
        for name in [HEADER, HEADER_COMMON] {
            for value in headers.get_all(&name) {
                let text = value.to_str().map_err(|_| VersionError::Garbage)?;
                for part in text.split(',').map(str::trim) {
                    if name == HEADER {
                        requested = part;
                    } else if let Some((service, version)) = part.split_once([' ', '\t'])
                        && service.eq_ignore_ascii_case(SERVICE)
                    {
                        requested = version.trim();
                    }
                }
            }
        }
        Self::parse(requested)
    }

    fn parse(text: &str) -> Result<Self, VersionError> {
        if text.is_empty() {
            return Ok(Self(MIN));
        }
        if text.eq_ignore_ascii_case("latest") {
            return Ok(Self(MAX));
        }
        let number = |part: &str| -> Result<u64, VersionError> {
            if part.is_empty() || !part.bytes().all(|byte| byte.is_ascii_digit()) {
                return Err(VersionError::Garbage);
            }
            part.parse().map_err(|_| VersionError::Garbage)
        };
        let (major, minor) = text.split_once('.').ok_or(VersionError::Garbage)?;
        let (major, minor) = (number(major)?, number(minor)?);
        if major != 1 {
            return Err(VersionError::Major(major, minor));
        }
        u16::try_from(minor)
            .ok()
            .filter(|minor| (MIN..=MAX).contains(minor))
            .map(Self)
            .ok_or(VersionError::Minor(minor))
    }
}

/// The response of a route to a client whose microversion is too old.
#[derive(Clone, Copy, PartialEq, Eq, Debug)]
pub(crate) enum TooOldResponse {
    /// 404 `Not Found`.
    Missing,
    /// 404 with a text.
    MissingBecause(&'static str),
    /// 405.
    Refused,
    /// 406 `Request not acceptable.` with the minimum required version.
    NotAcceptable,
}

/// The minimum microversion of a route.
#[derive(Clone, Copy, PartialEq, Eq, Debug)]
pub(crate) struct VersionGate {
    /// The first minor version that has the route.
    pub(crate) since: u16,
    /// The response for older versions.
    pub(crate) below: TooOldResponse,
}

#[cfg(test)]
mod tests {
    use super::*;

    fn negotiated(headers: &[(&'static str, &'static str)]) -> Result<Version, VersionError> {
        let mut map = HeaderMap::new();
        for (name, value) in headers {
            map.append(*name, HeaderValue::from_static(value));
        }
        Version::negotiate(&map)
    }

    #[test]
    fn negotiates_as_ironic_does() {
        let own = "x-openstack-ironic-api-version";
        let common = "openstack-api-version";
        assert_eq!(negotiated(&[]), Ok(Version(1)));
        assert_eq!(negotiated(&[(own, "1.72")]), Ok(Version(72)));
        assert_eq!(negotiated(&[(own, "LATEST")]), Ok(Version(MAX)));
        assert_eq!(
            negotiated(&[(own, "1.5"), (common, "baremetal 1.72")]),
            Ok(Version(72))
        );
        assert_eq!(
            negotiated(&[(own, "1.5"), (common, "compute 2.1")]),
            Ok(Version(5))
        );
        assert_eq!(
            negotiated(&[(common, "baremetal 1.9, compute 2.1, baremetal 1.10")]),
            Ok(Version(10))
        );
        assert_eq!(negotiated(&[(own, "1.999")]), Err(VersionError::Minor(999)));
        assert_eq!(negotiated(&[(own, "1.0")]), Err(VersionError::Minor(0)));
        assert_eq!(negotiated(&[(own, "2.1")]), Err(VersionError::Major(2, 1)));
        for garbage in [
            "1",
            "1.",
            ".1",
            "1.1.1",
            "a.b",
            "1.-1",
            "+1.1",
            "99999999999999999999.1",
        ] {
            assert_eq!(
                negotiated(&[(own, garbage)]),
                Err(VersionError::Garbage),
                "{garbage}"
            );
        }
        assert_eq!(negotiated(&[(own, "")]), Ok(Version(1)));
        assert_eq!(negotiated(&[(own, "1.5, 1.50")]), Ok(Version(50)));
        assert_eq!(negotiated(&[(common, "baremetal")]), Ok(Version(1)));
        assert_eq!(
            negotiated(&[(own, "1.5"), (common, "baremetal")]),
            Ok(Version(5))
        );
    }
}
