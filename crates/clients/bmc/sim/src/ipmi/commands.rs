//! A simulated BMC's handlers for IPMI commands: the few that work outside of an IPMI session, and
//! those inside a session. Section and table numbers refer to the IPMI 2.0 specification.

use super::session::Active;
use super::{SUITES, event_log, sensors, users};
use crate::core::Core;
use crate::fault::{FaultKind, Part};
use crate::journal::{Origin, Outcome, Via};
use baton_bmc::ipmi::wire::code::CompletionCode;
use baton_bmc::ipmi::wire::command::{
    AuthCapabilities, ChassisStatus, Command, ControlAction, DeviceId, PrivilegeNumber,
};
use baton_bmc::ipmi::wire::crypto::SuiteParameters;
use baton_bmc::ipmi::wire::message::{NetFn, Request};
use baton_model::driver::ipmi::Privilege;
use baton_model::env::Mono;
use baton_model::machine::{PowerAction, PowerReading};
use std::net::SocketAddr;
use std::sync::Arc;

/// The number of the LAN channel.
const CHANNEL: u8 = 0x01;
/// Set System Boot Options and Get System Boot Options (§28.12, §28.13).
const SET_BOOT_OPTIONS: u8 = 0x08;
const GET_BOOT_OPTIONS: u8 = 0x09;
/// The number of the boot option parameter "boot flags" (table 28-14).
const BOOT_FLAGS: u8 = 5;
/// That of "boot info acknowledge".
const BOOT_INFO_ACKNOWLEDGE: u8 = 4;
/// Size of the longest response, which consists of a whole sensor data record and the id of the
/// next record.
const DATA_MAX: usize = 66;

/// The command numbers of Cold Reset and Warm Reset, which restart the BMC (IPMI 2.0 §20.2, §20.3).
const RESETS: [u8; 2] = [0x02, 0x03];

/// The boot options that have an effect.
#[derive(Clone, Copy, Debug, Default)]
pub(super) struct BootOptions {
    pub(super) flags: [u8; 5],
    /// Whether the BIOS has yet to handle the flags.
    pub(super) is_unhandled: bool,
}

/// A response in a fixed-size buffer, so that no command allocates.
#[derive(Clone, Copy)]
pub(super) struct CommandResponse {
    pub(super) code: CompletionCode,
    bytes: [u8; DATA_MAX],
    length: usize,
    /// The session to close after this response is sent.
    pub(super) closes: Option<u32>,
}

impl CommandResponse {
    pub(super) const fn code(code: CompletionCode) -> Self {
        Self {
            code,
            bytes: [0; DATA_MAX],
            length: 0,
            closes: None,
        }
    }

    pub(super) fn data_of(data: &[u8]) -> Self {
        let mut response = Self::code(CompletionCode::OK);
        if let Some(target) = response.bytes.get_mut(..data.len()) {
            target.copy_from_slice(data);
            response.length = data.len();
        }
        response
    }

    pub(super) fn data(&self) -> &[u8] {
        self.bytes.get(..self.length).unwrap_or_default()
    }
}

/// The session and the address from which a request came.
pub(super) struct SessionClient {
    pub(super) session: u32,
    pub(super) remote: SocketAddr,
}

/// Handles a command outside of a session (§22.13 to §22.15; table G-1 marks the commands that need
/// no session).
pub(super) fn outside(core: &Core, request: &Request<'_>) -> CommandResponse {
    match Command::decode(request.netfn, request.command, request.data) {
        Ok(Command::GetAuthCapabilities { .. }) => {
            let null_user = core.accounts.iter().any(|one| one.name.is_empty());
            let named_user = core.accounts.iter().any(|one| !one.name.is_empty());
            let capabilities = AuthCapabilities {
                channel: CHANNEL,
                auth_types: 0,
                login: (u8::from(core.kg.is_some()) << 5)
                    | (u8::from(named_user) << 2)
                    | (u8::from(null_user) << 1),
                rmcp_plus: true,
                v15: false,
            };
            CommandResponse::data_of(&capabilities.encode())
        }
        Ok(Command::GetCipherSuites { index, .. }) => cipher_suites(index),
        Ok(Command::GetSystemGuid) => CommandResponse::data_of(&core.guid()),
        Ok(_needs_a_session) => CommandResponse::code(CompletionCode::INSUFFICIENT_PRIVILEGE),
        Err(code) => CommandResponse::code(code),
    }
}

