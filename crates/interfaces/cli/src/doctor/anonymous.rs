//! Redacts the values in Redfish resources that identify a machine, its network addresses or its
//! users. Equal values get the same substitute everywhere, so that references stay consistent.

use super::harmless::is_harmless;
use baton_model::machine::is_mac;
use baton_model::transcript::each_text;
use serde_json::Value;
use std::cmp::Reverse;
use std::collections::BTreeMap;

/// Lower-case substrings of the names of sensitive properties, each with the kind of its value.
const NAMES: [(&str, Kind); 48] = [
    ("imagename", Kind::Word),
    ("authorization", Kind::Word),
    ("httpheaders", Kind::Word),
    ("licensekey", Kind::Word),
    ("encryptionkey", Kind::Word),
    ("password", Kind::Word),
    ("passphrase", Kind::Word),
    ("secret", Kind::Word),
    ("token", Kind::Word),
    ("username", Kind::Word),
    ("community", Kind::Word),
    ("certificatestring", Kind::Word),
    ("publickey", Kind::Word),
    ("serialnumber", Kind::Word),
    ("servicetag", Kind::Word),
    ("expressservicecode", Kind::Word),
    ("assettag", Kind::Word),
    ("hostname", Kind::Word),
    ("fqdn", Kind::Word),
    ("domainname", Kind::Word),
    ("iqn", Kind::Word),
    ("wwn", Kind::Word),
    ("wwpn", Kind::Word),
    ("durablename", Kind::Word),
    ("keystring", Kind::Word),
    ("ipmikey", Kind::Word),
    ("v3key", Kind::Word),
    ("ppid", Kind::Word),
    ("servername", Kind::Word),
    ("racname", Kind::Word),
    ("initiatorname", Kind::Word),
    ("sasaddress", Kind::Word),
    ("emailaddress", Kind::Word),
    ("ntpserver", Kind::Word),
    ("networksuppliedservers", Kind::Word),
    ("ntp1", Kind::Word),
    ("ntp2", Kind::Word),
    ("ntp3", Kind::Word),
    ("uuid", Kind::Uuid),
    ("guid", Kind::Uuid),
    ("macaddress", Kind::Mac),
    ("networkaddress", Kind::Mac),
    ("sku", Kind::Tag),
    ("address", Kind::Address),
    ("gateway", Kind::Address),
    ("nameserver", Kind::Address),
    ("dns", Kind::Address),
    ("userip", Kind::Address),
];

/// Generic values that a sensitive property can also have. They identify nothing and are kept.
const STATES: [&str; 8] = [
    "Disabled",
    "Enabled",
    "Unknown",
    "Default",
    "Installed",
    "NotInstalled",
    "Static",
    "DHCPv4",
];

/// Lower-case substrings of the names of properties whose text can contain IP addresses.
const WITH_HOSTS: [&str; 6] = [
    "message",
    "description",
    "server",
    "addr",
    "image",
    "destination",
];

/// Minimum length of a value that is replaced wherever it occurs. A shorter value would also match
/// inside unrelated words.
const LENGTH_MIN: usize = 5;

#[derive(Clone, Copy, Debug, PartialEq, Eq)]
enum Kind {
    Word,
    Uuid,
    Mac,
    /// Dell's service tag. The SKUs of other vendors do not identify a single machine.
    Tag,
    /// An IP address. Memory and bus addresses are kept.
    Address,
}

impl Kind {
    /// Returns the kind of value if the property `name` is sensitive. Matches substrings, because
    /// vendors add prefixes and suffixes: `NIC.1.MacAddress`.
    fn of(name: &str) -> Option<Self> {
        let name = name.to_lowercase();
        let found = NAMES.iter().find(|(part, _)| name.contains(part));
        // A name with `@` is a Redfish annotation of a property, not the property itself, so it is
        // not sensitive.
        found.map(|(_, kind)| *kind).filter(|_| !name.contains('@'))
    }
}

/// The sensitive values and their substitutes.
#[derive(Debug, Default)]
pub(super) struct Redactor {
    substitutes: BTreeMap<String, String>,
    /// The keys of `substitutes`, longest first, because one value may contain another.
    longest_first: Vec<String>,
}

