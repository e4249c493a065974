//! Tests of sensors over IPMI. Our client and `ipmitool` must read the same values, both from
//! OpenIPMI's simulator (`ipmi_sim`) and from our own simulator.

use crate::ipmi_sim::{BUDGET, Sim, client, send};
use baton_bmc_sim::fault::Part;
use baton_bmc_sim::{Farm, FarmConfig, Fault, Layout};
use baton_model::driver::ipmi::{Bridge, Hop, IpmiProtocol, IpmiTarget, Privilege};
use baton_model::machine::{
    BmcCommand, BmcError, Call, CallResponse, Health, LogSource, Sensor, SensorSource, Unit,
};
use baton_model::secret::Secret;
use std::collections::{HashSet, VecDeque};
use std::net::Ipv4Addr;
use std::sync::Arc;
use tokio::process::Command;

/// Reads all sensors, and returns those that have a value or a health.
pub(crate) async fn walk(
    call_bmc: impl AsyncFn(Call) -> Result<CallResponse, BmcError>,
) -> Vec<Sensor> {
    let (mut sources, mut sensors) = (VecDeque::from([SensorSource::All]), Vec::new());
    let mut seen = HashSet::new();
    while let Some(source) = sources.pop_front() {
        let CallResponse::SensorPart(part) = call_bmc(Call::ReadSensors(source))
            .await
            .expect("an answer")
        else {
            panic!("another answer");
        };
        // Like a conductor, read a source only once, however many links lead to it.
        sources.extend(part.more.into_iter().filter(|one| seen.insert(one.clone())));
        sensors.extend(part.sensors.into_iter().filter(|one| !one.is_blank()));
    }
    sensors
}

/// Runs `ipmitool` with `command` and returns its output, with commas between the columns.
pub(crate) async fn ipmitool(target: &IpmiTarget, command: [&str; 2]) -> String {
    let tool = Command::new("ipmitool")
        .args([
            "-I",
            "lanplus",
            "-C",
            "3",
            "-L",
            "USER",
            "-H",
            &target.address,
            "-p",
            &target.port.to_string(),
        ])
        .args(["-U", &target.username, "-P", target.password.expose(), "-c"])
        .args(command)
        .output();
    let output = tool.await.expect("run scripts/setup").stdout;
    String::from_utf8_lossy(&output).into_owned()
}

/// Reads the sensors, and checks each against the output of `ipmitool`.
async fn confirmed(target: IpmiTarget) -> Vec<Sensor> {
    let (client, target) = (client(), Arc::new(target));
    let sensors = walk(async |call| client.call(&target, &call, BUDGET).await).await;
    let output = ipmitool(&target, ["sdr", "elist"]).await;
    for sensor in &sensors {
        let line = output.lines().find(|line| line.starts_with(&*sensor.name));
        let line = line.unwrap_or_else(|| panic!("{sensor:?} is not in {output}"));
        let has = |words: &[&str]| words.iter().any(|word| line.contains(word));
        let health = if has(&["nc,", "Predictive"]) || line.ends_with("nc") {
            Health::Warning
        } else if has(&["cr", "Failure", "AC lost", "Fault", "Uncorrectable", "IERR"]) {
            Health::Critical
        } else {
            Health::Ok
        };
        assert_eq!(sensor.health, Some(health), "{line}");
        let value = line.split(',').nth(1).and_then(|text| text.parse().ok());
        assert_eq!(sensor.measure.map(|one| one.value()), value, "{line}");
        let unit = sensor.measure.map(|one| match one.unit {
            Unit::Celsius => "degrees C",
            Unit::Rpm => "RPM",
            Unit::Percent => "percent",
            Unit::Watts => "Watts",
            Unit::Volts => "Volts",
        });
        assert!(has(&[unit.unwrap_or_default()]), "{line}");
    }
    sensors
}

