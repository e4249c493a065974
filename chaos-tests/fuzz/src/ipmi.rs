//! IPMI: datagrams, the key exchange, messages, sensor records and the event log.

use baton_bmc::ipmi::wire::command::{
    AuthCapabilities, ChassisStatus, Command, DeviceId, decode_privilege,
};
use baton_bmc::ipmi::wire::console::ConsolePacket;
use baton_bmc::ipmi::wire::crypto::{CipherSuite, Exchange, SessionKeys};
use baton_bmc::ipmi::wire::message::{Request, Response};
use baton_bmc::ipmi::wire::packet::{Packet, PayloadType, decode};
use baton_bmc::ipmi::wire::rakp::{
    OpenRequest, OpenResponse, ROLE_NAME_ONLY, Rakp1, Rakp2, Rakp3, Rakp4,
};
use baton_bmc::ipmi::wire::raw::RawCommand;
use baton_bmc::ipmi::wire::sensor::SensorRecord;
use baton_bmc::ipmi::wire::window::SequenceWindow;
use baton_bmc::ipmi::wire::{DATAGRAM_MAX, Encode, boot, bridge, event, user};
use baton_model::driver::ipmi::{Bridge, Hop};
use std::collections::BTreeSet;
use std::sync::LazyLock;

/// Only this parser has text.
pub const SOURCES: &[&str] = &["crates/clients/bmc/src/ipmi/wire/raw.rs"];

const BMC: u8 = 0x20;

/// The keys of the sessions in `golden_sessions.txt`.
static KEYS: LazyLock<[SessionKeys; 2]> = LazyLock::new(|| {
    [CipherSuite::Three, CipherSuite::Seventeen].map(|suite| {
        let exchange = Exchange {
            suite,
            console_id: 0xA4A3_A2A0,
            bmc_id: 0x0200_1234,
            console_random: [0x11; 16],
            bmc_random: [0x22; 16],
            guid: [0x33; 16],
            role: ROLE_NAME_ONLY | 4,
            username: b"admin",
        };
        exchange.session_keys(b"secret", None)
    })
});

/// Checks that what a type has decoded is equal after it was encoded and decoded again.
macro_rules! round_trip {
    ($bytes:expr; $($kind:ident),+) => {$(
        if let Ok(value) = $kind::decode($bytes) {
            let mut written = Vec::new();
            value.encode(&mut written);
            assert_eq!($kind::decode(&written), Ok(value));
        }
    )+};
}

/// Reads the input as a datagram, as the payload of one, and as the data of a response.
pub fn check(input: &[u8]) {
    let input = &input[..input.len().min(DATAGRAM_MAX / 2)];
    let mut clear = Vec::new();
    for keys in KEYS.iter().map(|keys| &keys.traffic) {
        if let Ok(Packet::V20(packet)) = decode(input) {
            payload(packet.payload);
            if keys.open(&packet, &mut clear).is_ok() {
                payload(&clear);
            }
        }
        let mut sealed = Vec::new();
        keys.seal(&mut sealed, PayloadType::Ipmi, 1, 1, [0; 16], input);
        let Ok(Packet::V20(packet)) = decode(&sealed) else {
            panic!("our own packet");
        };
        keys.open(&packet, &mut clear).unwrap();
        assert_eq!(clear, input);
    }
    payload(input);
    payload(&with_checksums(input));
    data(input);
    let (mut window, mut accepted) = (SequenceWindow::new(), BTreeSet::new());
    for number in input.as_chunks().0.iter().copied().map(u32::from_le_bytes) {
        assert!(
            !window.accept(number) || accepted.insert(number),
            "a replay"
        );
    }
    let text = crate::corpus::text(input);
    if let Ok(raw) = RawCommand::parse(&text) {
        assert_eq!(raw.data().len() + 2, text.split_whitespace().count());
    }
}

/// Repairs the two checksums of a message.
fn with_checksums(message: &[u8]) -> Vec<u8> {
    let (head, body) = message.split_at(message.len().min(2));
    let sum = |part: &[u8]| [part.iter().fold(0_u8, |sum, byte| sum.wrapping_sub(*byte))];
    [head, &sum(head), body, &sum(body)].concat()
}

fn payload(bytes: &[u8]) {
    round_trip!(bytes; OpenRequest, OpenResponse, Rakp1, Rakp2, Rakp3, Rakp4, Request, Response);
    if let Ok(response) = OpenResponse::decode(bytes) {
        assert!(!format!("{response:?}").contains(char::is_control));
    }
    if let Ok(packet) = ConsolePacket::decode(bytes) {
        assert!(bytes.ends_with(packet.text));
    }
    if let Ok(request) = Request::decode(bytes)
        && let Ok(command) = Command::decode(request.netfn, request.command, request.data)
    {
        let again = Command::decode(command.netfn(), command.number(), command.data().as_bytes());
        assert_eq!(again, Ok(command));
    }
    let target = Hop {
        channel: 0,
        address: 0x82,
    };
    let route = Bridge {
        local: BMC,
        transit: None,
        target,
    };
    // The confirmation of a bridge, with the bytes as the response of the target.
    let confirmation = with_checksums(&[&[BMC, 0x1c, BMC, 0, 0x34, 0], bytes].concat());
    for message in [bytes, &confirmation] {
        if let Ok(response) = bridge::innermost(route, message) {
            assert!(response.data.len() < message.len());
            assert!(!response.code.to_string().is_empty());
        }
    }
}

fn data(bytes: &[u8]) {
    if let Ok(status) = ChassisStatus::decode(bytes) {
        assert_eq!(ChassisStatus::decode(&status.encode()), Ok(status));
        assert_eq!(status.health().is_some(), status.faults().count() > 0);
    }
    if let Ok(device) = DeviceId::decode(bytes) {
        assert_eq!(DeviceId::decode(&device.encode()), Ok(device));
    }
    if let Ok(offer) = AuthCapabilities::decode(bytes) {
        assert_eq!(AuthCapabilities::decode(&offer.encode()), Ok(offer));
    }
    std::hint::black_box((
        decode_privilege(bytes).ok(),
        boot::decode_flags(bytes).ok(),
        user::highest_id(bytes),
    ));
    assert!(user::name(bytes).len() <= bytes.len());
    if let Some((reading, record)) = bytes.split_at_checked(4)
        && let Some(record) = SensorRecord::decode(record, BMC)
    {
        let sensor = record.sensor(reading);
        assert!(sensor.name.chars().count() < 32 && !sensor.name.contains(char::is_control));
        assert!(
            sensor
                .measure
                .is_none_or(|measure| measure.value().is_finite())
        );
    }
    if let Some(record) = bytes.first_chunk() {
        let text = event::entry(record, BMC).text;
        assert!(!text.is_empty() && !text.contains(char::is_control));
    }
}

/// Returns the datagrams that the tests have recorded, and a reading with its sensor record.
#[must_use]
pub fn seeds() -> Vec<Vec<u8>> {
    let files = crate::corpus::files("crates/clients/bmc/src/ipmi/wire", "txt").concat();
    let words = files.split(u8::is_ascii_whitespace);
    let datagrams = words.filter_map(|digits| data_encoding::HEXLOWER.decode(digits).ok());
    let mut sensor = vec![1; 60];
    [sensor[1], sensor[9], sensor[10], sensor[24], sensor[27]] = [0x40, BMC, 0, 0, 0];
    datagrams.chain([sensor, b"0x06 1 0xff".into()]).collect()
}
