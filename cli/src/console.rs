//! `baton console`: the serial console of a machine in this terminal.

use super::status::word;
use super::{ClientError, Operator, list};
use baton_model::console::Filter;
use clap::Args;
use hyper::Method;
use rustix::termios::{OptionalActions, Termios, tcgetattr, tcsetattr};
use serde_json::{Value, json};
use std::cell::RefCell;
use std::io::{self, IsTerminal as _, Read as _, Write as _};
use std::time::Duration;
use tokio::signal::unix::{SignalKind, signal};
use tokio::sync::{mpsc, oneshot};

/// Between two attempts to read: about as long as a takeover.
const PAUSE: Duration = Duration::from_secs(1);
/// Between two reads, so that a machine that prints all the time costs 30 requests a second at most.
const GATHER: Duration = Duration::from_millis(30);
/// Bytes in one request: a quarter of a second at 9600 baud.
const KEYS_AT_ONCE: usize = 256;
/// Bytes that wait to be sent. The escape key is seen behind a paste of this size.
const KEYS_WAITING_MAX: usize = 64 << 10;
/// Takes back what a machine may have set: scroll region, colours, cursor keys, line wrap, hidden cursor.
const RESET: &str = "\x1b7\x1b[r\x1b8\x1b[m\x1b[?1l\x1b[?7h\x1b[?25h\r\n";

/// What to do with a console.
#[derive(Clone, Debug, Args)]
pub struct ConsoleArgs {
    /// Enable the console first. It stays enabled.
    #[arg(long)]
    enable: bool,
    /// Do not send keyboard input.
    #[arg(long)]
    read_only: bool,
    /// Print the lines of the console history that contain this text, and exit. An empty text
    /// matches every line.
    #[arg(long, value_name = "TEXT")]
    search: Option<String>,
    /// Escape key: Ctrl and this key detach from the console.
    #[arg(long, value_name = "KEY", default_value = "]", value_parser = control_key)]
    escape: u8,
}

fn control_key(text: &str) -> Result<u8, &'static str> {
    match text.to_ascii_uppercase().as_bytes() {
        [key @ (b'A'..=b'Z' | b'\\'..=b'_')] => Ok(key - b'@'),
        _ => Err("use a letter, or one of ] \\ ^ _"),
    }
}

/// While it exists, each key goes to the machine, Ctrl-C too.
struct RawMode(Termios);

impl RawMode {
    /// `None` without a terminal.
    fn enter() -> Option<Self> {
        let before = tcgetattr(io::stdin()).ok()?;
        let mut raw = before.clone();
        raw.make_raw();
        tcsetattr(io::stdin(), OptionalActions::Now, &raw).ok()?;
        Some(Self(before))
    }
}

impl Drop for RawMode {
    fn drop(&mut self) {
        // The rest of a paste must not reach the local shell.
        tcsetattr(io::stdin(), OptionalActions::Flush, &self.0).unwrap_or_default();
    }
}

fn show(text: &str) -> io::Result<()> {
    io::stdout().write_all(text.as_bytes())?;
    io::stdout().flush()
}

fn notice(text: &str) {
    let text = Filter::default().pass(text.as_bytes());
    drop(write!(io::stderr(), "\r\n[baton: {text}]\r\n"));
}

/// The keys, and the escape key apart from them: it works while no conductor responds.
fn keyboard(escape: u8) -> (mpsc::Receiver<u8>, oneshot::Receiver<()>) {
    let ((press, keys), (leave, left)) = (mpsc::channel(KEYS_WAITING_MAX), oneshot::channel());
    // A read of tokio's stdin cannot be cancelled, and would keep the program from ending.
    std::thread::spawn(move || {
        let mut typed = io::stdin().lock().bytes().map_while(Result::ok);
        if typed.any(|key| key == escape || press.blocking_send(key).is_err()) {
            leave.send(()).unwrap_or_default();
        }
    });
    (keys, left)
}

impl Operator {
    /// See the module.
    pub(super) async fn console(
        &self,
        node: &str,
        args: ConsoleArgs,
        tell: &dyn Fn(&str),
    ) -> Result<(), ClientError> {
        let found = self.get(&format!("/admin/v1/nodes/{node}")).await?;
        let path = format!("/v1/nodes/{}/states/console", word(&found["uuid"]));
        if args.enable {
            self.ask(Method::PUT, &path, Some(json!({"enabled": true})))
                .await?;
        }
        if let Some(words) = &args.search {
            let words: String = form_urlencoded::byte_serialize(words.as_bytes()).collect();
            let found = self.get(&format!("{path}/history?search={words}")).await?;
            for line in list(&found["lines"]) {
                tell(&format!("{}  {}", word(&line["at"]), word(&line["text"])));
            }
            return Ok(());
        }
        let first = self.get(&format!("{path}/output")).await?;
        let mut ended = signal(SignalKind::terminate()).map_err(ClientError::because(
            "could not install the signal handlers".to_owned(),
        ))?;
        let raw = RawMode::enter();
        let key = if raw.is_some() {
            char::from(args.escape + b'@')
        } else {
            'C'
        };
        notice(&format!("console of {node}; press Ctrl-{key} to detach"));
        let (mut keys, left) = keyboard(args.escape);
        let last = RefCell::new(first);
        let typing = async {
            let mut typed = Vec::new();
            while keys.recv_many(&mut typed, KEYS_AT_ONCE).await > 0 {
                // The rest of a character may still come.
                let cut = str::from_utf8(&typed)
                    .err()
                    .filter(|error| error.error_len().is_none());
                let whole: Vec<u8> = typed
                    .drain(..cut.map_or(typed.len(), |error| error.valid_up_to()))
                    .collect();
                let body = json!({"cursor": last.borrow()["cursor"], "keystrokes": String::from_utf8_lossy(&whole)});
                if !args.read_only
                    && let Err(error) = self.post(&format!("{path}/input"), body).await
                {
                    notice(&error.to_string());
                    // The end of a command must not arrive without its beginning.
                    while keys.try_recv().is_ok() {}
                }
            }
            std::future::pending().await
        };
        tokio::select! {
            biased;
            Ok(()) = left => {}
            _ = ended.recv() => {}
            _ = self.follow(&path, &last) => {}
            () = typing => {}
        }
        if io::stdout().is_terminal() {
            drop(show(RESET));
        }
        Ok(())
    }

    /// Shows the `last` output and all after it, until nobody reads standard output any more.
    async fn follow(&self, path: &str, last: &RefCell<Value>) -> io::Result<()> {
        let mut problem = Value::Null;
        loop {
            let output = last.borrow().clone();
            if output["restarted"] == true {
                notice("the console was restarted: the node has another conductor or tenant");
            }
            if output["problem"] != problem {
                problem = output["problem"].clone();
                notice(problem.as_str().unwrap_or("connected"));
            }
            show(output["text"].as_str().unwrap_or_default())?;
            let next = self
                .get(&format!("{path}/output?cursor={}", word(&output["cursor"])))
                .await;
            tokio::time::sleep(if next.is_ok() { GATHER } else { PAUSE }).await;
            last.replace(next.unwrap_or_else(
                |error| json!({"cursor": output["cursor"], "problem": error.to_string()}),
            ));
        }
    }
}
