//! Tests of reading Redfish event logs from BMCs that differ in the order of the log entries, and
//! in how they handle `$top` and `$skip`.

use super::fake::{FakeBmc, json_response};
use super::sensors::link;
use super::server::{RecordedRequest, Reply, Server, http_response};
use super::{BUDGET, Calls as _, PASSWORD, client, target};
use crate::event_log::walk;
use baton_bmc::redfish::RedfishClient;
use baton_model::ids::WallMs;
use baton_model::machine::{BmcCommand, BmcError, Call, LogPart, LogSource};
use serde_json::{Value, json};
use std::sync::Arc;
use std::sync::atomic::{AtomicUsize, Ordering::Relaxed};
use tokio::task::JoinSet;

#[derive(Clone, Copy, PartialEq, Debug)]
enum Quirk {
    OldestFirst,
    NewestFirst,
    OnlyLinks,
    RefusesQueries,
    IgnoresQueriesAndSortsAsText,
    CountsWhatItSends,
}

fn entry(id: &str) -> Value {
    json!({"Id": id, "Created": "1970-01-01T01:00:01+01:00", "Message": format!("{id}\u{1b}[2J\u{202e}{PASSWORD}")})
}

/// Returns the page of the event log that `query` selects. The log is full, so it holds only the
/// last `size` entries, up to the ID `newest`.
fn page(quirk: Quirk, size: usize, newest: usize, query: &str) -> Value {
    let mut ids = Vec::from_iter((newest + 1 - size..=newest).map(|id| id.to_string()));
    let number = |key| {
        query
            .strip_prefix(key)
            .and_then(|text: &str| text.parse().ok())
    };
    let (mut skip, mut top) = (
        number("$skip=").unwrap_or(0),
        number("$top=").unwrap_or(size),
    );
    if quirk == Quirk::NewestFirst {
        ids.reverse();
    } else if quirk == Quirk::IgnoresQueriesAndSortsAsText {
        ids.sort();
        (skip, top) = (0, size);
    }
    let members = Vec::from_iter(ids.iter().skip(skip).take(top).map(|id| match quirk {
        Quirk::OnlyLinks => link(&format!("Entries/{id}")),
        _ => entry(id),
    }));
    let count = if quirk == Quirk::CountsWhatItSends {
        members.len()
    } else {
        size
    };
    json!({"Members@odata.count": count, "Members": members})
}

#[tokio::test]
async fn the_newest_entries_are_found_and_an_unchanged_log_costs_one_request() {
    for (quirk, size) in [
        (Quirk::OldestFirst, 5000),
        (Quirk::NewestFirst, 5000),
        (Quirk::OnlyLinks, 5000),
        (Quirk::RefusesQueries, 100),
        (Quirk::IgnoresQueriesAndSortsAsText, 100),
        (Quirk::CountsWhatItSends, 100),
        // Each of these logs has 600 kB.
        (Quirk::RefusesQueries, 5000),
        (Quirk::IgnoresQueriesAndSortsAsText, 5000),
    ] {
        let counters = Arc::new([10_010, 0].map(AtomicUsize::new));
        let (bmc, shared) = (FakeBmc::new(), counters.clone());
        let server = Server::plain(move |seen: &RecordedRequest| {
            let [newest, requests] = &*shared;
            requests.fetch_add(1, Relaxed);
            let path = seen.path.trim_start_matches("/redfish/v1/");
            let (path, query) = path.split_once('?').unwrap_or((path, ""));
            json_response(&match path {
                "Systems/1" => json!({"LogServices": link("Logs"), "Links": {"ManagedBy": [link("Managers/1")]}}),
                "Logs" => json!({"Members": [link("Logs/AuditLog"), link("Logs/SEL")]}),
                "Logs/SEL" => json!({"Name": "It has no entries"}),
                "Managers/1" => json!({"LogServices": link("Managers/1/Logs")}),
                "Managers/1/Logs" => json!({"Members": [link("EventLog"), link("Sel/")]}),
                "Logs/AuditLog" | "EventLog" => json!({"Entries": link("Logins")}),
                "Sel/" => json!({"Entries": link("Entries")}),
                "Entries" if quirk == Quirk::RefusesQueries && !query.is_empty() => return http_response(501, &[], ""),
                "Entries" => page(quirk, size, newest.load(Relaxed), query),
                _ => match path.strip_prefix("Entries/") {
                    Some(id) => entry(id),
                    None => return bmc.respond(seen),
                },
            })
        })
        .await;
        let (client, target) = (client(), target(&server.origin, json!({})));
        let call_bmc = async |call| client.call(&target, &call, BUDGET).await;
        let ([newest, requests], mut watch) = (&*counters, LogSource::Start);
        for last in [10_010, 10_011] {
            newest.store(last, Relaxed);
            let read = walk(watch, &call_bmc).await;
            let texts = Vec::from_iter(read.entries.iter().map(|entry| entry.text.to_string()));
            assert_eq!(
                texts,
                Vec::from_iter((last - 29..=last).map(|id| format!("{id} [2J ***"))),
                "{quirk:?}"
            );
            assert_eq!(read.entries[0].at, Some(WallMs(1000)));
            watch = read.changed.expect("a change").1;
            requests.store(0, Relaxed);
            assert_eq!(walk(watch.clone(), &call_bmc).await, LogPart::default());
            assert_eq!(requests.load(Relaxed), 1, "{quirk:?}");
        }
    }
}

