//! Checks what leads machines and BMCs to this conductor: DHCP, and `external_http_url`.

use super::{CONNECT_LIMIT, Finding, address_in};
use baton_config::Config;
use std::io::ErrorKind;
use std::path::Path;
use tokio::net::TcpStream;
use tokio::time::timeout;

/// Looks at the distribution's dnsmasq below `etc`. `baton setup` checks its own dnsmasq, and with
/// Neutron, baton sets the options itself.
pub(super) fn dhcp(config: &Config, etc: &Path) -> Option<Finding> {
    let script = format!("{}/boot.ipxe", config.files_url()?);
    let ca = config.cluster.ca_file.as_ref();
    let has_neutron =
        config.neutron.auth_url.is_some() || config.neutron.provisioning_network.is_some();
    if has_neutron || ca.is_some_and(|ca| ca.with_file_name("dnsmasq.conf").exists()) {
        return None;
    }
    let others = etc
        .join("dnsmasq.d")
        .read_dir()
        .into_iter()
        .flatten()
        .flatten();
    let files = others
        .map(|entry| entry.path())
        .chain([etc.join("dnsmasq.conf")]);
    let texts = Vec::from_iter(files.filter_map(|file| std::fs::read_to_string(file).ok()));
    let has = |word: &str| {
        let lines = texts.iter().flat_map(|text| text.lines());
        lines
            .filter_map(|line| line.split('#').next())
            .any(|line| line.contains(word))
    };
    let has_boot_file = ["dhcp-boot", "bootfile", "pxe-service"]
        .into_iter()
        .any(has);
    Some(if has(&script) {
        Finding::Passed(format!("network boot: dnsmasq names {script}"))
    } else if has("bifrost.dhcp-opts.d") && !has_boot_file {
        Finding::Failed(format!(
            "network boot: Bifrost's dnsmasq offers no boot file to baton's machines; let it name \
             {script}, as in docs/how-to/installers.md"
        ))
    } else {
        Finding::Note(format!(
            "network boot: not checked; your DHCP server must name {script} to iPXE"
        ))
    })
}

/// Reports an `external_http_url` whose port this conductor does not serve.
pub(super) async fn external_url(config: &Config) -> Option<Finding> {
    let deploy = &config.deploy;
    let address = address_in(deploy.external_http_url.as_deref()?)?;
    let mut own = [deploy.listen, deploy.tls_listen, deploy.bmc_listen]
        .into_iter()
        .flatten();
    if own.any(|own| address.ends_with(&format!(":{}", own.port()))) {
        return None;
    }
    let text = format!("virtual media: BMCs get `external_http_url` with {address}");
    Some(
        match timeout(CONNECT_LIMIT, TcpStream::connect(&address)).await {
            Ok(Err(error)) if error.kind() == ErrorKind::ConnectionRefused => {
                Finding::Failed(format!(
                    "{text}, where nothing listens; set `[deploy] tls_listen`, or remove the URL"
                ))
            }
            _ => Finding::Note(format!("{text}, which must be a proxy for this conductor")),
        },
    )
}

#[cfg(test)]
mod tests {
    use super::*;

    #[tokio::test]
    async fn a_converted_configuration_that_boots_no_machine_does_not_pass() {
        let (mut config, etc) = (Config::default(), tempfile::tempdir().unwrap());
        config.deploy.listen = "192.0.2.1:8089".parse().ok();
        let bifrost = "dhcp-optsdir=/etc/dnsmasq.d/bifrost.dhcp-opts.d\n#dhcp-boot=a\n";
        for (more, expected) in [
            ("", "WRONG"),
            ("dhcp-boot=http://192.0.2.1:8080/boot.ipxe", "note"),
            ("dhcp-boot=http://192.0.2.1:8089/boot.ipxe", "ok"),
        ] {
            std::fs::write(etc.path().join("dnsmasq.conf"), [bifrost, more].concat()).unwrap();
            assert!(
                dhcp(&config, etc.path())
                    .unwrap()
                    .line()
                    .starts_with(expected)
            );
        }
        let socket = tokio::net::TcpSocket::new_v4().unwrap();
        socket.bind(([127, 0, 0, 1], 0).into()).unwrap();
        let unserved = socket.local_addr().unwrap();
        config.deploy.external_http_url = Some(format!("https://{unserved}"));
        assert!(matches!(
            external_url(&config).await,
            Some(Finding::Failed(_))
        ));
        config.deploy.tls_listen = Some(unserved);
        assert!(external_url(&config).await.is_none());
    }
}
