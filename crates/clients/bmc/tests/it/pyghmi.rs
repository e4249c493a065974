//! Tests of the IPMI client against pyghmi, the IPMI server in VirtualBMC.

use crate::ipmi_sim::{BUDGET, client};
use crate::redfish::sushy::program;
use baton_bmc::ipmi::IpmiClient;
use baton_bmc::ipmi::session::IDLE_MAX;
use baton_model::driver::ipmi::{self, IpmiTarget};
use baton_model::ids::NodeId;
use baton_model::machine::{BmcError, PowerAction, PowerReading};
use serde_json::json;
use std::process::Stdio;
use std::sync::Arc;
use tokio::io::{AsyncBufReadExt as _, BufReader, Lines};
use tokio::process::{Child, ChildStdout, Command};

/// pyghmi's `fakebmc` on loopback. It prints its port, and a line for each power change.
const SERVER: &str = "
from pyghmi.cmd.fakebmc import FakeBmc
from pyghmi.ipmi.bmc import Bmc
bmc = FakeBmc.__new__(FakeBmc)
Bmc.__init__(bmc, {'admin': 'secret'}, port=0, address='127.0.0.1')
bmc.powerstate, bmc.port = 'off', bmc.serversocket.getsockname()[1]
print(bmc.port)
bmc.listen()
";

struct Pyghmi {
    _child: Child,
    output: Lines<BufReader<ChildStdout>>,
    port: String,
}

impl Pyghmi {
    async fn start() -> Self {
        let mut command = Command::new(program("python3"));
        command.args(["-u", "-c", SERVER]).stdout(Stdio::piped());
        let mut child = command.kill_on_drop(true).spawn().unwrap();
        let mut output = BufReader::new(child.stdout.take().unwrap()).lines();
        let Ok(Some(port)) = output.next_line().await else {
            panic!("pyghmi does not start: run scripts/setup");
        };
        Self {
            _child: child,
            output,
            port,
        }
    }

    fn target(&self, password: &str) -> Arc<IpmiTarget> {
        let info = json!({
            "ipmi_address": "127.0.0.1", "ipmi_port": self.port,
            "ipmi_username": "admin", "ipmi_password": password,
        });
        Arc::new(ipmi::parse(NodeId(uuid::Uuid::nil()), info.as_object().unwrap()).unwrap())
    }

    /// Switches the machine on and off, and returns the session.
    async fn switch(&mut self, client: &IpmiClient) -> u32 {
        let target = self.target("secret");
        for (action, line, state) in [
            (PowerAction::On, "powered on", PowerReading::On),
            (PowerAction::Off, "abruptly remove power", PowerReading::Off),
        ] {
            client.power_action(&target, action, BUDGET).await.unwrap();
            assert_eq!(client.power_state(&target, BUDGET).await, Ok(state));
            // A retransmission repeats a line.
            while self.output.next_line().await.unwrap().unwrap() != line {}
        }
        client.session_ids(&target).unwrap().bmc
    }
}

#[tokio::test]
#[ignore = "needs programs"]
async fn a_new_session_follows_a_logout_a_wrong_password_and_idle_time() {
    let (mut bmc, client) = (Pyghmi::start().await, client());
    let first = bmc.switch(&client).await;
    client.forget(&bmc.target("secret")).await;
    assert_ne!(bmc.switch(&client).await, first);

    let wrong = client.power_state(&bmc.target("wrong"), BUDGET).await;
    assert!(matches!(wrong, Err(BmcError::Refused { .. })), "{wrong:?}");
    let third = bmc.switch(&client).await;

    // pyghmi expires no session, so only the client's clock has to move.
    tokio::time::pause();
    tokio::time::advance(IDLE_MAX * 4).await;
    tokio::time::resume();
    assert_ne!(bmc.switch(&client).await, third);
}

#[tokio::test]
#[ignore = "needs programs"]
async fn two_conductors_take_the_machine_over_in_turn() {
    let (mut bmc, clients) = (Pyghmi::start().await, [client(), client()]);
    let target = bmc.target("secret");
    let mut session = bmc.switch(&clients[1]).await;
    for next in clients.iter().cycle().take(4) {
        next.forget(&target).await;
        next.close_session_by_id(&target, session, BUDGET)
            .await
            .unwrap();
        session = bmc.switch(next).await;
    }
}