#[tokio::test]
async fn neither_an_audit_log_nor_a_substitute_is_cleared() {
    for (id, status, refusal) in [
        ("IML", 200, None),
        ("IML", 403, Some("Logs/IML")),
        ("IML", 404, Some("Logs/IML")),
        ("StandardLog", 200, Some("audit log")),
    ] {
        let cleared = Arc::new(AtomicUsize::new(0));
        let (bmc, shared, listed) = (FakeBmc::new(), cleared.clone(), format!("Logs/{id}"));
        let clear = json!({"#LogService.ClearLog": {"target": "/redfish/v1/Clear"}});
        let server = Server::plain(move |seen: &RecordedRequest| {
            json_response(&match seen.path.trim_start_matches("/redfish/v1/") {
                "Systems/1" => json!({"LogServices": link("Logs")}),
                "Logs" => json!({"Members": [link(&listed), link("Logs/SEL")]}),
                path if path == listed && status != 200 => return http_response(status, &[], ""),
                path if path.starts_with("Logs/") => {
                    json!({"Entries": link("Entries"), "Actions": clear})
                }
                "Clear" => {
                    shared.fetch_add(1, Relaxed);
                    json!({})
                }
                _ => return bmc.respond(seen),
            })
        })
        .await;
        let target = target(&server.origin, json!({}));
        let result = client().send(&target, BmcCommand::ClearLog).await;
        assert_eq!(cleared.load(Relaxed), usize::from(refusal.is_none()));
        assert!(
            format!("{result:?}").contains(refusal.unwrap_or("Ok")),
            "{result:?}"
        );
    }
}

/// AMI's BMCs list the same three logs as an HPE Cray EX, and record logins in `EventLog`. The
/// system of a Cray names no manager, and its BMC lists several.
#[tokio::test]
async fn the_event_log_of_a_manager_is_read_only_on_a_cray() {
    for (action, wanted) in [
        ("#CrayProcess.Schedule", "EventLog"),
        ("#AMIManager.RedfishDBReset", "SEL"),
    ] {
        let bmc = FakeBmc::new();
        bmc.state().root = json!({"Managers": link("Managers")});
        let server = Server::plain(move |seen: &RecordedRequest| {
            let path = seen.path.trim_start_matches("/redfish/v1/");
            let logs = ["SEL", "AuditLog", "EventLog"].map(|id| link(&format!("Managers/1/Logs/{id}")));
            json_response(&match Vec::from_iter(path.split(['/', '?']))[..] {
                ["Systems", "1"] => json!({}),
                ["Managers"] => json!({"Members": [link("Managers/0"), link("Managers/1")]}),
                ["Managers", id] => json!({
                    "LogServices": link(&format!("Managers/{id}/Logs")), "Actions": {"Oem": {action: {}}},
                    "Links": {"ManagerForServers": [link(&format!("Systems/{id}"))]},
                }),
                ["Managers", "1", "Logs"] => json!({"Members": logs}),
                ["Managers", "1", "Logs", id] => json!({"Entries": link(&format!("Entries/{id}"))}),
                ["Entries", id, ..] => json!({"Members": [{"Id": "1", "Message": id}]}),
                _ => return bmc.respond(seen),
            })
        })
        .await;
        let (client, target) = (client(), target(&server.origin, json!({})));
        let read = walk(LogSource::Start, async |call| {
            client.call(&target, &call, BUDGET).await
        })
        .await;
        assert_eq!(&*read.entries[0].text, wanted);
    }
}

/// Starts a BMC that responds to a request for `/Entries` with `reply`, and reads that page.
async fn read_page(
    client: &RedfishClient,
    reply: impl Fn() -> Reply + Send + Sync + 'static,
) -> Result<(), BmcError> {
    let bmc = FakeBmc::new();
    let server = Server::plain(move |seen: &RecordedRequest| match &*seen.path {
        "/Entries" => reply(),
        _ => bmc.respond(seen),
    })
    .await;
    let call = Call::ReadLog(Box::new(LogSource::Page("/Entries".into())));
    let target = target(&server.origin, json!({}));
    client.call_once(&target, call).await.map(drop)
}

#[tokio::test]
async fn a_log_that_would_take_too_much_memory_is_refused() {
    for (members, wanted) in [
        (format!("\"{}\"", "x".repeat(8 << 20)), "larger than"),
        ("{\"a\":1},".repeat(200_000) + "1", "too long to be read"),
    ] {
        let page = format!("{{\"Members\": [{members}]}}");
        let result = read_page(&client(), move || http_response(200, &[], &page)).await;
        let error = result.expect_err("it is too long").to_string();
        assert!(error.contains(wanted), "{error}");
    }
}

#[tokio::test]
async fn while_many_logs_are_read_a_short_one_is_read_too_and_a_long_one_later() {
    let (client, waiting) = (client(), Arc::new(AtomicUsize::new(0)));
    let page = |bytes| move || json_response(&json!({"Name": "x".repeat(bytes)}));
    let mut stalled = JoinSet::new();
    for _ in 0..32 {
        let (client, waiting) = (client.clone(), waiting.clone());
        let stall = move || {
            waiting.fetch_add(1, Relaxed);
            Reply::Hang
        };
        stalled.spawn(async move { read_page(&client, stall).await });
    }
    while waiting.load(Relaxed) < 32 {
        assert!(stalled.try_join_next().is_none());
        tokio::task::yield_now().await;
    }
    assert_eq!(read_page(&client, page(1000)).await, Ok(()));
    let long = read_page(&client, page(300_000)).await;
    assert!(matches!(long, Err(BmcError::ClientBusy { .. })), "{long:?}");
    stalled.shutdown().await;
    assert_eq!(read_page(&client, page(300_000)).await, Ok(()));
}
