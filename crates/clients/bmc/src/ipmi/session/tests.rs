//! Tests of `Conversation` against a small fake BMC that uses the same codecs, with a simulated
//! clock.

mod blades;
mod firmware;
mod hour;

use super::*;
use crate::ipmi::wire::code::{CompletionCode, RmcpStatus};
use crate::ipmi::wire::command::{ChassisStatus, ControlAction, DeviceId, PrivilegeNumber};
use crate::ipmi::wire::crypto::{Exchange, SessionKeys, SuiteParameters};
use crate::ipmi::wire::message::Request;
use crate::ipmi::wire::packet::{Packet20, PayloadType, decode, encode_setup, encode_v15};
use crate::ipmi::wire::rakp::{
    OpenGranted, OpenRequest, OpenResponse, Rakp1, Rakp2, Rakp2Granted, Rakp3, Rakp4,
};
use crate::ipmi::wire::raw::RawCommand;
use crate::ipmi::wire::window::SequenceWindow;
use baton_model::driver::ipmi::{IPMI_PORT, IpmiProtocol, Privilege};
use baton_model::machine::Delivery;
use baton_model::machine::PowerReading;
use baton_model::secret::Secret;
use proptest::prelude::*;
use rand::SeedableRng;

const BUDGET: Duration = Duration::from_secs(8);

fn target() -> IpmiTarget {
    IpmiTarget {
        address: "192.0.2.7".into(),
        port: IPMI_PORT,
        username: "admin".into(),
        password: Secret::new("secret".into()),
        privilege: Privilege::Administrator,
        protocol: IpmiProtocol::V2_0,
        cipher_suite: None,
        kg: None,
        keep_boot: None,
        system_uuid: None,
        bridge: None,
    }
}

/// One session at the BMC.
struct FakeSession {
    console_id: u32,
    suite: CipherSuite,
    console_random: [u8; 16],
    bmc_random: [u8; 16],
    role: u8,
    keys: Option<SessionKeys>,
    active: bool,
    sent: u32,
    window: SequenceWindow,
    privilege: Privilege,
}

/// A BMC with one user, and options for misbehaviour.
struct FakeBmc {
    suites: Vec<CipherSuite>,
    username: &'static str,
    password: &'static str,
    kg: Option<&'static [u8]>,
    /// Silently ignores an Open Session Request for an unknown cipher suite, instead of refusing
    /// it.
    mute_about_suites: bool,
    suite_refusal: RmcpStatus,
    power_on: bool,
    sessions: Vec<(u32, FakeSession)>,
    next_id: u32,
    refuse_open: Option<RmcpStatus>,
    refuse_command: Option<CompletionCode>,
    needs_level_to_read: bool,
    /// How many times the BMC rejects a correct RAKP 3 as a wrong password.
    mistakes: u32,
    resets: u32,
    opened: u32,
    closed: u32,
    /// The number of datagrams received.
    received: u32,
    /// The sequence numbers of the received requests that were to be bridged (forwarded) to a
    /// blade. No blade ever responds.
    bridged: Vec<u8>,
    /// Returns the completion code with which the BMC answers the Send Message of the `n`-th
    /// bridged request, or `None` for no response.
    confirm: fn(usize) -> Option<CompletionCode>,
}

impl FakeBmc {
    fn new() -> Self {
        Self {
            suites: vec![CipherSuite::Three, CipherSuite::Seventeen],
            username: "admin",
            password: "secret",
            kg: None,
            mute_about_suites: false,
            suite_refusal: RmcpStatus::NO_CIPHER_SUITE,
            power_on: true,
            sessions: Vec::new(),
            next_id: 100,
            refuse_open: None,
            refuse_command: None,
            needs_level_to_read: false,
            mistakes: 0,
            resets: 0,
            opened: 0,
            closed: 0,
            received: 0,
            bridged: Vec::new(),
            confirm: |_| Some(CompletionCode::OK),
        }
    }

