//! Tests of changing the password of the client's own account.

use super::world::World;
use super::{BUDGET, Calls as _};
use baton_bmc_sim::{Account, Fault};
use baton_model::driver::redfish::RedfishTarget;
use baton_model::machine::{BmcCommand, BmcError, Call, NewPassword};
use baton_model::secret::Secret;
use std::sync::Arc;

fn set_password(password: &str) -> BmcCommand {
    let password = Secret::new(password.into());
    BmcCommand::SetPassword(NewPassword { password })
}

#[tokio::test]
async fn only_the_own_account_gets_the_password_on_every_firmware() {
    let world = World::start(141).await;
    let accounts = ["other", "admin"].map(|name| Account::administrator(name, "password"));
    for machine in &world.machines {
        let (name, number) = (machine.personality.name, machine.number);
        let given = Arc::from(accounts.clone());
        world.farm.with(number, |bmc, _| bmc.set_accounts(given));
        world.act(machine, set_password("New-passw0rd")).await;
        let kept = world.farm.with(number, |bmc, _| bmc.core.accounts.clone());
        let changed = Account::administrator("admin", "New-passw0rd");
        assert_eq!(*kept.unwrap(), [accounts[0].clone(), changed], "{name}");
        let target = Arc::new(RedfishTarget {
            password: Secret::new("New-passw0rd".into()),
            ..RedfishTarget::clone(&machine.target)
        });
        let read = world.client.call(&target, &Call::ReadPower, BUDGET).await;
        assert!(read.is_ok(), "{name}: {read:?}");
    }
}

#[tokio::test]
async fn a_declined_password_is_not_quoted() {
    let world = World::start(142).await;
    for machine in &world.machines {
        // It contains the present password, which is masked too.
        let long = format!("password{}", "Zz".repeat(40));
        let sent = world.client.send(&machine.target, set_password(&long));
        let error = sent.await.unwrap_err();
        assert!(matches!(error, BmcError::Declined { .. }), "{error}");
        let text = error.to_string();
        assert!(text.contains("'***'") && !text.contains("Zz"), "{text}");
    }
}

#[tokio::test]
async fn a_factory_password_is_changed_on_every_firmware() {
    let world = World::start(143).await;
    let accounts = ["root", "admin"].map(|name| Account::administrator(name, "password"));
    for machine in &world.machines {
        let (name, number) = (machine.personality.name, machine.number);
        let given = Arc::from(accounts.clone());
        world.farm.with(number, |bmc, _| bmc.set_accounts(given));
        world.inject(machine, Fault::FactoryPassword);
        let change = async |user: &str| {
            let target = Arc::new(RedfishTarget {
                username: Some(user.into()),
                ..RedfishTarget::clone(&machine.target)
            });
            let read = world.client.call(&target, &Call::ReadPower, BUDGET).await;
            let Err(BmcError::PasswordChangeRequired { session, .. }) = read else {
                panic!("{name}: {read:?}");
            };
            let command = set_password("New-passw0rd");
            let call = Call::Send { command, session };
            world.client.call(&target, &call, BUDGET).await
        };
        // Dell's attribute is the password of `root`, whoever sets it.
        if machine.personality.file == "idrac" {
            assert!(change("admin").await.is_err(), "{name}");
        }
        let result = change("root").await;
        assert!(result.is_ok(), "{name}: {result:?}");
        let kept = world.farm.with(number, |bmc, _| bmc.core.accounts.clone());
        let changed = Account::administrator("root", "New-passw0rd");
        assert_eq!(*kept.unwrap(), [changed, accounts[1].clone()], "{name}");
    }
}
