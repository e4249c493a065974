//! Tests of which options a reload with SIGHUP may change.

use crate::parse;
use baton_config::{Config, diff_live};

#[test]
fn live_options_change_and_are_listed() {
    let new = parse("[conductor]\nsync_power_state_interval = 60\n\n[log]\nlevel = \"debug\"\n");
    let change = diff_live(&Config::default(), &new.expect("valid")).expect("both are live");
    let messages: Vec<_> = change
        .changes
        .iter()
        .map(|change| {
            format!(
                "{}.{}: {} -> {}",
                change.section, change.key, change.from, change.to
            )
        })
        .collect();
    assert_eq!(
        messages,
        [
            "conductor.sync_power_state_interval: 120 -> 60",
            "log.level: \"info\" -> \"debug\""
        ]
    );
    assert_eq!(change.config.log.level, "debug");
}

#[test]
fn one_option_that_is_not_live_refuses_the_reload_with_its_reason() {
    let new = parse("[conductor]\nsync_power_state_interval = 60\n\n[api]\nport = 80\n");
    let refused = diff_live(&Config::default(), &new.expect("valid")).expect_err("port is fixed");
    let messages: Vec<_> = refused.iter().map(ToString::to_string).collect();
    assert_eq!(
        messages,
        [
            "`api.port` cannot change from 6385 to 80 without a restart: the listener is opened when the conductor starts"
        ]
    );
}

#[test]
fn new_addresses_for_a_join_do_not_refuse_the_reload() {
    let new = parse("[cluster]\njoin = [\"c2:6387\"]\n").expect("valid");
    let change = diff_live(&Config::default(), &new).expect("a member does not use them");
    assert_eq!(change.changes, []);
}

#[test]
fn a_changed_credential_is_noticed_and_not_shown() {
    let new = parse("[nova]\npassword = \"hunter2\"\n").expect("valid");
    let refused = diff_live(&Config::default(), &new).expect_err("not live");
    assert!(
        refused[0].to_string().contains("from unset to ***"),
        "{}",
        refused[0]
    );
}