    fn respond(&mut self, datagram: &[u8]) -> Option<Vec<u8>> {
        self.received += 1;
        let mut out = Vec::new();
        let packet = match decode(datagram).unwrap() {
            Packet::V20(packet) => packet,
            Packet::V15(packet) => {
                let request = Request::decode(packet.payload).unwrap();
                assert_eq!((request.command, request.data[0]), (0x38, 0x8E));
                let capabilities = [1, 0x80, 4, 2, 0, 0, 0, 0];
                encode_v15(
                    &mut out,
                    &request.respond(CompletionCode::OK, &capabilities),
                );
                return Some(out);
            }
            Packet::Asf(_) => panic!("not IPMI"),
        };
        match packet.kind {
            PayloadType::OpenRequest => {
                let request = OpenRequest::decode(packet.payload).unwrap();
                let suite = CipherSuite::from_algorithms(request.algorithms).unwrap();
                let known = self.suites.contains(&suite);
                if !known && self.mute_about_suites {
                    return None;
                }
                let result = match self.refuse_open {
                    Some(status) => Err(status),
                    None if !known => Err(self.suite_refusal),
                    None => {
                        self.next_id += 1;
                        self.sessions.push((
                            self.next_id,
                            FakeSession {
                                console_id: request.console_id,
                                suite,
                                console_random: [0; 16],
                                bmc_random: [0; 16],
                                role: 0,
                                keys: None,
                                active: false,
                                sent: 0,
                                window: SequenceWindow::new(),
                                privilege: Privilege::User,
                            },
                        ));
                        Ok(OpenGranted {
                            bmc_id: self.next_id,
                            privilege: 4,
                            algorithms: request.algorithms,
                        })
                    }
                };
                encode_setup(
                    &mut out,
                    PayloadType::OpenResponse,
                    &OpenResponse {
                        tag: request.tag,
                        console_id: request.console_id,
                        result,
                    },
                );
            }
            PayloadType::Rakp1 => {
                let rakp1 = Rakp1::decode(packet.payload).unwrap();
                let (password, kg, username) = (self.password, self.kg, self.username);
                let (_, held) = self
                    .sessions
                    .iter_mut()
                    .find(|(id, _)| *id == rakp1.bmc_id)?;
                assert!(held.keys.is_none(), "another RAKP 1 has another answer");
                let [number, ..] = rakp1.bmc_id.to_le_bytes();
                let bmc_random = [number; 16];
                held.bmc_random = bmc_random;
                held.console_random = rakp1.console_random;
                held.role = rakp1.role;
                let exchange = Exchange {
                    suite: held.suite,
                    console_id: held.console_id,
                    bmc_id: rakp1.bmc_id,
                    console_random: rakp1.console_random,
                    bmc_random,
                    guid: [8; 16],
                    role: rakp1.role,
                    username: rakp1.username,
                };
                held.keys = Some(exchange.session_keys(password.as_bytes(), kg));
                let code = exchange.rakp2_code(password.as_bytes());
                let result = if rakp1.username == username.as_bytes() {
                    Ok(Rakp2Granted {
                        bmc_random,
                        guid: [8; 16],
                        code: code.as_bytes(),
                    })
                } else {
                    Err(RmcpStatus::UNAUTHORIZED_NAME)
                };
                let rakp2 = Rakp2 {
                    tag: rakp1.tag,
                    console_id: held.console_id,
                    result,
                };
                encode_setup(&mut out, PayloadType::Rakp2, &rakp2);
            }
            PayloadType::Rakp3 => {
                let rakp3 = Rakp3::decode(packet.payload).unwrap();
                let at = self
                    .sessions
                    .iter()
                    .position(|(id, _)| *id == rakp3.bmc_id)?;
                let Ok(code) = rakp3.result else {
                    self.sessions.remove(at);
                    self.closed += 1;
                    return None;
                };
                let held = &mut self.sessions[at].1;
                let expected = Exchange {
                    suite: held.suite,
                    console_id: held.console_id,
                    bmc_id: rakp3.bmc_id,
                    console_random: held.console_random,
                    bmc_random: held.bmc_random,
                    guid: [8; 16],
                    role: held.role,
                    username: self.username.as_bytes(),
                }
                .rakp3_code(self.password.as_bytes());
                assert!(expected.matches(code), "the console proves the password");
                if self.mistakes > 0 {
                    self.mistakes -= 1;
                    let rakp4 = Rakp4 {
                        tag: rakp3.tag,
                        console_id: held.console_id,
                        result: Err(RmcpStatus::INVALID_CHECK_VALUE),
                    };
                    encode_setup(&mut out, PayloadType::Rakp4, &rakp4);
                    self.sessions.remove(at);
                    return Some(out);
                }
                self.opened += u32::from(!held.active);
                held.active = true;
                let keys = held.keys.as_ref().unwrap();
                let rakp4 = Rakp4 {
                    tag: rakp3.tag,
                    console_id: held.console_id,
                    result: Ok(keys.check.as_bytes()),
                };
                encode_setup(&mut out, PayloadType::Rakp4, &rakp4);
            }
            PayloadType::Ipmi => return self.command(&packet),
            PayloadType::OpenResponse
            | PayloadType::Rakp2
            | PayloadType::Rakp4
            | PayloadType::Console
            | PayloadType::Other(_) => panic!("a console does not send this"),
        }
        Some(out)
    }

