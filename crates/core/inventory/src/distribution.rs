//! What baton knows about the images of distributions. The name of a file is only a guess, so it
//! gives warnings and defaults, and no refusal.

use baton_model::url::Url;

/// What configures a system at its first start.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum Program {
    /// cloud-init
    CloudInit,
    /// Ignition
    Ignition,
    /// Talos itself, from its machine configuration.
    Talos,
    /// Cloudbase-Init
    CloudbaseInit,
}

impl Program {
    /// Whether it runs the script with which a system reports its start.
    #[must_use]
    pub const fn reports_start(self) -> bool {
        matches!(self, Self::CloudInit | Self::Ignition)
    }
}

/// A row of [`ALL`]. Each pattern is one of the shell, for the name of a file in lower case.
pub struct Distribution {
    /// As the manual writes it.
    pub name: &'static str,
    files: &'static [&'static str],
    /// What configures it.
    pub program: Program,
    /// Whether it stops at a configuration for Ignition 2.x.
    pub refuses_old_ignition: bool,
    /// The files that cannot work on most servers, each with the warning.
    unsuitable: &'static [(&'static str, &'static str)],
}

const fn row(
    name: &'static str,
    files: &'static [&'static str],
    program: Program,
    unsuitable: &'static [(&'static str, &'static str)],
) -> Distribution {
    Distribution {
        name,
        files,
        program,
        refuses_old_ignition: false,
        unsuitable,
    }
}

/// The first row that fits counts.
#[rustfmt::skip]
pub static ALL: [Distribution; 7] = [
    Distribution {
        refuses_old_ignition: true,
        ..row("Fedora CoreOS, RHCOS", &["*coreos*", "*fcos*", "*rhcos*", "*scos-*"], Program::Ignition, &[
            ("*-metal*", "the `metal` image of CoreOS reads no config drive; take `openstack`"),
        ])
    },
    row("Flatcar", &["*flatcar*"], Program::Ignition, &[
        ("flatcar_production_image*", "Flatcar's plain `production_image` reads no config drive; take `openstack`"),
    ]),
    row("Debian", &["*debian*"], Program::CloudInit, &[
        ("*genericcloud*", "Debian's `genericcloud` image lacks the drivers of most servers; take `generic`"),
        ("*nocloud*", "Debian's `nocloud` image has no cloud-init, and gets no keys; take `generic`"),
    ]),
    row("Ubuntu", &["*ubuntu*", "*-cloudimg-*"], Program::CloudInit, &[
        ("*-cloudimg-*", "Ubuntu's unchanged cloud image can lack the drivers and the firmware of servers; add `linux-generic`"),
    ]),
    row("Rocky Linux", &["*rocky*"], Program::CloudInit, &[
        ("*container*", "Rocky's container image has no kernel; take `GenericCloud`"),
    ]),
    row("Talos", &["*talos*", "openstack-a[mr][dm]64*", "metal-a[mr][dm]64*"], Program::Talos, &[
        ("*metal-*", "Talos's `metal` image reads no config drive; take `openstack`"),
    ]),
    row("Windows", &["*windows*"], Program::CloudbaseInit, &[]),
];

fn file_name(url: &str) -> String {
    let in_path = Url::split(url).path.rsplit_once('/');
    in_path.map_or(url, |(_, file)| file).to_lowercase()
}

fn fits(pattern: &str, file: &str) -> bool {
    glob::Pattern::new(pattern).is_ok_and(|pattern| pattern.matches(file))
}

impl Distribution {
    /// Returns the distribution that the name of an image's file suggests.
    #[must_use]
    pub fn of(url: &str) -> Option<&'static Self> {
        let file = file_name(url);
        (ALL.iter()).find(|row| row.files.iter().any(|pattern| fits(pattern, &file)))
    }
}

/// Returns what probably configures an image.
#[must_use]
pub fn program(url: &str) -> Program {
    Distribution::of(url).map_or(Program::CloudInit, |found| found.program)
}

/// Returns a warning if the name of an image says that it does not suit servers.
#[must_use]
pub fn warning(url: &str) -> Option<&'static str> {
    let file = file_name(url);
    let mut unsuitable = Distribution::of(url)
        .into_iter()
        .flat_map(|found| found.unsuitable);
    let found = unsuitable.find(|(pattern, _)| fits(pattern, &file));
    let of_iso = || {
        fits("*.iso", &file)
            .then_some("an ISO file is written to the disk as it is, and no installer in it is run")
    };
    found.map(|(_, warning)| *warning).or_else(of_iso)
}

#[cfg(test)]
mod tests {
    use super::*;
    use Program::{CloudInit, CloudbaseInit, Ignition, Talos};

    #[test]
    fn the_names_of_published_files_give_their_program_and_a_warning() {
        for (file, expected, has_warning) in [
            ("debian-13-genericcloud-amd64.raw", CloudInit, true),
            ("debian-13-nocloud-amd64.qcow2?sig=a/b", CloudInit, true),
            ("debian-13.1.0-amd64-netinst.ISO", CloudInit, true),
            ("debian-13-generic-amd64.raw", CloudInit, false),
            ("noble-server-cloudimg-amd64.img", CloudInit, true),
            ("ubuntu-24.04-servers.qcow2", CloudInit, false),
            ("Rocky-9-GenericCloud.latest.x86_64.qcow2", CloudInit, false),
            ("fedora-coreos-43-metal.x86_64.raw.xz", Ignition, true),
            (
                "fedora-coreos-43-openstack.x86_64.qcow2.xz",
                Ignition,
                false,
            ),
            ("flatcar_production_image.bin", Ignition, true),
            ("flatcar_production_openstack_image.img", Ignition, false),
            ("metal-arm64.raw.zst", Talos, true),
            ("openstack-amd64.raw.xz", Talos, false),
            ("windows_server_2022.qcow2", CloudbaseInit, false),
            ("disk.raw", CloudInit, false),
        ] {
            let url = format!("https://debian/coreos/{file}");
            assert_eq!(
                (program(&url), warning(&url).is_some()),
                (expected, has_warning),
                "{file}"
            );
        }
    }

    #[test]
    fn the_manual_has_the_table() {
        let manual = include_str!("../../../../docs/how-to/install.md");
        for row in &ALL {
            let program = match row.program {
                CloudInit => "cloud-init",
                Ignition => "Ignition",
                Talos => "Talos",
                CloudbaseInit => "Cloudbase-Init",
            };
            let reports = if row.program.reports_start() {
                "yes"
            } else {
                "no"
            };
            let start = format!("| {} | {program} | {reports} |", row.name);
            let line = manual.lines().find(|line| line.starts_with(&start));
            let line = line.unwrap_or_else(|| panic!("no row `{start}`"));
            assert!(
                row.unsuitable
                    .iter()
                    .all(|(_, warning)| line.contains(warning)),
                "{line}"
            );
        }
    }
}
