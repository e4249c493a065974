//! The `ComputerSystem` resource of a simulated Redfish service: power state, boot override, ETags,
//! and the reset action.

use super::boot::Boot;
use super::message::{RedfishResponse, Request, only_get};
use super::raid::Raid;
use super::resource::chassis;
use super::{Caller, ROOT, RedfishService, parts};
use crate::core::Core;
use crate::fault::{FaultKind, Part};
use crate::firmware::Component;
use crate::journal::Outcome;
use crate::sensors::health_of;
use baton_model::env::Mono;
use baton_model::machine::{PowerAction, PowerReading};
use hyper::Method;
use serde_json::{Value, json};
use std::fmt::Write as _;
use std::sync::LazyLock;
use uuid::Uuid;

/// The JSON key of the boot override in a `PATCH` body, with its quotes.
const BOOT: &[u8] = b"\"Boot\"";

impl RedfishService {
    /// Handles the system resource or, if `is_settings` is true, the resource with the system's
    /// settings for the next boot.
    pub(super) fn system(
        &mut self,
        core: &mut Core,
        now: Mono,
        request: &Request<'_>,
        is_settings: bool,
    ) -> RedfishResponse {
        match *request.method {
            Method::GET | Method::HEAD if is_settings => self.show_settings(core, now, request),
            Method::GET | Method::HEAD => self.show_system(core, now, request),
            Method::PATCH => {
                let etag = self.etag(core, now);
                if let Some(wanted) = request.if_match
                    && wanted != "*"
                    && !wanted.is_empty()
                    && wanted != etag
                {
                    return RedfishResponse::outdated();
                }
                let settings = core.personality.quirks.boot_settings;
                if let Some(settings) = settings
                    && !is_settings
                    && request.body.windows(BOOT.len()).any(|part| part == BOOT)
                {
                    return RedfishResponse::vendor(settings.refusal);
                }
                match self.boot.patched(request.body, &core.personality.quirks) {
                    Ok(_) if core.faults.has(FaultKind::IgnoresBootDevice) => {
                        RedfishResponse::empty(204)
                    }
                    Ok(boot) => {
                        self.boot = boot;
                        self.first_device.is_virtual &= self.boot.target == "None";
                        self.boot_version = self.boot_version.wrapping_add(1);
                        RedfishResponse::empty(204).with_etag(self.etag(core, now))
                    }
                    Err(response) => *response,
                }
            }
            _ => RedfishResponse::method_not_allowed("GET, HEAD, PATCH"),
        }
    }

    /// Handles the chassis resource; `PATCH` turns its indicator LED on or off.
    pub(super) fn chassis(
        &mut self,
        core: &mut Core,
        now: Mono,
        request: &Request<'_>,
    ) -> RedfishResponse {
        if request.method == Method::PATCH {
            let body = request.json();
            return match body.get("LocationIndicatorActive").and_then(Value::as_bool) {
                Some(lit) => {
                    self.chassis_lit = lit;
                    RedfishResponse::empty(204)
                }
                None => RedfishResponse::missing_property("LocationIndicatorActive"),
            };
        }
        let power = if core.machine.is_button_held(now) {
            PowerReading::On
        } else {
            core.shown(now)
        };
        only_get(request, || {
            chassis(core, request.prefix, power, self.chassis_lit)
        })
    }

