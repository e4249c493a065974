//! The firmware of a simulated machine: the files that update it, and the versions that are active
//! or wait for a restart.
//!
//! The name of a file selects the component and the version: `bios-2.0.bin`, `bmc-2.0.bin` or
//! `nic-2.0.bin`.

use baton_model::env::Mono;
use std::fmt;
use std::time::Duration;

/// A part of the machine that has firmware.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(crate) enum Component {
    Bios,
    Bmc,
    Nic,
}

impl Component {
    pub(crate) const ALL: [Self; 3] = [Self::Bios, Self::Bmc, Self::Nic];

    pub(crate) const fn name(self) -> &'static str {
        match self {
            Self::Bios => "bios",
            Self::Bmc => "bmc",
            Self::Nic => "nic",
        }
    }
}

/// One version of a component's firmware.
#[derive(Clone, Debug, PartialEq, Eq)]
pub(crate) struct Image {
    pub(crate) component: Component,
    pub(crate) version: String,
}

impl Image {
    /// Parses the name or URL of a file; `None` if it names no firmware.
    pub(crate) fn of_file(address: &str) -> Option<Self> {
        // Accept only harmless characters, because the version is later inserted into JSON without
        // escaping.
        let is_plain = |c: char| c.is_ascii_alphanumeric() || ".-".contains(c);
        let name = address.rsplit('/').next()?;
        let (component, version) = name.strip_suffix(".bin")?.split_once('-')?;
        let component = Component::ALL
            .into_iter()
            .find(|one| one.name() == component)?;
        version.chars().all(is_plain).then(|| Self {
            component,
            version: version.to_owned(),
        })
    }
}

impl fmt::Display for Image {
    fn fmt(&self, out: &mut fmt::Formatter<'_>) -> fmt::Result {
        write!(out, "{}-{}", self.component.name(), self.version)
    }
}

/// The images that updates have written, at most one active and one pending for each component.
#[derive(Clone, Debug, Default)]
pub(crate) struct Firmware {
    active: Vec<Image>,
    pending: Vec<Image>,
    /// When the BMC last started.
    pub(crate) bmc_started: Mono,
}

fn version_of(images: &[Image], component: Component) -> Option<&str> {
    let image = images.iter().find(|one| one.component == component)?;
    Some(&image.version)
}

fn replace(images: &mut Vec<Image>, image: Image) {
    images.retain(|one| one.component != image.component);
    images.push(image);
}

impl Firmware {
    /// The running version, if an update has replaced the one from the factory.
    pub(crate) fn active(&self, component: Component) -> Option<&str> {
        version_of(&self.active, component)
    }

    /// The version that is written, and waits for the restart of the machine or the BMC.
    pub(crate) fn pending(&self, component: Component) -> Option<&str> {
        version_of(&self.pending, component)
    }

    pub(crate) fn write(&mut self, image: Image) {
        replace(&mut self.pending, image);
    }

    /// Makes the pending version the running one. Returns whether there was one.
    pub(crate) fn activate(&mut self, component: Component) -> bool {
        let mut pending = self.pending.iter();
        let Some(index) = pending.position(|one| one.component == component) else {
            return false;
        };
        replace(&mut self.active, self.pending.swap_remove(index));
        true
    }
}

/// Returns the number of milliseconds that is written after `key` (such as `takes_ms=`) in a
/// simulated firmware file. Tests use such keys to control how long an update takes.
pub(crate) fn duration(file: &[u8], key: &str) -> Option<Duration> {
    let text = String::from_utf8_lossy(file);
    let digits = text
        .split_once(key)?
        .1
        .split(|c: char| !c.is_ascii_digit())
        .next()?;
    Some(Duration::from_millis(digits.parse::<u32>().ok()?.into()))
}
