//! A problem in the plan of a machine, and whether the machine is refused for it.

use std::borrow::Cow;
use std::fmt;

/// Something that may keep a machine from working.
#[derive(Clone, Debug, PartialEq, Eq)]
pub(super) struct Finding {
    /// Whether the machine is refused.
    pub(super) is_certain: bool,
    /// The same for all machines with this problem.
    pub(super) cause: Cow<'static, str>,
    detail: Option<String>,
}

impl Finding {
    /// Creates a warning. A record gives no more than that, because it can be out of date.
    pub(super) fn doubt(cause: impl Into<Cow<'static, str>>) -> Self {
        Self {
            is_certain: false,
            cause: cause.into(),
            detail: None,
        }
    }

    /// Creates a refusal: the request or the image shows that the deployment must fail.
    pub(super) fn certain(cause: impl Into<Cow<'static, str>>) -> Self {
        Self {
            is_certain: true,
            ..Self::doubt(cause)
        }
    }

    pub(super) fn with(self, detail: impl Into<String>) -> Self {
        let detail = Some(detail.into());
        Self { detail, ..self }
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
