//! Event logs in each order, and with each way of handling `$top` and `$skip`.

use super::fake::{FakeBmc, json_answer};
use super::sensors::link;
use super::server::{Seen, Server, answer};
use super::{BUDGET, Calls as _, PASSWORD, client, target};
use crate::event_log::walk;
use baton_model::ids::WallMs;
use baton_model::machine::{BmcCommand, LogPart, LogSource};
use serde_json::{Value, json};
use std::sync::Arc;
use std::sync::atomic::{AtomicUsize, Ordering::Relaxed};

#[derive(Clone, Copy, PartialEq, Debug)]
enum Habit {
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

/// A page of a full log, which drops an entry for each new one.
fn page(habit: Habit, size: usize, newest: usize, query: &str) -> Value {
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
    if habit == Habit::NewestFirst {
        ids.reverse();
    } else if habit == Habit::IgnoresQueriesAndSortsAsText {
        ids.sort();
        (skip, top) = (0, size);
    }
    let members = Vec::from_iter(ids.iter().skip(skip).take(top).map(|id| match habit {
        Habit::OnlyLinks => link(&format!("Entries/{id}")),
        _ => entry(id),
    }));
    let count = if habit == Habit::CountsWhatItSends {
        members.len()
    } else {
        size
    };
    json!({"Members@odata.count": count, "Members": members})
}

#[tokio::test]
async fn the_newest_entries_are_found_and_an_unchanged_log_costs_one_request() {
    for (habit, size) in [
        (Habit::OldestFirst, 5000),
        (Habit::NewestFirst, 5000),
        (Habit::OnlyLinks, 5000),
        (Habit::RefusesQueries, 100),
        (Habit::IgnoresQueriesAndSortsAsText, 100),
        (Habit::CountsWhatItSends, 100),
    ] {
        let counters = Arc::new([10_010, 0].map(AtomicUsize::new));
        let (bmc, shared) = (FakeBmc::new(), counters.clone());
        let server = Server::plain(move |seen: &Seen| {
            let [newest, requests] = &*shared;
            requests.fetch_add(1, Relaxed);
            let path = seen.path.trim_start_matches("/redfish/v1/");
            let (path, query) = path.split_once('?').unwrap_or((path, ""));
            json_answer(&match path {
                "Systems/1" => json!({"LogServices": link("Logs"), "Links": {"ManagedBy": [link("Managers/1")]}}),
                "Logs" => json!({"Members": [link("Logs/AuditLog"), link("Logs/SEL")]}),
                "Logs/SEL" => json!({"Name": "It has no entries"}),
                "Managers/1" => json!({"LogServices": link("Managers/1/Logs")}),
                "Managers/1/Logs" => json!({"Members": [link("EventLog"), link("Sel/")]}),
                "Logs/AuditLog" | "EventLog" => json!({"Entries": link("Logins")}),
                "Sel/" => json!({"Entries": link("Entries")}),
                "Entries" if habit == Habit::RefusesQueries && !query.is_empty() => return answer(501, &[], ""),
                "Entries" => page(habit, size, newest.load(Relaxed), query),
                _ => match path.strip_prefix("Entries/") {
                    Some(id) => entry(id),
                    None => return bmc.answer(seen),
                },
            })
        })
        .await;
        let (client, target) = (client(), target(&server.origin, json!({})));
        let ask = async |call| client.call(&target, &call, BUDGET).await;
        let ([newest, requests], mut watch) = (&*counters, LogSource::Start);
        for last in [10_010, 10_011] {
            newest.store(last, Relaxed);
            let read = walk(watch, &ask).await;
            let texts = Vec::from_iter(read.entries.iter().map(|entry| entry.text.to_string()));
            assert_eq!(
                texts,
                Vec::from_iter((last - 29..=last).map(|id| format!("{id} [2J ***"))),
                "{habit:?}"
            );
            assert_eq!(read.entries[0].at, Some(WallMs(1000)));
            watch = read.changed.expect("a change").1;
            requests.store(0, Relaxed);
            assert_eq!(walk(watch.clone(), &ask).await, LogPart::default());
            assert_eq!(requests.load(Relaxed), 1, "{habit:?}");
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
        let server = Server::plain(move |seen: &Seen| {
            json_answer(&match seen.path.trim_start_matches("/redfish/v1/") {
                "Systems/1" => json!({"LogServices": link("Logs")}),
                "Logs" => json!({"Members": [link(&listed), link("Logs/SEL")]}),
                path if path == listed && status != 200 => return answer(status, &[], ""),
                path if path.starts_with("Logs/") => {
                    json!({"Entries": link("Entries"), "Actions": clear})
                }
                "Clear" => {
                    shared.fetch_add(1, Relaxed);
                    json!({})
                }
                _ => return bmc.answer(seen),
            })
        })
        .await;
        let target = target(&server.origin, json!({}));
        let told = client().send(&target, BmcCommand::ClearLog).await;
        assert_eq!(cleared.load(Relaxed), usize::from(refusal.is_none()));
        assert!(
            format!("{told:?}").contains(refusal.unwrap_or("Ok")),
            "{told:?}"
        );
    }
}
