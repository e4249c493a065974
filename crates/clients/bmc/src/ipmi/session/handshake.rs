//! Opens an RMCP+ session: Get Channel Authentication Capabilities, Open Session, RAKP 1 and 2,
//! RAKP 3 and 4 (IPMI 2.0 §13.15). Also finds out which of the two cipher suites, 3 and 17, the BMC
//! supports.
//!
//! `Handshake` tracks the stage and builds the current message. `Conversation`, the protocol state
//! machine for one BMC, decides when to send that message and when to start over.

use super::errors::{ErrorBuilder, RAKP2_HMAC, RAKP4_CHECK};
use super::{Discard, Io};
use crate::ipmi::capabilities;
use crate::ipmi::wire::code::RmcpStatus;
use crate::ipmi::wire::command::PrivilegeNumber;
use crate::ipmi::wire::crypto::{CipherSuite, Exchange, SessionKeys, SuiteParameters, TrafficKeys};
use crate::ipmi::wire::packet::{Packet, Packet20, PayloadType, encode_setup};
use crate::ipmi::wire::rakp::{
    OpenRequest, OpenResponse, ROLE_NAME_ONLY, Rakp1, Rakp2, Rakp3, Rakp4,
};
use baton_model::driver::ipmi::IpmiTarget;
use baton_model::machine::BmcError;
use rand::Rng as _;

/// After this many unanswered Open Session Requests, the other cipher suite is tried. The reason is
/// that some old BMCs silently drop a request for an unsupported suite instead of refusing it.
const SENDS_PER_SUITE: u32 = 2;

/// Each handshake message has a tag byte, which the response echoes. These constants are offsets
/// from the first tag of a handshake. An Open Session Request has a different tag for each cipher
/// suite, so that a late refusal is attributed to the right suite.
const TAG_SUITE_17: u8 = 0;
const TAG_SUITE_3: u8 = 1;
const TAG_RAKP1: u8 = 2;
const TAG_RAKP3: u8 = 3;
/// Number of tag values that one handshake uses. It must be a power of two, because the first tag
/// is aligned with a bit mask.
const TAGS: u8 = 4;

/// The message that was sent last.
enum Stage {
    /// baton needs nothing from the response. But pyghmi knows a session by the client's port, and
    /// opens another one for that port only after this request.
    Capabilities,
    Open,
    Rakp1,
    Rakp3(Box<SessionKeys>),
}

/// The state of a session that is being opened.
pub(super) struct Handshake {
    stage: Stage,
    suite: CipherSuite,
    /// Whether `suite` is configured, or has worked with this BMC before. A missing response is
    /// then a lost packet, and no reason to try the other suite.
    is_known: bool,
    /// Whether `suite` is configured, or the BMC has refused the other one.
    is_last: bool,
    /// The status with which the BMC has refused the first suite for lack of resources. It is then
    /// either full, or means that suite, as an Intel S2600WF does (siderolabs/sidero issue 926).
    busy_refusal: Option<RmcpStatus>,
    /// A refusal without our ids, as OpenBMC sends it for an unknown or locked user. It could also
    /// be late or forged, so it counts only if no valid response follows.
    unmatched_refusal: Option<RmcpStatus>,
    /// Whether RAKP 3 waits for further RAKP 2 messages, because requests arrive twice.
    expects_duplicates: bool,
    /// The BMC has sent a second RAKP 2, with another random number.
    has_duplicates: bool,
    tag: u8,
    console_id: u32,
    bmc_id: u32,
    console_random: [u8; 16],
    bmc_random: [u8; 16],
    guid: [u8; 16],
}

/// The outcome of handling a response in the handshake.
pub(super) enum Advance {
    /// The next message is in `Io::out`.
    Sent,
    /// The next message is to be sent after a pause.
    Paused,
    /// The session is open.
    Open(Box<Opened>),
    /// Nothing is wrong with the credentials, but the BMC has lost track of this handshake.
    Lost(BmcError),
    /// The handshake has failed and is not retried.
    Failed(BmcError),
}

