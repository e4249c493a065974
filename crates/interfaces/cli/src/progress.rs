//! Shows where the time of a deployment goes: the work on its image, and the stages of its
//! machines.

use super::render::span;
use super::status::{cells, columns, display_text};
use baton_admin_types::{ImageProgress, StageTime};
use baton_terminal::output::replace_line;
use std::io::{IsTerminal as _, stderr};
use std::time::Duration;
use tokio::time::Instant;

/// How often a line is printed without a terminal, as for a machine that waits.
const LINE_INTERVAL: Duration = Duration::from_secs(60);

/// The characters of the bar.
const WIDTH: u64 = 20;

/// Shows the progress of the work on an image.
#[derive(Default)]
pub(super) struct ImageBar {
    /// The first report of the current stage, for the rate.
    first: Option<(Box<str>, u64, Instant)>,
    printed_at: Option<Instant>,
    is_drawn: bool,
}

impl ImageBar {
    pub(super) fn show(&mut self, progress: &ImageProgress, print: &dyn Fn(&str)) {
        let now = Instant::now();
        self.first
            .take_if(|(stage, bytes, _)| *stage != progress.image || *bytes > progress.bytes);
        let new = || (progress.image.clone(), progress.bytes, now);
        let (_, bytes, at) = self.first.get_or_insert_with(new);
        let text = describe(progress, progress.bytes - *bytes, now - *at);
        if stderr().is_terminal() {
            replace_line(&text);
            self.is_drawn = true;
        } else if now - *self.printed_at.get_or_insert(now) >= LINE_INTERVAL {
            print(&text);
            self.printed_at = Some(now);
        }
    }

    /// Makes room for other output.
    pub(super) fn clear(&mut self) {
        if std::mem::take(&mut self.is_drawn) {
            replace_line("");
        }
    }
}

/// `added` is the number of bytes that were done in the time `took`.
fn describe(progress: &ImageProgress, added: u64, took: Duration) -> String {
    let (stage, done) = (display_text(&progress.image), progress.bytes >> 20);
    let amount = match progress.length.filter(|length| *length > 0) {
        None if progress.bytes == 0 => return stage,
        None => done.to_string(),
        Some(length) => {
            let is_done = |cell| cell < progress.bytes.saturating_mul(WIDTH) / length;
            let bar = (0..WIDTH).map(|cell| if is_done(cell) { '#' } else { '-' });
            format!("[{}] {done} of {}", String::from_iter(bar), length >> 20)
        }
    };
    let rate = (u128::from(added) * 1000).checked_div(took.as_millis() << 20);
    let rate = rate.map(|rate| format!(", {rate} MiB/s"));
    format!("{stage} {amount} MiB{}", rate.unwrap_or_default())
}

/// Returns the table of the stages; `None` if no machine has been through one.
pub(super) fn stages(stages: &[StageTime]) -> Option<String> {
    stages.iter().find(|one| one.slowest.is_some())?;
    let mut rows = vec![cells!["STAGE", "MACHINES", "MEDIAN", "SLOWEST", "NODE"]];
    for one in stages {
        // To the nearest second.
        let [median, slowest] = [one.median_ms, one.slowest_ms].map(|ms| span(u64::from(ms) + 500));
        let stage = one.stage.replace('_', " ");
        rows.push(cells![stage, one.machines, median, slowest, one.slowest]);
    }
    Some(columns(&rows))
}

pub(super) fn print_stages(all: &[StageTime], print: &dyn Fn(&str)) {
    stages(all).inspect(|table| print(table));
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn the_bar_has_what_is_known() {
        let of = |mib: u64, length: Option<u64>, seconds| {
            let progress = ImageProgress {
                image: "copying".into(),
                bytes: mib << 20,
                length: length.map(|mib| mib << 20),
            };
            describe(&progress, progress.bytes, Duration::from_secs(seconds))
        };
        let quarter = "copying [#####---------------] 100 of 400 MiB, 50 MiB/s";
        assert_eq!(of(100, Some(400), 2), quarter);
        assert_eq!(of(100, None, 0), "copying 100 MiB");
        assert_eq!(of(0, Some(0), 0), "copying");
        assert!(of(9, Some(1), 1).contains(&"#".repeat(20)));
    }
}
