//! Runs `switch.py`, a simulated network switch with a RESTCONF API. The tests of the `baton`
//! binary use this module too.

use serde_json::{Value, json};
use std::io::{BufRead as _, BufReader, Lines, Write as _};
use std::path::{Path, PathBuf};
use std::process::{Child, ChildStdout, Command, Stdio};
use tempfile::TempDir;

pub(crate) struct Peer {
    child: Child,
    output: Lines<BufReader<ChildStdout>>,
    port: String,
    folder: TempDir,
}

impl Peer {
    pub(crate) fn start() -> Self {
        let folder = tempfile::tempdir().expect("a directory");
        let above = Path::new(env!("CARGO_MANIFEST_DIR")).ancestors();
        let mut scripts =
            above.map(|root| root.join("crates/clients/provision/tests/switch/switch.py"));
        let mut child = Command::new("python3")
            .arg(scripts.find(|path| path.exists()).expect("the script"))
            .arg(folder.path())
            .stdin(Stdio::piped())
            .stdout(Stdio::piped())
            .spawn()
            .expect("Python starts");
        let mut output = BufReader::new(child.stdout.take().expect("it is piped")).lines();
        let port = output.next().and_then(Result::ok);
        let port = port.expect("JetConf is missing: run scripts/setup");
        Self {
            child,
            output,
            port,
            folder,
        }
    }

    /// Writes a `switch_config_file` with this switch. The lines in `more` override the defaults.
    pub(crate) fn file(&self, more: &str) -> PathBuf {
        let (port, folder) = (&self.port, self.folder.path());
        let text = format!(
            "[switch:leaf1]\ndriver_type = generic-switch\ndevice_type = restconf_openconfig\naddress = 127.0.0.1\nport = {port}\n\
             username = baton\npassword = s3cr$t\nmac_address = 0053.000A.0A0A\nnative_vlan = 999\ncafile = {}/cert.pem\n{more}",
            folder.display()
        );
        let path = folder.join("switches.conf");
        std::fs::write(&path, text).expect("written");
        path
    }

    /// Injects a fault into the switch. The value `none` for `fault` removes the current fault.
    /// Returns the same as [`Self::report`].
    pub(crate) fn inject(&mut self, fault: &str) -> Value {
        writeln!(self.child.stdin.as_ref().expect("it is piped"), "{fault}").expect("it runs");
        let line = self.output.next().and_then(Result::ok).expect("it answers");
        serde_json::from_str(&line).expect("JSON")
    }

    /// Returns the VLANs by port name, the number of `requests`, and the list of `writes`.
    pub(crate) fn report(&mut self) -> Value {
        self.inject("")
    }
}

impl Drop for Peer {
    fn drop(&mut self) {
        drop(self.child.kill());
        drop(self.child.wait());
    }
}

/// Returns a node's port in the JSON form of Ironic's API, cabled to the switch port with this
/// `number`.
pub(crate) fn port(number: u8, switchport: &Value) -> Value {
    json!({
        "address": format!("02:00:00:00:77:{number:02}"),
        "local_link_connection": {"switch_id": "00:53:00:0a:0a:0a", "port_id": format!("Eth1/{number}")},
        "extra": {"switchport": switchport},
    })
}

/// Returns the JSON with which `Peer::report` describes an access port in this VLAN.
pub(crate) fn access(vlan: u16) -> Value {
    json!({"interface-mode": "ACCESS", "access-vlan": vlan})
}