impl Redactor {
    /// Collects the sensitive values of these resources.
    pub(super) fn of<'a>(resources: impl Iterator<Item = &'a Value>) -> Self {
        let mut all = Self::default();
        for resource in resources {
            all.learn("", resource);
        }
        // A serial number also occurs in host names and paths, in another letter case.
        for (value, substitute) in all.substitutes.clone() {
            if !is_replaced_everywhere(&value) {
                continue;
            }
            // A MAC address also occurs without its colons, as in UEFI device paths.
            let separators: &[_] = if is_mac(&value) {
                &[":", "-", ""]
            } else {
                &[":"]
            };
            for separator in separators {
                let [value, substitute] =
                    [&value, &substitute].map(|one| one.replace(':', separator));
                for variant in [value.to_lowercase(), value.to_uppercase()] {
                    all.substitutes
                        .entry(variant)
                        .or_insert_with(|| substitute.clone());
                }
            }
        }
        all.longest_first = all.substitutes.keys().cloned().collect();
        let length = |value: &String| Reverse(value.len());
        all.longest_first.sort_by_key(length);
        all
    }

    fn learn(&mut self, name: &str, value: &Value) {
        match value {
            Value::Object(fields) => {
                for (name, value) in fields {
                    self.learn_bare_macs(name);
                    self.learn(name, value);
                }
            }
            Value::Array(items) => items.iter().for_each(|item| self.learn(name, item)),
            Value::String(text) => {
                self.learn_bare_macs(text);
                self.learn_addresses(name, text);
                self.add_substitute(name, text);
            }
            Value::Null | Value::Bool(_) | Value::Number(_) => {}
        }
    }

    /// Finds MAC addresses without separators. Twelve decimal digits are the id of a job.
    fn learn_bare_macs(&mut self, text: &str) {
        for word in text.split(|c: char| !c.is_ascii_hexdigit()) {
            if word.len() == 12 && word.contains(char::is_alphabetic) {
                let pairs = Vec::from_iter((0..12).step_by(2).map(|at| &word[at..at + 2]));
                self.add_substitute("macaddress", &pairs.join(":"));
            }
        }
    }

    /// Finds the addresses in free text, such as an error message. Elsewhere, a version can look
    /// like an IPv4 address.
    fn learn_addresses(&mut self, name: &str, text: &str) {
        let name = name.to_lowercase();
        for word in text.split(|c: char| !(c.is_alphanumeric() || "@.-_+".contains(c))) {
            let word = word.trim_end_matches('.');
            if is_email(word) {
                self.add_substitute("emailaddress", word);
            }
        }
        let has_hosts = WITH_HOSTS.iter().any(|part| name.contains(part));
        for word in text.split(|c: char| !c.is_ascii_alphanumeric() && c != '.' && c != ':') {
            let word = word.trim_end_matches(['.', ':']);
            if is_mac(word) {
                self.add_substitute("macaddress", word);
            } else if has_hosts && !name.contains("version") {
                self.add_substitute("address", word);
                self.add_substitute("address", word.split(':').next().unwrap_or(word));
            }
        }
    }

    fn add_substitute(&mut self, name: &str, text: &str) {
        if text.trim().len() < LENGTH_MIN || self.substitutes.contains_key(text) {
            return;
        }
        let Some(kind) = Kind::of(name) else {
            return;
        };
        if STATES.contains(&text) || (kind == Kind::Word && !is_replaced_everywhere(text)) {
            return;
        }
        let number = self.substitutes.len() + 1;
        let is_hex = |c: char| c.is_ascii_hexdigit() || c == ':' || c == '-';
        let substitute = match kind {
            Kind::Mac if text.chars().all(is_hex) => {
                let [.., high, low] = number.to_be_bytes();
                let mac = format!("02:00:00:00:{high:02x}:{low:02x}");
                if text.contains(|c: char| c.is_ascii_uppercase()) {
                    mac.to_uppercase()
                } else {
                    mac
                }
            }
            Kind::Uuid => format!("00000000-0000-4000-8000-{number:012}"),
            Kind::Tag if text.len() != 7 => return,
            Kind::Address if text.parse::<std::net::Ipv4Addr>().is_ok() => {
                // 198.18.0.0/15 is for tests (RFC 2544).
                let [.., high, low] = number.to_be_bytes();
                format!("198.18.{high}.{low}")
            }
            Kind::Address if text.parse::<std::net::Ipv6Addr>().is_ok() => {
                format!("2001:db8::{number:x}")
            }
            Kind::Address => return,
            Kind::Word | Kind::Mac | Kind::Tag => format!("removed-{number}"),
        };
        self.substitutes.insert(text.to_owned(), substitute);
    }

    /// Returns `text` with the sensitive values replaced.
    pub(super) fn text(&self, text: &str) -> String {
        if let Some(substitute) = self.substitutes.get(text) {
            return substitute.clone();
        }
        let mut text = text.to_owned();
        for value in &self.longest_first {
            if text.contains(value.as_str()) {
                text = text.replace(value.as_str(), &self.substitutes[value]);
            }
        }
        text
    }

    /// Removes each text of a BMC's `resource` that is not harmless, unless [`Self::redact`]
    /// replaces all of it.
    pub(super) fn remove_unknown(&self, resource: &mut Value) {
        each_text("", resource, &mut |name, text| {
            let is_url = text.split_once("://").is_some_and(|(scheme, rest)| {
                scheme.bytes().all(|byte| byte.is_ascii_alphabetic()) && !rest.contains(' ')
            });
            let is_replaced = is_url || self.substitutes.contains_key(text);
            if !is_replaced && !is_harmless(name, text) && !STATES.contains(&text.as_str()) {
                "removed".clone_into(text);
            }
        });
    }

    /// The name of a BIOS setting can have the MAC address of its card.
    fn redact_names(&self, value: &mut Value) {
        match value {
            Value::Object(fields) => {
                for (name, mut value) in std::mem::take(fields) {
                    self.redact_names(&mut value);
                    let may_identify = name.matches(char::is_numeric).count() > 2;
                    fields.insert(if may_identify { self.text(&name) } else { name }, value);
                }
            }
            Value::Array(items) => items.iter_mut().for_each(|item| self.redact_names(item)),
            _ => {}
        }
    }

    /// Replaces all sensitive values in `resource`.
    pub(super) fn redact(&self, resource: &mut Value) {
        self.redact_names(resource);
        each_text("", resource, &mut |name, text| {
            if Kind::of(name) != Some(Kind::Word) || is_replaced_everywhere(text) {
                let words = text.split(' ').map(without_url);
                let shortened = || Vec::from_iter(words).join(" ");
                let whole = self.substitutes.get(text).cloned();
                *text = whole.unwrap_or_else(|| self.text(&shortened()));
            } else if !text.is_empty() && !STATES.contains(&text.as_str()) {
                "removed".clone_into(text);
            }
        });
    }
}

