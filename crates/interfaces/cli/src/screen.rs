//! Features that need a terminal: periodically refreshed output and confirmation prompts.

use super::{AdminClient, ClientError};
use baton_model::causes::with_causes;
use baton_model::text::for_terminal;
use baton_terminal::output;
use rustix::termios::{LocalModes, OptionalActions, tcgetattr, tcsetattr};
use std::io::{self, IsTerminal as _, Write as _};
use std::path::Path;
use std::time::Duration;

const EVERY: Duration = Duration::from_secs(1);

/// Moves the cursor to the top left, and clears the screen.
const CLEAR: &str = "\x1b[H\x1b[2J";

/// Prints the output of `fetch` every second until interrupted, or only once if standard output is
/// not a terminal. After the first call, errors of `fetch` are displayed and do not end the loop.
///
/// # Errors
/// The first call of `fetch` failed, for example because of a wrong address.
pub(super) async fn repeat(
    fetch: impl AsyncFn() -> Result<String, ClientError>,
    print: &dyn Fn(&str),
) -> Result<(), ClientError> {
    let mut text = fetch().await?;
    while io::stdout().is_terminal() {
        // Write the control sequence directly, because `print` would escape it. A write error is
        // ignored here, because the following `print` reports it.
        drop(write!(io::stdout(), "{CLEAR}"));
        print(&cut_to_screen(&for_terminal(&text)));
        tokio::time::sleep(EVERY).await;
        text = fetch().await.unwrap_or_else(|error| with_causes(&error));
    }
    print(&text);
    Ok(())
}

/// Truncates `text` to the size of the terminal.
fn cut_to_screen(text: &str) -> String {
    let size = rustix::termios::tcgetwinsize(io::stdout());
    let (rows, columns) = size.map_or((24, 80), |size| (size.ws_row, size.ws_col));
    let cut = |line: &str| line.chars().take(columns.into()).collect::<String>();
    let lines = text.lines().take(usize::from(rows).saturating_sub(1));
    lines.map(cut).collect::<Vec<_>>().join("\n")
}

/// Asks the user for confirmation. Returns `None` if standard input is not a terminal.
pub(super) fn ask(question: &str) -> Option<bool> {
    let (answers, mut out) = (
        Some(io::stdin()).filter(io::Stdin::is_terminal)?,
        io::stderr(),
    );
    let asked = write!(out, "{} [y/N] ", for_terminal(question)).and_then(|()| out.flush());
    let mut answer = String::new();
    let is_read = asked.and_then(|()| answers.read_line(&mut answer)).is_ok();
    Some(is_read && matches!(answer.trim().to_lowercase().as_str(), "y" | "yes"))
}

/// What a question is about. Each question has one, so that its request changes nothing else.
pub(super) enum Scope {
    /// The machines of the preview with this digest, which the request must have.
    Preview(Option<String>),
    /// The request names each machine, or other thing, that the question has shown.
    Named,
    /// An emergency stop takes all machines that match when it arrives.
    Emergency,
}

/// The digest for the request, or the user's refusal.
type Consent = Result<Option<String>, ClientError>;

const UNCHANGED: &str = "nothing was changed";

impl AdminClient {
    /// Like [`ask`], and names the site. A site whose name is not known has its URL.
    pub(super) fn ask(&self, question: &str, scope: Scope) -> Option<Consent> {
        let site = self
            .client
            .site
            .get()
            .map_or(self.client.base(), |site| site);
        let (before, last) = question.split_at(question.rfind('\n').map_or(0, |at| at + 1));
        let is_confirmed = ask(&format!("{before}[site {site}] {last}"))?;
        Some(match scope {
            _ if !is_confirmed => Err(ClientError::new(UNCHANGED)),
            Scope::Preview(digest) => Ok(digest),
            Scope::Named | Scope::Emergency => Ok(None),
        })
    }

    /// Like [`Self::ask`], for the commands that scripts may run without `--yes`.
    pub(super) fn confirm(&self, question: &str, scope: Scope) -> Consent {
        self.ask(question, scope).unwrap_or_else(|| {
            if self.requires_yes {
                output::warn("without a terminal, `[admin] require_yes` demands --yes");
                return Err(ClientError::new(UNCHANGED));
            }
            output::warn("there is no terminal, so baton does not ask; --yes avoids this warning");
            Ok(None)
        })
    }
}

/// Returns the first line of a file.
pub(super) fn password_in(file: &Path) -> Result<String, ClientError> {
    let what = format!("could not read {}", file.display());
    let text = baton_config::text_file::read(file).map_err(ClientError::because(what))?;
    if text.trim_end().lines().count() > 1 {
        baton_terminal::output::warn(&format!(
            "{} has several lines; the first one is the password",
            file.display()
        ));
    }
    let line = text.lines().next().filter(|line| !line.is_empty());
    let empty = || ClientError::new(format!("the first line of {} is empty", file.display()));
    line.map(str::to_owned).ok_or_else(empty)
}

/// Asks for a password, which the terminal does not show. Returns `None` if standard input is not a
/// terminal.
pub(super) fn ask_hidden(question: &str) -> Option<String> {
    let (answers, mut out) = (io::stdin(), io::stderr());
    let before = tcgetattr(&answers).ok()?;
    let mut hidden = before.clone();
    hidden.local_modes.remove(LocalModes::ECHO);
    hidden.local_modes.insert(LocalModes::ECHONL);
    tcsetattr(&answers, OptionalActions::Now, &hidden).ok()?;
    let asked = write!(out, "{} ", for_terminal(question)).and_then(|()| out.flush());
    let mut answer = String::new();
    let read = asked.and_then(|()| answers.read_line(&mut answer));
    tcsetattr(&answers, OptionalActions::Now, &before).unwrap_or_default();
    read.ok()?;
    answer.lines().next().map(str::to_owned)
}
