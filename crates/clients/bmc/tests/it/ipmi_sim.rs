//! Tests of the IPMI client against `ipmi_sim`, the BMC simulator of OpenIPMI. `ipmi_sim` accepts
//! cipher suite 3 and refuses 17, so the tests also cover the client's search for a working suite.

use baton_bmc::ipmi::{IpmiClient, IpmiSettings};
use baton_model::driver::ipmi::{Bridge, CipherSuite, Hop, IpmiProtocol, IpmiTarget, Privilege};
use baton_model::env::Entropy;
use baton_model::machine::{
    BmcCommand, BmcError, BootDevice, BootMode, BootOrder, BootState, Call, CallResponse,
    NewPassword, PowerAction, PowerReading,
};
use baton_model::port::BoxFuture;
use baton_model::port::console::Terminal;
use baton_model::secret::Secret;
use std::fs;
use std::net::UdpSocket;
use std::os::unix::fs::PermissionsExt;
use std::path::Path;
use std::process::{Child, Command, Stdio};
use std::sync::Arc;
use std::sync::atomic::{AtomicU64, Ordering};
use std::time::Duration;
use tempfile::TempDir;
use tokio::io::AsyncWriteExt as _;
use tokio::net::TcpListener;
use tokio::sync::mpsc;
use tokio::time::{Instant, timeout};

/// Time limit of one call. Everything is local; the margin is for a host that also runs other
/// tests.
pub(crate) const BUDGET: Duration = Duration::from_secs(10);
/// Timeout for waiting on a condition.
const WAIT_TIMEOUT: Duration = Duration::from_secs(20);

/// A predictable source of random numbers. The tests only need every value to be different.
struct Counting(AtomicU64);

impl Entropy for Counting {
    fn next_u64(&self) -> u64 {
        self.0
            .fetch_add(0x9E37_79B9_7F4A_7C15, Ordering::Relaxed)
            .rotate_left(17)
    }
}

pub(crate) fn client() -> IpmiClient {
    let entropy = Counting(AtomicU64::new(u64::from(std::process::id())));
    IpmiClient::start(&IpmiSettings::default(), &entropy).unwrap()
}

/// A running `ipmi_sim` process, which is killed on drop.
pub(crate) struct Sim {
    child: Child,
    dir: TempDir,
    port: u16,
    /// The socket from which `ipmi_sim` reads the serial output of its machine.
    console: TcpListener,
}

impl Drop for Sim {
    fn drop(&mut self) {
        // `ipmi_sim` can have exited by itself, so errors are ignored.
        drop(self.child.kill());
        drop(self.child.wait());
    }
}

/// Returns the shell script that simulates the machine behind the BMC. `ipmi_sim` calls the script
/// as `<script> 0x20 get power`, `… set power 0`, `… set reset 1` and so on. The script keeps the
/// machine's state in files, and logs all calls.
fn control_script(dir: &Path) -> String {
    let dir = dir.display();
    format!(
        "#!/bin/sh\n\
         echo \"$@\" >> {dir}/log\n\
         shift\n\
         case \"$1 $2\" in\n\
         'get power') printf 'power:%s\\n' \"$(cat {dir}/power)\" ;;\n\
         'set power') echo \"$3\" > {dir}/power ;;\n\
         'get boot') printf 'boot:%s\\n' \"$(cat {dir}/boot)\" ;;\n\
         'set boot') echo \"$3\" > {dir}/boot ;;\n\
         esac\n"
    )
}

impl Sim {
    async fn start() -> Self {
        Self::with("").await
    }

