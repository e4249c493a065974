//! Keeps the users of a serial console out of the shell of the BMC. On many BMCs, the SSH session
//! returns to that shell when the console ends.
//!
//! baton drops the keystrokes that would end the console. If the console ends anyway, baton detects
//! the shell prompt and closes the SSH session. baton sends Enter with a short delay, so that it
//! detects the prompt before the user can complete a shell command.

use crate::vendor::SshConsole;
use baton_model::port::console::Terminal;
use russh::client::Msg;
use russh::{Channel, ChannelMsg, ChannelReadHalf, ChannelWriteHalf};
use std::convert::Infallible;
use std::error::Error;
use std::time::Duration;
use tokio::time::{Instant, sleep_until, timeout};

pub(super) type Failure = Box<dyn Error + Send + Sync>;

/// How long baton watches for a shell prompt after the command that opens the console. If no prompt
/// appears in this time, the console counts as open. The wait is needed because an HPE iLO first
/// announces the console, and only then detects that the console is already in use.
const SETTLE: Duration = Duration::from_secs(2);
/// Minimum delay between the previous keystroke and Enter. The delay covers many network round
/// trips. So if the previous keystroke has ended the console, the shell prompt arrives before baton
/// sends Enter. The delay is also about the time between two keystrokes of a person.
const BEFORE_ENTER: Duration = Duration::from_millis(250);
/// Maximum number of keystrokes read from the terminal at once: about one line.
const KEYS_MAX: usize = 128;
/// Maximum bytes of output that are buffered while the console opens. That is about five seconds of
/// output at 115,200 baud.
const HELD_MAX: usize = 64 << 10;
/// Number of bytes of the most recent output that are kept, so that a prompt is found even if it is
/// split across packets. Error messages also quote this many bytes of output.
const TAIL: usize = 160;

const NOT_OPEN: &str = "the console did not open; it may be in use, or need another command";

/// Finds the prompt of the BMC in its output.
struct PromptDetector {
    vendor: &'static SshConsole,
    tail: Vec<u8>,
}

impl PromptDetector {
    fn sees_prompt(&mut self, bytes: &[u8]) -> bool {
        self.tail.extend(
            bytes
                .iter()
                .map(|byte| if *byte == b'\r' { b'\n' } else { *byte }),
        );
        let text = String::from_utf8_lossy(&self.tail);
        let sees = self
            .vendor
            .prompts
            .iter()
            .any(|prompt| text.contains(&**prompt));
        self.tail
            .drain(..self.tail.len().saturating_sub(if sees { 0 } else { TAIL }));
        sees
    }
}

/// Removes each keystroke that would complete one of the vendor's escape sequences, which end the
/// console. `last` is the last keystroke that was sent.
fn drop_escapes(vendor: &SshConsole, last: &mut u8, keys: &mut Vec<u8>) {
    keys.retain(|key| {
        let escapes = vendor
            .escapes
            .iter()
            .any(|escape| [*last, *key].ends_with(escape.as_bytes()));
        if !escapes {
            *last = *key;
        }
        !escapes
    });
}

/// An SSH channel to a BMC.
pub(super) struct Shell {
    output: ChannelReadHalf,
    input: ChannelWriteHalf<Msg>,
    watch: PromptDetector,
    /// The output since the last shell command. It is held back from the user until the console is
    /// open.
    held: Vec<u8>,
}

async fn read(output: &mut ChannelReadHalf) -> Result<Vec<u8>, Failure> {
    loop {
        match output.wait().await {
            Some(ChannelMsg::Data { data } | ChannelMsg::ExtendedData { data, .. }) => {
                return Ok(data.to_vec());
            }
            Some(ChannelMsg::Failure) => {
                return Err("the command of the console was refused".into());
            }
            Some(ChannelMsg::Eof | ChannelMsg::Close) | None => {
                return Err("the session of the serial console has ended".into());
            }
            Some(_) => {}
        }
    }
}

impl Shell {
    /// Opens the console.
    pub(super) async fn enter(
        channel: Channel<Msg>,
        vendor: &'static SshConsole,
        command: &str,
    ) -> Result<Self, Failure> {
        channel
            .request_pty(false, "vt100", 80, 25, 0, 0, &[])
            .await?;
        let (output, input) = channel.split();
        let watch = PromptDetector {
            vendor,
            tail: vec![b'\n'],
        };
        let mut shell = Self {
            output,
            input,
            watch,
            held: Vec::new(),
        };
        if let Err(error) = shell.start(command).await {
            let output_tail =
                String::from_utf8_lossy(&shell.held[shell.held.len().saturating_sub(TAIL)..]);
            return Err(format!("{error}; the BMC printed {output_tail:?}").into());
        }
        // From here on, the output can come from the machine's console instead of the BMC's shell.
        // So the error messages below do not quote the output.
        match timeout(SETTLE, shell.until_prompt()).await {
            Ok(ended) => ended.and(Err(NOT_OPEN.into())),
            Err(_) => Ok(shell),
        }
    }

