//! The BMC's side of opening an IPMI session: Open Session and RAKP 1 to 4 (IPMI 2.0 §13.17 to
//! §13.24), with every error response that clients must be able to parse. "Console" is the
//! specification's term for the client.
//!
//! A retransmitted Open Session Request or RAKP 3 gets the same response again. A retransmitted
//! RAKP 1 gets a different response, because the BMC generates a new random number for each RAKP 2.
//! If the client then computes its RAKP 3 from an earlier random number, the BMC ends the session
//! and counts a failed login. OpenBMC does the same (phosphor-net-ipmid, `command/rakp12.cpp` and
//! `command/rakp34.cpp`).

use super::session::{Active, Phase, Proof, Session};
use super::{Exchange, IpmiService};
use crate::core::Core;
use crate::fault::FaultKind;
use baton_bmc::ipmi::wire::code::RmcpStatus;
use baton_bmc::ipmi::wire::command::PrivilegeNumber;
use baton_bmc::ipmi::wire::crypto::{self, SuiteParameters};
use baton_bmc::ipmi::wire::packet::{PayloadType, encode_setup};
use baton_bmc::ipmi::wire::rakp::{
    OpenGranted, OpenRequest, OpenResponse, Rakp1, Rakp2, Rakp2Granted, Rakp3, Rakp4,
};
use baton_bmc::ipmi::wire::window::SequenceWindow;
use baton_model::driver::ipmi::{CipherSuite, Privilege};
use baton_model::env::Mono;
use std::sync::Arc;

impl IpmiService {
    // --- Open Session ----------------------------------------------------------------------------

    pub(super) fn open_request(
        &mut self,
        core: &mut Core,
        payload: &[u8],
        exchange: &mut Exchange<'_>,
    ) {
        let Ok(request) = OpenRequest::decode(payload) else {
            return;
        };
        let result = self.grant(core, &request, exchange);
        let response = OpenResponse {
            tag: request.tag,
            console_id: request.console_id,
            result,
        };
        encode_setup(exchange.out, PayloadType::OpenResponse, &response);
    }

    fn grant(
        &mut self,
        core: &mut Core,
        request: &OpenRequest,
        exchange: &Exchange<'_>,
    ) -> Result<OpenGranted, RmcpStatus> {
        let now = exchange.now;
        let suite = CipherSuite::from_algorithms(request.algorithms)
            .filter(|suite| *suite == CipherSuite::Seventeen || !core.personality.is_openbmc())
            .ok_or(RmcpStatus::NO_CIPHER_SUITE)?;
        if suite == CipherSuite::Three && core.personality.refuses_suite_3_as_busy() {
            return Err(RmcpStatus::NO_RESOURCES);
        }
        let privilege = match request.privilege {
            0 => Privilege::Administrator.number(),
            asked => Privilege::from_number(asked)
                .ok_or(RmcpStatus::INVALID_ROLE)?
                .number(),
        };
        let granted = |bmc_id| OpenGranted {
            bmc_id,
            privilege,
            algorithms: suite.algorithms(),
        };
        core.counters.sessions_expired += self.sessions.expire(now, core.limits.ipmi_idle);
        let repeated = self.sessions.iter().find(|session| {
            session.console_id == request.console_id
                && matches!(session.phase, Phase::Opened { suite: s, tag } if s == suite && tag == request.tag)
        });
        if let Some(session) = repeated {
            return Ok(granted(session.id));
        }
        if core.faults.has(FaultKind::SessionFull)
            || self.sessions.len() >= usize::from(core.limits.ipmi_sessions_max)
        {
            core.counters.sessions_refused += 1;
            return Err(RmcpStatus::NO_RESOURCES);
        }
        let id = loop {
            let id = core.rng.nonzero_u32();
            if self.sessions.find_mut(id).is_none() {
                break id;
            }
        };
        self.sessions.push(Session {
            id,
            console_id: request.console_id,
            last_seen: now,
            phase: Phase::Opened {
                suite,
                tag: request.tag,
            },
        });
        Ok(granted(id))
    }

    // --- RAKP 1 and 2 ----------------------------------------------------------------------------

