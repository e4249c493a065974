//! [`Ramdisks`]: chooses the files with the deploy agent that a machine boots.

use crate::boot::{BootFile, BootImage};
use baton_config::{BootFiles, Config};
use baton_model::node::ramdisk::{Ramdisk, boots_rescue_ramdisk, operator_iso_url};
use baton_model::node::record::NodeRecord;
use serde_json::Value;

/// The configured files, for nodes that do not name their own in `driver_info`.
pub(super) struct Ramdisks(BootFiles);

/// Returns the node's processor architecture.
pub(super) fn cpu_arch(node: &NodeRecord) -> Option<Box<str>> {
    let arch = node.properties.to_map().remove("cpu_arch")?;
    arch.as_str().map(Into::into)
}

impl Ramdisks {
    /// Checks the options. An error names the option.
    pub(super) fn new(config: &Config) -> Result<Self, String> {
        let options = &config.conductor;
        let check = |key: &str, texts: &mut dyn Iterator<Item = &String>| {
            let mut errors = texts.filter_map(|text| BootFile::parse(text).err());
            errors
                .next()
                .map_or(Ok(()), |reason| Err(format!("[conductor]{key}: {reason}")))
        };
        check("deploy_kernel", &mut options.deploy_kernel.iter())?;
        check("deploy_ramdisk", &mut options.deploy_ramdisk.iter())?;
        check(
            "deploy_kernel_by_arch",
            &mut options.deploy_kernel_by_arch.values(),
        )?;
        check(
            "deploy_ramdisk_by_arch",
            &mut options.deploy_ramdisk_by_arch.values(),
        )?;
        Ok(Self(BootFiles::of(config)))
    }

    /// Whether files are configured for particular architectures.
    pub(super) fn differ_by_arch(&self) -> bool {
        self.0.has_agents_by_arch()
    }

    fn configured(&self, cpu_arch: Option<&str>) -> [Option<BootFile>; 2] {
        self.0
            .agent(cpu_arch)
            .map(|text| BootFile::parse(text?).ok())
    }

    /// Returns the files for the node's current operation. The error is worded for `last_error`.
    pub(super) fn of(&self, node: &NodeRecord) -> Result<BootImage, String> {
        if let Some(iso) = operator_iso_url(node) {
            let iso = BootFile::parse(&iso).map(BootImage::Iso);
            return iso.map_err(|reason| format!("the ISO image in driver_info: {reason}"));
        }
        let (info, cpu_arch) = (node.driver_info.to_map(), cpu_arch(node));
        let [kernel, ramdisk] = self.configured(cpu_arch.as_deref());
        let given = |key: String| {
            let text = info.get(&key).and_then(Value::as_str);
            let file = BootFile::parse(text.filter(|text| !text.is_empty())?);
            Some(file.map_err(|reason| format!("driver_info/{key}: {reason}")))
        };
        // The deploy ramdisk can also rescue, so a separate rescue ramdisk is optional.
        let file = |what: &str, default: Option<BootFile>| {
            let rescue = given(format!("rescue_{what}")).filter(|_| boots_rescue_ramdisk(node));
            let file = rescue.or_else(|| given(format!("deploy_{what}")));
            file.or(default.map(Ok)).ok_or_else(|| {
                format!(
                    "no {what} is configured for the cpu_arch of this node ({}); set \
                     driver_info/deploy_{what}, or both deploy_kernel_by_arch and \
                     deploy_ramdisk_by_arch in [conductor]",
                    cpu_arch.as_deref().unwrap_or("not set")
                )
            })?
        };
        let (kernel, ramdisk) = (file("kernel", kernel)?, file("ramdisk", ramdisk)?);
        Ok(BootImage::Kernel {
            kernel,
            ramdisk,
            cpu_arch,
            has_addition: Ramdisk::of(node).is_some_and(|boot| boot.has_addition()),
        })
    }

    /// Returns the files for a machine without a node.
    pub(super) fn for_discovery(
        &self,
        cpu_arch: Option<&str>,
        has_addition: bool,
    ) -> Option<BootImage> {
        let [kernel, ramdisk] = self.configured(cpu_arch);
        Some(BootImage::Kernel {
            kernel: kernel?,
            ramdisk: ramdisk?,
            cpu_arch: cpu_arch.map(Into::into),
            has_addition,
        })
    }
}

#[cfg(test)]
mod tests {
    use super::*;
    use baton_config::sections::ConductorSection;
    use baton_model::json::Json;

    fn kernel_of(options: &ConductorSection, arch: &str, info: &str) -> Result<BootFile, String> {
        let node = NodeRecord {
            properties: Json::parse(&format!(r#"{{"cpu_arch": "{arch}"}}"#)).unwrap(),
            driver_info: Json::parse(info).unwrap(),
            ..NodeRecord::default()
        };
        let mut config = Config::default();
        config.conductor.clone_from(options);
        match Ramdisks::new(&config)?.of(&node)? {
            BootImage::Kernel { kernel, .. } => Ok(kernel),
            BootImage::Iso(iso) => panic!("{iso:?}"),
        }
    }

    #[test]
    fn the_node_counts_before_its_architecture_and_that_before_the_default() {
        let entry = |arch: &str, name: &str| (arch.to_owned(), format!("file:///{name}"));
        let mut options = ConductorSection {
            deploy_kernel_by_arch: [entry("aarch64", "arm"), entry("s390x", "half")].into(),
            deploy_ramdisk_by_arch: [entry("aarch64", "arm.initrd")].into(),
            ..ConductorSection::default()
        };
        let file = |path: &str| Ok(BootFile::File(path.into()));
        let error = kernel_of(&options, "x86_64", "{}").unwrap_err();
        assert!(error.contains("cpu_arch of this node (x86_64)"), "{error}");
        options.deploy_kernel = Some("file:///any".into());
        options.deploy_ramdisk = Some("file:///any.initrd".into());
        assert_eq!(kernel_of(&options, "aarch64", "{}"), file("/arm"));
        assert_eq!(kernel_of(&options, "s390x", "{}"), file("/any"));
        let own = r#"{"deploy_kernel": "file:///own"}"#;
        assert_eq!(kernel_of(&options, "aarch64", own), file("/own"));
    }
}