    fn command(&mut self, packet: &Packet20<'_>) -> Option<Vec<u8>> {
        let at = self
            .sessions
            .iter()
            .position(|(id, held)| *id == packet.session && held.active)?;
        let held = &mut self.sessions[at].1;
        let mut clear = Vec::new();
        let keys = held.keys.as_ref().unwrap().traffic.clone();
        keys.open(packet, &mut clear).unwrap();
        if !held.window.accept(packet.sequence) {
            return None;
        }
        let request = Request::decode(&clear).unwrap();
        let other = Command::Raw(RawCommand::new(request.netfn, request.command, []));
        let command =
            Command::decode(request.netfn, request.command, request.data).unwrap_or(other);
        let mut data = Vec::new();
        let mut code = self.refuse_command.unwrap_or(CompletionCode::OK);
        let mut closes = None;
        match command {
            _ if code != CompletionCode::OK => {}
            Command::GetChassisStatus if self.needs_level_to_read => {
                if held.privilege < Privilege::Operator {
                    code = CompletionCode::INSUFFICIENT_PRIVILEGE;
                } else {
                    data = vec![u8::from(self.power_on), 0, 0];
                }
            }
            Command::GetChassisStatus => data = vec![u8::from(self.power_on), 0, 0],
            Command::SetPrivilege(level) => {
                held.privilege = level;
                data = vec![level.number()];
            }
            Command::ChassisControl(_) if held.privilege < Privilege::Operator => {
                code = CompletionCode::INSUFFICIENT_PRIVILEGE;
            }
            Command::ChassisControl(ControlAction::PowerUp) => self.power_on = true,
            Command::ChassisControl(ControlAction::PowerDown) => self.power_on = false,
            Command::ChassisControl(_) => self.resets += 1,
            Command::Raw(_) => {
                self.bridged.push(request.sequence);
                code = (self.confirm)(self.bridged.len())?;
            }
            Command::CloseSession(id) => {
                if self.sessions.iter().any(|(held, _)| *held == id) {
                    closes = Some(id);
                } else {
                    code = CompletionCode::INVALID_SESSION_ID;
                }
            }
            Command::GetDeviceId => data = vec![0x20, 1, 2, 0x50, 2, 0, 0xA2, 2, 0, 0, 1],
            Command::GetAuthCapabilities { .. }
            | Command::GetCipherSuites { .. }
            | Command::GetSessionChallenge { .. }
            | Command::ActivateSession { .. }
            | Command::GetPrivilege
            | Command::GetSystemGuid
            | Command::SetBootOption(_)
            | Command::GetBootFlags => panic!("unexpected {command:?}"),
        }
        let held = &mut self.sessions[at].1;
        held.sent += 1;
        let mut out = Vec::new();
        keys.seal(
            &mut out,
            PayloadType::Ipmi,
            held.console_id,
            held.sent,
            [9; 16],
            &request.respond(code, &data),
        );
        if let Some(id) = closes {
            self.sessions.retain(|(held, _)| *held != id);
            self.closed += 1;
        }
        Some(out)
    }
}

/// A conversation, its BMC, a simulated clock and a lossy network.
struct World {
    conversation: Conversation,
    bmc: FakeBmc,
    now: Mono,
    rng: StdRng,
    /// Decides whether the next datagram, in either direction, is lost.
    lose: Box<dyn FnMut() -> bool>,
    /// Changes each response on its way.
    distort: fn(&mut Vec<u8>),
    responses: Vec<Vec<u8>>,
}

fn fresh<'a>(out: &'a mut Vec<u8>, clear: &'a mut Vec<u8>, rng: &'a mut StdRng) -> Io<'a> {
    out.clear();
    Io { out, clear, rng }
}

