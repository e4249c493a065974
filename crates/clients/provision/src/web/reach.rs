//! Restricts the hosts from which the conductor downloads files.
//!
//! Any user with the right to deploy a node chooses the URL of its image, and the conductor can
//! reach hosts that users cannot: BMCs, databases and cloud metadata services. A user cannot read
//! the responses, because error messages never contain downloaded content. But a request alone can
//! do harm.

use std::net::IpAddr;

/// The policy for the targets of URLs and redirects.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq)]
pub struct HostPolicy {
    /// Whether loopback addresses are allowed. Off by default, because services on loopback
    /// addresses often trust every local caller.
    pub loopback: bool,
    /// `[deploy]allow_private_redirects`: whether a redirect is allowed to lead to another host
    /// with a private address. Off by default, because it would let a public server direct the
    /// conductor to internal hosts. This option does not affect an image server with a private
    /// address that the URL names directly.
    pub private_redirects: bool,
}

impl HostPolicy {
    /// Checks that a request to `ip` is allowed. `redirected` says whether the URL came from
    /// another host, for example in a redirect, and not from the user.
    pub(super) fn allows(self, ip: IpAddr, redirected: bool) -> Result<(), &'static str> {
        let ip = ip.to_canonical();
        if ip.is_loopback() {
            if !self.loopback {
                return Err("it is on this machine itself, which is not allowed as a source");
            }
        } else if is_link_local(ip) {
            // Cloud metadata services hand out credentials at 169.254.169.254.
            return Err("it has a link-local address, which is never asked for files");
        } else if ip.is_unspecified() || ip.is_multicast() || is_broadcast(ip) {
            return Err("it has no address of a single machine");
        }
        if redirected && !self.private_redirects && (ip.is_loopback() || is_private(ip)) {
            return Err(
                "a redirect may not lead to another host with a private address; name that host directly, or set \
                 `deploy.allow_private_redirects`",
            );
        }
        Ok(())
    }
}

fn is_link_local(ip: IpAddr) -> bool {
    match ip {
        IpAddr::V4(ip) => ip.is_link_local(),
        IpAddr::V6(ip) => ip.is_unicast_link_local(),
    }
}

fn is_broadcast(ip: IpAddr) -> bool {
    matches!(ip, IpAddr::V4(ip) if ip.is_broadcast())
}

fn is_private(ip: IpAddr) -> bool {
    match ip {
        // 100.64.0.0/10, the address range for carrier-grade NAT (RFC 6598), counts as private too.
        IpAddr::V4(ip) => ip.is_private() || matches!(ip.octets(), [100, 64..=127, _, _]),
        IpAddr::V6(ip) => ip.is_unique_local(),
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn addresses_are_sorted_into_those_that_may_be_asked() {
        let strict = HostPolicy::default();
        let open = HostPolicy {
            loopback: true,
            private_redirects: true,
        };
        for (ip, direct, redirected) in [
            ("198.51.100.7", true, true),
            ("2001:db8::7", true, true),
            ("10.0.0.7", true, false),
            ("100.64.0.7", true, false),
            ("fd00::7", true, false),
            ("::ffff:192.168.0.7", true, false),
            ("127.0.0.1", false, false),
            ("::ffff:127.0.0.1", false, false),
            ("169.254.169.254", false, false),
            ("fe80::1", false, false),
            ("0.0.0.0", false, false),
            ("255.255.255.255", false, false),
        ] {
            let address: IpAddr = ip.parse().unwrap();
            assert_eq!(strict.allows(address, false).is_ok(), direct, "{ip}");
            assert_eq!(
                strict.allows(address, true).is_ok(),
                redirected,
                "{ip} redirected"
            );
        }
        assert!(open.allows("127.0.0.1".parse().unwrap(), true).is_ok());
        assert!(open.allows("10.0.0.7".parse().unwrap(), true).is_ok());
        assert!(
            open.allows("169.254.169.254".parse().unwrap(), false)
                .is_err()
        );
    }
}
