//! The `AccountService` of a simulated BMC: it lists the accounts, and changes their passwords.
//! Sources: DSP2046 AccountService and ManagerAccount; bmcweb `account_service.hpp`.

use super::message::{RedfishResponse, Request, only_get};
use super::parts::collection;
use super::quirks::{AccountIds, EndedSessions};
use super::{Caller, ROOT, RedfishService, attributes};
use crate::account::FIRST_ID;
use crate::core::Core;
use crate::fault::FaultKind;
use baton_model::driver::ipmi::Privilege;
use hyper::Method;
use serde_json::json;

/// Returns the id of each account.
fn ids(core: &Core) -> Vec<String> {
    let ids = core.personality.quirks.accounts.ids;
    let accounts = core.accounts.iter().zip(FIRST_ID..);
    let id = accounts.map(|(account, number)| match ids {
        AccountIds::Numbers | AccountIds::NumbersBelowManager => number.to_string(),
        AccountIds::Names => account.name.to_string(),
    });
    id.collect()
}

pub(super) fn has_dell_factory_password(core: &Core) -> bool {
    core.personality.file == "idrac" && core.faults.has(FaultKind::FactoryPassword)
}

/// The message is that of dell/iDRAC-Redfish-Scripting issue 346. The status is assumed, and so is
/// the worst case that it also refuses sessions.
pub(super) fn dell_demand() -> RedfishResponse {
    let text = "The default password is still in use and must be changed.";
    RedfishResponse::error(403, "IDRAC.2.9.SWC1908", text)
}

impl RedfishService {
    /// Serves only the caller's own account (DSP0266 §Password change required handling). A Dell
    /// takes the password of its first account as an attribute instead.
    pub(super) fn with_factory_password(
        &mut self,
        core: &mut Core,
        request: &Request<'_>,
        rest: &str,
        caller: &Caller,
    ) -> RedfishResponse {
        if has_dell_factory_password(core) {
            let body = request.json();
            let is_change = request.method == Method::PATCH
                && attributes::path(core, "") == format!("{ROOT}{rest}");
            return match body["Attributes"]["Users.2.Password"].as_str() {
                Some(new) if is_change => self.change_password(core, request, 0, caller, Some(new)),
                _ => dell_demand(),
            };
        }
        let mut ids = core.accounts.iter().zip(ids(core));
        let id = ids.find_map(|(account, id)| (account.name == caller.user).then_some(id));
        let own = format!("/AccountService/Accounts/{}", id.unwrap_or_default());
        if rest == own
            && let Some(response) = self.accounts(core, request, rest, caller)
        {
            return response;
        }
        let message = json!({
            "MessageId": "Base.1.19.PasswordChangeRequired",
            "Message": "The password of this account must be changed before access is granted.",
            "MessageArgs": [format!("{}{ROOT}{own}", request.prefix)],
        });
        RedfishResponse {
            status: 403,
            ..RedfishResponse::json(&json!({"error": {"@Message.ExtendedInfo": [message]}}))
        }
    }

    /// Handles the request if `rest`, its path below the service root, concerns the accounts.
    pub(super) fn accounts(
        &mut self,
        core: &mut Core,
        request: &Request<'_>,
        rest: &str,
        caller: &Caller,
    ) -> Option<RedfishResponse> {
        if !rest.contains("/Account") {
            return None;
        }
        let rules = core.personality.quirks.accounts;
        let is_below_manager = rules.ids == AccountIds::NumbersBelowManager;
        let place = if is_below_manager {
            format!("/Managers/{}/Accounts", core.personality.manager)
        } else {
            "/AccountService/Accounts".to_owned()
        };
        let base = format!("{}{ROOT}{place}", request.prefix);
        if rest == "/AccountService" {
            let mut service = json!({
                "@odata.id": format!("{}{ROOT}{rest}", request.prefix),
                "@odata.type": "#AccountService.v1_5_0.AccountService",
                "Id": "AccountService", "Name": "Account Service", "ServiceEnabled": true,
                "MinPasswordLength": rules.length.0, "MaxPasswordLength": rules.length.1,
            });
            if !is_below_manager {
                service["Accounts"] = json!({"@odata.id": base});
            }
            return Some(only_get(request, || service));
        }
        let Some(id) = rest.strip_prefix(&place)?.strip_prefix('/') else {
            let all = || collection(&base, "ManagerAccount", ids(core));
            return Some(only_get(request, all));
        };
        let index = ids(core).iter().position(|known| known == id)?;
        if request.method == Method::PATCH {
            let body = request.json();
            let new = body["Password"].as_str();
            return Some(self.change_password(core, request, index, caller, new));
        }
        let account = core.accounts.get(index)?;
        let role = match account.privilege {
            Privilege::Administrator => "Administrator",
            Privilege::Operator => "Operator",
            Privilege::User | Privilege::Callback => "ReadOnly",
        };
        Some(only_get(request, || {
            json!({
                "@odata.id": format!("{base}/{id}"),
                "@odata.type": "#ManagerAccount.v1_3_0.ManagerAccount",
                "Id": id, "Name": "User Account", "UserName": &*account.name, "Password": null,
                "RoleId": role, "Enabled": true, "Locked": false,
            })
        }))
    }

    fn change_password(
        &mut self,
        core: &mut Core,
        request: &Request<'_>,
        index: usize,
        caller: &Caller,
        password: Option<&str>,
    ) -> RedfishResponse {
        let rules = core.personality.quirks.accounts;
        let Some(user) = core.accounts.get(index).map(|one| one.name.clone()) else {
            return RedfishResponse::not_found(request.path);
        };
        // Every role has the privilege `ConfigureSelf`, and only administrators `ConfigureUsers`.
        let own = core.account(&caller.user).map(|own| own.privilege);
        if user != caller.user && own != Some(Privilege::Administrator) {
            let text = "There are insufficient privileges to perform the requested operation.";
            return RedfishResponse::error(403, "Base.1.8.InsufficientPrivilege", text);
        }
        if rules.needs_if_match && request.if_match.is_none() {
            let text = "A precondition header or annotation is required to change this resource.";
            return RedfishResponse::error(428, "Base.1.8.PreconditionRequired", text);
        }
        let Some(password) = password else {
            return RedfishResponse::missing_property("Password");
        };
        if !core.set_password(index, password) {
            // The message of the Base registry quotes the value.
            let text = format!(
                "The value '{password}' for the property Password is of a different format than the \
                 property can accept."
            );
            return RedfishResponse::bad_request("PropertyValueFormatError", &text);
        }
        match rules.ends {
            EndedSessions::None => {}
            EndedSessions::Others => self.sessions.close_of(&user, caller.session),
            EndedSessions::All => self.sessions.close_of(&user, None),
        }
        RedfishResponse::empty(204)
    }
}