impl World {
    fn new(target: IpmiTarget) -> Self {
        Self {
            conversation: Conversation::new(Arc::new(target)),
            bmc: FakeBmc::new(),
            now: Mono(1_000),
            rng: StdRng::seed_from_u64(1),
            lose: Box::new(|| false),
            distort: |_| {},
            responses: Vec::new(),
        }
    }

    fn run(&mut self, job: Job) -> Result<Reply, BmcError> {
        self.run_within(job, BUDGET)
    }

    fn run_within(&mut self, job: Job, budget: Duration) -> Result<Reply, BmcError> {
        let deadline = self.now + budget;
        let (mut out, mut clear) = (Vec::new(), Vec::new());
        if self.conversation.is_stale(self.now) {
            self.conversation
                .close_session(&mut fresh(&mut out, &mut clear, &mut self.rng));
            self.bmc.respond(&out);
        }
        let mut progress = self.conversation.start(
            job,
            self.now,
            deadline,
            &mut fresh(&mut out, &mut clear, &mut self.rng),
        );
        loop {
            let mut answer = None;
            if !out.is_empty() && !(self.lose)() {
                answer = self.bmc.respond(&out).filter(|_| !(self.lose)());
            }
            match progress {
                Progress::Done(result) => return result,
                Progress::Waiting(at) => {
                    assert!(at <= deadline, "a job ends within its budget");
                    if let Some(mut answer) = answer {
                        self.now = self.now + Duration::from_millis(3);
                        let sent = answer.clone();
                        (self.distort)(&mut answer);
                        let mut io = fresh(&mut out, &mut clear, &mut self.rng);
                        let taken = self.conversation.datagram(self.now, &answer, &mut io);
                        assert!(taken.is_ok() || answer != sent, "{taken:?}");
                        progress = taken.unwrap_or(Progress::Waiting(at));
                        self.responses.push(answer);
                    } else {
                        self.now = self.now.max(at);
                        progress = self
                            .conversation
                            .timer(self.now, &mut fresh(&mut out, &mut clear, &mut self.rng));
                    }
                }
            }
        }
    }

    fn read(&mut self) -> Result<PowerReading, BmcError> {
        self.run(Job::PowerState).map(|reply| power(&reply))
    }
}

fn power(reply: &[u8]) -> PowerReading {
    ChassisStatus::decode(reply).unwrap().power()
}

const ON: Result<PowerReading, BmcError> = Ok(PowerReading::On);

#[test]
fn a_cold_read_takes_five_round_trips_and_a_warm_one_takes_one() {
    let mut world = World::new(target());
    assert_eq!(world.read(), ON);
    assert_eq!(world.bmc.received, 5);
    assert_eq!(
        world.conversation.cipher_suite(),
        Some(CipherSuite::Seventeen)
    );
    assert_eq!(world.read(), ON);
    assert_eq!((world.bmc.received, world.bmc.opened), (6, 1));
}

#[test]
fn a_power_change_raises_the_level_once() {
    let mut world = World::new(target());
    let off = Job::Control(ControlAction::PowerDown);
    assert_eq!(world.run(off).map(drop), Ok(()));
    assert!(!world.bmc.power_on);
    assert_eq!(world.bmc.received, 6);
    assert_eq!(
        world.run(Job::Control(ControlAction::PowerUp)).map(drop),
        Ok(())
    );
    assert_eq!(world.bmc.received, 7);
}

#[test]
fn a_bmc_that_wants_a_higher_level_for_reading_gets_it() {
    let mut world = World::new(target());
    world.bmc.needs_level_to_read = true;
    assert_eq!(world.read(), ON);
    let mut low = target();
    low.privilege = Privilege::User;
    let mut world = World::new(low);
    world.bmc.needs_level_to_read = true;
    let error = world.read().unwrap_err();
    assert!(
        matches!(&error, BmcError::Declined { reason, .. } if reason.contains("Insufficient privilege")),
        "{error}"
    );
}

#[test]
fn an_old_bmc_is_asked_for_suite_three_and_that_is_remembered() {
    for mute in [false, true] {
        let mut world = World::new(target());
        world.bmc.suites = vec![CipherSuite::Three];
        world.bmc.mute_about_suites = mute;
        assert_eq!(world.read(), ON);
        assert_eq!(world.conversation.cipher_suite(), Some(CipherSuite::Three));
        assert_eq!(world.run(Job::Close).map(drop), Ok(()));
        let before = world.bmc.received;
        assert_eq!(world.read(), ON);
        assert_eq!(world.bmc.received, before + 5, "no second search");
    }
}