    /// Starts `ipmi_sim` with additional emulator commands.
    pub(crate) async fn with(commands: &str) -> Self {
        let dir = TempDir::new().unwrap();
        let port = UdpSocket::bind("127.0.0.1:0")
            .and_then(|socket| socket.local_addr())
            .unwrap()
            .port();
        let console = TcpListener::bind("127.0.0.1:0").await.unwrap();
        let serial = console.local_addr().unwrap().port();
        let at = |name: &str| dir.path().join(name);
        fs::create_dir(at("state")).unwrap();
        fs::write(at("power"), "1\n").unwrap();
        fs::write(at("boot"), "none\n").unwrap();
        fs::write(at("log"), "").unwrap();
        fs::write(at("control.sh"), control_script(dir.path())).unwrap();
        fs::set_permissions(at("control.sh"), fs::Permissions::from_mode(0o755)).unwrap();
        let auths = "none md2 md5 straight";
        fs::write(
            at("lan.conf"),
            format!(
                "name \"machine\"\n\
                 set_working_mc 0x20\n\
                 startlan 1\n\
                 addr 127.0.0.1 {port}\n\
                 priv_limit admin\n\
                 allowed_auths_callback {auths}\n\
                 allowed_auths_user {auths}\n\
                 allowed_auths_operator {auths}\n\
                 allowed_auths_admin {auths}\n\
                 guid a123456789abcdefa123456789abcdef\n\
                 endlan\n\
                 sol \"tcp:127.0.0.1:{serial}\" 115200\n\
                 chassis_control \"{0} 0x20\"\n\
                 user 2 true \"admin\" \"secret\" admin 10 {auths}\n\
                 user 3 true \"reader\" \"secret\" user 10 {auths}\n\
                 set_working_mc 0x82\nchassis_control \"{0} 0x82\"\n\
                 set_working_mc 0x84\nchassis_control \"{0} 0x84\"\n",
                at("control.sh").display()
            ),
        )
        .unwrap();
        fs::write(
            at("machine.emu"),
            format!(
                "mc_setbmc 0x20\n\
             mc_add 0x20 0x21 no-device-sdrs 0x23 9 8 0x9f 0x0002a2 0xf02\n\
             {commands}mc_enable 0x20\n"
            ),
        )
        .unwrap();
        let child = Command::new("ipmi_sim")
            .arg("-c")
            .arg(at("lan.conf"))
            .arg("-f")
            .arg(at("machine.emu"))
            .arg("-s")
            .arg(at("state"))
            .arg("-n")
            .stdin(Stdio::null())
            .stdout(Stdio::null())
            .stderr(Stdio::null())
            .spawn()
            .unwrap_or_else(|error| {
                panic!(
                    "ipmi_sim does not start ({error}): install the Debian package `openipmi`, \
                     for instance with `apt-get install openipmi`"
                )
            });
        let sim = Self {
            child,
            dir,
            port,
            console,
        };
        sim.until_it_answers().await;
        sim
    }

    async fn until_it_answers(&self) {
        let client = client();
        let deadline = Instant::now() + WAIT_TIMEOUT;
        loop {
            match client
                .power_state(&self.target(), Duration::from_millis(500))
                .await
            {
                Ok(_) => break,
                Err(error) => assert!(
                    Instant::now() < deadline,
                    "ipmi_sim does not answer: {error}"
                ),
            }
        }
        client.close(BUDGET).await;
    }

    pub(crate) fn target(&self) -> Arc<IpmiTarget> {
        self.target_of("admin", "secret", Some(CipherSuite::Three))
    }

    fn target_of(&self, user: &str, password: &str, suite: Option<CipherSuite>) -> Arc<IpmiTarget> {
        Arc::new(IpmiTarget {
            address: "127.0.0.1".into(),
            port: self.port,
            username: user.into(),
            password: Secret::new(password.into()),
            privilege: Privilege::Administrator,
            protocol: IpmiProtocol::V2_0,
            cipher_suite: suite,
            kg: None,
            keep_boot: None,
            system_uuid: None,
            bridge: None,
        })
    }

    fn log(&self) -> String {
        fs::read_to_string(self.dir.path().join("log")).unwrap()
    }

    fn count(&self, line: &str) -> usize {
        self.log().lines().filter(|found| *found == line).count()
    }
}

/// Reads the power state to open an IPMI session, and then sends `command` in that session.
pub(crate) async fn send(
    client: &IpmiClient,
    target: &Arc<IpmiTarget>,
    command: BmcCommand,
) -> Result<(), BmcError> {
    let CallResponse::Power(read) = client.call(target, &Call::ReadPower, BUDGET).await? else {
        panic!("another answer");
    };
    let session = read.session.unwrap();
    let call = Call::Send { command, session };
    client.call(target, &call, BUDGET).await.map(drop)
}