/// Returns one 16-byte page of the response to Get Channel Cipher Suites, in the mode "list by
/// cipher suite" (§22.15.1). Each suite is a record of five bytes (table 22-18): the start byte
/// C0h, the suite's id, and its three algorithms. The top two bits of each algorithm byte say
/// whether the algorithm is for authentication, integrity or confidentiality.
fn cipher_suites(page: u8) -> CommandResponse {
    const PAGE: usize = 16;
    let mut records = Vec::with_capacity(SUITES.len() * 5);
    for suite in SUITES {
        let algorithms = suite.algorithms();
        records.extend_from_slice(&[
            0xC0,
            suite.number(),
            algorithms.authentication,
            0x40 | algorithms.integrity,
            0x80 | algorithms.confidentiality,
        ]);
    }
    let mut data = vec![CHANNEL];
    data.extend(records.iter().skip(usize::from(page) * PAGE).take(PAGE));
    CommandResponse::data_of(&data)
}

/// Whether a request only reads, or concerns only its own session. The numbers are those of
/// appendix G, and not the client's constants, because tests judge the client by this.
fn is_read(request: &Request<'_>, session: u32) -> bool {
    match (request.netfn.0, request.command) {
        // Close Session
        (0x06, 0x3C) => request.data == session.to_le_bytes(),
        // Get Chassis Status, Get System Boot Options; Get Sensor Reading
        (0x00, 0x01 | 0x09) | (0x04, 0x2D) => true,
        // Get Device ID, Get System GUID, Set Session Privilege Level
        (0x06, 0x01 | 0x37 | 0x3B) => true,
        // Get SDR Repository Info, Reserve SDR Repository, Get SDR, Get SEL Info, Get SEL Entry
        (0x0A, 0x20 | 0x22 | 0x23 | 0x40 | 0x43) => true,
        _ => false,
    }
}

/// Handles a command inside a session.
pub(super) fn inside(
    core: &mut Core,
    now: Mono,
    request: &Request<'_>,
    active: &mut Active,
    client: &SessionClient,
    boot: &mut BootOptions,
) -> CommandResponse {
    if !is_read(request, client.session) {
        *core.writes.entry(Arc::clone(&active.user)).or_default() += 1;
    }
    if core.faults.busy().is_some() {
        return CommandResponse::code(CompletionCode::NODE_BUSY);
    }
    if request.netfn == NetFn::CHASSIS {
        match (request.command, request.data) {
            (SET_BOOT_OPTIONS, _) if core.faults.has(FaultKind::IgnoresBootDevice) => {
                return CommandResponse::code(CompletionCode::OK);
            }
            (SET_BOOT_OPTIONS, _) => return set_boot_options(active, request.data, boot),
            (GET_BOOT_OPTIONS, [BOOT_FLAGS, ..]) => {
                let [a, b, c, d, e] = boot.flags;
                return CommandResponse::data_of(&[0x01, BOOT_FLAGS, a, b, c, d, e]);
            }
            (GET_BOOT_OPTIONS, _) => return CommandResponse::code(CompletionCode(0x80)), // no such parameter
            _other => {}
        }
    }
    if let Some(data) =
        sensors::handle(core, now, request).or_else(|| event_log::handle(core, request))
    {
        return CommandResponse::data_of(&data);
    }
    if users::concerns(request) {
        if !allowed(active, Privilege::Administrator) {
            return CommandResponse::code(CompletionCode::INSUFFICIENT_PRIVILEGE);
        }
        return users::handle(core, request).map_or_else(CommandResponse::code, |data| {
            CommandResponse::data_of(&data)
        });
    }
    if request.netfn == NetFn::APP && RESETS.contains(&request.command) {
        // The simulated restart takes no time and is only counted.
        return if allowed(active, Privilege::Administrator) {
            core.counters.bmc_restarts += 1;
            CommandResponse::code(CompletionCode::OK)
        } else {
            CommandResponse::code(CompletionCode::INSUFFICIENT_PRIVILEGE)
        };
    }
    let command = match Command::decode(request.netfn, request.command, request.data) {
        Ok(command) => command,
        Err(code) => return CommandResponse::code(code),
    };
    match command {
        Command::GetChassisStatus => chassis_status(core, now),
        Command::ChassisControl(action) => {
            if !allowed(active, Privilege::Operator) {
                return CommandResponse::code(CompletionCode::INSUFFICIENT_PRIVILEGE);
            }
            let origin = Origin {
                via: Via::Ipmi,
                user: Some(Arc::clone(&active.user)),
                session: Some(client.session),
                remote: Some(client.remote),
            };
            match core.command(now, power_action(action), origin) {
                Outcome::AlreadyThere
                    if action == ControlAction::PowerDown
                        && core.personality.refuses_second_power_off() =>
                {
                    CommandResponse::code(CompletionCode::WRONG_STATE)
                }
                Outcome::Started | Outcome::AlreadyThere | Outcome::Ignored => {
                    CommandResponse::code(CompletionCode::OK)
                }
                Outcome::NeedsPower | Outcome::Refused => {
                    CommandResponse::code(CompletionCode::WRONG_STATE)
                }
                Outcome::Busy => CommandResponse::code(CompletionCode::NODE_BUSY),
            }
        }
        Command::SetPrivilege(requested) => {
            if requested.number() > active.privilege_max.number() {
                // §22.18: the requested level exceeds the channel's or the user's limit.
                return CommandResponse::code(CompletionCode(0x81));
            }
            active.privilege = requested;
            CommandResponse::data_of(&[requested.number()])
        }
        Command::GetPrivilege => CommandResponse::data_of(&[active.privilege.number()]),
        // §22.19: only an administrator is allowed to close an IPMI session other than the one that
        // carries the request.
        Command::CloseSession(id)
            if id != client.session && !allowed(active, Privilege::Administrator) =>
        {
            CommandResponse::code(CompletionCode::INSUFFICIENT_PRIVILEGE)
        }
        Command::CloseSession(id) => CommandResponse {
            closes: Some(id),
            ..CommandResponse::code(CompletionCode::OK)
        },
        Command::GetDeviceId => {
            let device = DeviceId {
                device: 0x20,
                revision: 1,
                firmware_major: 2,
                firmware_minor: 0x10,
                updating: false,
                manufacturer: core.personality.iana,
                product: core.personality.product,
            };
            CommandResponse::data_of(&device.encode())
        }
        Command::GetAuthCapabilities { .. }
        | Command::GetCipherSuites { .. }
        | Command::GetSystemGuid => outside(core, request),
        // The boot option commands were already handled above this `match`, including parameters
        // that baton itself never uses. The other commands of this arm are not supported.
        Command::SetBootOption(_)
        | Command::GetBootFlags
        | Command::GetSessionChallenge { .. }
        | Command::ActivateSession { .. }
        | Command::Raw(_) => CommandResponse::code(CompletionCode::INVALID_COMMAND),
    }
}

