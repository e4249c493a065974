//! The commands for the agent that deployment, cleaning and rescue need.
//!
//! Names and parameters are those of ironic-python-agent's extensions
//! (`ironic_python_agent/extensions/*.py`).

use crate::image::AgentImage;
use base64::Engine as _;
use base64::engine::general_purpose::STANDARD;
use baton_model::json::Json;
use baton_model::machine::{BootMode, Flow};
use baton_model::secret::Secret;
use serde::Serialize;
use serde_json::{Map, Value, json};
use std::fmt;

/// The node and ports as they are sent to the agent, which reads root device hints, protected disks
/// and erase options from them. Secrets must already be masked.
#[derive(Clone, Debug, Default, PartialEq, Eq)]
pub struct NodeDocument {
    /// The node, as the API shows it.
    pub node: Json,
    /// The ports of the node.
    pub ports: Vec<Json>,
}

/// The secret arguments of a step. They are parameters of the command, beside the step, and the
/// agent adds them to the step's `args` (`extensions/deploy.py`, `execute_deploy_step`). It would
/// log the `args` themselves, and repeat them every time it lists its commands.
pub type StepSecrets = Secret<Map<String, Value>>;

/// A command for the agent. Surprising effects on the machine are documented on the variants.
#[derive(Clone, Debug, PartialEq, Eq)]
pub enum Command {
    /// Lists the steps that the agent's hardware managers offer.
    GetSteps {
        /// The kind of operation whose steps are listed, such as cleaning or deployment.
        kind: Flow,
        /// The node and its ports.
        document: NodeDocument,
    },
    /// Starts a step. The response is `RUNNING`; the result appears later in the agent's list of
    /// commands.
    ExecuteStep {
        /// The kind of operation that the step belongs to, such as cleaning or deployment.
        kind: Flow,
        /// The step as the agent listed it: `interface`, `step`, `args` and any other fields.
        step: Json,
        /// Further arguments of the step.
        secrets: StepSecrets,
        /// `hardware_manager_version` from the agent's list of steps. The agent refuses the step if
        /// its hardware managers have changed after it returned that list.
        version: Json,
        /// The node and its ports.
        document: NodeDocument,
    },
    /// Makes the written disk bootable; for UEFI this creates the boot entries. Runs
    /// asynchronously.
    InstallBootloader {
        /// File system or disk identifier of the root.
        root_uuid: Box<str>,
        /// The EFI system partition, for partition images.
        efi_system_part_uuid: Option<Box<str>>,
        /// The PReP partition of POWER machines.
        prep_boot_part_uuid: Option<Box<str>>,
        /// `bios` or `uefi`.
        target_boot_mode: Box<str>,
    },
    /// Returns the identifiers of the written disk or partitions.
    GetPartitionUuids,
    /// Flushes the disks.
    Sync,
    /// Stops the agent's API and takes its network down, for machines whose power must stay on.
    Lockdown,
    /// Sets the password of the user `rescue` and ends the agent's API.
    FinalizeRescue {
        /// The crypt(3) hash. The clear text stays in the conductor.
        hashed_password: Secret<Box<str>>,
    },
    /// Returns the hardware inventory.
    GetHardwareInfo,
    /// Returns the logs of the ramdisk.
    CollectSystemLogs,
    /// Loads the kernel of the written disk. Only baton's addition has this command.
    LoadKernel,
    /// Jumps into that kernel, a second after the response. Only baton's addition has this command.
    StartKernel,
}

