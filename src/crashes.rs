//! Counts the crashes of this conductor. An orderly stop removes a file in the data directory. So a
//! start that finds the file has followed a crash, and adds its time to it.
//!
//! Errors of the file are ignored, because a conductor must also start on a full disk.

#![cfg_attr(
    check_file_calls,
    expect(clippy::disallowed_methods, reason = "runs on a blocking thread")
)]

use std::path::{Path, PathBuf};
use std::time::Duration;

const FILE: &str = "starts";

/// How long a crash counts.
const WINDOW_S: u64 = 3600;

/// A disk that hangs must not keep the process from exiting.
const STOP_LIMIT: Duration = Duration::from_secs(1);

/// The times of the starts after a crash, in seconds since 1970.
#[derive(Default)]
pub(crate) struct Crashes(Vec<u64>);

impl Crashes {
    /// Records a start.
    pub(crate) fn note_start(data_dir: &Path, now_s: u64) -> Self {
        let (file, mut times) = (data_dir.join(FILE), Vec::new());
        if let Ok(text) = std::fs::read_to_string(&file) {
            let former = text
                .lines()
                .rev()
                .filter_map(|line| line.parse::<u64>().ok());
            times.extend(former.take(u8::MAX.into()));
            times.reverse();
            times.push(now_s);
        }
        let lines = Vec::from_iter(times.iter().map(u64::to_string));
        drop(std::fs::write(file, lines.join("\n")));
        Self(times)
    }

    /// Records an orderly stop.
    pub(crate) async fn note_stop(data_dir: PathBuf) {
        let removed =
            tokio::task::spawn_blocking(move || std::fs::remove_file(data_dir.join(FILE)));
        drop(tokio::time::timeout(STOP_LIMIT, removed).await);
    }

    pub(crate) fn recent(&self, now_s: u64) -> u8 {
        let recent = self.0.iter().filter(|at| at.abs_diff(now_s) < WINDOW_S);
        recent.count().try_into().unwrap_or(u8::MAX)
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[tokio::test]
    async fn only_starts_without_an_orderly_stop_count_and_only_for_an_hour() {
        let dir = tempfile::tempdir().unwrap();
        let start = |at| Crashes::note_start(dir.path(), at).recent(at);
        assert_eq!([0, 60, 120, 180].map(start), [0, 1, 2, 3]);
        assert_eq!(start(WINDOW_S + 130), 2);
        Crashes::note_stop(dir.path().to_owned()).await;
        assert_eq!(start(WINDOW_S + 140), 0);
    }
}
