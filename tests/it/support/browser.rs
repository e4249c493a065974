//! The dashboard of one conductor in a real browser.

use crate::support::on_path;
use std::io::{Read as _, Write as _};
use std::path::Path;
use std::process::{Child, Command, Stdio};

pub(crate) struct Browser(Child, u16);

impl Browser {
    pub(crate) fn start(admin_port: u16) -> Self {
        let tools = on_path(Path::new("keystone-manage")).expect("run scripts/setup");
        let mut python = Command::new(tools.with_file_name("python3"));
        python.arg(concat!(
            env!("CARGO_MANIFEST_DIR"),
            "/tests/it/scripts/dashboard_shows.py"
        ));
        Self(
            python
                .stdin(Stdio::piped())
                .stdout(Stdio::piped())
                .spawn()
                .expect("Python starts"),
            admin_port,
        )
    }

    /// Waits until the text of this view matches the regular expression.
    pub(crate) fn shows(&mut self, view: &str, pattern: &str) {
        let port = self.1;
        let input = self.0.stdin.as_mut().expect("piped");
        writeln!(input, "http://127.0.0.1:{port}/#/{view} {pattern}").expect("it listens");
        let output = self.0.stdout.as_mut().expect("piped");
        output.read_exact(&mut [0; "seen\n".len()]).expect(pattern);
    }
}

impl Drop for Browser {
    fn drop(&mut self) {
        // `wait` closes the script's standard input, which makes it exit.
        drop(self.0.wait());
    }
}
