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
        notes.push(format!(
            "SELinux is enforcing, which is untested; allow dnsmasq to read {} and its TFTP files, and to write its leases. \
             `ausearch -m avc -c dnsmasq` shows what is denied",
            hosts.display()
        ));
    }
    notes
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
}
