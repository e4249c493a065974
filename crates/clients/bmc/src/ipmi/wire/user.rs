//! The commands for the users of a BMC. Section numbers refer to the IPMI 2.0 specification.

use super::message::NetFn;
use super::raw::RawCommand;

const GET_ACCESS: u8 = 0x44;
const GET_NAME: u8 = 0x46;
/// The command number of Set User Password.
pub const SET_PASSWORD: u8 = 0x47;

/// Stands for the channel on which the request arrives (§6.3).
const THIS_CHANNEL: u8 = 0x0E;

/// The operation "set password" of Set User Password. Operation 0 disables the user.
const SET: u8 = 0x02;

/// Get User Access (§22.27) for user 1, which every BMC has.
#[must_use]
pub fn get_access() -> RawCommand {
    RawCommand::new(NetFn::APP, GET_ACCESS, [THIS_CHANNEL, 1])
}

/// Returns the highest user id from the response to [`get_access`].
#[must_use]
pub fn highest_id(response: &[u8]) -> Option<u8> {
    response.first().map(|byte| byte & 0x3F)
}

/// Get User Name (§22.29).
#[must_use]
pub fn get_name(id: u8) -> RawCommand {
    RawCommand::new(NetFn::APP, GET_NAME, [id])
}

/// Returns the name from the response to [`get_name`], without its padding.
#[must_use]
pub fn name(response: &[u8]) -> &[u8] {
    response.split(|byte| *byte == 0).next().unwrap_or_default()
}

/// Set User Password (§22.30); `None` if the password has more than 16 bytes. The 20-byte form is
/// not used: OpenIPMI (`lanserv/bmc_app.c`) confirms it, but stores only the first 16 bytes.
#[must_use]
pub fn set_password(id: u8, password: &str) -> Option<RawCommand> {
    let mut bytes = [id, SET].into_iter().chain(password.bytes());
    let data: [u8; 18] = std::array::from_fn(|_| bytes.next().unwrap_or(0));
    (password.len() <= 16).then(|| RawCommand::new(NetFn::APP, SET_PASSWORD, data))
}
