//! Runs the commands that the manual shows, and compares its tables with the code.

#![expect(clippy::expect_used, reason = "helpers of tests")]

use crate::support::{BATON, Dev, Timers, eventually, exchange, get};
use baton_model::node::provision::{MOVES, ProvisionState, Verb};
use std::collections::BTreeSet;
use std::path::Path;
use std::process::Command;

/// Parts of the example addresses in the manual. The test must replace them all, because otherwise
/// a command would reach a host outside the test.
const EXAMPLE_ADDRESSES: [&str; 4] = ["192.0.2.", ".example", ":6385", ":6390"];

/// A command in a `console` block.
pub(crate) struct Example {
    pub(crate) command: String,
    /// The expected output: the lines below the command. In them, `...` matches any text.
    output: Vec<String>,
}

impl Example {
    pub(crate) fn all(page: &str) -> Vec<Self> {
        let blocks = page.split("```console\n").skip(1);
        let blocks = blocks.filter_map(|rest| rest.split("```").next());
        let mut examples: Vec<Self> = Vec::new();
        for line in blocks.flat_map(str::lines).map(str::trim) {
            match (line.strip_prefix("$ "), examples.last_mut()) {
                (Some(command), _) => examples.push(Self {
                    command: command.to_owned(),
                    output: Vec::new(),
                }),
                (None, Some(last)) if last.command.ends_with('\\') => {
                    last.command.pop();
                    last.command.push_str(line);
                }
                (None, Some(last)) if !line.is_empty() => last.output.push(line.to_owned()),
                (None, _) => {}
            }
        }
        examples
    }

    /// Whether each line of the expected output matches a line of `printed`.
    pub(crate) fn matches(&self, printed: &str) -> bool {
        self.output.iter().all(|pattern| {
            printed.lines().any(|line| {
                let mut parts = pattern.split("...").map(str::trim);
                let rest = parts.try_fold(line, |rest, part| Some(rest.split_once(part)?.1));
                rest.is_some()
            })
        })
    }
}

