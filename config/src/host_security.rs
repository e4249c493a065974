//! Advice for a host with firewalld or SELinux, which both block a network boot without an error.

use crate::Config;
use std::path::Path;

/// systemd has this link while the service runs.
const FIREWALLD: &str = "run/systemd/units/invocation:firewalld.service";
const SELINUX: &str = "sys/fs/selinux/enforce";

impl Config {
    /// Says what firewalld and SELinux have to allow, if this host has them.
    #[must_use]
    pub fn host_security_notes(&self) -> Vec<String> {
        notes(self, Path::new("/"))
    }
}

fn notes(config: &Config, root: &Path) -> Vec<String> {
    let (deploy, mut notes) = (&config.deploy, Vec::new());
    if root.join(FIREWALLD).symlink_metadata().is_ok() {
        let api = (config.api.host_ip, config.api.port).into();
        let listeners = [
            Some(api),
            Some(config.cluster.listen),
            deploy.listen,
            deploy.tls_listen,
        ];
        let public = listeners
            .into_iter()
            .flatten()
            .filter(|one| !one.ip().is_loopback());
        let mut ports = Vec::from_iter(public.map(|one| format!("{}/tcp", one.port())));
        if deploy.dhcp_hosts_directory.is_some() {
            ports.extend([67, 69, 4011].map(|port| format!("{port}/udp")));
        }
        if !ports.is_empty() {
            notes.push(format!(
                "firewalld is running; unless you have done so, run `firewall-cmd --permanent --zone=ZONE --add-port={}` \
                 for the zone of the machines' network, and then `firewall-cmd --reload`",
                ports.join(" --add-port=")
            ));
        }
    }
    let is_enforcing = std::fs::read(root.join(SELINUX)).is_ok_and(|mode| mode.starts_with(b"1"));
    if let Some(hosts) = deploy
        .dhcp_hosts_directory
        .as_ref()
        .filter(|_| is_enforcing)
    {
        notes.push(selinux_note(hosts));
    }
    notes
}

/// The types are from `dnsmasq.te` of Fedora's policy. dnsmasq watches `hosts` with inotify, which
/// that file allows for `etc_t`, but not for `dnsmasq_etc_t`.
fn selinux_note(hosts: &Path) -> String {
    let labels = [
        ("etc_t", hosts.to_path_buf()),
        ("public_content_t", hosts.with_file_name("tftp")),
        ("dnsmasq_lease_t", hosts.with_file_name("leases")),
    ];
    let commands = labels.map(|(label, path)| {
        let path = path.display();
        // `-i`: the file of leases may not exist yet.
        format!("  semanage fcontext -a -t {label} '{path}(/.*)?'\n  restorecon -Ri '{path}'\n")
    });
    format!(
        "SELinux is enforcing; allow dnsmasq to read {} and its TFTP files, and to write its leases. \
         Unless you have done so, run these untested commands for the dnsmasq of `baton setup`:\n\
         {}  systemctl restart baton-dnsmasq\n\
         `ausearch -m avc -c dnsmasq` shows what is still denied",
        hosts.display(),
        commands.concat()
    )
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn only_a_running_firewall_and_an_enforcing_policy_get_a_note() {
        let (root, mut config) = (tempfile::tempdir().unwrap(), Config::default());
        config.deploy.listen = "192.0.2.1:8089".parse().ok();
        config.deploy.dhcp_hosts_directory = Some("/boot/hosts".into());
        let notes_with = |file: &str, content: &str| {
            let path = root.path().join(file);
            std::fs::create_dir_all(path.parent().unwrap()).unwrap();
            std::fs::write(path, content).unwrap();
            notes(&config, root.path()).join("\n")
        };
        assert_eq!(notes_with(SELINUX, "0"), "");
        assert!(notes_with(FIREWALLD, "").contains("--add-port=8089/tcp --add-port=67/udp"));
        assert!(notes_with(SELINUX, "1").contains("read /boot/hosts"));
    }

    #[test]
    fn the_note_on_selinux_has_commands_and_calls_them_untested() {
        let note = selinux_note(Path::new("/boot/hosts"));
        assert!(note.contains("these untested commands"), "{note}");
        let commands: Vec<_> = note
            .lines()
            .filter_map(|line| line.strip_prefix("  "))
            .collect();
        let expected = [
            "semanage fcontext -a -t etc_t '/boot/hosts(/.*)?'",
            "restorecon -Ri '/boot/hosts'",
            "semanage fcontext -a -t public_content_t '/boot/tftp(/.*)?'",
            "restorecon -Ri '/boot/tftp'",
            "semanage fcontext -a -t dnsmasq_lease_t '/boot/leases(/.*)?'",
            "restorecon -Ri '/boot/leases'",
            "systemctl restart baton-dnsmasq",
        ];
        assert_eq!(commands, expected);
    }
}