/// Replaces a URL, any part of which can be a secret. A link to a Redfish resource keeps its path.
fn without_url(word: &str) -> String {
    let Some((scheme, rest)) = word.split_once("://") else {
        return word.to_owned();
    };
    match rest.find('/').map(|at| &rest[at..]) {
        Some(path) if path.starts_with("/redfish/v1") => path.to_owned(),
        _ => format!("{scheme}://removed.invalid/"),
    }
}

/// A Redfish annotation, such as `Members@odata.count`, has the same form, and does not count.
fn is_email(word: &str) -> bool {
    let (user, domain) = word.split_once('@').unwrap_or_default();
    let (first, rest) = domain.split_once('.').unwrap_or_default();
    !user.is_empty()
        && rest.ends_with(char::is_alphabetic)
        && !matches!(first, "odata" | "Redfish" | "Message")
}

/// Whether the sensitive value `text` is also replaced where it occurs inside other properties.
/// Returns false for a value that is short or has neither a digit nor `@`, because such a value
/// could be a common word.
fn is_replaced_everywhere(text: &str) -> bool {
    text.len() >= LENGTH_MIN && text.contains(|c: char| c.is_ascii_digit() || c == '@')
}

#[cfg(test)]
mod tests {
    use super::*;
    use serde_json::json;

    #[test]
    fn what_names_a_machine_is_replaced_wherever_it_stands_and_the_rest_stays() {
        let mut system = json!({
            "@odata.id": "/redfish/v1/Systems/CZ1234567",
            "SerialNumber": "CZ1234567", "SKU": "ABC1234", "Model": "PowerEdge R650", "PartNumber": "0ABC12",
            "UUID": "12345678-1234-1234-1234-123456789abc", "HostName": "db-master-1",
            "MACAddress": "AA:BB:CC:00:11:22", "PermanentMACAddress": "AA:BB:CC:00:11:22",
            "IPv4Addresses": [{"Address": "10.1.2.3", "SubnetMask": "255.255.0.0"}],
            "Description": "NIC AA:BB:CC:00:11:22 of db-master-1", "BusAddress": "0000:3b:00",
            "Name": "ilo-cz1234567", "MessageArgs": ["Members@odata.count"],
            "Oem": {"Dell": {"ServiceTag": "ABC1234"}},
            "Attributes": {"AdminPassword": "hunter", "PasswordStatus": "Enabled"}, "Status": {"State": "Enabled"},
        });
        let redactor = Redactor::of(std::iter::once(&system));
        redactor.redact(&mut system);
        let text = system.to_string();
        for gone in [
            "CZ1234567",
            "cz1234567",
            "ABC1234",
            "12345678-",
            "db-master",
            "AA:BB",
            "10.1.2.3",
            "hunter",
        ] {
            assert!(!text.contains(gone), "{gone} in {text}");
        }
        for stays in [
            "PowerEdge R650",
            "0ABC12",
            "Members@odata.count",
            "255.255.0.0",
            "0000:3b:00",
            "Status\":\"Enabled",
        ] {
            assert!(text.contains(stays), "{stays} not in {text}");
        }
        assert_eq!(system["MACAddress"], system["PermanentMACAddress"]);
        assert_eq!(system["SKU"], system["Oem"]["Dell"]["ServiceTag"]);
    }

