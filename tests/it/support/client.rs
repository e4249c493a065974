//! Ironic's `baremetal` client.

use super::{Dev, Running, on_path, wait};
use serde_json::Value;
use std::io::{BufRead as _, BufReader, Write as _};
use std::path::{Path, PathBuf};
use std::process::{Command, Stdio};

/// Ironic's `baremetal` client in a long-lived Python process, for tests with many commands.
pub(crate) struct Client {
    child: Running,
    results: BufReader<std::process::ChildStdout>,
}

impl Client {
    /// Starts a client that connects to this conductor.
    pub(crate) fn start(dev: &Dev, conductor: u8) -> Self {
        let program = on_path(&client()).expect("the client is missing: run scripts/setup");
        let script = Path::new(env!("CARGO_MANIFEST_DIR")).join("tests/it/scripts/client.py");
        let mut child = Command::new(program.with_file_name("python3"))
            .arg(script)
            .env("OS_AUTH_TYPE", "none")
            .env(
                "OS_ENDPOINT",
                format!("http://127.0.0.1:{}", dev.api(conductor)),
            )
            .stdin(Stdio::piped())
            .stdout(Stdio::piped())
            .spawn()
            .expect("Python starts");
        let results = BufReader::new(child.stdout.take().expect("its output is piped"));
        Self {
            child: Running(child),
            results,
        }
    }

    fn execute(&mut self, arguments: &[&str]) -> Value {
        let mut line = serde_json::to_string(arguments).unwrap();
        line.push('\n');
        let input = self.child.0.stdin.as_mut().expect("its input is piped");
        input.write_all(line.as_bytes()).expect("it reads");
        let mut result = String::new();
        self.results.read_line(&mut result).expect("it answers");
        wait::note(format_args!("baremetal {arguments:?}: {result}"));
        serde_json::from_str(&result).expect("an answer is JSON")
    }

    /// Runs a command that must succeed.
    pub(crate) fn run(&mut self, arguments: &[&str]) {
        let result = self.execute(arguments);
        assert_eq!(result["status"], 0, "baremetal {arguments:?}: {result}");
    }

    /// Runs a command that must succeed, and returns its output.
    pub(crate) fn prints(&mut self, arguments: &[&str]) -> String {
        let result = self.execute(arguments);
        assert_eq!(result["status"], 0, "baremetal {arguments:?}: {result}");
        result["out"].as_str().unwrap_or_default().to_owned()
    }

    /// Runs a command that must be refused, and returns its error output.
    pub(crate) fn refused(&mut self, arguments: &[&str]) -> String {
        let result = self.execute(arguments);
        assert_ne!(result["status"], 0, "baremetal {arguments:?}: {result}");
        result["err"].as_str().unwrap_or_default().to_owned()
    }

    /// Runs a command that prints a table, and returns the table as JSON.
    pub(crate) fn table(&mut self, arguments: &[&str]) -> Value {
        let arguments = [arguments, &["-f", "json"]].concat();
        let result = self.execute(&arguments);
        assert_eq!(result["status"], 0, "baremetal {arguments:?}: {result}");
        serde_json::from_str(result["out"].as_str().unwrap_or_default()).expect("a table")
    }
}

/// The path of Ironic's `baremetal` client: the one that `scripts/setup` installed, or else the one
/// on the `PATH`.
pub(crate) fn client() -> PathBuf {
    let local = Path::new(env!("CARGO_MANIFEST_DIR")).join(".venv/bin/baremetal");
    if local.exists() {
        local
    } else {
        "baremetal".into()
    }
}
