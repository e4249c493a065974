//! Checks that requests between conductors still encode to the same bytes as in released versions.

use baton_cluster::codec::peer::{decode_message, encode_message};
use baton_cluster::codec::{HEADER_LEN, level_of};
use baton_model::machine::{AgentCall, Call, ProvisionCall, SensorSource, Tenant};
use baton_model::port::node::NodeRequest;

/// The variant index of `NodeRequest::Ask`.
const ASK: [u8; 4] = [5, 0, 0, 0];

#[test]
fn queries_have_the_bytes_and_levels_of_the_released_versions() {
    let vif = Box::new(("vif".into(), Tenant(vec!["p".into()])));
    let queries: [(Call, u32, &[u8]); 9] = [
        (Call::ReadBoot, 1, b"\x02\0\0\0"),
        (Call::ReadFirmware, 1, b"\x03\0\0\0"),
        (Call::ReadInventory, 1, b"\x04\0\0\0"),
        (Call::ReadIndicators, 1, b"\x05\0\0\0"),
        (Call::ReadSubscriptions, 1, b"\x06\0\0\0"),
        (
            Call::Provision(ProvisionCall::FindVif(vif)),
            2,
            b"\x09\0\0\0\x07\0\0\0\x03\0\0\0\0\0\0\0vif\x01\0\0\0\0\0\0\0\x01\0\0\0\0\0\0\0p",
        ),
        (
            Call::ReadResource("/".into()),
            2,
            b"\x0a\0\0\0\x01\0\0\0\0\0\0\0/",
        ),
        (
            Call::ReadSensors(SensorSource::All),
            2,
            b"\x0b\0\0\0\0\0\0\0",
        ),
        (Call::ReadMedia, 2, b"\x0e\0\0\0"),
    ];
    for (call, level, bytes) in queries {
        let request = NodeRequest::Ask(call);
        let frame = encode_message(&request).unwrap();
        assert_eq!(
            frame[HEADER_LEN..],
            [&ASK[..], bytes].concat(),
            "{request:?}"
        );
        assert_eq!(level_of(&frame), level, "{request:?}");
        assert_eq!(decode_message::<NodeRequest>(&frame).unwrap(), request);
    }
}

#[test]
fn other_provision_calls_are_neither_sent_nor_accepted() {
    let call = Call::Provision(ProvisionCall::Agent(AgentCall::Rescue));
    assert!(encode_message(&NodeRequest::Ask(call)).is_err());
    let is_accepted = |index: u32| {
        let frame = encode_message(&(ASK, 9_u32, index, "vif", Tenant::default())).unwrap();
        decode_message::<NodeRequest>(&frame).is_ok()
    };
    assert_eq!([6, 7, 8].map(is_accepted), [false, true, false]);
}