#[test]
fn a_configured_suite_is_the_only_one_tried() {
    let mut fixed = target();
    fixed.cipher_suite = Some(CipherSuite::Seventeen);
    let mut world = World::new(fixed);
    world.bmc.suites = vec![CipherSuite::Three];
    let error = world.read().unwrap_err();
    assert_eq!(world.bmc.received, 2);
    assert!(
        error.to_string().contains("no matching cipher suite")
            && error.to_string().contains("ipmi_cipher_suite"),
        "{error}"
    );
    let mut world = World::new(target());
    world.bmc.suites = Vec::new();
    assert!(matches!(world.read(), Err(BmcError::Misconfigured { .. })));
    assert_eq!(world.bmc.received, 3);
}

#[test]
fn wrong_credentials_are_refused_at_once_and_named() {
    let mut world = World::new(target());
    world.bmc.password = "other";
    let error = world.read().unwrap_err();
    assert!(
        matches!(&error, BmcError::Refused { reason, .. } if &**reason == "RAKP 2 HMAC is invalid"),
        "{error}"
    );
    assert_eq!(world.bmc.closed, 1, "the half-open session is given back");
    assert_eq!(world.bmc.received, 4);

    let mut world = World::new(target());
    world.bmc.username = "root";
    let error = world.read().unwrap_err();
    assert!(
        matches!(&error, BmcError::Refused { reason, username, .. }
            if reason.contains("unauthorized name") && &**username == "admin"),
        "{error}"
    );

    let mut world = World::new(target());
    world.bmc.kg = Some(b"a bmc key");
    let error = world.read().unwrap_err();
    assert!(
        matches!(&error, BmcError::Refused { reason, .. } if reason.contains("ipmi_hex_kg_key")),
        "{error}"
    );
    let mut keyed = target();
    keyed.kg = Some(Secret::new(b"a bmc key".as_slice().into()));
    let mut world = World::new(keyed);
    world.bmc.kg = Some(b"a bmc key");
    assert_eq!(world.read(), ON);
}

#[test]
fn a_rejected_proof_of_the_right_password_counts_as_a_refused_login() {
    let mut world = World::new(target());
    world.bmc.mistakes = 9;
    let error = world.read().unwrap_err();
    assert!(matches!(error, BmcError::Refused { .. }));
    assert!(
        error.to_string().contains("the password is right"),
        "{error}"
    );
    assert_eq!(world.bmc.mistakes, 8, "each may count as a failed login");
}

#[test]
fn a_full_bmc_is_busy() {
    let mut world = World::new(target());
    world.bmc.refuse_open = Some(RmcpStatus::NO_RESOURCES);
    let error = world.read().unwrap_err();
    assert!(
        matches!(&error, BmcError::Busy { reason, .. }
            if reason.contains("insufficient resources for session")),
        "{error}"
    );
    let mut world = World::new(target());
    world.bmc.refuse_command = Some(CompletionCode::NODE_BUSY);
    assert!(matches!(world.read(), Err(BmcError::Busy { .. })));
    world.bmc.refuse_command = Some(CompletionCode::INVALID_COMMAND);
    assert!(matches!(world.read(), Err(BmcError::Unsupported { .. })));
}

#[test]
fn a_bmc_that_was_only_full_keeps_its_suite() {
    for suite in [CipherSuite::Three, CipherSuite::Seventeen] {
        let mut world = World::new(target());
        world.bmc.suites = vec![suite];
        assert_eq!(world.read(), ON);
        assert_eq!(world.run(Job::Close).map(drop), Ok(()));
        world.bmc.refuse_open = Some(RmcpStatus::NO_RESOURCES);
        assert!(matches!(world.read(), Err(BmcError::Busy { .. })));
        assert_eq!(world.conversation.cipher_suite(), Some(suite));
    }
}

#[test]
fn a_suite_that_is_refused_as_busy_makes_way_for_the_other() {
    let mut world = World::new(target());
    world.bmc.suites = vec![CipherSuite::Three];
    world.bmc.suite_refusal = RmcpStatus::NO_RESOURCES;
    assert_eq!(world.read(), ON);
}