    async fn start(&mut self, command: &str) -> Result<(), Failure> {
        let vendor = self.watch.vendor;
        if command.is_empty() {
            self.input.request_shell(true).await?;
        } else if vendor.typed {
            self.input.request_shell(true).await?;
            for line in vendor
                .release
                .as_deref()
                .into_iter()
                .chain(command.split(';'))
            {
                self.until_prompt().await?;
                self.held.clear();
                self.input.data_bytes(format!("{}\r", line.trim())).await?;
            }
            while !String::from_utf8_lossy(&self.held).contains(&*vendor.opened) {
                if self.hold().await? {
                    return Err(NOT_OPEN.into());
                }
            }
        } else {
            self.input.exec(true, command).await?;
        }
        Ok(())
    }

    /// Appends the next chunk of output to `held`, and returns whether the shell prompt has
    /// appeared.
    async fn hold(&mut self) -> Result<bool, Failure> {
        let bytes = read(&mut self.output).await?;
        self.held.extend(&bytes);
        self.held.drain(..self.held.len().saturating_sub(HELD_MAX));
        Ok(self.watch.sees_prompt(&bytes))
    }

    async fn until_prompt(&mut self) -> Result<(), Failure> {
        while !self.hold().await? {}
        Ok(())
    }

    /// Relays output and keystrokes until the console ends.
    pub(super) async fn relay(mut self, terminal: &dyn Terminal) -> Result<Infallible, Failure> {
        terminal.printed(&std::mem::take(&mut self.held));
        terminal.connected(Ok(()));
        let vendor = self.watch.vendor;
        let printing = async {
            loop {
                let bytes = read(&mut self.output).await?;
                if self.watch.sees_prompt(&bytes) {
                    return Err("the console has returned to the prompt of the BMC".into());
                }
                terminal.printed(&bytes);
            }
        };
        let typing = async {
            let is_enter = |key: &u8| !vendor.prompts.is_empty() && matches!(key, b'\r' | b'\n');
            let (mut last, mut sent_at) = (0, Instant::now());
            loop {
                let mut keys = terminal.typed(KEYS_MAX).await;
                drop_escapes(vendor, &mut last, &mut keys);
                while let Some(first) = keys.first() {
                    if is_enter(first) {
                        sleep_until(sent_at + BEFORE_ENTER).await;
                    }
                    let end = keys[1..]
                        .iter()
                        .position(is_enter)
                        .map_or(keys.len(), |at| at + 1);
                    let part: Vec<u8> = keys.drain(..end).collect();
                    self.input.data_bytes(part).await?;
                    sent_at = Instant::now();
                }
            }
        };
        tokio::select! {
            biased;
            ended = printing => ended,
            ended = typing => ended,
        }
    }
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::vendor::Vendor;
    use rand::{RngExt as _, SeedableRng as _, rngs::StdRng};

    #[test]
    fn no_escape_is_sent_and_no_prompt_is_missed_however_they_are_cut() {
        let mut rng = StdRng::seed_from_u64(1);
        for vendor in Vendor::all().iter().map(|vendor| &vendor.ssh) {
            let (mut last, mut sent) = (0, Vec::new());
            for length in (0..4).cycle().take(4000) {
                let mut keys = (0..length)
                    .map(|_| b"\x1b\x1c(Tt["[rng.random_range(0..6)])
                    .collect();
                drop_escapes(vendor, &mut last, &mut keys);
                sent.extend(keys);
            }
            let sent = String::from_utf8(sent).unwrap();
            assert!(
                sent.contains("\x1b[(")
                    && !vendor.escapes.iter().any(|escape| sent.contains(&**escape))
            );
            for prompt in &vendor.prompts {
                let output = format!("{}{prompt}{0}", "€".repeat(100));
                for size in [1, 2, 7, 301, 1000] {
                    let mut watch = PromptDetector {
                        vendor,
                        tail: Vec::new(),
                    };
                    assert_eq!(
                        output
                            .as_bytes()
                            .chunks(size)
                            .filter(|part| watch.sees_prompt(part))
                            .count(),
                        1
                    );
                }
            }
        }
    }
}