    /// Handles the SecureBoot resource (DSP2046); `PATCH` enables or disables secure boot.
    pub(super) fn secure_boot(&mut self, core: &Core, request: &Request<'_>) -> RedfishResponse {
        let etag = format!("\"{}\"", u8::from(self.secure_boot));
        match *request.method {
            Method::GET | Method::HEAD => {
                let p = core.personality;
                let body = json!({
                    "@odata.type": "#SecureBoot.v1_1_0.SecureBoot",
                    "@odata.id": format!("{}{ROOT}/Systems/{}/SecureBoot", request.prefix, p.system),
                    "Id": "SecureBoot", "Name": "UEFI Secure Boot",
                    "SecureBootEnable": self.secure_boot,
                    "SecureBootCurrentBoot": if self.secure_boot { "Enabled" } else { "Disabled" },
                    "SecureBootMode": if self.has_no_keys { "SetupMode" } else { "UserMode" },
                    "Actions": {"#SecureBoot.ResetKeys": {
                        "target": format!("{}{ROOT}/Systems/{}/SecureBoot/Actions/SecureBoot.ResetKeys", request.prefix, p.system),
                    }},
                });
                RedfishResponse::json(&body).with_etag(etag)
            }
            Method::PATCH
                if request
                    .if_match
                    .is_some_and(|wanted| wanted != "*" && wanted != etag) =>
            {
                RedfishResponse::outdated()
            }
            Method::PATCH => {
                let body = request.json();
                match body.get("SecureBootEnable").and_then(Value::as_bool) {
                    Some(on) => {
                        self.secure_boot = on;
                        RedfishResponse::empty(204)
                    }
                    None => RedfishResponse::missing_property("SecureBootEnable"),
                }
            }
            _ => RedfishResponse::method_not_allowed("GET, HEAD, PATCH"),
        }
    }

    /// Returns the system's ETag, which changes with the reported power state and the boot
    /// override.
    fn etag(&self, core: &mut Core, now: Mono) -> String {
        let power = core.shown(now);
        let weak = if core.personality.etag_weak { "W/" } else { "" };
        let number = match power {
            PowerReading::On => 1,
            PowerReading::Off => 2,
            PowerReading::PoweringOn => 3,
            PowerReading::PoweringOff => 4,
            PowerReading::Unknown => 5,
            PowerReading::Paused => 6,
        };
        format!("{weak}\"{:x}-{number}\"", self.boot_version)
    }

    fn show_settings(&self, core: &mut Core, now: Mono, request: &Request<'_>) -> RedfishResponse {
        let personality = core.personality;
        let id = personality
            .quirks
            .boot_settings
            .map_or("", |settings| settings.id);
        let boot = &self.boot;
        let body = json!({
            "@odata.type": "#ComputerSystem.v1_13_0.ComputerSystem",
            "@odata.id": format!("{}{ROOT}/Systems/{}/{id}", request.prefix, personality.system),
            "Id": id, "Name": "Settings of the next start",
            "Boot": {
                "BootSourceOverrideTarget": boot.target, "BootSourceOverrideEnabled": boot.enabled,
                "BootSourceOverrideMode": boot.mode,
                "BootSourceOverrideTarget@Redfish.AllowableValues": personality.quirks.boot_targets,
            },
        });
        RedfishResponse::json(&body).with_etag(self.etag(core, now))
    }

    fn show_system(&self, core: &mut Core, now: Mono, request: &Request<'_>) -> RedfishResponse {
        let etag = self.etag(core, now);
        let mut power = core.reported(now);
        if core.machine.is_button_held(now) {
            power = PowerReading::Off;
        }
        if request.if_none_match == Some(etag.as_str()) {
            return RedfishResponse::empty(304).with_etag(etag);
        }
        let mut out = String::with_capacity(SYSTEM_BYTES);
        let written = write_system(&mut out, core, request.prefix, power, &self.boot, &etag);
        debug_assert!(written.is_ok(), "writing to a String cannot fail");
        let mut body = out.into_bytes();
        if core.faults.has(FaultKind::NoSerial) {
            let serial = serial(core.number).into_bytes();
            let at = body.windows(serial.len()).position(|part| part == serial);
            if let Some(bytes) = at.and_then(|at| body.get_mut(at..at + serial.len())) {
                bytes.fill(0xff);
            }
        }
        RedfishResponse::ok(body).with_etag(etag)
    }
}

/// Returns the `SerialNumber` of machine `number`.
fn serial(number: u32) -> String {
    format!("SIM{number:07}")
}