/// Returns the `ipmi_sim` commands that add a sensor. With `formula`, the sensor gets a Full Sensor
/// Record (SDR), and `formula` is bytes 21 to 30 of that record. Without `formula`, it gets a
/// Compact Sensor Record.
fn sensor(number: u8, name: &str, sensor_type: u8, formula: Option<[u8; 10]>) -> String {
    let reading_type = if formula.is_some() { 0x01 } else { 0x6F };
    typed_sensor(number, name, [sensor_type, reading_type], formula)
}

fn typed_sensor(
    number: u8,
    name: &str,
    [sensor_type, reading_type]: [u8; 2],
    formula: Option<[u8; 10]>,
) -> String {
    let (layout, length) = if formula.is_some() { (1, 47) } else { (2, 31) };
    let mut record = vec![
        0,
        0,
        0x51,
        layout,
        0,
        0x20,
        0,
        number,
        7,
        1,
        0x7F,
        0x48,
        sensor_type,
        reading_type,
    ];
    record.resize(20, 0);
    record.extend(formula.unwrap_or([0xC0, 0, 0, 0, 0, 0, 0, 0, 0, 0]));
    record.resize(length, 0);
    record.push(0xC0 | u8::try_from(name.len()).expect("short"));
    record.extend(name.bytes());
    record[4] = u8::try_from(record.len() - 5).expect("short");
    let record: Vec<String> = record.iter().map(u8::to_string).collect();
    let events = " 111111111111111".repeat(4);
    format!(
        "main_sdr_add 0x20 {}\nsensor_add 0x20 0 {number} {sensor_type} {reading_type}\n\
         sensor_set_event_support 0x20 0 {number} enable scanning per-state{events}\n",
        record.join(" ")
    )
}

#[tokio::test]
#[ignore = "needs programs"]
async fn the_client_reads_from_ipmi_sim_what_ipmitool_reads() {
    let analog = [
        ("Plain", 1, [0x00, 1, 0, 0, 1, 0, 0, 0, 0, 0], 41),
        (
            "Two's complement",
            1,
            [0x80, 1, 0, 0, 1, 0, 0, 0, 0, 0],
            0xF6,
        ),
        (
            "One's complement",
            1,
            [0x40, 1, 0, 0, 1, 0, 0, 0, 0, 0],
            0xF6,
        ),
        (
            "Offset",
            1,
            [0x00, 1, 0, 0, 25, 0, 0x80, 0xC0, 0, 0xE1],
            205,
        ),
        ("Falling", 1, [0x00, 1, 0, 0, 0xFF, 0xC0, 100, 0, 0, 0], 30),
        ("Stopped", 4, [0x00, 18, 0, 0, 0x2C, 0x40, 0, 0, 0, 0], 3),
        ("Period", 4, [0x00, 18, 0, 7, 4, 0, 0, 0, 0, 0xA0], 50),
        ("Duty", 4, [0x01, 0, 0, 0, 0x88, 0x40, 0, 0, 0, 0xD0], 90),
        ("Drawn", 3, [0x00, 6, 0, 0, 14, 0, 0, 0, 0, 0], 225),
        ("Volts", 2, [0x00, 4, 0, 0, 1, 0, 0, 0, 0, 0], 12),
    ];
    let mut lines = Vec::new();
    for ((name, sensor_type, formula, raw), number) in analog.into_iter().zip(1..) {
        lines.push(sensor(number, name, sensor_type, Some(formula)));
        lines.push(format!(
            "sensor_set_threshold 0x20 0 {number} settable 111111 255 220 200 0 5 10\n"
        ));
        lines.push(format!("sensor_set_value 0x20 0 {number} {raw} 0\n"));
    }
    let discrete = [
        ("PSU 1", 8, 0),
        ("PSU 2", 8, 3),
        ("Bay 1", 13, 1),
        ("Bay 2", 13, 2),
        ("DIMM", 12, 1),
        ("CPU", 7, 0),
    ];
    for ((name, sensor_type, state), number) in discrete.into_iter().zip(20..) {
        lines.push(sensor(number, name, sensor_type, None));
        lines.push(format!("sensor_set_bit 0x20 0 {number} {state} 1 0\n"));
    }
    // Add a sensor data record (SDR), but not the sensor that it describes.
    lines.extend(
        sensor(40, "Empty", 13, None)
            .lines()
            .next()
            .map(|line| format!("{line}\n")),
    );
    let sim = Sim::with(&lines.concat()).await;
    let reader = IpmiTarget {
        username: "reader".into(),
        privilege: Privilege::User,
        ..IpmiTarget::clone(&sim.target())
    };
    let sensors = confirmed(reader).await;
    assert_eq!(sensors.len(), analog.len() + discrete.len(), "{sensors:#?}");
    for health in Health::ALL {
        assert!(
            sensors
                .iter()
                .any(|one| one.measure.is_some() && one.health == Some(health)),
            "{sensors:#?}"
        );
    }
}

