//! Parses the resource of a virtual drive. Sources: DSP2046 VirtualMedia; sushy
//! `resources/manager/virtual_media.py` for the parameters that BMCs require besides the image URL.

use super::decode;
use baton_model::url::Url;
use serde_json::{Map, Value};

/// Returns how well a drive suits media of the type `kind` (such as `CD`), where lower is better.
/// Returns `None` if the drive does not accept that type.
pub(super) fn fitness(drive: &Value, kind: &str) -> Option<u8> {
    // Fujitsu's iRMC S5 writes `MediaType` (sushy, commit 3d92e8e).
    let listed = drive.get("MediaTypes").unwrap_or(&drive["MediaType"]);
    let types: Vec<&str> = decode::items(listed).filter_map(Value::as_str).collect();
    match kind {
        _ if types.contains(&kind) => Some(0),
        // Cisco's UCS has drives for DVDs only, and they take CDs (Ironic release note
        // handle-dvd-only-vmedia).
        "CD" if types.contains(&"DVD") => Some(1),
        // Older MegaRAC BMCs from AMI list no `MediaTypes`. Their CD drive is recognised by its id,
        // `CD1`.
        "CD" if types.is_empty() => {
            let id = decode::text(drive, "Id")?;
            id.to_ascii_uppercase().starts_with("CD").then_some(2)
        }
        _ => None,
    }
}

/// Whether media is inserted. Some BMCs report `Inserted` as null; in that case, a value in `Image`
/// means that media is inserted (sushy release note `bug-2114737`).
pub(super) fn has_media(drive: &Value) -> bool {
    match drive.get("Inserted") {
        Some(Value::Bool(is_inserted)) => *is_inserted,
        _ => decode::text(drive, "Image").is_some_and(|image| &*image != "None"),
    }
}

/// Whether the medium is a CD. A drive for several types does not say which one it holds, so the
/// name of the image decides.
pub(super) fn has_cd(drive: &Value) -> bool {
    let url = drive["Image"].as_str().unwrap_or_default();
    let path = url.split_once('?').map_or(url, |(path, _)| path);
    fitness(drive, "CD").is_some() && path.to_ascii_lowercase().ends_with(".iso")
}

/// Returns the minimal body of an `InsertMedia` request.
pub(super) fn insertion(image: &str) -> Map<String, Value> {
    Map::from_iter([("Image".to_owned(), image.into())])
}

/// Adds a parameter that the BMC's error `message` names as missing. Returns whether one was added.
pub(super) fn complete(insertion: &mut Map<String, Value>, message: &str) -> bool {
    let image = insertion.get("Image").and_then(Value::as_str);
    let scheme = image.and_then(|image| Url::split(image).scheme());
    let protocol = match scheme.map(str::to_ascii_lowercase).as_deref() {
        Some("https") => "HTTPS",
        Some("smb" | "cifs") => "CIFS",
        Some("nfs") => "NFS",
        _ => "HTTP",
    };
    let account = [("UserName", "none"), ("Password", "none")];
    for (named, parameters) in [
        (
            "TransferProtocolType",
            &[("TransferProtocolType", protocol)][..],
        ),
        ("TransferMethod", &[("TransferMethod", "Stream")]),
        // The image needs no login, but the BMC of an NVIDIA DGX requires a user name anyway.
        ("UserName", &account),
        ("Password", &account),
    ] {
        if message.contains(named) && !insertion.contains_key(named) {
            for &(name, value) in parameters {
                insertion.insert(name.to_owned(), value.into());
            }
            return true;
        }
    }
    false
}

#[cfg(test)]
mod tests {
    use super::*;
    use serde_json::json;

    #[test]
    fn drives_are_chosen_by_what_they_take() {
        let cd = |drive: Value| fitness(&drive, "CD");
        assert_eq!(cd(json!({"MediaTypes": ["CD", "DVD"]})), Some(0));
        assert_eq!(cd(json!({"MediaTypes": ["DVD"]})), Some(1));
        assert_eq!(cd(json!({"MediaType": ["CD"]})), Some(0));
        assert_eq!(cd(json!({"Id": "CD1"})), Some(2));
        assert_eq!(cd(json!({"Id": "HD1"})), None);
        assert_eq!(cd(json!({"Id": "CD1", "MediaTypes": ["Floppy"]})), None);
        assert_eq!(fitness(&json!({"MediaTypes": ["DVD"]}), "USBStick"), None);
    }

    #[test]
    fn a_drive_is_empty_unless_something_says_otherwise() {
        for empty in [
            json!({"Inserted": false, "Image": "http://h/old.iso"}),
            json!({"Inserted": null, "Image": null}),
            json!({"Inserted": null, "Image": ""}),
            json!({"Image": "None"}),
            json!({}),
        ] {
            assert!(!has_media(&empty), "{empty}");
        }
        assert!(has_media(&json!({"Inserted": true})));
        assert!(has_media(
            &json!({"Inserted": null, "Image": "http://h/a.iso"})
        ));
    }

    #[test]
    fn what_is_missing_is_added_once_each() {
        let mut body = insertion("https://h/a.iso");
        for (message, name, value) in [
            (
                "requires the parameter TransferProtocolType to be",
                "TransferProtocolType",
                "HTTPS",
            ),
            (
                "'TransferMethod' property which is mandatory",
                "TransferMethod",
                "Stream",
            ),
            ("requires the parameter UserName", "Password", "none"),
        ] {
            assert!(complete(&mut body, message), "{message}");
            assert_eq!(body[name], value);
            assert!(!complete(&mut body, message), "{message}");
        }
        assert!(!complete(&mut body, "no such image"));
        assert_eq!(body.len(), 5);
    }
}
