//! Gives what real conductors send to the real Prometheus tools.
//!
//! Prometheus gets two sites. Site `a` has the metrics of the first scrape for a while, and then
//! those of the newest scrape. Site `b` keeps the first ones, so it could hide the fault.

use super::{Dev, eventually, output_of};
use crate::support::rack::{Rack, TOKEN};
use serde_json::{Value, json};
use std::collections::{BTreeMap, BTreeSet};
use std::net::SocketAddr;
use std::process::Command;
use std::time::SystemTime;

const RULES_FILE: &str = concat!(env!("CARGO_MANIFEST_DIR"), "/docs/alerts.yml");
pub(crate) const RULES: &str = include_str!("../../../docs/alerts.yml");
pub(crate) const GRAFANA: &str = include_str!("../../../docs/grafana.json");

/// The samples before and after the fault. Only one rule waits for more than 20 minutes.
const STEPS: u32 = 20;

/// The value of each series, by its name and its labels without the braces.
type Samples = BTreeMap<(String, String), f64>;

pub(crate) struct Monitor {
    /// The admin endpoints, and the token for them.
    targets: (Vec<SocketAddr>, Option<&'static str>),
    before: Samples,
    was_calm: bool,
}

impl Monitor {
    pub(crate) fn of_dev(dev: &Dev) -> Self {
        let address = |one| ([127, 0, 0, 1], dev.admin(one)).into();
        Self::new(dev.conductors().map(address).collect(), None)
    }

    pub(crate) fn of_rack(rack: &Rack) -> Self {
        let all = rack.conductors.iter().map(|one| one.endpoint.address(1));
        Self::new(all.collect(), Some(TOKEN))
    }

    fn new(addresses: Vec<SocketAddr>, token: Option<&'static str>) -> Self {
        let mut monitor = Self {
            targets: (addresses, token),
            before: Samples::new(),
            was_calm: false,
        };
        monitor.before = monitor.scrape();
        monitor
    }

    fn scrape(&self) -> Samples {
        let (mut samples, (addresses, token)) = (Samples::new(), &self.targets);
        let now = SystemTime::UNIX_EPOCH.elapsed().unwrap().as_secs_f64();
        for (number, address) in addresses.iter().enumerate() {
            let mut curl = Command::new("curl");
            curl.args([
                "-sf",
                "--max-time",
                "10",
                &format!("http://{address}/metrics"),
            ]);
            curl.args(token.iter().flat_map(|token| ["--oauth2-bearer", token]));
            let response = curl.output().unwrap();
            let up = format!("up {}\n", u8::from(response.status.success()));
            let text = up + &String::from_utf8_lossy(&response.stdout);
            for line in text.lines().filter(|line| !line.starts_with('#')) {
                let (series, value) = line.rsplit_once(' ').unwrap();
                let (name, labels) = series
                    .trim_end_matches('}')
                    .split_once('{')
                    .unwrap_or((series, ""));
                // The clock of promtool begins at zero.
                let offset = if name.ends_with("_timestamp_seconds") {
                    now
                } else {
                    0.0
                };
                if RULES.contains(name) || GRAFANA.contains(name) {
                    let key = (name.to_owned(), format!("instance=\"c{number}\",{labels}"));
                    samples.insert(key, value.parse::<f64>().unwrap() - offset);
                }
            }
        }
        samples
    }