#[tokio::test]
#[ignore = "needs programs"]
async fn discrete_states_have_the_meaning_that_ipmitool_gives_them() {
    use Health::{Critical, Ok as Fine, Warning};
    /// ipmitool's words for each state of a sensor, and the health in that state.
    type States<'a> = &'a [(&'a str, Health)];
    // Each row begins with the sensor type and the reading type.
    #[rustfmt::skip]
    let kinds: [([u8; 2], States<'_>); 7] = [
        ([0x0D, 0x04], &[("Predictive Failure Deasserted", Fine), ("Predictive Failure Asserted", Warning)]),
        ([0x01, 0x05], &[("Limit Not Exceeded", Fine), ("Limit Exceeded", Warning)]),
        ([0x15, 0x07], &[("to OK", Fine), ("to Non-critical from OK", Warning), ("to Critical from less", Critical),
            ("to Non-recoverable from less", Critical), ("to Non-critical from more", Warning), ("to Critical from Non-rec", Critical),
            ("to Non-recoverable", Critical), ("Monitor", Fine), ("Informational", Fine)]),
        ([0x04, 0x0B], &[("Fully Redundant", Fine), ("Redundancy Lost", Warning), ("Redundancy Degraded", Warning),
            ("Sufficient from Redundant", Warning), ("Sufficient from Insufficient", Warning), ("Insufficient Resources", Critical),
            ("Degraded from Fully", Warning), ("Degraded from Non", Warning)]),
        ([0x09, 0x6F], &[("Power off", Fine), ("Power cycle", Fine), ("240VA", Critical), ("Interlock", Warning), ("AC lost", Warning),
            ("control failure", Critical), ("Failure detected", Critical), ("Predictive failure", Warning)]),
        ([0x21, 0x6F], &[("Fault", Critical), ("Identify", Fine), ("Installed", Fine)]),
        ([0x29, 0x6F], &[("Low", Warning), ("Failed", Critical), ("Presence", Fine)]),
    ];
    let (mut lines, mut wanted) = (String::new(), Vec::new());
    for (types, states) in kinds {
        for (state, meaning) in states.iter().enumerate() {
            let number = u8::try_from(wanted.len() + 1).expect("few");
            lines += &typed_sensor(number, &format!("S{number}"), types, None);
            lines += &format!("sensor_set_bit 0x20 0 {number} {state} 1 0\n");
            wanted.push(meaning);
        }
    }
    let sim = Sim::with(&lines).await;
    let (client, target) = (client(), sim.target());
    let sensors = walk(async |call| client.call(&target, &call, BUDGET).await).await;
    let reader = IpmiTarget {
        username: "reader".into(),
        ..IpmiTarget::clone(&target)
    };
    let output = ipmitool(&reader, ["sdr", "elist"]).await;
    assert_eq!([sensors.len(), output.lines().count()], [wanted.len(); 2]);
    for ((sensor, line), (words, health)) in sensors.iter().zip(output.lines()).zip(wanted) {
        assert!(
            line.starts_with(&format!("{},", sensor.name)) && line.contains(words),
            "{line}"
        );
        assert_eq!(sensor.health, Some(*health), "{line}");
    }
}

#[tokio::test(flavor = "multi_thread")]
#[ignore = "needs programs"]
async fn each_part_of_a_simulated_machine_can_fail() {
    let ipmi_layout = Layout::Ports {
        address: Ipv4Addr::LOCALHOST.into(),
        first: 0,
    };
    let farm = Farm::start(FarmConfig {
        ipmi: 1,
        ipmi_layout,
        ..FarmConfig::default()
    })
    .await
    .expect("a farm");
    let address = farm.machine(0).and_then(|one| one.ipmi).expect("a BMC");
    let target = IpmiTarget {
        address: "127.0.0.1".into(),
        port: address.port(),
        username: "admin".into(),
        password: Secret::new("password".into()),
        privilege: Privilege::User,
        protocol: IpmiProtocol::V2_0,
        cipher_suite: None,
        kg: None,
        keep_boot: None,
        system_uuid: None,
        bridge: None,
    };
    for (part, name) in [
        (Part::Fan, "Fan 2"),
        (Part::Cooling, "CPU Temp"),
        (Part::PowerSupply, "PSU 1"),
        (Part::Disk, "Disk 1"),
        (Part::Memory, "DIMM 1"),
    ] {
        farm.inject(0, Fault::Broken { part }).expect("a fault");
        let sensors = confirmed(target.clone()).await;
        let bad = sensors.iter().filter(|one| one.health != Some(Health::Ok));
        assert_eq!(Vec::from_iter(bad.map(|one| &*one.name)), [name]);
    }
}

#[tokio::test]
#[ignore = "needs programs"]
async fn a_blade_has_its_own_sensors_and_log() {
    let parts = |name, number| {
        let event = format!("sel_add 0x20 2 0 0 0 0 0x20 0 4 8 {number} 0x6f 1 255 255\n");
        format!(
            "{}sel_enable 0x20 10 0x0a\n{event}{event}",
            sensor(number, name, 8, None)
        )
    };
    // Move the sensor from the BMC (0x20) to the blade's controller (0x82). The sensor data record
    // contains the controller's address too, but in decimal. So a second replacement changes 32
    // to 130.
    let of_blade = parts("Blade", 2)
        .replace("0x20", "0x82")
        .replace(" 32 0 2 ", " 130 0 2 ");
    let add = "mc_add 0x82 1 no-device-sdrs 1 9 8 0x9f 0x0002a2 0xf02\nmc_enable 0x82\n";
    let sim = Sim::with(&[add, &of_blade, &parts("Chassis", 1)].concat()).await;
    let (client, chassis) = (client(), sim.target());
    let blade = Arc::new(IpmiTarget {
        bridge: Some(Bridge {
            local: 0x20,
            transit: None,
            target: Hop {
                channel: 0,
                address: 0x82,
            },
        }),
        ..IpmiTarget::clone(&chassis)
    });
    let has = async |target: &Arc<IpmiTarget>, name: &str, events: &[Option<u8>]| {
        let call_bmc = async |call| client.call(target, &call, BUDGET).await;
        let sensors = walk(&call_bmc).await;
        assert_eq!(Vec::from_iter(sensors.iter().map(|one| &*one.name)), [name]);
        let log = crate::event_log::walk(LogSource::Start, &call_bmc).await;
        assert_eq!(
            Vec::from_iter(log.entries.iter().map(|one| one.sensor)),
            events
        );
    };
    tokio::join!(
        has(&blade, "Blade", &[Some(2); 2]),
        has(&chassis, "Chassis", &[Some(1); 2])
    );
    send(&client, &blade, BmcCommand::ClearLog)
        .await
        .expect("cleared");
    has(&blade, "Blade", &[]).await;
    has(&chassis, "Chassis", &[Some(1); 2]).await;
}