/// The session keys and session ids that a successful handshake yields.
pub(super) struct Opened {
    pub(super) keys: TrafficKeys,
    pub(super) console_id: u32,
    pub(super) bmc_id: u32,
}

impl Handshake {
    /// Creates a handshake. `learned` is the cipher suite that last worked with this BMC, and
    /// `last_tag` is the first message tag of the previous handshake.
    pub(super) fn new(
        target: &IpmiTarget,
        learned: Option<CipherSuite>,
        last_tag: u8,
        expects_duplicates: bool,
        io: &mut Io<'_>,
    ) -> Self {
        // Choose a random first tag, so that attackers cannot predict it. It must also differ from
        // the first tag of the previous handshake, and from the 0 of a refusal without a tag.
        let [random, ..] = io.rng.next_u32().to_le_bytes();
        let mut tag = random & !(TAGS - 1);
        while tag == last_tag || tag == 0 {
            tag = tag.wrapping_add(TAGS);
        }
        let suite = target.cipher_suite.or(learned);
        let mut console_random = [0; 16];
        io.rng.fill_bytes(&mut console_random);
        Self {
            stage: Stage::Capabilities,
            suite: suite.unwrap_or(CipherSuite::Seventeen),
            is_known: suite.is_some(),
            is_last: target.cipher_suite.is_some(),
            busy_refusal: None,
            unmatched_refusal: None,
            expects_duplicates,
            has_duplicates: false,
            tag,
            // The id must not be 0, which means "no session" (§13.6).
            console_id: io.rng.next_u32().max(1),
            bmc_id: 0,
            console_random,
            bmc_random: [0; 16],
            guid: [0; 16],
        }
    }

    /// The first message tag of this handshake.
    pub(super) const fn tag(&self) -> u8 {
        self.tag
    }

    /// The suite in use.
    pub(super) const fn suite(&self) -> CipherSuite {
        self.suite
    }

    /// Whether the suite in use may only be the result of a BMC that was full for a moment.
    pub(super) const fn was_busy(&self) -> bool {
        self.busy_refusal.is_some()
    }

    /// Whether the BMC has responded, but not to the offer of a cipher suite.
    pub(super) const fn is_negotiating(&self) -> bool {
        matches!(self.stage, Stage::Open)
    }