/// Simulates the terminal of someone who follows the manual, connected to the cluster of a test.
struct Terminal {
    /// The `export` commands so far. Every other command runs in a new shell, so the exports are
    /// repeated before it.
    exports: Vec<String>,
    /// Substitutions in commands: each example value from the manual, with the real value for this
    /// cluster.
    values: Vec<(&'static str, String)>,
}

impl Terminal {
    fn new(dev: &Dev, values: Vec<(&'static str, String)>) -> Self {
        let (root, admin) = (env!("CARGO_MANIFEST_DIR"), dev.admin(1));
        let export =
            format!("export PATH='{root}/.venv/bin':$PATH BATON__ADMIN__LISTEN=127.0.0.1:{admin}");
        let exports = vec![export];
        Self { exports, values }
    }

    /// Runs a command. If the manual shows output for the command, the command is assumed to be
    /// read-only, and is retried until its output matches.
    fn run(&mut self, example: &Example) {
        let mut command = example.command.clone();
        for (shown, real) in &self.values {
            command = command.replace(shown, real);
        }
        for address in EXAMPLE_ADDRESSES {
            assert!(!command.contains(address), "no value for `{command}`");
        }
        if command.starts_with("export ") {
            self.exports.push(command);
            return;
        }
        let script = format!("{}\n{command} 2>&1", self.exports.join("\n"));
        let what = format!("`{command}` to print {:?}", example.output);
        let status = eventually(&what, || {
            let output = Command::new("bash").args(["-c", &script]).output();
            let output = output.expect("bash runs");
            let printed = String::from_utf8_lossy(&output.stdout);
            eprintln!("$ {command}\n{printed}");
            example.matches(&printed).then_some(output.status)
        });
        // `baton doctor` exits with 1 if it finds a fault.
        let finds_fault = example.output.iter().any(|line| line.starts_with("WRONG"));
        assert_eq!(status.code(), Some(finds_fault.into()), "`{command}`");
    }
}

pub(crate) fn page(name: &str) -> String {
    let docs = Path::new(env!("CARGO_MANIFEST_DIR")).join("docs");
    std::fs::read_to_string(docs.join(name)).expect("the page exists")
}

/// The directory of the `baton` under test.
fn program_directory() -> String {
    let directory = Path::new(BATON).parent().expect("a directory");
    format!("'{}'", directory.display())
}

#[test]
#[ignore = "needs programs"]
fn the_commands_of_the_tutorial_work() {
    let examples = Example::all(&page("tutorial/first-steps.md"));
    let (start, examples) = examples.split_first().expect("commands");
    assert_eq!(
        start.command,
        "cargo run -- dev --data-dir /tmp/baton-tutorial"
    );
    let data = tempfile::tempdir().expect("a directory");
    let dev = Dev::start_timed(Timers::Default, 60, data.path(), &[], &[]);
    let process = dev.line("conductor 2    process ");
    let pid = process.split_whitespace().nth(3).expect("a process id");
    let values = vec![
        ("$PWD/target/debug", program_directory()),
        (":6385", format!(":{}", dev.api(1))),
        (":6390", format!(":{}", dev.control())),
        ("PID", pid.replace(',', "")),
        ("/tmp/baton-tutorial", data.path().display().to_string()),
    ];
    let mut terminal = Terminal::new(&dev, values);
    for example in examples {
        terminal.run(example);
    }

    dev.line("conductor 2 ended");
    let nodes = dev.nodes(1);
    assert_eq!(nodes["sim-00045"]["provision_state"], "active");
    assert!(
        nodes
            .values()
            .all(|node| node["power_state"] == "power off")
    );
    // Four power changes: on by request, off by hand, on by power sync, and off by the tutorial's
    // last command.
    assert_eq!(dev.machine("sim-00007")["edges"], 4);
    dev.stop();
}

#[test]
#[ignore = "needs programs"]
fn the_guides_enroll_two_machines_and_adopt_one_without_a_command_to_it() {
    let data = tempfile::tempdir().expect("a directory");
    let dev = Dev::start_timed(Timers::Default, 2, data.path(), &["--conductors", "1"], &[]);
    for path in ["/v1/nodes/sim-00000", "/v1/nodes/sim-00001"] {
        eventually("the deletion", || exchange(dev.api(1), "DELETE", path, ""));
    }
    let (power, on) = ("/v1/machines/1/power", r#"{"state": "on"}"#);
    exchange(dev.control(), "PUT", power, on).expect("the machine is switched on");

    let address = |machine: &str, protocol: &str| {
        let address = dev.machine(machine)[protocol].as_str().map(str::to_owned);
        address.expect("an address")
    };
    let guide = page("how-to/enroll.md");
    let list = guide.split("```csv\n").nth(1);
    let list = list.and_then(|rest| rest.split("```").next());
    let redfish = address("sim-00001", "redfish").replace("https://", "");
    let list = list
        .expect("the list of machines")
        .replace("192.0.2.7", &address("sim-00000", "ipmi"))
        .replace("192.0.2.8", &redfish)
        .replace("PASSWORD", "password");
    assert!(!EXAMPLE_ADDRESSES[..2].iter().any(|one| list.contains(one)));
    let file = data.path().join("machines.csv");
    std::fs::write(&file, list).expect("it is written");
    let values = vec![("machines.csv", file.display().to_string())];
    let mut terminal = Terminal::new(&dev, values);
    terminal.exports.push(format!(
        "export PATH={}:$PATH OS_AUTH_TYPE=none OS_ENDPOINT=http://127.0.0.1:{}",
        program_directory(),
        dev.api(1)
    ));
    for name in ["how-to/enroll.md", "how-to/adopt.md"] {
        for example in Example::all(&page(name)) {
            terminal.run(&example);
        }
    }

    let nodes = dev.nodes(1);
    assert_eq!(nodes["rack1-07"]["provision_state"], "available");
    assert_eq!(nodes["rack1-08"]["provision_state"], "active");
    assert_eq!(nodes["rack1-08"]["protected"], true);
    let adopted = get(dev.control(), "/v1/machines/1").expect("the simulator responds");
    assert_eq!(adopted["power"], "on");
    assert_eq!(adopted["commands"], 0);
    dev.stop();
}

#[test]
fn the_reference_lists_the_verbs_of_each_provision_state() {
    let page = page("reference/provision-states.md");
    let (_, table) = page
        .split_once("| state | meaning | verbs |")
        .expect("the table");
    let command = |verb: Verb| match verb {
        Verb::Done | Verb::Fail | Verb::Wait | Verb::Resume | Verb::Hold => None,
        Verb::Delete => Some("undeploy"),
        verb => Some(verb.as_str()),
    };
    for state in ProvisionState::ALL {
        let name = format!("| `{state}` |");
        if state.is_working() {
            assert!(page.contains(&format!("`{state}`")), "{state} is missing");
            continue;
        }
        let row = table.lines().find(|line| line.starts_with(&name));
        let verbs = row.and_then(|row| row.split('|').nth(3));
        let verbs = verbs.unwrap_or_else(|| panic!("{state} has no row"));
        let listed: BTreeSet<_> = verbs.split('`').skip(1).step_by(2).collect();
        let moves = MOVES.iter().filter(|(from, ..)| *from == state);
        let accepted: BTreeSet<_> = moves.filter_map(|(_, verb, _)| command(*verb)).collect();
        assert_eq!(listed, accepted, "{state}");
    }
}
