//! Routes of the BMC simulator's control endpoint that change something: a machine's power, a BMC's
//! sessions and credentials, and the simulated network switch in front of all BMCs.

use super::{Farm, Machine, Outcome, Problem, each, ok, parse, view, with};
use crate::account::Account;
use crate::farm::Shared;
use crate::journal::{Origin, Via};
use crate::switch::SwitchLimits;
use axum::body::Bytes;
use axum::extract::State;
use baton_model::machine::PowerAction;
use serde::Deserialize;
use serde_json::json;
use std::sync::Arc;

// --- Power ---------------------------------------------------------------------------------------

/// How the control endpoint changes power.
#[derive(Clone, Copy, Debug, Default, Deserialize)]
#[serde(rename_all = "kebab-case")]
enum PowerMethod {
    /// At once, without a command to the BMC.
    #[default]
    BehindTheBack,
    /// As a command, with the machine's delays.
    Command,
}

#[derive(Clone, Copy, Debug, Deserialize)]
#[serde(rename_all = "kebab-case")]
enum PowerTarget {
    On,
    Off,
}

#[derive(Debug, Deserialize)]
#[serde(deny_unknown_fields)]
struct PowerBody {
    state: PowerTarget,
    #[serde(default)]
    how: PowerMethod,
}

#[derive(Debug, Deserialize)]
#[serde(deny_unknown_fields)]
struct PowerOfBody {
    machines: String,
    fraction: Option<f64>,
    state: PowerTarget,
    #[serde(default)]
    how: PowerMethod,
}

fn change_power(
    farm: &Shared,
    machine: u32,
    state: PowerTarget,
    how: PowerMethod,
) -> Result<(), Problem> {
    let on = matches!(state, PowerTarget::On);
    with(farm, machine, |bmc, now| match how {
        PowerMethod::BehindTheBack => bmc.force_power(now, on),
        PowerMethod::Command => {
            let action = if on {
                PowerAction::On
            } else {
                PowerAction::Off
            };
            let origin = Origin {
                via: Via::Control,
                ..Origin::BEHIND_THE_BACK
            };
            bmc.control(now, action, origin);
        }
    })
}

pub(super) async fn set_power(machine: Machine, body: Bytes) -> Outcome {
    let PowerBody { state, how } = parse(&body)?;
    change_power(&machine.farm, machine.number, state, how)?;
    machine.show(view::summary)
}

pub(super) async fn set_power_of(State(farm): Farm, body: Bytes) -> Outcome {
    let body: PowerOfBody = parse(&body)?;
    each(&farm, &body.machines, body.fraction, |machine| {
        change_power(&farm, machine, body.state, body.how)
    })
}

// --- Sessions and credentials --------------------------------------------------------------------

#[derive(Deserialize)]
#[serde(deny_unknown_fields)]
struct CredentialsBody {
    username: String,
    password: String,
}

#[derive(Deserialize)]
#[serde(deny_unknown_fields)]
struct CredentialsOfBody {
    machines: String,
    fraction: Option<f64>,
    username: String,
    password: String,
}

pub(super) async fn end_sessions(machine: Machine) -> Outcome {
    machine.respond(|bmc, _| {
        bmc.end_sessions();
        json!({"sessions": []})
    })
}

pub(super) async fn set_credentials(machine: Machine, body: Bytes) -> Outcome {
    let CredentialsBody { username, password } = parse(&body)?;
    machine.respond(|bmc, _| {
        bmc.set_accounts([Account::administrator(&username, &password)].into());
        json!({"username": username})
    })
}

pub(super) async fn set_credentials_of(State(farm): Farm, body: Bytes) -> Outcome {
    let body: CredentialsOfBody = parse(&body)?;
    let accounts: Arc<[Account]> = [Account::administrator(&body.username, &body.password)].into();
    each(&farm, &body.machines, body.fraction, |machine| {
        with(&farm, machine, |bmc, _| {
            bmc.set_accounts(Arc::clone(&accounts));
        })
    })
}

// --- The switch ----------------------------------------------------------------------------------

pub(super) async fn show_switch(State(farm): Farm) -> Outcome {
    match farm.switch() {
        Some((limits, passed, lost)) => {
            ok(&json!({"limits": limits, "passed": passed, "lost": lost}))
        }
        None => ok(&json!({"limits": null})),
    }
}

pub(super) async fn set_switch(State(farm): Farm, body: Bytes) -> Outcome {
    let limits: SwitchLimits = parse(&body)?;
    if limits.packets_per_s == 0 {
        return Err(Problem::bad("`packets_per_s` must be at least 1"));
    }
    farm.set_switch(Some(limits));
    ok(&json!({"limits": limits, "passed": 0, "lost": 0}))
}

pub(super) async fn remove_switch(State(farm): Farm) -> Outcome {
    farm.set_switch(None);
    ok(&json!({"limits": null}))
}
