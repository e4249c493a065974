//! Simulates each row of the first table of `docs/reference/bad-bmcs.md`, and checks that the error
//! has the text that the table gives.

use crate::ipmi_sim::client;
use baton_bmc::ipmi::IpmiClient;
use baton_bmc::redfish::{RedfishClient, RedfishConfig};
use baton_bmc_sim::fault::Claim;
use baton_bmc_sim::redfish::personality;
use baton_bmc_sim::{Farm, FarmConfig, Fault, Layout};
use baton_model::driver::{ipmi, redfish};
use baton_model::ids::NodeId;
use baton_model::machine::BmcError;
use serde_json::{Map, Value};
use std::net::{IpAddr, Ipv4Addr};
use std::path::Path;
use std::sync::Arc;
use std::time::Duration;
use uuid::Uuid;

const BUDGET: Duration = Duration::from_secs(20);
/// The time limit for a call to a BMC that does not respond. It is long enough for the request to
/// be sent several times.
const SHORT: Duration = Duration::from_millis(1200);
const TABLE: &str = include_str!("../../../../../docs/reference/bad-bmcs.md");

/// The problem that a table row describes: a fault of the BMC, or wrong `driver_info`.
enum Problem {
    Bmc(Fault),
    Password,
    Locked,
    Address,
}

/// Returns the problem that `case`, the first cell of a table row, describes.
fn problem_of(case: &str) -> Problem {
    match case {
        "wrong or rotated credentials" => Problem::Password,
        "account locked by the BMC" => Problem::Locked,
        "wrong address, nobody there" | "wrong address, closed port" => Problem::Address,
        "silent, or hangs" => Problem::Bmc(Fault::Silent),
        "out of sessions" | "out of sessions (iDRAC: RAC0218)" => Problem::Bmc(Fault::SessionFull),
        "busy" => Problem::Bmc(Fault::Busy {
            retry_after_s: Some(7),
        }),
        "speaks TLS 1.0 only" => Problem::Bmc(Fault::OldTls),
        "changed certificate" => Problem::Bmc(Fault::ChangedCertificate),
        "answers with noise" => Problem::Bmc(Fault::Garbage { fraction: 1.0 }),
        "breaks off in the middle" => Problem::Bmc(Fault::ResetMidBody { fraction: 1.0 }),
        "does not know the state" => Problem::Bmc(Fault::WrongState {
            reports: Claim::Unknown,
        }),
        other => {
            panic!("docs/reference/bad-bmcs.md has the case `{other}`, which this test cannot play")
        }
    }
}

/// Returns the case, protocol and expected error text of each row of the first table.
fn rows() -> Vec<(&'static str, &'static str, &'static str)> {
    let table = TABLE.split("\n## ").nth(1).expect("the first section");
    let rows = table.lines().filter(|line| line.starts_with("| ")).skip(1);
    rows.map(|line| {
        let mut cells = line.split('|').map(str::trim).skip(1);
        let mut next = || cells.next().expect("a cell");
        (next(), next(), next().trim_matches('`'))
    })
    .collect()
}

struct Bench {
    farm: Farm,
    ipmi: IpmiClient,
    ca: std::path::PathBuf,
}

impl Bench {
    async fn new(dir: &Path) -> Self {
        let ca = dir.join("ca.pem");
        let any = Layout::Ports {
            address: IpAddr::V4(Ipv4Addr::LOCALHOST),
            first: 0,
        };
        let config = FarmConfig {
            both: 1,
            ipmi_layout: any,
            redfish_layout: any,
            ca_file: Some(ca.clone()),
            personalities: vec![&personality::IDRAC],
            ..FarmConfig::default()
        };
        let farm = Farm::start(config).await.unwrap();
        Self {
            farm,
            ipmi: client(),
            ca,
        }
    }

    /// Reads the power state while `problem` is simulated, and returns the resulting error.
    async fn read(&self, protocol: &str, problem: &Problem) -> BmcError {
        let budget = match problem {
            Problem::Bmc(Fault::Silent | Fault::Garbage { .. }) | Problem::Address => SHORT,
            _ => BUDGET,
        };
        let password = if matches!(problem, Problem::Password) {
            "outdated"
        } else {
            "password"
        };
        let node = NodeId(Uuid::nil());
        let mut info = Map::new();
        if protocol == "ipmi" {
            let mut at = self.farm.machine(0).unwrap().ipmi.unwrap();
            if matches!(problem, Problem::Address) {
                at.set_ip(IpAddr::V4(Ipv4Addr::new(127, 9, 9, 9)));
            }
            info.insert("ipmi_address".into(), at.ip().to_string().into());
            info.insert("ipmi_port".into(), at.port().into());
            info.insert("ipmi_username".into(), "admin".into());
            info.insert("ipmi_password".into(), password.into());
            let target = Arc::new(ipmi::parse(node, &info).unwrap());
            return self
                .ipmi
                .power_state(&target, budget)
                .await
                .expect_err("a bad BMC");
        }
        let mut address = self.farm.machine(0).unwrap().redfish.unwrap();
        if matches!(problem, Problem::Address) {
            address = "https://127.9.9.9:9".into();
        }
        info.insert("redfish_address".into(), address.into());
        info.insert("redfish_username".into(), "admin".into());
        info.insert("redfish_password".into(), password.into());
        info.insert("redfish_auth_type".into(), "session".into());
        info.insert(
            "redfish_verify_ca".into(),
            Value::String(self.ca.display().to_string()),
        );
        let target = Arc::new(redfish::parse(node, &info).unwrap());
        let client = RedfishClient::new(RedfishConfig::default());
        client
            .power_state(&target, budget)
            .await
            .expect_err("a bad BMC")
    }
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn every_bad_bmc_is_answered_in_the_words_of_the_table() {
    let dir = tempfile::tempdir().unwrap();
    let rows = rows();
    assert!(rows.len() >= 15, "{} rows", rows.len());
    for (case, protocol, expected) in rows {
        let bench = Bench::new(dir.path()).await;
        let problem = problem_of(case);
        match &problem {
            Problem::Bmc(fault) => bench.farm.inject(0, *fault).unwrap(),
            Problem::Locked => {
                let fault = Fault::Lockout {
                    after: 1,
                    for_ms: 60_000,
                };
                bench.farm.inject(0, fault).unwrap();
                bench.read(protocol, &Problem::Password).await;
            }
            Problem::Password | Problem::Address => {}
        }
        let error = bench.read(protocol, &problem).await.to_string();
        assert!(error.contains(expected), "{case} ({protocol}): {error}");
        assert!(!error.contains("outdated"), "a secret in: {error}");
    }
}
