//! Deviations of real firmware, made by changing the bytes of correct responses. The offsets are
//! those of IPMI 2.0, tables 13-8 and 13-10 to 13-14.

use super::*;
use baton_model::driver::BmcTarget;

const KIND: usize = 5;
const LENGTH: usize = 14;
const PAYLOAD: usize = 16;
const OPEN: u8 = 0x11;
const RAKP2: u8 = 0x13;
const RAKP4: u8 = 0x15;

type Distortion = fn(&mut Vec<u8>);

fn with(distort: Distortion) -> World {
    World {
        distort,
        ..World::new(target())
    }
}

fn change(packet: &mut Vec<u8>, kind: u8, edit: impl FnOnce(&mut Vec<u8>)) {
    if packet[KIND] == kind {
        let mut payload = packet.split_off(PAYLOAD);
        edit(&mut payload);
        packet[LENGTH] = payload.len().try_into().unwrap();
        packet.extend(payload);
    }
}

/// Changes the response that grants suite 17.
fn refuse_17(packet: &mut Vec<u8>, edit: Distortion) {
    if packet.get(PAYLOAD + 16) == Some(&3) {
        change(packet, OPEN, edit);
    }
}

#[test]
fn a_refusal_counts_in_any_form_and_causes_no_second_login() {
    let forms: [Distortion; 5] = [
        |all| change(all, RAKP2, |one| *one = vec![0, 0x0D, 0, 0, 0, 0, 0, 0]),
        |all| change(all, RAKP2, |one| *one = vec![one[0], 0x0D]),
        |all| change(all, RAKP2, |one| one[1] = 0x12),
        |all| change(all, RAKP4, |one| *one = vec![0, 0x0F, 0, 0, 0, 0, 0, 0]),
        |all| change(all, RAKP4, |one| one[1] = 0xFF),
    ];
    for (number, mut world) in forms.map(with).into_iter().enumerate() {
        let result = world.read();
        assert!(
            matches!(result, Err(BmcError::Refused { .. })),
            "{number}: {result:?}"
        );
        assert_eq!(world.bmc.sessions.len(), 1, "{number}");
    }
    let mut foreign = with(|all| change(all, RAKP2, |one| *one = vec![0, 0x0D, 0, 0, 9, 9, 9, 9]));
    assert!(matches!(foreign.read(), Err(BmcError::Silent { .. })));
}

#[test]
fn a_login_survives_what_ipmitool_tolerates() {
    let deviations: [Distortion; 7] = [
        |all| change(all, RAKP2, |one| one.push(0)),
        |all| change(all, RAKP4, |one| one.extend([7; 16])),
        |all| all[LENGTH] += u8::from(all[KIND] == RAKP2),
        |all| refuse_17(all, |one| one[1] = 0x0A),
        |all| refuse_17(all, |one| *one = vec![0x11]),
        |all| refuse_17(all, |one| *one = vec![0, 0x04, 0, 0, 0, 0, 0, 0]),
        // Only a code of suite 17 is that long.
        |all| {
            change(all, RAKP2, |one| {
                one.get_mut(40..72).unwrap_or_default().fill(0)
            })
        },
    ];
    for (number, mut world) in deviations.map(with).into_iter().enumerate() {
        assert_eq!(world.read(), ON, "{number}");
    }
}

#[test]
fn a_short_or_empty_code_proves_nothing() {
    let forgeries: [Distortion; 3] = [
        |all| change(all, RAKP2, |one| one.truncate(50)),
        |all| change(all, RAKP2, |one| one[40..].fill(0)),
        |all| change(all, RAKP4, |one| one.truncate(8)),
    ];
    for mut world in forgeries.map(with) {
        assert!(matches!(world.read(), Err(BmcError::Refused { .. })));
    }
}

#[test]
fn a_learned_suite_is_negotiated_again() {
    for is_mute in [false, true] {
        let mut world = World::new(target());
        world.bmc.mute_about_suites = is_mute;
        for suite in [
            CipherSuite::Three,
            CipherSuite::Seventeen,
            CipherSuite::Three,
        ] {
            world.bmc.suites = vec![suite];
            assert!(world.read() == ON || is_mute && world.read() == ON);
            assert_eq!(world.conversation.cipher_suite(), Some(suite));
            world.run(Job::Close).unwrap();
        }
    }
}

#[test]
fn the_error_and_the_transcript_count_discarded_responses() {
    let target = IpmiTarget {
        address: "192.0.2.78".into(),
        ..target()
    };
    let recording = transcript::start(&BmcTarget::Ipmi(Arc::new(target.clone())));
    let mut world = World::new(target);
    world.distort = |all| all[PAYLOAD] ^= u8::from(all[KIND] == 0xC0);
    let error = world.read().unwrap_err().to_string();
    let count = world.bmc.received - 4;
    let expected =
        format!("discarded {count} of its datagrams, the last because it has a wrong integrity");
    assert!(
        error.contains(&expected) && !error.contains("network"),
        "{error}"
    );
    world.distort = |all| change(all, RAKP2, |one| *one = vec![0, 0x0D]);
    world.read().unwrap_err();
    let (exchanges, _) = recording.finish();
    assert_eq!(exchanges[0]["discarded"]["integrity"], count);
    let login = exchanges[1].to_string();
    assert!(
        login.contains("unauthorized name") && !login.contains("admin"),
        "{login}"
    );
}