#[test]
fn a_bmc_that_forgot_the_session_is_asked_in_a_new_one() {
    let mut world = World::new(target());
    assert_eq!(world.read(), ON);
    world.bmc.sessions.clear();
    assert_eq!(world.read(), ON);
    assert_eq!(world.bmc.opened, 2);
    world.now = world.now + Duration::from_secs(30);
    world.bmc.sessions.clear();
    assert_eq!(
        world.run(Job::Control(ControlAction::HardReset)).map(drop),
        Ok(())
    );
    assert_eq!(world.bmc.resets, 1);
}

#[test]
fn a_silent_bmc_costs_the_budget_and_no_more() {
    let mut world = World::new(target());
    world.lose = Box::new(|| true);
    let begin = world.now;
    let error = world.read().unwrap_err();
    assert_eq!(world.now.since(begin), BUDGET);
    assert!(
        matches!(&error, BmcError::Silent { within, attempts, .. } if *within == BUDGET && *attempts >= 4),
        "{error}"
    );
}

#[test]
fn only_a_bmc_that_has_never_responded_may_have_ipmi_over_lan_disabled() {
    for has_worked in [false, true] {
        let mut world = World::new(target());
        if has_worked {
            assert_eq!(world.read(), ON);
        }
        world.lose = Box::new(|| true);
        let error = world.read().unwrap_err().to_string();
        for advice in ["Unable to establish LAN session", "IPMI over LAN"] {
            assert_eq!(error.contains(advice), !has_worked, "{error}");
        }
    }
}

#[test]
fn an_idle_session_is_not_trusted() {
    let mut world = World::new(target());
    assert_eq!(world.read(), ON);
    world.now = world.now + IDLE_MAX;
    assert!(world.conversation.is_stale(world.now));
    assert_eq!(world.read(), ON);
    assert_eq!((world.bmc.opened, world.bmc.closed), (2, 1));
}

#[test]
fn a_reset_whose_answers_are_lost_runs_once_and_is_reported_unknown() {
    let mut world = World::new(target());
    assert_eq!(world.run(Job::Open).map(drop), Ok(()));
    assert_eq!(
        world.run(Job::Control(ControlAction::PowerUp)).map(drop),
        Ok(())
    );
    // From here on requests reach the BMC, but its responses are lost.
    let mut towards = false;
    world.lose = Box::new(move || {
        towards = !towards;
        !towards
    });
    let result = world.run(Job::Control(ControlAction::HardReset));
    assert!(matches!(result, Err(BmcError::Silent { .. })), "{result:?}");
    assert_eq!(result.unwrap_err().delivery(), Delivery::Unknown);
    assert_eq!(world.bmc.resets, 1);
    assert!(world.bmc.received > 9, "it was said more than once");
}

#[test]
fn a_reset_whose_session_gets_no_response_before_it_is_not_sent() {
    let mut world = World::new(target());
    world.run(Job::Open).unwrap();
    let session = world.conversation.session_ids().expect("a session").bmc;
    world.lose = Box::new(|| true);
    let result = world.run(Job::ControlIn(ControlAction::HardReset, session));
    assert_eq!(result.unwrap_err().delivery(), Delivery::NotSent);
}

#[test]
fn another_session_can_be_ended_by_its_id() {
    let mut world = World::new(target());
    world.run(Job::Open).unwrap();
    let ids = world.conversation.session_ids().expect("a session");
    let mut successor = World::new(target());
    successor.rng = StdRng::seed_from_u64(2);
    std::mem::swap(&mut successor.bmc, &mut world.bmc);
    assert_eq!(successor.run(Job::CloseById(ids.bmc)).map(drop), Ok(()));
    let again = successor.run(Job::CloseById(ids.bmc));
    assert!(matches!(again, Err(BmcError::SessionOver { .. })));
    assert!(successor.bmc.sessions.iter().all(|(id, _)| *id != ids.bmc));
}

#[test]
fn a_command_bound_to_a_session_leaves_in_no_other() {
    let mut world = World::new(target());
    world.run(Job::Open).unwrap();
    let ids = world.conversation.session_ids().expect("a session");
    let off = Job::ControlIn(ControlAction::PowerDown, ids.bmc);
    assert_eq!(world.run(off).map(drop), Ok(()));
    assert!(!world.bmc.power_on);
    // Simulate that another conductor (baton process) has taken over the node and closed this BMC
    // session. The BMC ignores the late command, and no new session is opened for that command.
    world.bmc.sessions.clear();
    let on = Job::ControlIn(ControlAction::PowerUp, ids.bmc);
    assert!(matches!(world.run(on), Err(BmcError::Silent { .. })));
    assert!(matches!(world.run(on), Err(BmcError::SessionOver { .. })));
    assert_eq!((world.bmc.opened, world.bmc.power_on), (1, false));
}

