//! The differences between versions of ironic-python-agent that a conductor can observe. They are
//! taken from the agent's source code, to which the `.py` file names below refer.

use serde_json::{Value, json};

/// A version that the simulated agent can imitate.
#[derive(Clone, Copy, Debug, PartialEq, Eq, PartialOrd, Ord, Default, clap::ValueEnum)]
pub enum AgentVersion {
    /// 9.0.0
    #[value(name = "9")]
    V9,
    /// 11.0.0
    #[value(name = "11")]
    V11,
    /// 13.0.0
    #[default]
    #[value(name = "13")]
    V13,
}

use AgentVersion::{V9, V11, V13};

/// The table of the agent's steps. The first lines of `steps.txt` describe the format.
const STEPS: &str = include_str!("steps.txt");

impl AgentVersion {
    /// Returns the version string that the agent reports.
    pub(super) const fn as_str(self) -> &'static str {
        match self {
            V9 => "9.0.0",
            V11 => "11.0.0",
            V13 => "13.0.0",
        }
    }

    /// Whether the agent posts its inventory with a JSON `Content-Type` (from version 9.9.0,
    /// `inspector.py`).
    pub(super) fn declares_inventory(self) -> bool {
        self >= V11
    }

    /// Whether listing the commands requires the agent token (from version 11.0.0, `api/app.py`).
    pub(super) fn guards_list(self) -> bool {
        self >= V11
    }

    /// Whether the agent has the extension `system`, with the command `lockdown`
    /// (`extensions/system.py`).
    pub(super) fn locks_down(self) -> bool {
        self >= V11
    }

    /// Returns the error type for an image download that fails with an HTTP status below 500. From
    /// version 11.6.0, the agent treats that failure as fatal (`standby.py`).
    pub(super) fn missing_image(self) -> &'static str {
        if self >= V13 {
            "ImageDownloadFatalError"
        } else {
            "ImageDownloadError"
        }
    }

    /// Returns the name and version of the agent's hardware manager, as a JSON object.
    pub(super) fn managers(self) -> Value {
        let version = if self == V9 { "1.1" } else { "1.2" };
        json!({ "generic_hardware_manager": version })
    }

    /// Returns the result of the agent command `get_<flow>_steps`, where `flow` is `clean`,
    /// `deploy` or `service`.
    pub(super) fn list(self, flow: &str) -> Value {
        let rows = STEPS.lines().filter(|line| !line.starts_with('#'));
        let steps = rows.filter_map(|row| {
            let row: Vec<&str> = row.split_whitespace().collect();
            let [interface, step, since, clean, deploy, service] = row[..] else {
                return None;
            };
            let priority = match flow {
                "clean" => clean,
                "deploy" => deploy,
                _ => service,
            };
            let priority: u32 = priority.parse().ok()?;
            let mut shown = json!({
                "interface": interface, "step": step, "priority": priority, "reboot_requested": false,
            });
            // The field `abortable` appears only on steps that are available in cleaning. Those
            // steps have the field in the lists for cleaning and servicing, but not in the list for
            // deployment.
            if clean != "-" && flow != "deploy" {
                shown["abortable"] = true.into();
            }
            let number = self.as_str().split('.').next()?.parse::<u32>().ok()?;
            (since.parse::<u32>().ok()? <= number).then_some(shown)
        });
        // The ramdisk of OpenShift has a second hardware manager (`ironic_coreos_install.py` of
        // openshift/ironic-agent-image).
        let install = json!({
            "interface": "deploy", "step": "install_coreos", "priority": 0, "reboot_requested": false,
        });
        json!({
            format!("{flow}_steps"): {
                "GenericHardwareManager": steps.collect::<Vec<_>>(),
                "CoreOSInstallHardwareManager": Vec::from_iter((flow == "deploy").then_some(install)),
            },
            "hardware_manager_version": self.managers(),
        })
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn each_version_lists_what_it_has() {
        let count = |version: AgentVersion, flow: &str| {
            let listed = version.list(flow);
            let steps = &listed[format!("{flow}_steps")]["GenericHardwareManager"];
            steps.as_array().map(Vec::len)
        };
        assert_eq!(count(V9, "clean"), Some(10));
        assert_eq!(count(V9, "deploy"), Some(4));
        assert_eq!(count(V13, "clean"), Some(12));
        assert_eq!(count(V13, "deploy"), Some(6));
        assert_eq!(count(V13, "service"), Some(10));
    }
}
