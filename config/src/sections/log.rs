//! `[log]`: level and format of the log.

use crate::option::choice::choice;
use crate::option::raw::Nothing;
use crate::option::section::section;
use std::path::PathBuf;

choice! {
    /// Format of a log line.
    pub enum LogFormat {
        /// Human-readable text.
        Text = "text",
        /// One JSON object per line.
        Json = "json",
    }
}

section! {
    /// The log, which baton writes to standard error.
    pub struct LogSection in "log";
    fixed because "the log format is set when the process starts";

    /// Lowest level that is logged: `error`, `warn`, `info`, `debug` or `trace`. Levels can be set
    /// for each crate: `info,baton_bmc=debug`.
    level: String = "info", ours, live;
    /// Format of a log line.
    format: LogFormat = "text", ours;
    /// Audit log, in which baton records each API call that changes something: who, from where,
    /// what, and the result. Every line contains the hash of the previous line; `baton audit FILE`
    /// verifies these hashes. baton keeps up to nine files of 64 MiB. Unset: no audit log.
    audit_file: Option<PathBuf> = Nothing, ours;
    /// Also record calls that only read in `audit_file`. Such calls are frequent, so the files
    /// cover a shorter time.
    audit_reads: bool = false, ours;
    /// OpenTelemetry collector that baton sends traces to, such as `http://127.0.0.1:4318`. baton
    /// sends one trace for each deployment, cleaning, power change and other operation on a node.
    /// The trace includes the operation's steps. Unset: no traces.
    otlp_endpoint: Option<String> = Nothing, ours;
}
