//! `GET /admin/v1/logs`: the recent logs of all conductors and of a node's deploy agent.

use super::typed::{JsonReply, JsonResult};
use super::{Admin, AdminState};
use crate::cluster::scan::blocking;
use axum::extract::{Query, State};
use baton_admin_types::{ConductorLogs, Logs, LogsQuery};
use baton_model::ids::NodeId;
use baton_model::mask::MASK;
use baton_model::port::admin::{AdminCall, LogLines};
use futures_util::future::join_all;
use regex_lite::Regex;
use std::sync::LazyLock;

/// The rest of a longer line is a dump of data.
const LINE_BYTES_MAX: usize = 1000;
/// The newest lines of each log are kept, up to this size: about 2,000 lines.
const LOG_BYTES_MAX: usize = 256 << 10;

/// Where a line can have a secret. What matches after the first group is masked.
const SECRETS: [&str; 5] = [
    // A value can have any form, so the rest of the line goes too.
    r#"(?i)((?:passw|token|secret|credential|authorization|private.?key|config.?drive|user.?data)[\w.-]*\\*["']?\s*[=:]).*"#,
    r"(://)[^/\s]*@",
    r"(/[^\s?]*\?)\S+",
    // The key in the URL of a node's files.
    r"(/[0-9a-f-]{36}/)[\w-]{16,}",
    // Keys, hashes and encoded data.
    r"()(?:[A-Za-z0-9+]{32,}[\w+/=-]*|\$\w{1,2}\$\S{16,})",
];

fn redact(line: &str) -> String {
    static PATTERNS: LazyLock<[Regex; 5]> =
        LazyLock::new(|| SECRETS.map(|text| Regex::new(text).expect("a valid pattern")));
    // The cut is between two words, because no pattern may match the first part of a secret.
    let mut words = line.split_inclusive(' ').scan(0, |bytes, word| {
        *bytes += word.len();
        (*bytes <= LINE_BYTES_MAX).then_some(word)
    });
    PATTERNS
        .iter()
        .fold(words.by_ref().collect(), |line: String, pattern| {
            pattern
                .replace_all(&line, format!("${{1}}{MASK}"))
                .into_owned()
        })
}

/// Returns the logs that this conductor has, without secrets.
pub(super) async fn here(admin: &Admin, node: Option<NodeId>) -> LogLines {
    let Some(read) = &admin.ports.logs else {
        return LogLines::new();
    };
    let mut logs = read(node).await;
    for lines in logs.values_mut() {
        let mut bytes = 0;
        let newest = lines.iter().rev().take_while(|line| {
            bytes += 1 + line.len().min(LINE_BYTES_MAX);
            bytes <= LOG_BYTES_MAX
        });
        *lines = blocking(|| newest.map(|line| redact(line)).collect());
        lines.reverse();
    }
    logs
}

pub(super) async fn show(
    State(admin): AdminState,
    Query(query): Query<LogsQuery>,
) -> JsonResult<Logs> {
    let node = query.node.map(|ident| admin.node(&ident)).transpose()?;
    let (admin, node) = (&admin, node.map(|node| node.id));
    let members = admin.ports.cluster.report().members.into_iter();
    let requests = members.map(|member| async move {
        let result = admin.call(member.id, AdminCall::Logs(node)).await;
        ConductorLogs {
            conductor: (*member.host).into(),
            error: result.as_ref().err().cloned(),
            logs: result.unwrap_or_default(),
        }
    });
    let conductors = join_all(requests).await;
    Ok(JsonReply::of(&Logs { conductors }))
}

#[cfg(test)]
mod tests {
    use super::*;

    proptest::proptest! {
        #[test]
        fn no_secret_stays_wherever_the_line_is_cut(padding in 0..LINE_BYTES_MAX) {
            for line in [
                "Command line: quiet ipa-agent-token=s3cret nofb",
                r#"args: {'rescue_password': 'a b s3cret'} body="{\"user_data\": \"s3cret\"}""#,
                "GET https://ann:s3cret@images/os.raw?temp_url_sig=s3cret failed",
                "http://c1/1be26c0b-03f2-4d2e-ae87-c02d7f33c123/s3cret-s3cret-s3cret/images/a",
                "usermod -p $6$s3cret$s3crets3crets3cret rescue",
            ] {
                let redacted = redact(&format!("{} {line}", "-".repeat(padding)));
                assert!(!redacted.contains("s3c"), "{redacted}");
            }
        }
    }

    #[test]
    fn a_cause_stays() {
        let line = "ERROR ironic_python_agent.extensions.base node=1be26c0b-03f2-4d2e-ae87-c02d7f33c123: No space left on /dev/sda";
        assert_eq!(redact(line), line);
    }
}