#[tokio::test]
#[ignore = "needs programs"]
async fn power_is_read_and_changed() {
    let sim = Sim::start().await;
    let (client, target) = (client(), sim.target());
    assert_eq!(
        client.power_state(&target, BUDGET).await,
        Ok(PowerReading::On)
    );
    assert_eq!(
        client.power_action(&target, PowerAction::Off, BUDGET).await,
        Ok(())
    );
    assert_eq!(
        client.power_state(&target, BUDGET).await,
        Ok(PowerReading::Off)
    );
    assert_eq!(
        client.power_action(&target, PowerAction::On, BUDGET).await,
        Ok(())
    );
    assert_eq!(
        client.power_state(&target, BUDGET).await,
        Ok(PowerReading::On)
    );
    for (action, line) in [
        (PowerAction::Reset, "0x20 set reset 1"),
        (PowerAction::SoftOff, "0x20 set shutdown 1"),
    ] {
        let before = sim.count(line);
        assert_eq!(client.power_action(&target, action, BUDGET).await, Ok(()));
        assert_eq!(sim.count(line), before + 1, "{}", sim.log());
    }
    let offs = sim.count("0x20 set power 0");
    assert_eq!(
        client
            .power_action(&target, PowerAction::Cycle, BUDGET)
            .await,
        Ok(())
    );
    assert_eq!(sim.count("0x20 set power 0"), offs + 1, "{}", sim.log());
    let stats = client.stats();
    let [malformed, _late, others @ ..] = stats.discarded;
    assert_eq!((malformed, others), (0, [0; 5]), "{stats:?}");
    assert_eq!(stats.warm_sessions, 1);
    client.close(BUDGET).await;
    assert_eq!(client.stats().warm_sessions, 0);
}

#[tokio::test]
#[ignore = "needs programs"]
async fn the_suite_is_found_and_the_bmc_named() {
    let sim = Sim::start().await;
    let client = client();
    let target = sim.target_of("admin", "secret", None);
    let identity = client.identify(&target, BUDGET).await.unwrap();
    assert_eq!(identity.vendor.as_deref(), Some("dell inc"));
    assert_eq!(identity.firmware.as_deref(), Some("9.08"));
    client.forget(&target).await;
    let fixed = sim.target_of("admin", "secret", Some(CipherSuite::Seventeen));
    let error = client.power_state(&fixed, BUDGET).await.unwrap_err();
    assert!(matches!(error, BmcError::Misconfigured { .. }), "{error}");
}

#[tokio::test]
#[ignore = "needs programs"]
async fn wrong_credentials_are_refused() {
    let sim = Sim::start().await;
    let client = client();
    for (user, password) in [("admin", "wrong"), ("nobody", "secret"), ("admin", "")] {
        let target = sim.target_of(user, password, Some(CipherSuite::Three));
        let error = client.power_state(&target, BUDGET).await.unwrap_err();
        assert!(
            matches!(&error, BmcError::Refused { username, .. } if &**username == user),
            "{user}/{password}: {error}"
        );
        assert!(!error.to_string().contains("wrong"), "{error}");
    }
    // The right credentials work at once, on the same sockets.
    assert_eq!(
        client.power_state(&sim.target(), BUDGET).await,
        Ok(PowerReading::On)
    );
}

#[tokio::test]
#[ignore = "needs programs"]
async fn a_user_without_rights_is_told_so() {
    let sim = Sim::start().await;
    let client = client();
    let mut reader = (*sim.target_of("reader", "secret", Some(CipherSuite::Three))).clone();
    reader.privilege = Privilege::User;
    let reader = Arc::new(reader);
    assert_eq!(
        client.power_state(&reader, BUDGET).await,
        Ok(PowerReading::On)
    );
    let error = client
        .power_action(&reader, PowerAction::Off, BUDGET)
        .await
        .unwrap_err();
    assert!(matches!(error, BmcError::Declined { .. }), "{error}");
    assert_eq!(
        client.power_state(&reader, BUDGET).await,
        Ok(PowerReading::On)
    );
}

#[tokio::test]
#[ignore = "needs programs"]
async fn a_successor_ends_the_session_of_its_predecessor() {
    let sim = Sim::start().await;
    let (old, new, target) = (client(), client(), sim.target());
    let ids = old.open_session(&target, BUDGET).await.unwrap();
    assert_eq!(old.session_ids(&target), Some(ids));
    assert_eq!(
        new.close_session_by_id(&target, ids.bmc, BUDGET).await,
        Ok(true)
    );
    // The BMC has closed the IPMI session of the client `old`, and ignores the next request in that
    // session. So `old` opens a new session.
    assert_eq!(old.power_state(&target, BUDGET).await, Ok(PowerReading::On));
    assert_ne!(old.session_ids(&target), Some(ids));
}

#[tokio::test]
#[ignore = "needs programs"]
async fn calls_to_one_bmc_take_turns_and_dropped_ones_leave_no_trace() {
    let sim = Sim::start().await;
    let (client, target) = (client(), sim.target());
    let reads = (0..8).map(|_| client.power_state(&target, BUDGET));
    for result in futures_util::future::join_all(reads).await {
        assert_eq!(result, Ok(PowerReading::On));
    }
    for _ in 0..20 {
        tokio::select! {
            biased;
            _ = client.power_state(&target, BUDGET) => {}
            () = tokio::task::yield_now() => {}
        }
    }
    assert_eq!(
        client.power_state(&target, BUDGET).await,
        Ok(PowerReading::On)
    );
}

