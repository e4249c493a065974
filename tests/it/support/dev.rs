//! Starts `baton dev`, parses its output, and sends requests to its conductors as users do.

use super::{
    BATON, Running, Timers, eventually, exchange, get, output_of, print_log_of_failure,
    send_signal, start_conductors,
};
use crate::support::asked_for;
use rustix::process::Signal;
use serde_json::{Value, json};
use std::collections::BTreeMap;
use std::fs::File;
use std::io::{BufRead as _, BufReader};
use std::path::{Path, PathBuf};
use std::process::{Command, Stdio};
use std::sync::{Arc, Mutex};

/// A running `baton dev`.
pub(crate) struct Dev {
    child: Running,
    timers: Timers,
    data: PathBuf,
    lines: Arc<Mutex<Vec<String>>>,
    /// The conductors that the test itself has restarted: the path of each configuration file, and
    /// the process.
    extra: Vec<(PathBuf, Running)>,
}

impl Dev {
    pub(crate) fn start(nodes: u32, data: &Path) -> Self {
        Self::start_with(nodes, data, &[])
    }

    /// Like `start`, with further command-line arguments.
    pub(crate) fn start_with(nodes: u32, data: &Path, arguments: &[&str]) -> Self {
        Self::start_configured(nodes, data, arguments, &[])
    }

    /// Like `start_with`, with environment variables that set options of all conductors.
    pub(crate) fn start_configured(
        nodes: u32,
        data: &Path,
        arguments: &[&str],
        variables: &[(&str, &str)],
    ) -> Self {
        Self::start_timed(Timers::Tuned, nodes, data, arguments, variables)
    }

    /// Like `start_configured`, with a choice of the timers.
    pub(crate) fn start_timed(
        timers: Timers,
        nodes: u32,
        data: &Path,
        arguments: &[&str],
        variables: &[(&str, &str)],
    ) -> Self {
        let port = if arguments.contains(&"--api-port") {
            [].as_slice()
        } else {
            &["--api-port", "0"]
        };
        let mut command = Command::new(BATON);
        command
            .args(["dev", "--nodes", &nodes.to_string(), "--data-dir"])
            // Use a relative path, as people usually do.
            .arg(data.file_name().expect("a name"))
            .current_dir(data.parent().expect("a directory above"))
            .args(port)
            .envs(variables.iter().copied())
            .args(arguments)
            .stdout(Stdio::piped());
        let mut child = start_conductors(&mut command, timers);
        let out = child.0.stdout.take().expect("its output is piped");
        let lines = Arc::new(Mutex::new(Vec::new()));
        let seen = lines.clone();
        std::thread::spawn(move || {
            for line in BufReader::new(out).lines().map_while(Result::ok) {
                eprintln!("dev: {line}");
                seen.lock().unwrap().push(line);
            }
        });
        let dev = Self {
            child,
            timers,
            data: data.to_owned(),
            lines,
            extra: Vec::new(),
        };
        dev.line("dashboard");
        dev
    }

    /// Waits until `baton dev` has printed a line that begins with `start`, and returns the first
    /// such line.
    pub(crate) fn line(&self, start: &str) -> String {
        eventually(&format!("the line `{start}…`"), || {
            self.lines
                .lock()
                .unwrap()
                .iter()
                .find(|line| line.starts_with(start))
                .cloned()
        })
    }

    fn lines_with(&self, text: &str) -> Vec<String> {
        self.lines
            .lock()
            .unwrap()
            .iter()
            .filter(|line| line.contains(text))
            .cloned()
            .collect()
    }

    /// The port of a conductor's API.
    pub(crate) fn api(&self, conductor: u8) -> u16 {
        self.port(conductor, "API http://127.0.0.1:")
    }

    /// The port of a conductor's admin endpoint.
    pub(crate) fn admin(&self, conductor: u8) -> u16 {
        self.port(conductor, "admin http://127.0.0.1:")
    }

    fn port(&self, conductor: u8, before: &str) -> u16 {
        let lines = self.lines_with(before);
        let start = format!("conductor {conductor} ");
        let line = lines
            .iter()
            .find(|line| line.starts_with(&start))
            .expect("each conductor is announced");
        let rest = line.split(before).nth(1).expect("the text is in the line");
        rest.split(|c: char| !c.is_ascii_digit())
            .next()
            .unwrap()
            .parse()
            .expect("a port")
    }

    /// The numbers of all conductors.
    pub(crate) fn conductors(&self) -> impl Iterator<Item = u8> {
        (1..=9).filter(|number| {
            let announced = self.lines_with("API http://127.0.0.1:");
            let start = format!("conductor {number} ");
            announced.iter().any(|line| line.starts_with(&start))
        })
    }

    /// The port of the BMC simulator's control endpoint.
    pub(crate) fn control(&self) -> u16 {
        let line = self.line("simulated BMCs");
        line.rsplit("127.0.0.1:")
            .next()
            .unwrap()
            .trim_end_matches('/')
            .parse()
            .expect("a port")
    }

