//! The only place that writes to the terminal, apart from the log, which uses `tracing`.
//!
//! Output can contain text that came from users or machines, so terminal control sequences in the
//! output are escaped.

use baton_model::text::for_terminal;
use std::io::{ErrorKind, Write as _, stderr, stdout};
use std::sync::atomic::{AtomicBool, Ordering};

static HAS_FAILED: AtomicBool = AtomicBool::new(false);

/// Whether [`print`] has lost some output, for example on a full disk.
#[must_use]
pub fn has_failed() -> bool {
    HAS_FAILED.load(Ordering::Relaxed)
}

/// Prints a text on standard output. A closed pipe (`baton config show | head`) is not an error.
pub fn print(text: &str) {
    let text = for_terminal(text);
    let newline = if text.ends_with('\n') { "" } else { "\n" };
    let mut out = stdout().lock();
    let written = write!(out, "{text}{newline}").and_then(|()| out.flush());
    if let Err(error) = written
        && error.kind() != ErrorKind::BrokenPipe
        && !HAS_FAILED.swap(true, Ordering::Relaxed)
    {
        print_error(&format!("baton: cannot write to standard output: {error}"));
    }
}

/// Prints a warning on standard error, so that programs do not mistake it for output.
pub fn warn(text: &str) {
    print_error(&format!("warning: {text}"));
}

/// Prints a text on standard error. A write error is ignored, because it cannot be reported
/// anywhere.
pub fn print_error(text: &str) {
    drop(writeln!(stderr().lock(), "{}", for_terminal(text)));
}

/// Replaces the last line on standard error, which must be a terminal. An empty text removes it.
pub fn replace_line(text: &str) {
    // Automatic wrapping is off meanwhile, because only the last row of a line could be replaced.
    let line = format!("\r\x1b[K\x1b[?7l{}\x1b[?7h", for_terminal(text));
    drop(stderr().lock().write_all(line.as_bytes()));
}
