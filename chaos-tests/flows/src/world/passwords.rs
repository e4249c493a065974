//! The password of the BMC in a [`World`].

use super::World;
use baton_engine::login;
use baton_model::driver::BmcTarget;
use baton_model::driver::passwords::LOGIN_KEYS;
use baton_model::json::Json;
use baton_model::node::edit::NodeEdit;
use baton_model::node::intent::PasswordWork;
use baton_model::node::record::NodeRecord;
use baton_model::port::node::NodeRequest;

pub const OLD: &str = "old-secret";
pub const NEW: &str = "new-secret";

/// Returns the node's `driver_info` with this password for both protocols.
pub fn info_with(node: &NodeRecord, password: &str) -> Json {
    let mut info = node.driver_info.to_map();
    info.extend(LOGIN_KEYS.map(|key| (key.to_owned(), password.into())));
    info.into()
}

/// Returns the password with which the node logs in.
pub fn password_of(node: &NodeRecord, is_previous: bool) -> Box<str> {
    match login::target(node, is_previous).expect("a valid driver_info") {
        BmcTarget::Ipmi(target) => target.password.expose().clone(),
        BmcTarget::Redfish(target) => target.password.expose().clone(),
        BmcTarget::Fake => Box::default(),
    }
}

impl World {
    /// Stores the new password, and returns the request that gives it to the BMC.
    pub fn store_new_password(&mut self) -> NodeRequest {
        self.edit(vec![NodeEdit::DriverInfo(info_with(self.node(), NEW))]);
        let previous = self.node().previous_password();
        NodeRequest::Password(
            previous.map_or(PasswordWork::Check, |one| PasswordWork::Set(one.index)),
        )
    }

    /// Whether the record has only the new password, or uses the old one if the BMC declines it.
    pub fn has_rotated(&self) -> bool {
        self.machine.account.as_ref().is_none_or(|account| {
            let node = self.node();
            if account.declines {
                return &*password_of(node, node.uses_previous_password()) == OLD;
            }
            node.previous_password().is_none() && node.driver_info == info_with(node, NEW)
        })
    }

    /// Runs until the lock is released, and returns `last_error`, which power sync clears later.
    pub fn error_of_work(&mut self) -> String {
        self.run_until(|world| world.node().is_locked());
        self.run_until(|world| !world.node().is_locked());
        self.error().to_owned()
    }
}
