//! Checks that a configuration reload reaches a running conductor. An option is *live* if it can be
//! changed without a restart. Every live option must affect one of the values that
//! `Process::reload` passes to the parts of the conductor.

use baton_actors::Settings;
use baton_api::ApiOptions;
use baton_bmc::redfish::RedfishConfig;
use baton_config::{Config, Environment, Spec};

/// Formats the values that `Process::reload` distributes to the parts of a conductor.
fn distributed(config: &Config) -> String {
    let parts = (
        Settings::from(config),
        ApiOptions::from(config),
        RedfishConfig::from(config),
    );
    format!("{parts:?}")
}

/// Live options that bypass `Process::reload`: `baton run` reads them directly from the
/// configuration each time it needs them.
const READ_WHEN_NEEDED: [&str; 3] = [
    "log.level",
    "DEFAULT.drain_shutdown_timeout",
    "conductor.graceful_shutdown_timeout",
];

/// Returns a configuration that differs from `base` only in the option `spec`.
fn with_another(base: &Config, spec: &Spec, file: &str) -> Config {
    let values = [
        "true",
        "false",
        "3",
        "20",
        "300",
        "x",
        "deploy.x:1",
        "none",
        "runbook",
        "bios",
        "192.0.2.0/24",
    ];
    let configs = values.into_iter().filter_map(|value| {
        let variable = (spec.variable(), value.to_owned());
        Config::parse("", file, &Environment::from_pairs([variable])).ok()
    });
    let was = base.get(spec.section, spec.key);
    configs
        .into_iter()
        .find(|config| config.get(spec.section, spec.key) != was)
        .unwrap_or_else(|| panic!("no value here fits {}; add one", spec.name()))
}

#[test]
fn every_option_that_is_marked_live_reaches_a_running_conductor() {
    // Some options have an effect only if another option is set:
    // - The options for power events need a configured Nova.
    // - The agent timeout needs `fast_track`.
    // - The cleaning runbook needs an `automated_cleaning_step_source` that allows runbooks.
    // - The sensor interval needs `send_sensor_data`.
    let file = "[nova]\nauth_type = \"none\"\nendpoint_override = \"http://nova\"\n[deploy]\nfast_track = true\n\
                [conductor]\nautomated_cleaning_step_source = \"hybrid\"\n[sensor_data]\nsend_sensor_data = true\n";
    let base = Config::parse("", file, &Environment::empty()).expect("valid");
    let before = distributed(&base);
    let live = base.specs().filter(|spec| {
        let name = spec.name();
        spec.is_live() && !spec.is_planned() && !READ_WHEN_NEEDED.contains(&name.as_str())
    });
    let without_effect: Vec<String> = live
        .filter(|spec| distributed(&with_another(&base, spec, file)) == before)
        .map(Spec::name)
        .collect();
    assert_eq!(without_effect, [""; 0]);
}