    /// Returns the name of the current message.
    pub(super) const fn message(&self) -> &'static str {
        match self.stage {
            Stage::Capabilities => "Get Channel Authentication Capabilities",
            Stage::Open => "Open Session Request",
            Stage::Rakp1 => "RAKP 1",
            Stage::Rakp3(_) => "RAKP 3",
        }
    }

    /// Whether the key exchange has begun.
    pub(super) const fn is_exchanging_keys(&self) -> bool {
        matches!(self.stage, Stage::Rakp1 | Stage::Rakp3(_))
    }

    /// Whether the current message is RAKP 3, the proof of the password.
    pub(super) const fn is_proving(&self) -> bool {
        matches!(self.stage, Stage::Rakp3(_))
    }

    fn role(target: &IpmiTarget) -> u8 {
        ROLE_NAME_ONLY | target.privilege.number()
    }

    fn exchange<'a>(&self, target: &'a IpmiTarget) -> Exchange<'a> {
        Exchange {
            suite: self.suite,
            console_id: self.console_id,
            bmc_id: self.bmc_id,
            console_random: self.console_random,
            bmc_random: self.bmc_random,
            guid: self.guid,
            role: Self::role(target),
            username: target.username.as_bytes(),
        }
    }

    const fn open_tag(&self) -> u8 {
        self.tag.wrapping_add(match self.suite {
            CipherSuite::Seventeen => TAG_SUITE_17,
            CipherSuite::Three => TAG_SUITE_3,
        })
    }

    /// Puts the current stage's message into `io.out`. `sent` is how often that message has been
    /// sent before.
    pub(super) fn send(&mut self, target: &IpmiTarget, sent: u32, io: &mut Io<'_>) {
        match &self.stage {
            Stage::Capabilities => capabilities::encode_request(io.out, target),
            Stage::Open => {
                if !self.is_known
                    && !self.is_last
                    && sent > 0
                    && sent.is_multiple_of(SENDS_PER_SUITE)
                {
                    self.suite = other(self.suite);
                }
                encode_setup(
                    io.out,
                    PayloadType::OpenRequest,
                    &OpenRequest {
                        tag: self.open_tag(),
                        // 0 asks for the highest privilege level that the algorithms permit
                        // (§13.17). RAKP 1 then names the level that we want.
                        privilege: 0,
                        console_id: self.console_id,
                        algorithms: self.suite.algorithms(),
                    },
                );
            }
            Stage::Rakp1 => encode_setup(
                io.out,
                PayloadType::Rakp1,
                &Rakp1 {
                    tag: self.tag.wrapping_add(TAG_RAKP1),
                    bmc_id: self.bmc_id,
                    console_random: self.console_random,
                    role: Self::role(target),
                    username: target.username.as_bytes(),
                },
            ),
            Stage::Rakp3(_) => {
                let code = self
                    .exchange(target)
                    .rakp3_code(target.password.expose().as_bytes());
                self.send_rakp3(Ok(code.as_bytes()), io);
            }
        }
    }

    fn send_rakp3(&self, result: Result<&[u8], RmcpStatus>, io: &mut Io<'_>) {
        encode_setup(
            io.out,
            PayloadType::Rakp3,
            &Rakp3 {
                tag: self.tag.wrapping_add(TAG_RAKP3),
                bmc_id: self.bmc_id,
                result,
            },
        );
    }

    /// Handles a handshake response, which arrives outside of any session.
    pub(super) fn handle_response(
        &mut self,
        target: &IpmiTarget,
        packet: &Packet<'_>,
        errors: ErrorBuilder<'_>,
        io: &mut Io<'_>,
    ) -> Result<Advance, Discard> {
        if matches!(self.stage, Stage::Capabilities) && capabilities::is_response(packet, target) {
            self.stage = Stage::Open;
            self.send(target, 0, io);
            return Ok(Advance::Sent);
        }
        let Packet::V20(packet) = packet else {
            return Err(Discard::Unexpected);
        };
        if packet.session != 0 || packet.encrypted || packet.authenticated {
            return Err(Discard::Unexpected);
        }
        let advance = match (&self.stage, packet.kind) {
            (Stage::Open, PayloadType::OpenResponse) => self.opened(target, packet, errors, io),
            (Stage::Rakp1 | Stage::Rakp3(_), PayloadType::Rakp2) => {
                self.rakp2(target, packet, errors, io)
            }
            (Stage::Rakp3(_), PayloadType::Rakp4) => self.rakp4(packet, errors),
            _ => Err(Discard::Unexpected),
        };
        advance.inspect(|_| self.unmatched_refusal = None)
    }

    /// Offers the other cipher suite, because the BMC does not work with `failed`.
    fn offer_other(
        &mut self,
        failed: CipherSuite,
        target: &IpmiTarget,
        io: &mut Io<'_>,
    ) -> Advance {
        (self.stage, self.suite, self.is_last) = (Stage::Open, other(failed), true);
        self.send(target, 0, io);
        Advance::Sent
    }

    /// Discards a response that lacks our ids, but keeps its refusal if that can be for us.
    fn unmatched(&mut self, console_id: u32, refusal: Option<RmcpStatus>) -> Discard {
        let refusal = refusal
            .filter(|status| [0, self.console_id].contains(&console_id) && !is_lost(*status));
        self.unmatched_refusal = refusal.or(self.unmatched_refusal);
        Discard::Unexpected
    }

    /// Acts on a refusal without our ids, now that no valid response has come in time.
    pub(super) fn on_timeout(
        &mut self,
        errors: ErrorBuilder<'_>,
        io: &mut Io<'_>,
    ) -> Option<Advance> {
        // Some BMCs ignore the offer of a suite that they lack.
        let busy = self.busy_refusal.filter(|_| self.is_negotiating());
        let status = self.unmatched_refusal.take().or(busy)?;
        Some(match self.stage {
            Stage::Capabilities | Stage::Open => {
                self.on_suite_refused(self.suite, status, errors, io)
            }
            Stage::Rakp1 => rejected("RAKP 2", status, errors),
            Stage::Rakp3(_) => rejected("RAKP 4", status, errors),
        })
    }

    /// BMCs refuse a suite with all kinds of status; a Supermicro X8 blames the role.
    fn on_suite_refused(
        &mut self,
        suite: CipherSuite,
        status: RmcpStatus,
        errors: ErrorBuilder<'_>,
        io: &mut Io<'_>,
    ) -> Advance {
        if self.is_last {
            return self.fail_negotiation(status, errors);
        }
        self.busy_refusal = status.is_busy().then_some(status);
        self.offer_other(suite, errors.target, io)
    }

    /// Ends a handshake in which no suite works. A BMC that was busy for one suite stays busy.
    fn fail_negotiation(&self, status: RmcpStatus, errors: ErrorBuilder<'_>) -> Advance {
        let status = self.busy_refusal.unwrap_or(status);
        Advance::Failed(errors.status("open session response", status))
    }

    fn opened(
        &mut self,
        target: &IpmiTarget,
        packet: &Packet20<'_>,
        errors: ErrorBuilder<'_>,
        io: &mut Io<'_>,
    ) -> Result<Advance, Discard> {
        let response = OpenResponse::decode(packet.payload)?;
        let is_refusal_without_id = response.console_id == 0 && response.result.is_err();
        if response.console_id != self.console_id && !is_refusal_without_id {
            return Err(Discard::Unexpected);
        }
        let suite = match response.tag.wrapping_sub(self.tag) {
            TAG_SUITE_17 => CipherSuite::Seventeen,
            TAG_SUITE_3 => CipherSuite::Three,
            _ if response.tag == 0 && response.result.is_err() => self.suite,
            _ => return Err(Discard::Unexpected),
        };
        match response.result {
            Ok(granted) if granted.bmc_id == 0 => Err(Discard::Unexpected),
            Ok(granted) if granted.algorithms == suite.algorithms() => {
                self.suite = suite;
                self.bmc_id = granted.bmc_id;
                self.stage = Stage::Rakp1;
                self.send(target, 0, io);
                Ok(Advance::Sent)
            }
            Ok(_) => Ok(Advance::Failed(errors.garbled(
                "the BMC selected different algorithms than the requested cipher suite",
            ))),
            // The BMC has refused a cipher suite a second time, and this handshake has already
            // moved on to the other suite. Ignore the duplicate.
            Err(_) if self.is_last && suite != self.suite => Err(Discard::Unexpected),
            Err(status) if response.tag == 0 => {
                Err(self.unmatched(response.console_id, Some(status)))
            }
            Err(status) => Ok(self.on_suite_refused(suite, status, errors, io)),
        }
    }

    fn rakp2(
        &mut self,
        target: &IpmiTarget,
        packet: &Packet20<'_>,
        errors: ErrorBuilder<'_>,
        io: &mut Io<'_>,
    ) -> Result<Advance, Discard> {
        let response = Rakp2::decode(packet.payload)?;
        if response.console_id != self.console_id
            || response.tag != self.tag.wrapping_add(TAG_RAKP1)
        {
            return Err(self.unmatched(response.console_id, response.result.err()));
        }
        let is_repeated = matches!(self.stage, Stage::Rakp3(_));
        let granted = match response.result {
            Ok(granted) if is_repeated && granted.bmc_random == self.bmc_random => {
                return Err(Discard::Unexpected);
            }
            Err(_) if is_repeated => return Err(Discard::Unexpected),
            Ok(granted) => granted,
            // The role may have only the suite for which the BMC was full.
            Err(status @ RmcpStatus::INVALID_ROLE) if self.was_busy() => {
                return Ok(self.fail_negotiation(status, errors));
            }
            Err(status) => return Ok(rejected("RAKP 2", status, errors)),
        };
        // Some firmware grants suite 17, and cannot compute its codes (xcat-core issue 7512).
        let has_no_code = granted.code.iter().all(|byte| *byte == 0);
        if let Some(busy) = self.busy_refusal.filter(|_| has_no_code) {
            return Ok(self.fail_negotiation(busy, errors));
        }
        if !self.is_last && has_no_code {
            self.console_id = io.rng.next_u32().max(1);
            return Ok(self.offer_other(self.suite, target, io));
        }
        self.bmc_random = granted.bmc_random;
        self.guid = granted.guid;
        let password = target.password.expose().as_bytes();
        let exchange = self.exchange(target);
        if !exchange.rakp2_code(password).matches(granted.code) {
            // Send a RAKP 3 with an error status, which makes the BMC free the half-open session
            // (§13.22).
            self.send_rakp3(Err(RmcpStatus::INVALID_CHECK_VALUE), io);
            return Ok(Advance::Failed(errors.refused(RAKP2_HMAC)));
        }
        let kg = target.kg.as_ref().map(|kg| &**kg.expose());
        self.stage = Stage::Rakp3(Box::new(exchange.session_keys(password, kg)));
        self.has_duplicates = is_repeated;
        if is_repeated || self.expects_duplicates {
            return Ok(Advance::Paused);
        }
        self.send(target, 0, io);
        Ok(Advance::Sent)
    }

    fn rakp4(
        &mut self,
        packet: &Packet20<'_>,
        errors: ErrorBuilder<'_>,
    ) -> Result<Advance, Discard> {
        let response = Rakp4::decode(packet.payload)?;
        if response.console_id != self.console_id
            || response.tag != self.tag.wrapping_add(TAG_RAKP3)
        {
            return Err(self.unmatched(response.console_id, response.result.err()));
        }
        let Stage::Rakp3(keys) = &self.stage else {
            return Err(Discard::Unexpected);
        };
        match response.result {
            Ok(code) if keys.check.matches(code) => Ok(Advance::Open(Box::new(Opened {
                keys: keys.traffic.clone(),
                console_id: self.console_id,
                bmc_id: self.bmc_id,
            }))),
            Ok(_) => Ok(Advance::Failed(errors.refused(RAKP4_CHECK))),
            // The BMC has rejected our proof of the password in RAKP 3. But RAKP 2 has shown that
            // the BMC has the same password. So the BMC must have checked the proof against a
            // different random number than the one that it sent in RAKP 2.
            Err(status @ RmcpStatus::INVALID_CHECK_VALUE) => {
                let reason =
                    format!("Error in RAKP 4 message : {status}, though the password is right");
                // The BMC counts a failed login, so retry only if the pause is likely to help.
                Ok(if self.has_duplicates && !self.expects_duplicates {
                    Advance::Lost(errors.garbled(reason))
                } else {
                    Advance::Failed(errors.refused(reason))
                })
            }
            Err(status) => Ok(rejected("RAKP 4", status, errors)),
        }
    }
}

/// Converts an error status in RAKP 2 or RAKP 4 into the outcome of the handshake.
fn rejected(message: &'static str, status: RmcpStatus, errors: ErrorBuilder<'_>) -> Advance {
    let error = errors.status(message, status);
    match status {
        _ if is_lost(status) => Advance::Lost(error),
        _ if status.is_busy() || status == RmcpStatus::INVALID_ROLE => Advance::Failed(error),
        // The BMC knows the user by now, and may count any other refusal against the account.
        _ => Advance::Failed(errors.refused(format!("Error in {message} message : {status}"))),
    }
}

/// Whether the BMC no longer knows the half-open session.
const fn is_lost(status: RmcpStatus) -> bool {
    matches!(
        status,
        RmcpStatus::INVALID_SESSION_ID | RmcpStatus::INACTIVE_SESSION_ID
    )
}

const fn other(suite: CipherSuite) -> CipherSuite {
    match suite {
        CipherSuite::Three => CipherSuite::Seventeen,
        CipherSuite::Seventeen => CipherSuite::Three,
    }
}