    pub(super) fn rakp1(&mut self, core: &mut Core, payload: &[u8], exchange: &mut Exchange<'_>) {
        let Ok(message) = Rakp1::decode(payload) else {
            return;
        };
        let is_openbmc = core.personality.is_openbmc();
        let mut respond = |console_id, result: Result<Rakp2Granted<'_>, RmcpStatus>| {
            // phosphor-net-ipmid fills in both only after all checks.
            let (tag, console_id) = if is_openbmc && result.is_err() {
                (0, 0)
            } else {
                (message.tag, console_id)
            };
            let response = Rakp2 {
                tag,
                console_id,
                result,
            };
            encode_setup(exchange.out, PayloadType::Rakp2, &response);
        };
        let Some(session) = self.sessions.find_mut(message.bmc_id) else {
            // Without a matching session, the BMC does not know the session id that the client
            // chose. So the error response has id 0 (§13.24).
            return respond(0, Err(RmcpStatus::INVALID_SESSION_ID));
        };
        let console_id = session.console_id;
        let suite = match &session.phase {
            Phase::Opened { suite, .. } => *suite,
            Phase::Proving(proof) => proof.suite,
            Phase::Active(_) => return,
        };
        let bmc_random = core.rng.bytes16();
        session.last_seen = exchange.now;
        match prove(core, exchange.now, &message, console_id, suite, bmc_random) {
            Ok((code, proof)) => {
                session.phase = Phase::Proving(Box::new(proof));
                let granted = Rakp2Granted {
                    bmc_random,
                    guid: core.guid(),
                    code: code.as_bytes(),
                };
                respond(console_id, Ok(granted));
            }
            Err(status) => {
                self.sessions.remove(message.bmc_id);
                respond(console_id, Err(status));
            }
        }
    }

    // --- RAKP 3 and 4 ----------------------------------------------------------------------------

    pub(super) fn rakp3(&mut self, core: &mut Core, payload: &[u8], exchange: &mut Exchange<'_>) {
        let Ok(message) = Rakp3::decode(payload) else {
            return;
        };
        let mut respond = |console_id, result: Result<&[u8], RmcpStatus>| {
            let response = Rakp4 {
                tag: message.tag,
                console_id,
                result,
            };
            encode_setup(exchange.out, PayloadType::Rakp4, &response);
        };
        let Some(session) = self.sessions.find_mut(message.bmc_id) else {
            return respond(0, Err(RmcpStatus::INVALID_SESSION_ID));
        };
        let console_id = session.console_id;
        let proof = match &session.phase {
            Phase::Proving(proof) => proof.clone(),
            Phase::Active(active) => match &active.opening {
                Some(proof) => proof.clone(), // RAKP 4 was lost
                None => return,
            },
            Phase::Opened { .. } => return,
        };
        if !message
            .result
            .is_ok_and(|code| proof.expected.matches(code))
        {
            self.sessions.remove(message.bmc_id);
            core.bad_login(exchange.now);
            // If RAKP 3 itself carries an error status, the client has rejected RAKP 2, which
            // happens with a wrong password. The BMC does not respond to such a RAKP 3 (§13.22).
            if message.result.is_ok() {
                respond(console_id, Err(RmcpStatus::INVALID_CHECK_VALUE));
            }
            return;
        }
        respond(console_id, Ok(proof.keys.check.as_bytes()));
        if matches!(session.phase, Phase::Proving(_)) {
            core.good_login();
            session.last_seen = exchange.now;
            session.phase = Phase::Active(Box::new(Active {
                user: Arc::clone(&proof.user),
                privilege: lower(proof.privilege, Privilege::User),
                privilege_max: proof.privilege,
                keys: proof.keys.traffic.clone(),
                window: SequenceWindow::new(),
                sequence: 0,
                opening: Some(proof),
                in_progress: Vec::new(),
            }));
        }
    }
}

/// Checks user name, role and lockout, and derives the authentication codes and session keys from
/// the password.
fn prove(
    core: &mut Core,
    now: Mono,
    message: &Rakp1<'_>,
    console_id: u32,
    suite: CipherSuite,
    bmc_random: [u8; 16],
) -> Result<(crypto::Code, Proof), RmcpStatus> {
    if !core.admits(now) {
        return Err(RmcpStatus::UNAUTHORIZED_NAME);
    }
    let guid = core.guid();
    let account = std::str::from_utf8(message.username)
        .ok()
        .and_then(|name| core.account(name));
    let Some(account) = account else {
        core.bad_login(now);
        return Err(RmcpStatus::UNAUTHORIZED_NAME);
    };
    let requested = match message.role & 0x0F {
        0 => account.privilege,
        role => Privilege::from_number(role).ok_or(RmcpStatus::INVALID_ROLE)?,
    };
    if requested.number() > account.privilege.number() {
        return Err(RmcpStatus::UNAUTHORIZED_ROLE);
    }
    let password = account.password.expose().as_bytes();
    let exchange = crypto::Exchange {
        suite,
        console_id,
        bmc_id: message.bmc_id,
        console_random: message.console_random,
        bmc_random,
        guid,
        role: message.role,
        username: message.username,
    };
    let mut keys = exchange.session_keys(password, core.kg.as_deref());
    keys.traffic.always_pads = core.personality.is_openbmc();
    let proof = Proof {
        suite,
        user: Arc::clone(&account.name),
        privilege: requested,
        expected: exchange.rakp3_code(password),
        keys,
    };
    Ok((exchange.rakp2_code(password), proof))
}

fn lower(a: Privilege, b: Privilege) -> Privilege {
    if a.number() < b.number() { a } else { b }
}