impl Command {
    /// Builds the command that makes a partition image bootable. `uuids` is the response to
    /// [`Self::GetPartitionUuids`]. Returns `None` if the agent has written a whole-disk image.
    ///
    /// # Errors
    /// The root partition has no UUID. Given an empty UUID, the agent would take any partition
    /// without a label for the root partition, and run programs from it.
    pub fn boot_partitions(
        uuids: &Map<String, Value>,
        mode: BootMode,
    ) -> Result<Option<Self>, &'static str> {
        if !uuids.contains_key("partitions") {
            return Ok(None);
        }
        let text = |key: &str| uuids.get(key).and_then(Value::as_str).map(Box::from);
        Ok(Some(Self::InstallBootloader {
            root_uuid: text("root uuid").ok_or("the deploy agent finds no UUID of the root partition; does udev run in its ramdisk?")?,
            efi_system_part_uuid: text("efi system partition uuid"),
            prep_boot_part_uuid: text("PReP Boot partition uuid"),
            target_boot_mode: mode.as_str().into(),
        }))
    }

    /// Returns the name of the command in the agent's API.
    #[must_use]
    pub fn name(&self) -> Box<str> {
        match self {
            Self::GetSteps { kind, .. } => format!("{0}.get_{0}_steps", kind.as_str()).into(),
            Self::ExecuteStep { kind, .. } => format!("{0}.execute_{0}_step", kind.as_str()).into(),
            Self::InstallBootloader { .. } => "image.install_bootloader".into(),
            Self::GetPartitionUuids => "standby.get_partition_uuids".into(),
            Self::Sync => "standby.sync".into(),
            Self::Lockdown => "system.lockdown".into(),
            Self::FinalizeRescue { .. } => "rescue.finalize_rescue".into(),
            Self::GetHardwareInfo => "poll.get_hardware_info".into(),
            Self::CollectSystemLogs => "log.collect_system_logs".into(),
            Self::LoadKernel => "baton.load_kernel".into(),
            Self::StartKernel => "baton.start_kernel".into(),
        }
    }

    /// Returns the body of the request. It borrows the secrets, which can have 96 MiB.
    pub(super) fn body(&self) -> Vec<u8> {
        #[derive(Serialize)]
        struct Params<'a> {
            #[serde(flatten)]
            plain: Value,
            #[serde(flatten)]
            secrets: Option<&'a Map<String, Value>>,
        }
        #[derive(Serialize)]
        struct Body<'a> {
            name: Box<str>,
            params: Params<'a>,
        }
        let secrets = match self {
            Self::ExecuteStep { secrets, .. } => Some(secrets.expose()),
            _ => None,
        };
        let (name, plain) = (self.name(), self.params());
        let params = Params { plain, secrets };
        serde_json::to_vec(&Body { name, params }).expect("the parameters are objects")
    }

    fn params(&self) -> Value {
        match self {
            Self::GetSteps { document, .. } => {
                json!({ "node": document.node, "ports": document.ports })
            }
            Self::ExecuteStep {
                kind,
                step,
                version,
                document,
                ..
            } => {
                let key = format!("{}_version", kind.as_str());
                json!({"step": step, "node": document.node, "ports": document.ports, key: version})
            }
            Self::InstallBootloader {
                root_uuid,
                efi_system_part_uuid,
                prep_boot_part_uuid,
                target_boot_mode,
            } => json!({
                "root_uuid": root_uuid,
                "efi_system_part_uuid": efi_system_part_uuid,
                "prep_boot_part_uuid": prep_boot_part_uuid,
                "target_boot_mode": target_boot_mode,
            }),
            Self::FinalizeRescue { hashed_password } => {
                json!({ "rescue_password": hashed_password.expose(), "hashed": true })
            }
            Self::GetPartitionUuids
            | Self::Sync
            | Self::Lockdown
            | Self::GetHardwareInfo
            | Self::CollectSystemLogs
            | Self::LoadKernel
            | Self::StartKernel => json!({}),
        }
    }

    /// Whether the agent responds only after the command has finished.
    pub(super) const fn waits(&self) -> bool {
        match self {
            Self::GetSteps { .. }
            | Self::GetPartitionUuids
            | Self::Sync
            | Self::GetHardwareInfo
            | Self::CollectSystemLogs
            | Self::LoadKernel
            | Self::StartKernel => true,
            Self::ExecuteStep { .. }
            | Self::InstallBootloader { .. }
            | Self::Lockdown
            | Self::FinalizeRescue { .. } => false,
        }
    }

    /// Whether the command is idempotent, so that it may be retried when the response was lost.
    pub(super) const fn is_repeatable(&self) -> bool {
        match self {
            // Logs that have taken too long would take as long again, and no work needs them.
            Self::ExecuteStep { .. } | Self::InstallBootloader { .. } | Self::CollectSystemLogs => {
                false
            }
            Self::GetSteps { .. }
            | Self::GetPartitionUuids
            | Self::Sync
            | Self::Lockdown
            | Self::FinalizeRescue { .. }
            | Self::GetHardwareInfo
            | Self::LoadKernel
            | Self::StartKernel => true,
        }
    }
}

impl fmt::Display for Command {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.write_str(&self.name())?;
        if let Self::ExecuteStep { step, .. } = self {
            let step = step.to_map();
            let word = |key| step.get(key).and_then(Value::as_str).unwrap_or("?");
            write!(f, " {}.{}", word("interface"), word("step"))?;
        }
        Ok(())
    }
}

/// The arguments of the step `deploy.write_image`.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct WriteImage {
    /// The name of the image in the agent's messages. If the image is not streamed, this is also
    /// the name of its file in `/tmp`.
    pub id: Box<str>,
    /// The image.
    pub image: AgentImage,
}

impl WriteImage {
    /// The `args` of the step.
    #[must_use]
    pub fn args(&self, node_uuid: &str) -> Json {
        let mut image_info = json!({
            "id": self.id.replace('/', "_"),
            "urls": [self.image.url],
            "disk_format": self.image.disk_format,
            "container_format": "bare",
            "stream_raw_images": true,
            "image_type": "whole-disk",
            "os_hash_algo": self.image.checksum.algorithm.name(),
            "os_hash_value": self.image.checksum.digits,
            "node_uuid": node_uuid,
        });
        if let Value::Object(layout) = json!(self.image.layout) {
            image_info["image_type"] = "partition".into();
            for (key, value) in layout {
                image_info[key] = value;
            }
        }
        Json::from_map(&Map::from_iter([("image_info".to_owned(), image_info)]))
    }

    /// The secrets of the step, with a config drive in the agent's format.
    #[must_use]
    pub fn secrets(config_drive: Option<String>) -> StepSecrets {
        Secret::new(Map::from_iter([(
            "configdrive".to_owned(),
            config_drive.into(),
        )]))
    }
}

/// The arguments of the step `deploy.execute_bootc_install`. The agent pulls the container itself.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct InstallContainer {
    /// The `oci://` address of the container.
    pub source: Box<str>,
    /// The login at the registry: `user:password` in base64, as in containers-auth.json(5).
    pub login: Option<Secret<String>>,
}

impl InstallContainer {
    /// The `args` of the step.
    #[must_use]
    pub fn args(&self) -> Json {
        Json::from_map(&Map::from_iter([(
            "image_source".to_owned(),
            json!(self.source),
        )]))
    }

    /// The secrets of the step, with a config drive in the agent's format.
    #[must_use]
    pub fn secrets(&self, config_drive: Option<String>) -> StepSecrets {
        // The agent decodes the secret once, and writes the result into the credentials file.
        let secret = self
            .login
            .as_ref()
            .map(|login| STANDARD.encode(login.expose()));
        Secret::new(Map::from_iter([
            ("configdrive".to_owned(), config_drive.into()),
            ("oci_pull_secret".to_owned(), json!(secret)),
        ]))
    }
}
