//! A problem in the plan of a machine, and whether the machine is refused for it.

use baton_model::node::record::NodeRecord;
use std::borrow::Cow;
use std::fmt;

/// How sure it is that a deployment fails.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(super) enum Severity {
    /// It may work.
    Doubt,
    /// It fails, unless the hardware has changed since its inspection.
    Likely,
    /// It fails, or harms another machine.
    Certain,
}

/// Something that may keep a machine from working.
#[derive(Clone, Debug, PartialEq, Eq)]
pub(super) struct Finding {
    severity: Severity,
    /// The same for all machines with this problem.
    pub(super) cause: Cow<'static, str>,
    detail: Option<String>,
}

impl Finding {
    pub(super) fn new(severity: Severity, cause: impl Into<Cow<'static, str>>) -> Self {
        let (cause, detail) = (cause.into(), None);
        Self {
            severity,
            cause,
            detail,
        }
    }

    pub(super) fn doubt(cause: &'static str) -> Self {
        Self::new(Severity::Doubt, cause)
    }

    pub(super) fn with(self, detail: impl Into<String>) -> Self {
        let detail = Some(detail.into());
        Self { detail, ..self }
    }

    /// Returns why `node` is not deployed. A likely failure is not worth a running system.
    pub(super) fn refusal(&self, node: &NodeRecord) -> Option<String> {
        match self.severity {
            Severity::Certain => Some(self.to_string()),
            Severity::Likely if node.provision_state.is_deployed() => Some(format!(
                "{self}. Its instance stays; if its disks have changed, release the machine first"
            )),
            Severity::Likely | Severity::Doubt => None,
        }
    }
}

impl fmt::Display for Finding {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.write_str(&self.cause)?;
        self.detail
            .iter()
            .try_for_each(|detail| write!(f, ": {detail}"))
    }
}
