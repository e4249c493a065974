//! What needs a terminal: something that is shown again and again, and questions.

use super::ClientError;
use baton_model::causes::with_causes;
use baton_model::text::for_terminal;
use std::io::{self, IsTerminal as _, Write as _};
use std::time::Duration;

const EVERY: Duration = Duration::from_secs(1);

/// Moves the cursor to the top left, and clears the screen.
const CLEAR: &str = "\x1b[H\x1b[2J";

/// Shows what `look` gives until somebody ends it; once, if nobody watches. While no conductor answers, it says so and goes on.
///
/// # Errors
/// The first look has failed: an address may be wrong.
pub(super) async fn repeat(
    look: impl AsyncFn() -> Result<String, ClientError>,
    tell: &dyn Fn(&str),
) -> Result<(), ClientError> {
    let mut text = look().await?;
    while io::stdout().is_terminal() {
        // `tell` would escape it. If it cannot be written, `tell` reports that.
        drop(write!(io::stdout(), "{CLEAR}"));
        tell(&cut_to_screen(&for_terminal(&text)));
        tokio::time::sleep(EVERY).await;
        text = match look().await {
            Ok(text) => text,
            Err(error) => with_causes(&error),
        };
    }
    tell(&text);
    Ok(())
}

/// As much of a text as the terminal has room for.
fn cut_to_screen(text: &str) -> String {
    let size = rustix::termios::tcgetwinsize(io::stdout());
    let (rows, columns) = size.map_or((24, 80), |size| (size.ws_row, size.ws_col));
    let cut = |line: &str| line.chars().take(columns.into()).collect::<String>();
    let lines = text.lines().take(usize::from(rows).saturating_sub(1));
    lines.map(cut).collect::<Vec<_>>().join("\n")
}

/// Asks whoever sits at the terminal. Programs, which have none, are not asked.
pub(super) fn confirm(question: &str) -> bool {
    let (answers, mut out) = (io::stdin(), io::stderr());
    if !answers.is_terminal() {
        return true;
    }
    let asked = write!(out, "{} [y/N] ", for_terminal(question)).and_then(|()| out.flush());
    let mut answer = String::new();
    asked.and_then(|()| answers.read_line(&mut answer)).is_ok()
        && matches!(answer.trim().to_lowercase().as_str(), "y" | "yes")
}