fn chassis_status(core: &mut Core, now: Mono) -> CommandResponse {
    let power_on = match core.reported(now) {
        PowerReading::On | PowerReading::PoweringOff | PowerReading::Paused => true,
        PowerReading::Off | PowerReading::PoweringOn => false,
        PowerReading::Unknown => return CommandResponse::code(CompletionCode::INITIALIZING),
    };
    let broken = core.summarized_fault();
    let status = ChassisStatus {
        power_on,
        restore_policy: 1,
        power_fault: broken == Some(Part::PowerSupply),
        drive_fault: broken == Some(Part::Disk),
        cooling_fault: matches!(broken, Some(Part::Fan | Part::Cooling)),
        ..ChassisStatus::default()
    };
    CommandResponse::data_of(&status.encode())
}

fn set_boot_options(active: &Active, data: &[u8], boot: &mut BootOptions) -> CommandResponse {
    if !allowed(active, Privilege::Operator) {
        return CommandResponse::code(CompletionCode::INSUFFICIENT_PRIVILEGE);
    }
    match *data {
        [parameter, a, b, c, d, e] if parameter & 0x7F == BOOT_FLAGS => {
            boot.flags = [a, b, c, d, e];
            CommandResponse::code(CompletionCode::OK)
        }
        // Bit 0 of the mask and of the data is for the BIOS.
        [BOOT_INFO_ACKNOWLEDGE, mask, data] if mask & 1 == 1 => {
            boot.is_unhandled = data & 1 == 1;
            CommandResponse::code(CompletionCode::OK)
        }
        [] => CommandResponse::code(CompletionCode::LENGTH_INVALID),
        _ => CommandResponse::code(CompletionCode::OK), // another parameter: accepted and of no effect here
    }
}

fn allowed(active: &Active, needed: Privilege) -> bool {
    active.privilege.number() >= needed.number()
}

const fn power_action(action: ControlAction) -> PowerAction {
    match action {
        ControlAction::PowerDown => PowerAction::Off,
        ControlAction::PowerUp => PowerAction::On,
        ControlAction::PowerCycle => PowerAction::Cycle,
        ControlAction::HardReset => PowerAction::Reset,
        ControlAction::PulseDiagnostic => PowerAction::Nmi,
        ControlAction::SoftShutdown => PowerAction::SoftOff,
    }
}
