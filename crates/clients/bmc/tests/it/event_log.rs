//! Tests of the IPMI System Event Log. Our client and `ipmitool` must read the same entries from
//! `ipmi_sim`, the BMC simulator of OpenIPMI.

use crate::ipmi_sim::{BUDGET, Sim, client, send};
use crate::sensors::ipmitool;
use baton_model::machine::{BmcCommand, BmcError, Call, CallResponse, Health, LogPart, LogSource};

/// Reads the log from `from` to its end, and merges the parts.
pub(crate) async fn walk(
    from: LogSource,
    call_bmc: impl AsyncFn(Call) -> Result<CallResponse, BmcError>,
) -> LogPart {
    let mut all = LogPart::from(from);
    while let Some(source) = all.next.take() {
        let result = call_bmc(Call::ReadLog(Box::new(source))).await;
        let Ok(CallResponse::LogPart(part)) = result else {
            panic!("{result:?}");
        };
        all.entries.extend(part.entries);
        (all.changed, all.next) = (part.changed.or(all.changed), part.next);
    }
    all
}

/// Starts `ipmi_sim` with these events in its log. Each event is three bytes: the sensor type, the
/// event type, and the first data byte.
async fn with_events(events: &[[u8; 3]]) -> Sim {
    let lines = events.iter().map(|[sensor, event, data]| {
        format!("sel_add 0x20 2 0 0 0 0 0x20 0 4 {sensor} 7 {event} {data} 255 3\n")
    });
    Sim::with(&format!(
        "sel_enable 0x20 1000 0x0a\n{}",
        String::from_iter(lines)
    ))
    .await
}

#[tokio::test]
#[ignore = "needs programs"]
async fn events_have_the_meaning_that_ipmitool_gives_them() {
    let specific =
        [5, 7, 8, 9, 0x0C, 0x0D, 0x10, 0x12, 0x13, 0x20, 0x23, 0x29].map(|sensor| (sensor, 0x6F));
    let kinds = [1, 3, 4, 7, 8, 0x0B, 0x81]
        .map(|event| (4, event))
        .into_iter()
        .chain(specific);
    let events = Vec::from_iter(
        kinds.flat_map(|(sensor, event)| (0..13).map(move |offset| [sensor, event, offset])),
    );
    let sim = with_events(&events).await;
    let (client, target) = (client(), sim.target());
    let read = walk(LogSource::Record(0), async |call| {
        client.call(&target, &call, BUDGET).await
    })
    .await;
    let output = ipmitool(&target, ["sel", "list"]).await.to_lowercase();
    assert_eq!(
        [read.entries.len(), output.lines().count()],
        [events.len(); 2]
    );
    let pairs = read.entries.iter().zip(output.lines());
    let mut known = Vec::from_iter(pairs.filter(|(entry, _)| !entry.text.contains(": event 0x")));
    assert!(known.len() > 120, "{known:#?}");
    known.retain(|(entry, line)| {
        !entry
            .text
            .to_lowercase()
            .split([' ', ':', ','])
            .all(|word| line.contains(word))
    });
    assert!(known.is_empty(), "{known:#?}");
}

#[tokio::test]
#[ignore = "needs programs"]
async fn the_end_of_a_long_log_is_read_and_the_log_is_cleared() {
    let mut events = vec![[0x0C, 0x6F, 0]; 199];
    events.push([0x0C, 0x6F, 0x31]);
    let sim = with_events(&events).await;
    let (client, target) = (client(), sim.target());
    let call_bmc = async |call| client.call(&target, &call, BUDGET).await;
    let read = walk(LogSource::Start, &call_bmc).await;
    let (total, watch) = read.changed.expect("a log");
    assert_eq!((total, read.entries.len()), (200, 30));
    let last = &read.entries[29];
    assert_eq!(
        (last.severity, &*last.text),
        (
            Health::Critical,
            "Memory #0x07: uncorrectable ECC, module 3"
        )
    );
    assert_eq!(walk(watch.clone(), &call_bmc).await, LogPart::default());

    // Each call reads only one log entry, so a slow BMC has the call's whole time limit for that
    // entry.
    let result = call_bmc(Call::ReadLog(Box::new(LogSource::Record(0)))).await;
    assert!(matches!(result, Ok(CallResponse::LogPart(part)) if part.entries.len() == 1));

    // The log has 200 entries and the client wants the newest 30, so it estimates that they begin
    // at record 171. Delete that record. The client must then fall back to reading from the first
    // record.
    let delete = BmcCommand::SendRaw("0x0a 0x46 0 0 171 0".into());
    send(&client, &target, delete).await.expect("deleted");
    let read = walk(watch.clone(), &call_bmc).await;
    assert_eq!((read.entries.len(), read.entries.last()), (199, Some(last)));

    send(&client, &target, BmcCommand::ClearLog)
        .await
        .expect("cleared");
    assert_eq!(ipmitool(&target, ["sel", "list"]).await, "");
    assert!(matches!(walk(watch, &call_bmc).await.changed, Some((0, _))));
}
