//! Renders a round (one test of a new cluster under injected faults) as a section of the HTML
//! report. The section's timeline shows the faults of each member, the Raft leader, the number of
//! nodes per member, and the age of the oldest power reading.

use super::super::history::{Ms, Seconds};
use super::super::round::Round;
use super::super::world::{Outcome, Sample};
use std::fmt::Write as _;

/// The width of the drawing, and of its left margin for labels.
const WIDTH: u64 = 1000;
const LEFT: u64 = 70;
/// The height of one row of the timeline. Each member has a row, and so does the leader.
const LANE: u64 = 18;
/// The height of each of the two graphs: nodes per member, and the age of the oldest power reading.
const CURVE: u64 = 50;

/// Escapes text for HTML.
fn escape(text: &str) -> String {
    text.replace('&', "&amp;")
        .replace('<', "&lt;")
        .replace('"', "&quot;")
}

/// Like `writeln!`, but ignores the result, because writing to a string cannot fail.
macro_rules! put {
    ($to:expr, $($what:tt)*) => { let _infallible = writeln!($to, $($what)*); };
}

pub(super) fn section(round: &Round) -> String {
    let mut out = String::new();
    let is_broken = !round.violations.is_empty();
    put!(
        out,
        "<details{}><summary{}>Seed {}, {} members: {}</summary>",
        if is_broken { " open" } else { "" },
        if is_broken { " class=bad" } else { "" },
        round.plan.seed,
        round.plan.members,
        if is_broken { "broken" } else { "ok" },
    );
    if is_broken {
        out.push_str("<ul>");
        for violation in &round.violations {
            put!(
                out,
                "<li><b>{}</b>: {}",
                violation.check,
                escape(&violation.what)
            );
        }
        put!(
            out,
            "</ul><p>Again: <code>{}</code><br>",
            escape(&super::repeat_command(round))
        );
        put!(
            out,
            "Logs and data: <code>{}</code>",
            escape(&round.plan.dir.display().to_string())
        );
    }
    let takeovers = super::takeovers(&round.records);
    let longest = takeovers.last().copied().unwrap_or(0);
    put!(
        out,
        "<p class=soft>{} takeovers, the longest after {} s. Healed {} s after the last fault.",
        takeovers.len(),
        Seconds(longest),
        Seconds(round.last.healed_after_ms)
    );
    draw(round, &mut out);
    table(round, &mut out);
    out.push_str("</details>\n");
    out
}

/// Returns the x coordinate of a time.
fn x(round: &Round, at: Ms) -> u64 {
    LEFT + at.min(round.end_ms) * (WIDTH - LEFT) / round.end_ms.max(1)
}

fn draw(round: &Round, out: &mut String) {
    let members = round.plan.members as u64;
    let lanes = members + 1;
    let height = lanes * LANE + 2 * (CURVE + 6) + 16;
    put!(out, "<svg viewBox=\"0 0 {WIDTH} {height}\" role=img>");
    for at in (0..=round.end_ms).step_by(10_000) {
        let x = x(round, at);
        put!(
            out,
            "<line class=grid x1={x} x2={x} y1=0 y2={} />",
            height - 14
        );
        put!(out, "<text x={x} y={}>{} s</text>", height - 3, at / 1000);
    }
    let peace = x(round, round.faults_end_ms);
    put!(
        out,
        "<rect class=peace x={peace} y=0 width={} height={}><title>no more faults</title></rect>",
        WIDTH - peace,
        height - 14
    );
    for injection in &round.records.injections {
        if matches!(injection.outcome, Outcome::Skipped(_)) {
            continue;
        }
        let (from, to) = (x(round, injection.start), x(round, injection.end));
        for member in &injection.members {
            let y = (*member as u64 - 1) * LANE;
            put!(
                out,
                "<rect class=m{member} opacity=.35 x={from} y={} width={} height={}><title>{}</title></rect>\
                 <text x={} y={}>{}</text>",
                y + 1,
                (to - from).max(2),
                LANE - 2,
                escape(&format!("{}: {}", injection.name, injection.detail)),
                from + 2,
                y + 13,
                injection.name
            );
        }
    }
    for event in round.records.events.iter().filter(|event| event.member > 0) {
        let (x, y) = (x(round, event.at), event.member as u64 * LANE - LANE / 2);
        let text = escape(&event.text);
        put!(
            out,
            "<circle class=bad cx={x} cy={y} r=3><title>{text}</title></circle>"
        );
    }
    for member in 1..=members {
        put!(out, "<text x=0 y={}>c{member}</text>", member * LANE - 5);
    }
    put!(out, "<text x=0 y={}>leader</text>", lanes * LANE - 5);
    let top = lanes * LANE + 4;
    put!(out, "<text x=0 y={}>nodes of</text>", top + 12);
    put!(out, "<text x=0 y={}>oldest read</text>", top + CURVE + 18);
    samples(round, top, out);
    out.push_str("</svg>\n");
}

/// Draws the Raft leader, the nodes per member and the age of the oldest power reading, from the
/// status samples of all members.
fn samples(round: &Round, top: u64, out: &mut String) {
    let mut shown: Vec<&Sample> = round.records.samples.iter().collect();
    shown.sort_by_key(|sample| sample.at);
    let stalest = shown.iter().filter_map(|sample| sample.stale_ms).max();
    let stalest = stalest.unwrap_or(1).max(1);
    let mut line = String::new();
    for pair in shown.windows(2) {
        let [sample, next] = pair else { continue };
        let from = x(round, sample.at);
        let width = (x(round, next.at) - from).max(1);
        if let Some(leader) = sample.leader {
            let y = round.plan.members as u64 * LANE + 4;
            put!(
                out,
                "<rect class=m{leader} x={from} y={y} width={width} height=10 />"
            );
        }
        let total = (sample.owned.values().sum::<u64>() + sample.unowned).max(1);
        let mut y = top;
        for (member, nodes) in &sample.owned {
            let height = nodes * CURVE / total;
            put!(
                out,
                "<rect class=m{member} x={from} y={y} width={width} height={height} />"
            );
            y += height;
        }
        if let Some(stale) = sample.stale_ms {
            let y = top + 2 * CURVE + 6 - stale * CURVE / stalest;
            let _infallible = write!(line, "{from},{y} ");
        }
    }
    put!(
        out,
        "<polyline points=\"{line}\"><title>up to {} s</title></polyline>",
        Seconds(stalest)
    );
}

/// Renders all injections and events as a table.
fn table(round: &Round, out: &mut String) {
    let mut rows: Vec<(Ms, String, String)> = Vec::new();
    for injection in &round.records.injections {
        let outcome = match &injection.outcome {
            Outcome::Installed => injection.detail.clone(),
            Outcome::Skipped(reason) => format!("skipped: {reason}"),
            Outcome::Indeterminate(reason) => format!("indeterminate: {reason}"),
        };
        let members: Vec<String> = injection
            .members
            .iter()
            .map(|one| format!("c{one}"))
            .collect();
        rows.push((
            injection.start,
            members.join(" "),
            format!("<b>{}</b> {}", injection.name, escape(&outcome)),
        ));
    }
    for event in &round.records.events {
        let member = if event.member == 0 {
            String::new()
        } else {
            format!("c{}", event.member)
        };
        rows.push((event.at, member, escape(&event.text)));
    }
    rows.sort();
    out.push_str("<details><summary>Everything that happened</summary><table>");
    for (at, member, text) in rows {
        put!(out, "<tr><td>{} s<td>{member}<td>{text}", Seconds(at));
    }
    out.push_str("</table></details>\n");
}
