//! `baton console`: the serial console of a machine in this terminal.

use super::status::{display_text, fields};
use super::{AdminClient, ClientError, list};
use baton_admin_types as wire;
use baton_terminal::Filter;
use clap::Args;

use rustix::termios::{OptionalActions, Termios, tcgetattr, tcsetattr};
use serde_json::{Value, json};
use std::cell::RefCell;
use std::io::{self, IsTerminal as _, Read as _, Write as _};
use std::time::Duration;
use tokio::signal::unix::{SignalKind, signal};
use tokio::sync::{mpsc, oneshot};

/// Delay before a failed read is retried. It is about the time that another conductor needs to take
/// over the node from a failed conductor.
const RETRY_DELAY: Duration = Duration::from_secs(1);
/// Delay between two reads, so that continuous output causes at most about 30 requests a second.
const READ_INTERVAL: Duration = Duration::from_millis(30);
/// Maximum bytes of input in one request: a quarter of a second at 9600 baud.
const KEYS_AT_ONCE: usize = 256;
/// Maximum bytes of queued input. When the queue is full, standard input is no longer read. So the
/// escape key works after a paste of up to this size.
const KEYS_WAITING_MAX: usize = 64 << 10;
/// Resets the terminal settings that a machine may have changed: scroll region, colours, cursor
/// keys, line wrap, hidden cursor.
const RESET: &str = "\x1b7\x1b[r\x1b8\x1b[m\x1b[?1l\x1b[?7h\x1b[?25h\r\n";

/// Arguments of `baton console`.
#[derive(Clone, Debug, Args)]
pub struct ConsoleArgs {
    /// Enable the console first. The console stays enabled afterwards.
    #[arg(long)]
    enable: bool,
    /// Do not send keyboard input.
    #[arg(long)]
    read_only: bool,
    /// Print the lines of the console history that contain this text, and exit. An empty text
    /// matches every line.
    #[arg(long, value_name = "TEXT")]
    search: Option<String>,
    /// Escape key: press Ctrl together with this key to detach from the console.
    #[arg(long, value_name = "KEY", default_value = "]", value_parser = control_key)]
    escape: u8,
}

fn control_key(text: &str) -> Result<u8, &'static str> {
    match text.to_ascii_uppercase().as_bytes() {
        [key @ (b'A'..=b'Z' | b'\\'..=b'_')] => Ok(key - b'@'),
        _ => Err("use a letter, or one of ] \\ ^ _"),
    }
}

/// Keeps the terminal in raw mode until dropped, so that every key, including Ctrl-C, goes to the
/// machine.
struct RawMode(Termios);

impl RawMode {
    /// Returns `None` if standard input is not a terminal.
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
        // `Flush` discards unread input, so that the rest of a paste does not reach the local
        // shell.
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

/// Reads standard input in a thread. Returns one channel for the keystrokes and a second one for
/// the escape key. The second channel lets the user detach even while keystrokes are queued because
/// no conductor responds.
fn keyboard(escape: u8) -> (mpsc::Receiver<u8>, oneshot::Receiver<()>) {
    let ((press, keys), (leave, left)) = (mpsc::channel(KEYS_WAITING_MAX), oneshot::channel());
    // Use a thread, because a read of tokio's stdin cannot be cancelled and would keep the program
    // from exiting.
    std::thread::spawn(move || {
        let mut typed = io::stdin().lock().bytes().map_while(Result::ok);
        if typed.any(|key| key == escape || press.blocking_send(key).is_err()) {
            leave.send(()).unwrap_or_default();
        }
    });
    (keys, left)
}

impl AdminClient {
    /// Attaches the terminal to the console of `node`, or searches its history.
    pub(super) async fn console(
        &self,
        node: &str,
        args: ConsoleArgs,
        print: &dyn Fn(&str),
    ) -> Result<(), ClientError> {
        let found: wire::Node = self.fetch(&format!("/admin/v1/nodes/{node}")).await?;
        let path = format!("/v1/nodes/{}/states/console", found.uuid);
        if args.enable {
            self.put(&path, json!({"enabled": true})).await?;
        }
        if let Some(search) = &args.search {
            let encoded: String = form_urlencoded::byte_serialize(search.as_bytes()).collect();
            let path = format!("{path}/history?search={encoded}");
            let found = self.get(&path).await?;
            for line in list(&found["lines"]) {
                print(&fields(line, ["at", "text"]).join("  "));
            }
            return Ok(());
        }
        let first = self.get(&format!("{path}/output")).await?;
        let mut ended = signal(SignalKind::terminate()).map_err(ClientError::because(
            "could not install the signal handlers",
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
                // Hold back an incomplete UTF-8 character until its remaining bytes arrive.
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
                    // Discard queued input, so that the machine does not get the end of a command
                    // without its beginning.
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

    /// Prints the console output in the response `last` and all later output, until standard output
    /// is closed.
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
            let cursor = display_text(&output["cursor"]);
            let next = self.get(&format!("{path}/output?cursor={cursor}")).await;
            let delay = next.as_ref().map_or(RETRY_DELAY, |_| READ_INTERVAL);
            tokio::time::sleep(delay).await;
            last.replace(next.unwrap_or_else(
                |error| json!({"cursor": output["cursor"], "problem": error.to_string()}),
            ));
        }
    }
}