#[test]
fn identity_is_read() {
    let mut world = World::new(target());
    let device = DeviceId::decode(&world.run(Job::Identify).unwrap()).unwrap();
    assert_eq!((device.manufacturer, device.product), (674, 256));
}

#[test]
fn foreign_datagrams_change_nothing() {
    let mut world = World::new(target());
    assert_eq!(world.read(), ON);
    let old = world.responses.clone();
    let (mut out, mut clear) = (Vec::new(), Vec::new());
    let deadline = world.now + BUDGET;
    let mut io = Io {
        out: &mut out,
        clear: &mut clear,
        rng: &mut world.rng,
    };
    world
        .conversation
        .start(Job::PowerState, world.now, deadline, &mut io);
    let mut seen = std::collections::BTreeSet::new();
    for answer in old {
        let packet = decode(&answer).unwrap();
        let mut forged = answer.clone();
        let last = forged.len() - 1;
        forged[last] ^= 1;
        seen.extend(world.conversation.packet(world.now, &packet, &mut io).err());
        // Change the sequence number to an unused one. The packet then passes the replay check, but
        // fails the integrity check.
        if packet_sequence(&packet) > 0 {
            forged[10] = 200;
            let packet = decode(&forged).unwrap();
            seen.extend(world.conversation.packet(world.now, &packet, &mut io).err());
        }
    }
    assert_eq!(
        seen.into_iter().collect::<Vec<_>>(),
        [Discard::Unexpected, Discard::Replayed, Discard::Integrity]
    );
    let deadline_kept = matches!(
        world.conversation.timer(world.now, &mut io),
        Progress::Waiting(_)
    );
    assert!(deadline_kept);
}

fn packet_sequence(packet: &Packet<'_>) -> u32 {
    match packet {
        Packet::V20(packet) => packet.sequence,
        Packet::V15(_) | Packet::Asf(_) => 0,
    }
}

proptest! {
    /// For any pattern of packet loss: each job ends by its deadline, a hard reset of the machine
    /// never runs twice, and a read succeeds after the loss has stopped.
    #[test]
    fn loss_never_doubles_a_reset(losses in proptest::collection::vec(any::<bool>(), 0..40), jobs in 1usize..6) {
        let mut world = World::new(target());
        let mut at = 0;
        world.lose = Box::new(move || {
            at += 1;
            losses.get(at - 1).copied().unwrap_or(false)
        });
        for job in 0..jobs {
            let before = world.bmc.resets;
            let result = world.run(Job::Control(ControlAction::HardReset));
            let ran = world.bmc.resets - before;
            prop_assert!(ran <= 1, "job {job} ran {ran} times");
            if result.is_ok() {
                prop_assert_eq!(ran, 1);
            }
        }
        world.lose = Box::new(|| false);
        prop_assert_eq!(world.read(), ON);
    }

    /// A job ends by its deadline, no matter what the BMC sends at any stage.
    #[test]
    fn arbitrary_answers_end_in_time(payloads in proptest::collection::vec(
        (0u8..0x40, proptest::collection::vec(any::<u8>(), 0..64)), 0..30)) {
        let mut conversation = Conversation::new(Arc::new(target()));
        let (mut out, mut clear) = (Vec::new(), Vec::new());
        let mut rng = StdRng::seed_from_u64(3);
        let mut now = Mono(0);
        let deadline = now + BUDGET;
        let mut io = Io { out: &mut out, clear: &mut clear, rng: &mut rng };
        let mut progress = conversation.start(Job::PowerState, now, deadline, &mut io);
        for (kind, payload) in payloads {
            let mut bytes = vec![6, 0, 0xFF, 7, 6, kind, 0, 0, 0, 0, 0, 0, 0, 0];
            bytes.extend_from_slice(&u16::try_from(payload.len()).unwrap().to_le_bytes());
            bytes.extend_from_slice(&payload);
            let packet = decode(&bytes);
            if let Ok(packet) = packet && let Ok(next) = conversation.packet(now, &packet, &mut io) {
                progress = next;
            }
        }
        while let Progress::Waiting(at) = progress {
            prop_assert!(at <= deadline);
            now = now.max(at);
            progress = conversation.timer(now, &mut io);
        }
    }
}