    /// Returns the labels of each result of `query` at the end.
    fn evaluate(&self, after: &Samples, minutes: u32, query: &str) -> Vec<String> {
        let mut input = Vec::new();
        for key @ (name, labels) in BTreeSet::from_iter(self.before.keys().chain(after.keys())) {
            let first = self
                .before
                .get(key)
                .map_or(format!("_x{STEPS}"), |value| format!("{value}x{STEPS}"));
            let last = match after.get(key) {
                // An event that waits gets older.
                Some(age) if name.ends_with("event_age_seconds") && *age > 0.0 => {
                    format!("{age}+60x{minutes}")
                }
                Some(value) => format!("{value}x{minutes}"),
                None => "stale".to_owned(),
            };
            let unchanged = self
                .before
                .get(key)
                .map(|value| format!("{value}x{}", STEPS + minutes + 1));
            for (site, values) in [("a", Some(format!("{first} {last}"))), ("b", unchanged)] {
                let series = format!("{name}{{job=\"baton\",site=\"{site}\",{labels}}}");
                input.extend(values.map(|values| json!({"series": series, "values": values})));
            }
        }
        let expectation = json!({"expr": query, "eval_time": format!("{}m", STEPS + minutes)});
        let test: Value =
            json!({"input_series": input, "interval": "1m", "promql_expr_test": [expectation]});
        let file = tempfile::NamedTempFile::new().unwrap();
        std::fs::write(
            &file,
            json!({"rule_files": [RULES_FILE], "tests": [test]}).to_string(),
        )
        .unwrap();
        // promtool shows a result only as the difference from what a test expects, which is
        // nothing.
        let output = output_of(
            Command::new("promtool")
                .args(["test", "rules"])
                .arg(file.path()),
        );
        let printed = String::from_utf8([output.stdout, output.stderr].concat()).unwrap();
        let got = printed.split_once("got:").map(|(_, got)| got);
        assert_eq!(got.is_none(), output.status.success(), "{printed}");
        let results = got.into_iter().flat_map(|got| got.split('{').skip(1));
        results
            .map(|one| one.split('}').next().unwrap().to_owned())
            .collect()
    }

    fn alerts(&self, after: &Samples, minutes: u32) -> Vec<String> {
        let all =
            "count by (alertname, site, cause) (max_over_time(ALERTS{alertstate=\"firing\"}[1d]))";
        self.evaluate(after, minutes, all)
    }

    /// Waits until no alert fires, and makes that the state before the next fault.
    pub(crate) fn await_calm(&mut self) {
        eventually("no alert", || {
            self.before = self.scrape();
            self.alerts(&self.before, STEPS).is_empty().then_some(())
        });
        self.was_calm = true;
    }

    /// Adds a sample of the first conductor to the state before the next fault.
    pub(crate) fn assume(&mut self, name: &str, value: f64) {
        self.before
            .insert((name.to_owned(), "instance=\"c1\",".to_owned()), value);
    }

    /// Whether a query of a dashboard has data.
    pub(crate) fn has_data(&self, query: &str) -> bool {
        !self.evaluate(&self.before, STEPS, query).is_empty()
    }

    /// Returns the alerts that fire if the first conductor reports these values from now on.
    pub(crate) fn alerts_with(&self, values: &[(&str, &str, f64)]) -> Vec<String> {
        let mut after = self.before.clone();
        for (name, labels, value) in values {
            let key = ((*name).to_owned(), format!("instance=\"c1\",{labels}"));
            assert!(after.insert(key, *value).is_some(), "{name}");
        }
        self.alerts(&after, STEPS)
    }

    /// Waits until each of these alerts, or `BatonNeedsAttention` with each of these causes, fires.
    #[track_caller]
    pub(crate) fn await_alerts(&self, wanted: &[&str]) {
        self.await_after(STEPS, wanted, |_| {});
    }

    /// Like `await_alerts`, after a fault of this many minutes. `edit` changes the samples.
    #[track_caller]
    pub(crate) fn await_after(&self, minutes: u32, wanted: &[&str], edit: impl Fn(&mut Samples)) {
        eventually(&format!("the alerts {wanted:?}"), || {
            let mut after = self.scrape();
            edit(&mut after);
            let (own, others): (Vec<_>, Vec<_>) = self
                .alerts(&after, minutes)
                .into_iter()
                .partition(|one| one.contains("site=\"a\""));
            assert!(!self.was_calm || others.is_empty(), "{others:?}");
            let fires = |name: &&str| own.iter().any(|one| one.contains(&format!("\"{name}\"")));
            wanted.iter().all(fires).then_some(())
        });
    }
}