    /// The port of the simulated compute service.
    pub(crate) fn compute(&self) -> u16 {
        let line = self.line("compute ");
        let rest = line.split("http://127.0.0.1:").nth(1).unwrap();
        rest.split('/').next().unwrap().parse().expect("a port")
    }

    pub(crate) fn pid(&self, conductor: u8) -> u32 {
        let start = format!("conductor {conductor} ");
        let lines = self.lines_with(" process ");
        let line = lines
            .iter()
            .find(|line| line.starts_with(&start))
            .expect("each process is announced");
        process_id(line).expect("a process ID")
    }

    /// Pins a node to this conductor: the conductor then manages the node, in place of the
    /// automatically chosen one. Waits until it does.
    pub(crate) fn pin(&self, name: &str, conductor: u8) {
        let path = format!("/admin/v1/nodes/{name}/pin");
        let body = format!(r#"{{"conductor": "conductor-{conductor}"}}"#);
        eventually("the pin", || exchange(self.admin(1), "PUT", &path, &body));
        eventually("the pinned node to move", || {
            let node = get(self.api(conductor), &format!("/v1/nodes/{name}"))?;
            (node["conductor"] == format!("conductor-{conductor}")).then_some(())
        });
    }

    /// Sends SIGKILL and waits until `baton dev` reports the exit. Returns the command that
    /// restarts the conductor.
    pub(crate) fn kill(&self, conductor: u8) -> String {
        self.end(conductor, Signal::KILL)
    }

    /// Signals a conductor that `baton dev` started.
    pub(crate) fn signal(&self, conductor: u8, signal: Signal) {
        send_signal(self.pid(conductor), signal).unwrap();
    }

    /// Sends SIGTERM and waits for the exit. Returns the command that restarts the conductor.
    pub(crate) fn terminate(&self, conductor: u8) -> String {
        self.end(conductor, Signal::TERM)
    }

    fn end(&self, conductor: u8, signal: Signal) -> String {
        self.signal(conductor, signal);
        let line = self.line(&format!("conductor {conductor} ended"));
        line.split("start it again with: ")
            .nth(1)
            .expect("the command is told")
            .to_owned()
    }

    /// Restarts a conductor with the command that `baton dev` has printed.
    pub(crate) fn restart(&mut self, command: &str) {
        self.restart_with(command, &[]);
    }

    /// Like `restart`, with further environment variables.
    pub(crate) fn restart_with(&mut self, command: &str, variables: &[(&str, &Path)]) {
        let config = PathBuf::from(command.rsplit(' ').next().unwrap());
        let mut words = command.split(' ');
        let log = self.data.join(format!("again-{}.log", self.extra.len()));
        let mut command = Command::new(words.next().unwrap());
        command
            .args(words)
            .envs(variables.iter().copied())
            .stdout(Stdio::null())
            .stderr(File::create(log).unwrap());
        let child = start_conductors(&mut command, self.timers);
        self.extra.push((config, child));
    }

    /// Stops a conductor gracefully. This works both for a process that `baton dev` started and for
    /// one that the test restarted.
    pub(crate) fn stop_one(&mut self, conductor: u8) {
        let config = self.config(conductor);
        let again = self.extra.iter_mut().rev();
        let mut running = again.filter(|(of, _)| *of == config);
        match running.next() {
            Some((_, Running(child))) => {
                send_signal(child.id(), Signal::TERM).unwrap();
                assert!(child.wait().unwrap().success());
            }
            None => drop(self.terminate(conductor)),
        }
    }

    /// Starts a stopped conductor with the executable `program`, which can be another version of
    /// baton.
    pub(crate) fn start_one(&mut self, conductor: u8, program: &Path) {
        let config = self.config(conductor);
        self.restart(&format!(
            "{} run --config {}",
            program.display(),
            config.display()
        ));
    }

    /// Restarts each conductor with a changed configuration: the network interface `neutron` is
    /// enabled, `options` are added to `[DEFAULT]`, and `sections` replace the `[nova]` section
    /// that points to the simulated Nova.
    pub(crate) fn join_cloud(&mut self, options: &str, sections: &str) {
        for conductor in self.conductors().collect::<Vec<_>>() {
            let command = self.terminate(conductor);
            let text = std::fs::read_to_string(self.config(conductor)).unwrap();
            let (own, _) = text.split_once("[nova]").expect("the last section");
            let interfaces = r#"enabled_network_interfaces = ["flat", "noop", "neutron"]"#;
            let own = own.replacen(
                "[DEFAULT]\n",
                &format!("[DEFAULT]\n{interfaces}\n{options}\n"),
                1,
            );
            std::fs::write(self.config(conductor), own + sections).unwrap();
            self.restart(&command);
            let admin = self.admin(conductor);
            eventually("a leader", || {
                get(admin, "/admin/v1/cluster")?["leader"].as_u64()
            });
        }
    }

    pub(crate) fn config(&self, conductor: u8) -> PathBuf {
        self.data.join(format!("conductor-{conductor}/baton.toml"))
    }

    /// Signals the conductor that was restarted last.
    pub(crate) fn signal_restarted(&self, signal: Signal) {
        send_signal(self.extra.last().expect("one was").1.0.id(), signal).unwrap();
    }

    /// Waits until the process that was restarted last has exited.
    pub(crate) fn await_restarted_exit(&mut self) {
        let (_, Running(child)) = self.extra.last_mut().expect("one was");
        eventually("its exit", || child.try_wait().unwrap());
    }

    fn log_files(&self) -> impl Iterator<Item = PathBuf> {
        let first = (1..=9).map(|number| format!("conductor-{number}/baton.log"));
        let restarted = (0..self.extra.len()).map(|number| format!("again-{number}.log"));
        first.chain(restarted).map(|name| self.data.join(name))
    }

    /// Returns the logs of all conductors so far, including the restarted ones.
    pub(crate) fn logs(&self) -> String {
        let read = self.log_files().filter_map(|file| std::fs::read(file).ok());
        read.map(|text| String::from_utf8_lossy(&text).into_owned())
            .collect()
    }

    /// Asserts that every power command that a machine got was caused by a user or by power sync,
    /// and that no BMC has recorded harm to its jobs. Then sends SIGINT to `baton dev`, and waits
    /// until everything has stopped.
    pub(crate) fn stop(mut self) {
        let unexpected = asked_for::unrequested(&self);
        assert!(
            unexpected.is_empty(),
            "nobody asked for this: {unexpected:#?}"
        );
        let counters = get(self.control(), "/v1/counters").expect("the simulator responds");
        assert_eq!(counters["counters"]["harms"], 0, "{counters}");
        send_signal(self.child.0.id(), Signal::INT).unwrap();
        for (_, Running(extra)) in &mut self.extra {
            // The ID of a process that has been waited for can belong to another one.
            if extra.try_wait().unwrap().is_none() {
                send_signal(extra.id(), Signal::TERM).unwrap();
            }
            extra.wait().unwrap();
        }
        assert!(self.child.0.wait().unwrap().success());
        self.line("everything has stopped");
    }

    /// Sends a request to a conductor's API until it is accepted, as clients do while a node is
    /// locked. For set-up, this saves the seconds that Python's client needs to start.
    pub(crate) fn send(&self, conductor: u8, method: &str, path: &str, body: &Value) {
        eventually(&format!("the success of {method} {path}"), || {
            exchange(self.api(conductor), method, path, &body.to_string())
        });
    }

    /// Starts a provision action, such as `manage`.
    pub(crate) fn provision(&self, name: &str, target: &str) {
        let path = format!("/v1/nodes/{name}/states/provision");
        self.send(1, "PUT", &path, &json!({"target": target}));
    }

    /// Adds or replaces one field of a node, such as `/driver_info/ipmi_password`.
    pub(crate) fn set(&self, name: &str, field: &str, value: &str) {
        let patch = json!([{"op": "add", "path": field, "value": value}]);
        self.send(1, "PATCH", &format!("/v1/nodes/{name}"), &patch);
    }

    /// Returns all nodes as a conductor's API shows them, by name; empty while the conductor does
    /// not respond.
    pub(crate) fn nodes(&self, conductor: u8) -> BTreeMap<String, Value> {
        let Some(list) = get(self.api(conductor), "/v1/nodes/detail") else {
            return BTreeMap::new();
        };
        let nodes = list["nodes"].as_array().cloned().unwrap_or_default();
        nodes
            .into_iter()
            .map(|node| (node["name"].as_str().unwrap_or_default().to_owned(), node))
            .collect()
    }

    /// Returns the simulator's view of the machine with this name.
    pub(crate) fn machine(&self, name: &str) -> Value {
        let list = get(self.control(), "/v1/machines?limit=1000").expect("the simulator answers");
        let machines = list["machines"].as_array().cloned().expect("a list");
        machines
            .into_iter()
            .find(|machine| machine["name"] == name)
            .expect("it is simulated")
    }

    /// Runs a command of `baton` against a conductor, without a terminal.
    pub(crate) fn baton(&self, conductor: u8, arguments: &[&str]) -> std::process::Output {
        let mut command = Command::new(BATON);
        command.args(arguments).arg("--config");
        output_of(command.arg(self.config(conductor)))
    }
}

impl Drop for Dev {
    fn drop(&mut self) {
        // After a failed test, `baton dev` is still running and is killed below. It then cannot
        // stop its conductors, so kill the conductors first.
        if matches!(self.child.0.try_wait(), Ok(None)) {
            let lines = self.lines_with(" process ");
            for process in lines.iter().filter_map(|line| process_id(line)) {
                send_signal(process, Signal::KILL).ok();
            }
        }
        self.log_files()
            .for_each(|file| print_log_of_failure(&file));
    }
}

/// Returns the process ID in a line with which `baton dev` announces a conductor.
fn process_id(line: &str) -> Option<u32> {
    let rest = line.split(" process ").nth(1)?;
    rest.split(',').next()?.parse().ok()
}