/// Initial capacity of the buffer for a system's JSON. The capacity is a little more than the
/// longest such JSON without `FURTHER_PROPERTIES`.
const SYSTEM_BYTES: usize = 2560;

/// With these, a system has 8 KB. Recorded ones of Dell, HPE and Lenovo have 6.6 to 10.2 KB.
static FURTHER_PROPERTIES: LazyLock<String> = LazyLock::new(|| {
    let property = |number| format!(r#","VendorProperty{number:03}":"NotApplicable""#);
    (0..180).map(property).collect()
});

/// Writes the system's JSON without serde, because this body is requested thousands of times a
/// second. The values come from the simulator and need no JSON escaping.
fn write_system(
    out: &mut String,
    core: &Core,
    prefix: &str,
    power: PowerReading,
    boot: &Boot,
    etag: &str,
) -> std::fmt::Result {
    let p = core.personality;
    let number = core.number;
    let path = format_args!("{prefix}{ROOT}/Systems/{}", p.system);
    let state = match power {
        PowerReading::On => "\"On\"",
        PowerReading::Off => "\"Off\"",
        PowerReading::PoweringOn => "\"PoweringOn\"",
        PowerReading::PoweringOff => "\"PoweringOff\"",
        PowerReading::Paused => "\"Paused\"",
        PowerReading::Unknown => "null",
    };
    out.push_str(r##"{"@odata.type":"#ComputerSystem.v1_13_0.ComputerSystem","@odata.id":""##);
    write!(out, "{path}\",\"@odata.etag\":\"")?;
    for c in etag.chars() {
        if c == '"' {
            out.push('\\');
        }
        out.push(c);
    }
    write!(
        out,
        r#"","Id":"{}","Name":"System","SystemType":"Physical","Manufacturer":"{}","Model":"{}","#,
        p.system, p.vendor, p.model
    )?;
    write!(
        out,
        r#""SerialNumber":"{}","SKU":"TAG{number:04}","UUID":"{}","HostName":"sim-{number:05}","PowerState":{state},"#,
        serial(number),
        Uuid::from_bytes(core.guid())
    )?;
    let health = core.summarized_fault().map_or("OK", |_| "Critical");
    write!(
        out,
        r#""Status":{{"State":"Enabled","Health":"{health}","HealthRollup":"{health}"}},"#
    )?;
    write!(
        out,
        r#""MemorySummary":{{"TotalSystemMemoryGiB":64,"Status":{{"HealthRollup":"{}"}}}},"#,
        health_of(core, Part::Memory).as_str()
    )?;
    let settings = p.quirks.boot_settings;
    write!(out, r#""Boot":{{"BootSourceOverrideMode":"{}""#, boot.mode)?;
    if settings.is_none_or(|settings| settings.in_system) {
        write!(
            out,
            r#","BootSourceOverrideTarget":"{}","BootSourceOverrideEnabled":"{}","BootSourceOverrideTarget@Redfish.AllowableValues":["#,
            boot.target, boot.enabled
        )?;
        write_list(out, p.quirks.boot_targets);
        out.push(']');
    }
    if settings.is_none() && p.quirks.boot_targets.contains(&"UefiHttp") {
        write!(out, r#","HttpBootUri":{}"#, json!(boot.http_uri))?;
    }
    out.push('}');
    if let Some(settings) = settings {
        write!(
            out,
            r##","@Redfish.Settings":{{"@odata.type":"#Settings.v1_3_0.Settings","SettingsObject":{{"@odata.id":"{path}/{}"}}}}"##,
            settings.id
        )?;
    }
    write!(
        out,
        r#","SecureBoot":{{"@odata.id":"{path}/SecureBoot"}},"Bios":{{"@odata.id":"{path}/Bios"}},"BiosVersion":"{}""#,
        core.version(Component::Bios)
    )?;
    for place in parts::COLLECTIONS {
        write!(out, r#","{place}":{{"@odata.id":"{path}/{place}"}}"#)?;
    }
    if !p.logs_at_manager() {
        write!(
            out,
            r#","LogServices":{{"@odata.id":"{path}/LogServices"}}"#
        )?;
    }
    if let Some(state) = Raid::discovery(core) {
        write!(
            out,
            r#","Oem":{{"Hpe":{{"DeviceDiscoveryComplete":{{"DeviceDiscovery":"{state}"}}}}}}"#
        )?;
    }
    write!(out, r#","IndicatorLED":"{}""#, boot.led)?;
    out.push_str(r#","ProcessorSummary":{"Count":2}"#);
    if core.faults.has(FaultKind::LargeResources) {
        out.push_str(&FURTHER_PROPERTIES);
    }
    out.push_str(r##","Actions":{"#ComputerSystem.Reset":{"##);
    write!(
        out,
        r#""target":"{path}/Actions/ComputerSystem.Reset","ResetType@Redfish.AllowableValues":["#
    )?;
    write_list(out, p.resets);
    out.push_str(r#"]}},"Links":{"#);
    if core.faults.has(FaultKind::ForeignDisks) {
        write!(
            out,
            r#""Oem":{{"Dell":{{"DellRaidService":{{"@odata.id":"{path}/Storage/2/Service"}}}}}},"#
        )?;
    }
    write!(
        out,
        r#""Chassis":[{{"@odata.id":"{prefix}{ROOT}/Chassis/{}"}}],"{}":[{{"@odata.id":"{prefix}{ROOT}/Managers/{}"}}]}}}}"#,
        p.chassis, p.quirks.managers, p.manager
    )
}

fn write_list(out: &mut String, list: &[&str]) {
    for (i, item) in list.iter().enumerate() {
        if i > 0 {
            out.push(',');
        }
        out.push('"');
        out.push_str(item);
        out.push('"');
    }
}

// --- Reset ---------------------------------------------------------------------------------------

/// Handles `ComputerSystem.Reset`. `is_known` returns whether the BMC supports a `ResetType`.
pub(super) fn reset(
    core: &mut Core,
    now: Mono,
    request: &Request<'_>,
    caller: Caller,
    is_known: impl Fn(&str) -> bool,
) -> RedfishResponse {
    if request.method != Method::POST {
        return RedfishResponse::method_not_allowed("POST");
    }
    let body = request.json();
    let Some(wanted) = body.get("ResetType").and_then(Value::as_str) else {
        return RedfishResponse::bad_request(
            "ActionParameterMissing",
            "The action ComputerSystem.Reset requires the parameter ResetType to be present in the request body.",
        );
    };
    let action = match (is_known(wanted), wanted) {
        (true, "On" | "ForceOn") => PowerAction::On,
        (true, "ForceOff") => PowerAction::Off,
        (true, "GracefulShutdown") => PowerAction::SoftOff,
        (true, "ForceRestart") => PowerAction::Reset,
        (true, "GracefulRestart") => PowerAction::SoftReset,
        (true, "PowerCycle") => PowerAction::Cycle,
        (true, "Nmi") => PowerAction::Nmi,
        (true, "PushPowerButton") if core.machine.is_on(now) => PowerAction::SoftOff,
        (true, "PushPowerButton") => PowerAction::On,
        _unknown => {
            return RedfishResponse::bad_request(
                "ActionParameterNotSupported",
                &format!("The parameter ResetType with the value {wanted} is not supported."),
            );
        }
    };
    match core.command(now, action, caller.into()) {
        Outcome::Started | Outcome::Ignored => RedfishResponse::empty(204),
        Outcome::AlreadyThere => core
            .personality
            .already
            .map_or_else(|| RedfishResponse::empty(204), RedfishResponse::vendor),
        Outcome::NeedsPower => RedfishResponse::vendor(core.personality.needs_power),
        Outcome::Busy => RedfishResponse::vendor(core.personality.busy),
        Outcome::Refused => RedfishResponse::bad_request(
            "ActionNotSupported",
            "The operating system does not take part in a graceful shutdown.",
        ),
    }
}
