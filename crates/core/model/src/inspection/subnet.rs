//! IP networks in CIDR notation.

use std::net::IpAddr;

/// Whether an address is in a network such as `10.0.0.0/8`.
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
    let bits = |address: IpAddr| match address {
        IpAddr::V4(v4) => (u128::from(v4.to_bits()) << 96, 32),
        IpAddr::V6(v6) => (v6.to_bits(), 128),
    };
    let ((address, size), (base, base_size)) = (bits(parse(address)?), bits(parse(base)?));
    let shift = 128 - length.min(size);
    Ok(size == base_size && (address ^ base).checked_shr(shift).unwrap_or(0) == 0)
}
