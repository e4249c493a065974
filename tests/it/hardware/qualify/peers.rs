//! Qualifies BMC emulators that others have written, and replays their transcripts.

use super::site::{PASSWORD, Site, USER, with};
use crate::support::{Running, client, eventually, get, on_path};
use std::io::{BufRead as _, BufReader, Write as _};
use std::net::{TcpListener, UdpSocket};
use std::process::{Command, Stdio};

/// Their machines boot nothing.
pub(super) const OPTIONS: &str = "--level boot --skip network-boot,media-boot --timeout 5";

fn python_program(name: &str) -> Command {
    Command::new(on_path(&client()).unwrap().with_file_name(name))
}

fn qualify_and_replay(site: &Site, address: &str, passed: &str, failed: &str) {
    site.enroll("peer", address);
    let verdicts = site.qualify(&format!("peer {OPTIONS} --record peer"));
    assert_eq!(
        [with(&verdicts, "passed"), with(&verdicts, "failed")],
        [passed, failed]
    );
    site.replay(&[(&site.path("peer"), OPTIONS, &[])]);
}

/// It shows no boot flags as valid, and has no sensor records here.
#[test]
#[ignore = "needs programs"]
fn ipmi_sim_is_qualified() {
    let folder = tempfile::tempdir().unwrap();
    let port = UdpSocket::bind("127.0.0.1:0")
        .unwrap()
        .local_addr()
        .unwrap()
        .port();
    let console = TcpListener::bind("127.0.0.1:0").unwrap();
    let lan = format!(
        "name \"machine\"\nset_working_mc 0x20\nstartlan 1\naddr 127.0.0.1 {port}\npriv_limit admin\n\
         allowed_auths_admin md5\nguid a123456789abcdefa123456789abcdef\nendlan\n\
         sol \"tcp:{}\" 115200\nchassis_control \"sh control\"\n\
         user 2 true \"{USER}\" \"{PASSWORD}\" admin 10 md5\n",
        console.local_addr().unwrap()
    );
    for (name, text) in [
        ("lan", &*lan),
        (
            "machine",
            "mc_setbmc 0x20\nmc_add 0x20 0x21 no-device-sdrs 0x23 9 8 0x9f 0x0002a2 0xf02\nmc_enable 0x20\n",
        ),
        (
            "control",
            "case $1 in get) echo $2:$(cat $2) ;; set) echo $3 > $2 ;; esac\n",
        ),
        ("power", "1\n"),
        ("boot", "none\n"),
    ] {
        std::fs::write(folder.path().join(name), text).unwrap();
    }
    // The machine prints a prompt after each Enter.
    std::thread::spawn(move || {
        for line in console.incoming().map_while(Result::ok) {
            for _ in BufReader::new(&line).split(b'\r').map_while(Result::ok) {
                drop((&line).write_all(b"login: "));
            }
        }
    });
    let mut command = Command::new("ipmi_sim");
    command.args(["-c", "lan", "-f", "machine", "-s", "state", "-n"]);
    let _bmc = Running(
        command
            .current_dir(&folder)
            .stdin(Stdio::null())
            .spawn()
            .unwrap(),
    );
    qualify_and_replay(
        &Site::start("1"),
        &port.to_string(),
        "boot-settings console end-session event-log identity login power-off power-on power-state reboot restore",
        "boot-device sensors",
    );
    let read = |name| std::fs::read_to_string(folder.path().join(name)).unwrap();
    assert_eq!(["power", "boot"].map(read), ["1\n", "none\n"]);
}

mod nightly {
    use super::*;

    /// It has no console and no firmware that would use an override, and only pretends to end
    /// sessions.
    /// Quicker: `ipmi_sim_is_qualified`.
    #[test]
    #[ignore = "needs programs"]
    fn pyghmi_is_qualified() {
        let server = format!(
            "from pyghmi.cmd.fakebmc import FakeBmc\n\
             from pyghmi.ipmi.bmc import Bmc\n\
             bmc = FakeBmc.__new__(FakeBmc)\n\
             Bmc.__init__(bmc, {{'{USER}': '{PASSWORD}'}}, port=0, address='127.0.0.1')\n\
             bmc.powerstate, bmc.bootdevice = 'off', 'default'\n\
             bmc.port = bmc.serversocket.getsockname()[1]\n\
             print(bmc.port)\n\
             bmc.listen()"
        );
        let mut command = python_program("python3");
        command.args(["-u", "-c", &server]).stdout(Stdio::piped());
        let mut bmc = Running(command.spawn().unwrap());
        let mut lines = BufReader::new(bmc.0.stdout.take().unwrap())
            .lines()
            .map(Result::unwrap);
        qualify_and_replay(
            &Site::start("1"),
            &lines.next().unwrap(),
            "boot-device boot-settings identity login power-off power-on power-state reboot restore",
            "console end-session one-time-boot",
        );
        drop(bmc);
        let mut changes = Vec::from_iter(lines.filter(|line| line.contains("power")));
        changes.dedup();
        assert_eq!(changes, ["powered on", "abruptly remove power"].repeat(2));
    }

    /// It makes each override permanent, and its fake driver fails at the storage, which has
    /// sensors.
    /// Quicker: `ipmi_sim_is_qualified`.
    #[test]
    #[ignore = "needs programs"]
    fn sushy_tools_is_qualified() {
        let site = Site::start("1");
        let port = TcpListener::bind("127.0.0.1:0")
            .unwrap()
            .local_addr()
            .unwrap()
            .port();
        let config = format!("SUSHY_EMULATOR_STATE_DIR = {:?}\n", site.path("sushy"));
        std::fs::write(site.path("sushy.conf"), config).unwrap();
        let mut command = python_program("sushy-emulator");
        command.args([
            "--fake",
            "-i",
            "127.0.0.1",
            "-p",
            &port.to_string(),
            "--config",
        ]);
        let _bmc = Running(
            command
                .arg(site.path("sushy.conf"))
                .stderr(Stdio::null())
                .spawn()
                .unwrap(),
        );
        let systems = eventually("the emulator", || get(port, "/redfish/v1/Systems"));
        let settings = || {
            let system = get(port, systems["Members"][0]["@odata.id"].as_str().unwrap()).unwrap();
            ["PowerState", "Boot"].map(|key| system[key].clone())
        };
        let before = settings();
        qualify_and_replay(
            &site,
            &format!("http://127.0.0.1:{port}"),
            "boot-device boot-settings firmware identity inventory login power-off power-on power-state reboot restore virtual-drives",
            "one-time-boot sensors",
        );
        assert_eq!(settings(), before);
    }
}