    #[test]
    fn the_identifiers_and_keys_of_vendors_are_replaced() {
        for (name, value) in [
            // Dell encodes the service tag in it.
            ("smbiosGUID", "44454c4c-4200-1043-8031-c1c04f323334"),
            ("PPID", "CN0ABC12345"),
            ("NIC.1.DNSRacName", "idrac-db"),
            ("ServerName", "db1.example.org"),
            ("NvmeOfInitiatorName", "nqn.2015-02.com.hpe:uefi-cz1234567"),
            ("SASAddress", "5000000000ABCDEF"),
            ("KeyString", "DHHC-1:00:planted:"),
            ("Users.2.IPMIKey", "0123ABCD"),
            ("Users.2.SHA1v3Key", "0123ABCD"),
            ("IPv4.1.DNS1", "10.1.2.3"),
            ("UserIP", "10.1.2.3"),
            ("EmailAlert.1.Address", "ann@example.org"),
            ("Destination", "mailto:ann@example.org"),
            ("NTPServers", "time.example.org"),
            ("NTPConfigGroup.1.NTP1", "time.example.org"),
        ] {
            let mut resource = json!({name: value});
            Redactor::of(std::iter::once(&resource)).redact(&mut resource);
            assert!(!resource.to_string().contains(value), "{resource}");
        }
    }

    #[test]
    fn only_what_baton_reads_stays_and_no_spelling_of_a_mac_address() {
        let kept = json!({
            "@odata.id": "/redfish/v1/Systems/1", "Model": "SYS-821GE", "PowerState": "On", "Reading": 7,
            "Boot": {"BootSourceOverrideTarget@Redfish.AllowableValues": ["Pxe"]}, "Id": "JID_123456789012",
        });
        let mut resource = json!([kept, {
            "Licenses": ["c2lnbmVk"], "Contact": "Ann", "Boot": "PciRoot(0x1)/MAC(3CECEF1A2B3C,0x1)",
            "MACAddress": "00:25:90:11:22:33", "Name": "NIC 002590112233, 00-25-90-11-22-33 and b8cef6aa0102",
            "Attributes": {"LinkSpeed_B8CEF6AA0103": "Auto"},
        }]);
        let redactor = Redactor::of(std::iter::once(&resource));
        redactor.remove_unknown(&mut resource);
        redactor.redact(&mut resource);
        assert_eq!(resource[0], kept);
        let text = resource.to_string().to_lowercase().replace([':', '-'], "");
        for gone in ["c2lnb", "ann", "3cecef", "002590", "b8cef6"] {
            assert!(!text.contains(gone), "{gone} in {text}");
        }
    }

    #[test]
    fn urls_and_the_addresses_in_messages_are_replaced() {
        let mut drive = json!({
            "Image": "https://ann:hunter@files.example/a.iso?sig=abc", "FirmwareVersion": "7.10.30.0",
            "Message": "No route to 10.9.8.7:80 or fd00::17 from aa:bb:cc:00:11:22 for nfs://files/x.",
            "location": "https://bmc.example/redfish/v1/Tasks/1",
        });
        Redactor::of(std::iter::once(&drive)).redact(&mut drive);
        let expected = json!({
            "Image": "https://removed.invalid/", "FirmwareVersion": "7.10.30.0",
            "Message": "No route to 198.18.0.2:80 or 2001:db8::3 from 02:00:00:00:00:04 for nfs://removed.invalid/",
            "location": "/redfish/v1/Tasks/1",
        });
        assert_eq!(drive, expected);
    }
}
