//! The logs for a support bundle: the last lines of this process, and the logs of deploy agents.

use baton_config::Config;
use baton_model::port::admin::{LogLines, ReadLogs};
use std::collections::VecDeque;
use std::sync::{Arc, Mutex, MutexGuard, PoisonError};

/// About 2 MiB: the deployments of some hundred machines.
const LINES_MAX: usize = 8192;
/// Twice of what a bundle shows of a line.
const LINE_BYTES_MAX: usize = 2000;

/// A process has one log.
fn lines() -> MutexGuard<'static, VecDeque<Box<str>>> {
    static LINES: Mutex<VecDeque<Box<str>>> = Mutex::new(VecDeque::new());
    LINES.lock().unwrap_or_else(PoisonError::into_inner)
}

pub(crate) fn remember(line: &[u8]) {
    let line = String::from_utf8_lossy(line.get(..LINE_BYTES_MAX).unwrap_or(line));
    let mut lines = lines();
    if lines.len() == LINES_MAX {
        lines.pop_front();
    }
    lines.push_back(line.trim_end().into());
}

pub(crate) fn reader(config: &Config) -> ReadLogs {
    let directory = config.agent.deploy_logs_local_path.clone();
    Arc::new(move |node| {
        let directory = directory.clone();
        Box::pin(async move {
            let (mut logs, word) = match node {
                Some(node) => (
                    baton_provision::agent_logs::newest(directory, node).await,
                    node.to_string(),
                ),
                None => (LogLines::new(), String::new()),
            };
            let lines = lines();
            let own = lines.iter().filter(|line| line.contains(&word));
            logs.insert(
                "conductor".to_owned(),
                own.map(|line| line.to_string()).collect(),
            );
            logs
        })
    })
}