#[tokio::test]
async fn a_dead_bmc_costs_its_budget() {
    let client = client();
    let socket = UdpSocket::bind("127.0.0.1:0").unwrap();
    let target = Arc::new(IpmiTarget {
        address: "127.0.0.1".into(),
        port: socket.local_addr().unwrap().port(),
        username: "".into(),
        password: Secret::default(),
        privilege: Privilege::Administrator,
        protocol: IpmiProtocol::V2_0,
        cipher_suite: None,
        kg: None,
        keep_boot: None,
        system_uuid: None,
        bridge: None,
    });
    let budget = Duration::from_millis(700);
    let error = client.power_state(&target, budget).await.unwrap_err();
    assert!(
        matches!(&error, BmcError::Silent { within, attempts, .. } if *within == budget && *attempts >= 2),
        "{error}"
    );
    let text = error.to_string();
    assert!(text.contains("power status"), "{text}");
}

/// A serial console terminal that sends no input. It forwards the result of connecting and the
/// machine's output to a channel.
struct Reader(mpsc::UnboundedSender<String>);

impl Terminal for Reader {
    fn connected(&self, outcome: Result<(), &BmcError>) {
        drop(self.0.send(format!("{outcome:?}")));
    }

    fn printed(&self, bytes: &[u8]) {
        drop(self.0.send(String::from_utf8_lossy(bytes).into()));
    }

    fn typed(&self, _: usize) -> BoxFuture<'_, Vec<u8>> {
        Box::pin(std::future::pending())
    }

    fn has_priority(&self) -> bool {
        false
    }
}

#[tokio::test]
#[ignore = "needs programs"]
async fn the_console_stays_with_its_first_reader_who_gets_all_in_order() {
    let sim = Sim::start().await;
    let read = || {
        let (client, target) = (client(), sim.target());
        let (sender, mut receiver) = mpsc::unbounded_channel();
        tokio::spawn(async move { client.console(&target, &Reader(sender)).await });
        async move || {
            timeout(WAIT_TIMEOUT, receiver.recv())
                .await
                .unwrap()
                .unwrap()
        }
    };
    let mut first = read();
    assert_eq!(first().await, "Ok(())");
    let second = read()().await;
    assert!(second.contains("another session has"), "{second}");
    let (mut serial, _) = sim.console.accept().await.unwrap();
    let printed: String = (0..200)
        .map(|line| format!("line {line} of many\r\n"))
        .collect();
    serial.write_all(printed.as_bytes()).await.unwrap();
    let mut got = String::new();
    while got.len() < printed.len() {
        got += &first().await;
    }
    assert_eq!(got, printed);
}

/// `ipmi_sim` passes the boot device on to the script that simulates its machine. `ipmi_sim` never
/// marks the IPMI boot flags as valid, so the client reads back the default boot state.
#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
#[ignore = "needs programs"]
async fn boot_devices_reach_the_machine() {
    let sim = Sim::start().await;
    let (client, target) = (client(), sim.target());
    for (device, word) in [
        (BootDevice::Pxe, "pxe"),
        (BootDevice::Disk, "default"),
        (BootDevice::Cdrom, "cdrom"),
        (BootDevice::Bios, "bios"),
    ] {
        let order = BootOrder {
            device,
            persistent: true,
            mode: BootMode::Uefi,
        };
        let result = send(&client, &target, BmcCommand::SetBootDevice(order)).await;
        assert_eq!(result, Ok(()), "{device}");
        let known = fs::read_to_string(sim.dir.path().join("boot")).unwrap();
        assert_eq!(known.trim(), word);
        let state = client.boot_state(&target, BUDGET).await;
        assert_eq!(state, Ok(BootState::default()));
    }
    client.close(BUDGET).await;
}

