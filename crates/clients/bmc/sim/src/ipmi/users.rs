//! The IPMI commands for the users of a simulated BMC. Sources: IPMI 2.0 §22.27, §22.29 and §22.30;
//! ipmitool `lib/ipmi_user.c`.

use crate::account::FIRST_ID;
use crate::core::Core;
use baton_bmc::ipmi::wire::code::CompletionCode;
use baton_bmc::ipmi::wire::command::PrivilegeNumber as _;
use baton_bmc::ipmi::wire::message::{NetFn, Request};

const GET_ACCESS: u8 = 0x44;
const GET_NAME: u8 = 0x46;
const SET_PASSWORD: u8 = 0x47;

/// The number of user slots, as on an iDRAC.
const SLOTS: u8 = 16;

pub(super) fn concerns(request: &Request<'_>) -> bool {
    request.netfn == NetFn::APP && [GET_ACCESS, GET_NAME, SET_PASSWORD].contains(&request.command)
}

/// Returns the index of the account with the user id in this byte; `None` for a free slot.
fn index(core: &Core, byte: u8) -> Result<Option<usize>, CompletionCode> {
    let id = byte & 0x3F;
    if !(1..=SLOTS).contains(&id) {
        return Err(CompletionCode::OUT_OF_RANGE);
    }
    let index = id.checked_sub(FIRST_ID).map(usize::from);
    Ok(index.filter(|index| *index < core.accounts.len()))
}

/// Handles a request that [`concerns`] users, and returns the data of the response.
pub(super) fn handle(core: &mut Core, request: &Request<'_>) -> Result<Vec<u8>, CompletionCode> {
    match (request.command, request.data) {
        (GET_ACCESS, &[_channel, user]) => {
            let account = index(core, user)?.and_then(|index| core.accounts.get(index));
            let enabled = u8::try_from(core.accounts.len()).unwrap_or(SLOTS);
            // The last byte has "IPMI messaging enabled" and the privilege; Fh is "no access".
            let access = account.map_or(0x0F, |account| 0x10 | account.privilege.number());
            Ok(vec![SLOTS, enabled, 1, access])
        }
        (GET_NAME, &[user]) => {
            let account = index(core, user)?.and_then(|index| core.accounts.get(index));
            let mut name = account.map_or_else(Vec::new, |account| account.name.as_bytes().into());
            name.resize(16, 0);
            Ok(name)
        }
        (SET_PASSWORD, &[user, operation, ref padded @ ..]) => {
            let index = index(core, user)?.ok_or(CompletionCode::INVALID_FIELD)?;
            if padded.len() != if user & 0x80 == 0 { 16 } else { 20 } {
                return Err(CompletionCode::LENGTH_INVALID);
            }
            let password = String::from_utf8_lossy(padded);
            let password = password.trim_end_matches('\0');
            let stored = core.accounts.get(index).map(|one| one.password.expose());
            let is_same = stored.is_some_and(|stored| **stored == *password);
            // Operation 2 sets the password, and 3 tests it. Users cannot be disabled or enabled.
            match operation & 0x03 {
                2 if core.set_password(index, password) => Ok(Vec::new()),
                3 if is_same => Ok(Vec::new()),
                3 => Err(CompletionCode(0x80)),
                _ => Err(CompletionCode::INVALID_FIELD),
            }
        }
        _ => Err(CompletionCode::LENGTH_INVALID),
    }
}
