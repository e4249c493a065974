//! Generates `docs/reference/metrics.md` from the response to `GET /metrics`.

use crate::admin::admin_request;
use crate::contract::small_cluster;
use crate::generated;
use axum::http::Method;
use std::collections::{BTreeMap, BTreeSet};

const INTRODUCTION: &str = "\
# Metrics

<!-- Generated from `GET /metrics` by `UPDATE_DOCS=1 cargo nextest run -p baton-api metrics_page`. Edit the code. -->

Each conductor serves `GET /metrics` on its [admin endpoint](admin-api.md), in the OpenMetrics text
format. Scrape all conductors. [`alerts.yml`](../alerts.yml) has alert rules, and
[`grafana.json`](../grafana.json) is a Grafana dashboard. The [metrics of each machine](machine-metrics.md)
have a path of their own.

`baton_conductors` and the metrics that begin with `baton_nodes` describe the whole cluster, so
aggregate them with `max`. The others describe one conductor. A metric that begins with \"Whether\"
is 0 or 1. A metric without a value, such as the expiry time without certificates, has no sample.

| metric | type | labels | meaning |
|---|---|---|---|
";

#[derive(Default)]
struct Metric<'a> {
    help: &'a str,
    kind: &'a str,
    labels: BTreeSet<&'a str>,
}

/// Parses OpenMetrics text into metric families. A sample belongs to the family of the last `HELP`
/// line before it.
fn families(text: &str) -> BTreeMap<&str, Metric<'_>> {
    let mut all = BTreeMap::<&str, Metric<'_>>::new();
    let mut family = "";
    for line in text.lines() {
        if let Some(rest) = line.strip_prefix("# HELP ") {
            let (name, help) = rest.split_once(' ').expect("a help text");
            family = name;
            all.entry(family).or_default().help = help.trim_end_matches('.');
        } else if let Some(rest) = line.strip_prefix("# TYPE ") {
            all.entry(family).or_default().kind = rest.split_once(' ').expect("a type").1;
        } else if let Some(labels) = line.split(['{', '}']).nth(1) {
            let names = labels
                .split("\",")
                .filter_map(|pair| pair.split('=').next());
            let metric = all.entry(family).or_default();
            metric.labels.extend(names.filter(|name| *name != "le"));
        }
    }
    all
}

#[tokio::test]
async fn the_metrics_page_is_up_to_date() {
    let (_world, api) = small_cluster().await;
    let (_, body) = admin_request(&api, Method::GET, "/metrics", None).await;
    let text = String::from_utf8_lossy(&body);
    let mut page = INTRODUCTION.to_owned();
    page.extend(families(&text).into_iter().map(|(name, metric)| {
        let Metric { help, kind, labels } = metric;
        let suffix = if kind == "counter" { "_total" } else { "" };
        let labels: Vec<_> = labels.iter().map(|label| format!("`{label}`")).collect();
        format!(
            "| `{name}{suffix}` | {kind} | {} | {help}. |\n",
            labels.join(", ")
        )
    }));
    generated::check("docs/reference/metrics.md", &page);
}