#[tokio::test]
#[ignore = "needs programs"]
async fn blades_share_a_session_and_each_gets_only_its_own_commands() {
    let add =
        |at| format!("mc_add {at} 1 no-device-sdrs 1 9 8 0x9f 0x0002a2 0xf02\nmc_enable {at}\n");
    let sim = Sim::with(&["0x82", "0x84"].map(add).concat()).await;
    let (client, successor) = (client(), client());
    let hop = |address| Hop {
        channel: 0,
        address,
    };
    let behind = |transit: Option<u8>, address| {
        let bridge = Some(Bridge {
            local: 0x20,
            transit: transit.map(hop),
            target: hop(address),
        });
        Arc::new(IpmiTarget {
            bridge,
            ..IpmiTarget::clone(&sim.target())
        })
    };
    let (one, two) = (behind(None, 0x82), behind(None, 0x84));
    let session = client.open_session(&one, BUDGET).await.unwrap().bmc;
    let switch = async |target: &Arc<IpmiTarget>, action, budget| {
        client
            .power_action_in_session(target, action, session, budget)
            .await
    };
    // Both bridged commands must fail. In the first case, no controller has the address 0x86. In
    // the second, the controller at 0x82 would have to forward the request to 0x84, and `ipmi_sim`
    // does not support such double bridging.
    for (target, expected) in [
        (behind(None, 0x86), "no controller"),
        (behind(Some(0x82), 0x84), "not passed on"),
    ] {
        let result = switch(&target, PowerAction::Off, BUDGET).await;
        assert!(
            matches!(&result, Err(BmcError::Declined { reason, .. }) if reason.contains(expected)),
            "{result:?}"
        );
    }
    let both = tokio::join!(
        switch(&two, PowerAction::Off, BUDGET),
        switch(&one, PowerAction::On, BUDGET)
    );
    assert_eq!(both, (Ok(()), Ok(())));
    assert_eq!(
        switch(&sim.target(), PowerAction::Reset, BUDGET).await,
        Ok(())
    );

    assert_eq!(
        successor.close_session_by_id(&one, session, BUDGET).await,
        Ok(true)
    );
    assert!(
        switch(&one, PowerAction::Off, Duration::from_millis(300))
            .await
            .is_err()
    );
    assert_eq!(
        successor.power_state(&two, BUDGET).await,
        Ok(PowerReading::On)
    );
    let log = sim.log();
    let done: std::collections::BTreeSet<_> =
        log.lines().filter(|line| line.contains(" set ")).collect();
    assert_eq!(
        done,
        ["0x20 set reset 1", "0x82 set power 1", "0x84 set power 0"].into()
    );
}

#[tokio::test]
#[ignore = "needs programs"]
async fn the_password_of_a_blade_is_changed_in_its_bmc() {
    let (sim, client) = (Sim::start().await, client());
    let session = client.open_session(&sim.target(), BUDGET).await.unwrap();
    // No controller has this address, so a bridged request would fail.
    let (channel, address) = (0, 0x82);
    let blade = Arc::new(IpmiTarget {
        bridge: Some(Bridge {
            local: 0x20,
            target: Hop { channel, address },
            transit: None,
        }),
        ..IpmiTarget::clone(&sim.target())
    });
    let password = Secret::new("Shorter-9".into());
    let call = Call::Send {
        command: BmcCommand::SetPassword(NewPassword { password }),
        session: baton_model::machine::BmcSession::Ipmi(session.bmc),
    };
    assert_eq!(
        client.call(&blade, &call, BUDGET).await,
        Ok(CallResponse::Done)
    );
    let changed = sim.target_of("admin", "Shorter-9", Some(CipherSuite::Three));
    assert!(client.power_state(&changed, BUDGET).await.is_ok());
}

#[tokio::test]
#[ignore = "needs programs"]
async fn the_password_of_the_own_user_is_changed() {
    let (sim, client) = (Sim::start().await, client());
    let user = |name, password| sim.target_of(name, password, Some(CipherSuite::Three));
    let mut present = "secret";
    // `ipmi_sim` would store only the first 16 bytes.
    let password = Secret::new("Seventeen-bytes-7".into());
    let command = BmcCommand::SetPassword(NewPassword { password });
    let long = send(&client, &user("admin", present), command).await;
    assert!(
        matches!(long, Err(BmcError::Unsupported { .. })),
        "{long:?}"
    );
    for new in ["Sixteen-bytes-16", "Shorter-9"] {
        let password = Secret::new(new.into());
        let command = BmcCommand::SetPassword(NewPassword { password });
        assert_eq!(
            send(&client, &user("admin", present), command).await,
            Ok(())
        );
        client.forget(&user("admin", present)).await;
        let old = client.power_state(&user("admin", present), BUDGET).await;
        assert!(matches!(old, Err(BmcError::Refused { .. })), "{old:?}");
        let read = client.power_state(&user("admin", new), BUDGET).await;
        assert_eq!(read, Ok(PowerReading::On), "{new}");
        present = new;
    }
    let reader = Arc::new(IpmiTarget {
        privilege: Privilege::User,
        ..IpmiTarget::clone(&user("reader", "secret"))
    });
    let read = client.power_state(&reader, BUDGET).await;
    assert_eq!(read, Ok(PowerReading::On));
}
