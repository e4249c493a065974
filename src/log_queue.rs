//! Passes log lines to a thread that writes them. Standard error can block for good: as a file on a
//! mount that hangs, or as a pipe that nobody reads.

use std::io::{self, Write};
use std::sync::Arc;
use std::sync::atomic::{AtomicBool, AtomicU64, Ordering::Relaxed};
use std::sync::mpsc::{self, SyncSender};
use std::time::Duration;
use tracing::{Level, Metadata};
use tracing_subscriber::fmt::MakeWriter;

/// About 8 MiB: the lines of a takeover of 10,000 nodes. Further lines are dropped and counted.
const LINES_MAX: usize = 32_768;

/// An error can be the last line before an abort, so its thread waits this long for the write. That
/// is too short to cause an election.
const ERROR_TIMEOUT: Duration = Duration::from_millis(50);

enum Message {
    Line(Box<[u8]>),
    Flush(SyncSender<()>),
}

#[derive(Default)]
struct Progress {
    dropped: AtomicU64,
    /// Whether a flush has timed out, and the thread has not caught up since.
    is_stalled: AtomicBool,
}

#[derive(Clone)]
pub(crate) struct LogQueue {
    queue: SyncSender<Message>,
    progress: Arc<Progress>,
}

impl LogQueue {
    pub(crate) fn start(mut output: impl Write + Send + 'static) -> io::Result<Self> {
        let (queue, messages) = mpsc::sync_channel(LINES_MAX);
        let progress = Arc::<Progress>::default();
        let shared = progress.clone();
        let write = move || {
            while let Ok(first) = messages.recv() {
                for message in [first].into_iter().chain(messages.try_iter()) {
                    match message {
                        Message::Line(line) => {
                            crate::recent_logs::remember(&line);
                            // There is no other place to report a failure.
                            drop(output.write_all(&line));
                        }
                        Message::Flush(done) => drop(done),
                    }
                }
                shared.is_stalled.store(false, Relaxed);
                if let lines @ 1.. = shared.dropped.swap(0, Relaxed) {
                    tracing::warn!(
                        lines,
                        "dropped log lines, because standard error did not take them"
                    );
                }
            }
        };
        std::thread::Builder::new()
            .name("baton-log".to_owned())
            .spawn(write)?;
        Ok(Self { queue, progress })
    }

    /// Waits until all earlier lines are written, for at most `timeout`.
    pub(crate) fn flush(&self, timeout: Duration) {
        let (done, written) = mpsc::sync_channel(0);
        drop(self.queue.try_send(Message::Flush(done)));
        if written.recv_timeout(timeout) == Err(mpsc::RecvTimeoutError::Timeout) {
            self.progress.is_stalled.store(true, Relaxed);
        }
    }
}

/// Takes one whole line in each write.
pub(crate) struct LineWriter<'a> {
    log: &'a LogQueue,
    is_error: bool,
}

impl<'a> MakeWriter<'a> for LogQueue {
    type Writer = LineWriter<'a>;

    fn make_writer(&'a self) -> LineWriter<'a> {
        LineWriter {
            log: self,
            is_error: false,
        }
    }

    fn make_writer_for(&'a self, event: &Metadata<'_>) -> LineWriter<'a> {
        LineWriter {
            log: self,
            is_error: *event.level() == Level::ERROR,
        }
    }
}

impl Write for LineWriter<'_> {
    fn write(&mut self, line: &[u8]) -> io::Result<usize> {
        let LogQueue { queue, progress } = self.log;
        if queue.try_send(Message::Line(line.into())).is_err() {
            progress.dropped.fetch_add(1, Relaxed);
        } else if self.is_error && !progress.is_stalled.load(Relaxed) {
            self.log.flush(ERROR_TIMEOUT);
        }
        Ok(line.len())
    }

    fn flush(&mut self) -> io::Result<()> {
        Ok(())
    }
}

#[cfg(test)]
mod tests {
    use super::*;
    use std::io::{BufRead as _, BufReader};

    #[test]
    fn an_output_that_nobody_reads_blocks_no_caller_and_gets_the_first_lines_later() {
        let (reader, output) = io::pipe().unwrap();
        let log = LogQueue::start(output).unwrap();
        let mut writer = LineWriter {
            log: &log,
            is_error: true,
        };
        for number in 0..2 * LINES_MAX {
            writer
                .write_all(format!("{number:100}\n").as_bytes())
                .unwrap();
        }
        assert!(log.progress.dropped.load(Relaxed) > 0);
        for (number, line) in BufReader::new(reader)
            .lines()
            .take(LINES_MAX / 2)
            .enumerate()
        {
            assert_eq!(line.unwrap().trim(), number.to_string());
        }
    }
}
