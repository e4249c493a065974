//! IP networks in CIDR notation.

use ipnet::IpNet;
use std::net::IpAddr;

/// Whether an address is in a network such as `10.0.0.0/8`. A network without a prefix length, or
/// with too long a one, is a single address. Stored inspection rules rely on that, so this does not
/// use the stricter parser of `IpNet`.
///
/// # Errors
/// The address or the network is malformed.
pub fn is_in(address: &str, network: &str) -> Result<bool, String> {
    let parse = |text: &str| {
        let address: Result<IpAddr, _> = text.trim().parse();
        address.map_err(|_| format!("'{text}' is no IP address"))
    };
    let (base, length) = network.split_once('/').unwrap_or((network, "128"));
    let length: u32 = length
        .parse()
        .map_err(|_| format!("'{network}' is no network"))?;
    let (address, base) = (parse(address)?, parse(base)?);
    Ok(with_prefix(base, length).contains(&address))
}

/// Returns the network of `address` with this prefix length, or only `address` if it is too long.
pub(crate) fn with_prefix(address: IpAddr, length: u32) -> IpNet {
    let network = u8::try_from(length)
        .ok()
        .and_then(|length| IpNet::new(address, length).ok());
    network.unwrap_or(address.into())
}

#[cfg(test)]
mod tests {
    use super::*;

    /// `apply` runs stored rules, so none of these results may change.
    #[test]
    fn networks_are_read_as_in_every_release() {
        for (network, inside, outside) in [
            ("10.1.2.3/8", "10.255.0.1", "11.0.0.0"),
            ("10.0.0.1", "10.0.0.1", "10.0.0.0"),
            ("10.0.0.1/33", "10.0.0.1", "10.0.0.0"),
            ("10.0.0.1/4294967295", "10.0.0.1", "10.0.0.0"),
            (" 10.0.0.0 /+024", " 10.0.0.255 ", "10.0.1.0"),
            ("0.0.0.0/0", "255.255.255.255", "::ffff:10.0.0.1"),
            ("::/0", "ffff::1", "10.0.0.1"),
            ("fd00::/64", "fd00::1", "fd00:0:0:1::"),
            ("fd00::1/256", "fd00::1", "fd00::"),
        ] {
            let found = (is_in(inside, network), is_in(outside, network));
            assert_eq!(found, (Ok(true), Ok(false)), "{network}");
        }
        for (address, network, error) in [
            ("a", "b/", "'b/' is no network"),
            ("a", "b/8", "'a' is no IP address"),
            ("::", "010.0.0.0/8", "'010.0.0.0' is no IP address"),
        ] {
            assert_eq!(is_in(address, network), Err(error.to_owned()));
        }
    }
}
