//! [`Layout`]: the partitions that the agent makes for a partition image, from `instance_info`.

use super::error::{ImageError, invalid};
use baton_model::json::Json;
use serde::Serialize;
use serde_json::Value;

/// Sizes in MiB. The fields have the names that the agent reads in `image_info`.
#[derive(Clone, Debug, PartialEq, Eq, Serialize)]
pub struct Layout {
    root_mb: u64,
    swap_mb: u64,
    ephemeral_mb: u64,
    ephemeral_format: Box<str>,
    preserve_ephemeral: bool,
}

impl Layout {
    pub(super) fn read(instance_info: &Json) -> Result<Self, ImageError> {
        let info = instance_info.to_map();
        // Nova writes numbers and booleans as strings.
        let text = |key: &str| match info.get(key)? {
            Value::Null => None,
            Value::String(text) => {
                Some(text.trim().to_ascii_lowercase()).filter(|text| !text.is_empty())
            }
            other => Some(other.to_string()),
        };
        let size = |key| {
            let size = text(key).map_or(Ok(0), |text| text.parse::<u32>());
            size.map(u64::from)
                .map_err(|_| invalid(key, "it is no whole number from 0 to 4294967295"))
        };
        let layout = Self {
            root_mb: size("root_gb")? << 10,
            swap_mb: size("swap_mb")?,
            ephemeral_mb: size("ephemeral_gb")? << 10,
            ephemeral_format: text("ephemeral_format").as_deref().unwrap_or("ext4").into(),
            preserve_ephemeral: match text("preserve_ephemeral").as_deref() {
                Some("true" | "t" | "yes" | "y" | "on" | "1") => true,
                Some("false" | "f" | "no" | "n" | "off" | "0") | None => false,
                Some(_) => {
                    return Err(invalid(
                        "preserve_ephemeral",
                        "it is neither true nor false",
                    ));
                }
            },
        };
        if layout.root_mb == 0 {
            let reason = "a partition image needs the size of its partition, in GiB";
            return Err(invalid("root_gb", reason));
        }
        let format = &layout.ephemeral_format;
        if !format.chars().all(|c| c.is_ascii_alphanumeric()) {
            let reason = "it is no name of a file system, such as ext4";
            return Err(invalid("ephemeral_format", reason));
        }
        if layout.preserve_ephemeral && layout.ephemeral_mb == 0 {
            // The agent identifies partitions by their position on the disk. Without an ephemeral
            // partition in the layout, the agent would mistake the partition to be preserved for
            // another one.
            let reason = "it needs the ephemeral_gb of the last deployment";
            return Err(invalid("preserve_ephemeral", reason));
        }
        Ok(layout)
    }

    /// Checks that an image of this size fits the root partition. The agent would notice only after
    /// erasing the disk.
    pub(super) fn check_fits(&self, bytes: u64) -> Result<(), ImageError> {
        if bytes > self.root_mb << 20 {
            let reason = format!("the image needs at least {} GiB", bytes.div_ceil(1 << 30));
            return Err(invalid("root_gb", &reason));
        }
        Ok(())
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    fn read(info: &str) -> Result<Layout, ImageError> {
        Layout::read(&Json::parse(info).unwrap())
    }

    #[test]
    fn what_is_wrong_with_a_layout_is_named() {
        for (info, key) in [
            ("{}", "root_gb"),
            (r#"{"root_gb": 1.5}"#, "root_gb"),
            (r#"{"root_gb": 99999999999}"#, "root_gb"),
            (r#"{"root_gb": 1, "swap_mb": "-1"}"#, "swap_mb"),
            (
                r#"{"root_gb": 1, "ephemeral_format": "ext4 -F"}"#,
                "ephemeral_format",
            ),
            (
                r#"{"root_gb": 1, "preserve_ephemeral": "maybe"}"#,
                "neither true",
            ),
            (
                r#"{"root_gb": 1, "preserve_ephemeral": true}"#,
                "ephemeral_gb",
            ),
        ] {
            let error = read(info).unwrap_err().to_string();
            assert!(error.contains(key), "{info}: {error}");
        }
        let layout = read(r#"{"root_gb": "1"}"#).unwrap();
        layout.check_fits(1 << 30).unwrap();
        let error = layout.check_fits((1 << 30) + 1).unwrap_err();
        assert!(error.to_string().contains("at least 2 GiB"), "{error}");
    }
}
