//! The value types of the options in `[inspector]`.

use super::{Kind, Misfit, Raw, not_a};
use baton_model::inspection::options::Device;
use baton_model::inspection::subnet::is_in;
use baton_model::json::Json;

/// A list of PCI device descriptions. `ARE_ALIASES` is true for the option `pci_device_alias` and
/// false for `accelerators`. Ironic describes a device with different fields in the two cases.
#[derive(Debug)]
pub struct Devices<const ARE_ALIASES: bool>;

impl<const ARE_ALIASES: bool> Devices<ARE_ALIASES> {
    const KEYS: &'static [&'static str] = if ARE_ALIASES {
        &["vendor_id", "product_id", "name"]
    } else {
        &["vendor_id", "device_id", "type", "device_info"]
    };
}

impl<const ARE_ALIASES: bool> Kind for Devices<ARE_ALIASES> {
    type Type = Vec<Device>;
    fn describe() -> String {
        format!("list of tables with `{}`", Self::KEYS.join("`, `"))
    }
    fn read(raw: &Raw) -> Result<Self::Type, Misfit> {
        let devices = <Vec<Device> as Kind>::read(raw)?;
        let is_complete = |device: &Device| {
            device.len() == Self::KEYS.len()
                && Self::KEYS.iter().all(|key| device.contains_key(*key))
        };
        if !devices.iter().all(is_complete) {
            return Err(not_a::<Self>());
        }
        for (key, value) in devices.iter().flatten() {
            let is_id = value.len() == 4 && value.bytes().all(|digit| digit.is_ascii_hexdigit());
            if key.ends_with("_id") && !is_id {
                return Err(Misfit(format!(
                    "has a `{key}` that is not four hexadecimal digits"
                )));
            }
            if key == "name" && (value.is_empty() || value.contains([':', ','])) {
                return Err(Misfit(
                    "has a `name` that is empty or contains `:` or `,`".to_owned(),
                ));
            }
        }
        Ok(devices)
    }
    fn write(value: &Self::Type) -> Raw {
        <Vec<Device> as Kind>::write(value)
    }
    /// Parses JSON objects separated by commas. Each object describes one device in Ironic's
    /// notation.
    fn from_text(text: &str) -> Raw {
        let tables = || {
            let all = Json::parse(&format!("{{\"all\": [{text}]}}"))
                .ok()?
                .to_map();
            let tables = all.get("all")?.as_array()?.iter().map(|device| {
                let fields = device.as_object()?.iter();
                let fields =
                    fields.map(|(key, value)| Some((key.clone(), Raw::from(value.as_str()?))));
                fields.collect::<Option<_>>().map(Raw::Table)
            });
            tables.collect::<Option<Vec<_>>>()
        };
        tables().map_or_else(|| text.into(), Raw::List)
    }
}

/// An IP network.
#[derive(Debug)]
pub struct Subnet;

impl Kind for Subnet {
    type Type = String;
    fn describe() -> String {
        "network `10.0.0.0/24`".to_owned()
    }
    fn read(raw: &Raw) -> Result<Self::Type, Misfit> {
        match raw {
            Raw::Text(text) if is_in("::", text).is_ok() => Ok(text.clone()),
            _ => Err(not_a::<Self>()),
        }
    }
    fn write(subnet: &Self::Type) -> Raw {
        Raw::Text(subnet.clone())
    }
}

/// An IP subnet and the name of the physical network that it belongs to.
#[derive(Debug)]
pub struct NamedSubnet;

impl Kind for NamedSubnet {
    type Type = (String, String);
    fn describe() -> String {
        "pair `10.0.0.0/24:physnet1`".to_owned()
    }
    fn read(raw: &Raw) -> Result<Self::Type, Misfit> {
        if let Raw::Text(text) = raw
            && let Some((subnet, name)) = text.rsplit_once(':')
            && is_in("::", subnet).is_ok()
            // The name becomes a port's `physical_network`, which has at most 64 characters.
            && (1..=64).contains(&name.len())
        {
            return Ok((subnet.to_owned(), name.to_owned()));
        }
        Err(not_a::<Self>())
    }
    fn write((subnet, name): &Self::Type) -> Raw {
        Raw::Text(format!("{subnet}:{name}"))
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn mistyped_devices_and_networks_are_refused() {
        let alias = |text: &str| Devices::<true>::read(&Devices::<true>::from_text(text));
        let good = r#"{"vendor_id": "10de", "product_id": "1eb8", "name": "gpu"}"#;
        assert!(alias(good).is_ok());
        for (right, wrong) in [
            ("10de", "0x10de"),
            ("product", "device"),
            ("gpu", "a,b"),
            ("}", ""),
        ] {
            assert!(alias(&good.replace(right, wrong)).is_err(), "{wrong}");
        }
        for wrong in ["10.0.0.0/24", "10.0.0/24:a", "10.0.0.0/24:", "fd00::/64"] {
            assert!(NamedSubnet::read(&wrong.into()).is_err(), "{wrong}");
        }
    }
}
