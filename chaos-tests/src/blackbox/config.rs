//! Generates the conductors' configuration files for a round (one test of a new cluster under
//! injected faults).

use super::Plan;
use super::nemesis::hangs_directories;
use super::network::{FILES_PORT, HUB, address};
use super::services::COMPUTE_PORT;
use std::fmt::Write as _;
use std::path::Path;

/// Seconds between two power syncs of a machine: short, so that power sync is active throughout a
/// round.
pub(super) const SYNC_S: u64 = 5;

/// The timeout for the deploy agent's callback, in seconds. baton tries two boots and allows half
/// of this time for each. A boot takes only a second. The timeout matters if the conductor dies
/// during a boot, because the node then waits until the time is up.
const CALLBACK_S: u64 = 40;

/// Returns the directory in which file calls can hang; see `faults.c`.
fn mount(number: usize, plan: &Plan) -> String {
    format!("{}/c{number}/mount", plan.dir.display())
}

/// Returns the configuration that provisioning needs, in three parts: options in `[DEFAULT]`,
/// options in `[conductor]`, and further sections.
fn for_flows(number: usize, plan: &Plan) -> [String; 3] {
    let own = mount(number, plan);
    let listen = format!("[deploy]\nlisten = \"{}:{FILES_PORT}\"\n", address(number));
    // Outside the member's small data disk, because the image store requires 2 GiB of free space.
    let images = format!("[pxe]\ninstance_master_path = \"{own}/images\"\n");
    if plan.flow_machines == 0 {
        let sections = hangs_directories(plan).then(|| listen + &images);
        return [String::new(), String::new(), sections.unwrap_or_default()];
    }
    let files = plan.files();
    let files = files.display();
    let interfaces = "enabled_firmware_interfaces = [\"no-firmware\", \"redfish\"]\n\
         enabled_inspect_interfaces = [\"no-inspect\", \"redfish\", \"agent\"]\n\
         enabled_rescue_interfaces = [\"no-rescue\", \"agent\"]\n\
         enabled_network_interfaces = [\"noop\", \"neutron\"]\ndefault_network_interface = \"noop\"\n";
    let timeouts = [
        "deploy_callback",
        "clean_callback",
        "rescue_callback",
        "service_callback",
        "inspect_wait",
    ];
    let timeouts = timeouts
        .map(|name| format!("{name}_timeout = {CALLBACK_S}\n"))
        .concat();
    let conductor = format!(
        "{timeouts}file_url_allowed_paths = [\"{files}\"]\nbootloader = \"{files}/bootloader\"\n\
         deploy_kernel = \"file://{files}/kernel\"\ndeploy_ramdisk = \"file://{files}/ramdisk\"\n"
    );
    // `min_command_interval` is 0: with the usual 5 s between two IPMI commands, one deployment
    // would take most of a round.
    let sections = format!(
        "{listen}fast_track = {}\n\
         [agent]\nrequire_tls = false\ndeploy_logs_local_path = \"{own}/agent-logs\"\n\
         {images}\
         [ipmi]\nmin_command_interval = 0\n\
         [neutron]\nprovisioning_network = \"provisioning\"\ncleaning_network = \"cleaning\"\n\
         allow_disabling_power_off = true\n",
        plan.fast_track,
    );
    [interfaces.to_owned(), conductor, sections]
}

/// Returns the configuration file of member `number`.
pub(super) fn text(number: usize, plan: &Plan, data: &Path, certificates: &Path) -> String {
    let (mut peers, mut join) = (String::new(), String::new());
    for peer in 1..=plan.members {
        let at = address(peer);
        // Writing to a string cannot fail.
        let _infallible = write!(peers, "\"{peer}@{at}:6387\", ");
        let _infallible = write!(join, "\"{at}:6387\", ");
    }
    let [interfaces, conductor, sections] = for_flows(number, plan);
    let snapshots = if plan.default_snapshots {
        ""
    } else {
        "snapshot_logs = 200\nsnapshot_logs_kept = 50\n"
    };
    let own = mount(number, plan);
    // Other rounds also run versions that lack the option.
    let backups =
        hangs_directories(plan).then(|| format!("backup_directory = \"{own}/backups\"\n"));
    let backups = backups.unwrap_or_default();
    let tls = certificates.display();
    format!(
        "[DEFAULT]\nhost = \"c{number}\"\n\
         enabled_hardware_types = [\"ipmi\", \"redfish\", \"fake-hardware\"]\n{interfaces}\
         [conductor]\nsync_power_state_interval = {SYNC_S}\nautomated_clean = false\nrack = \"rack-{number}\"\n\
         {conductor}{sections}\
         [cluster]\nconductor_id = {number}\ndata_dir = \"{data}\"\nlisten = \"{listen}:6387\"\n\
         peers = [{peers}]\njoin = [{join}]\n{snapshots}{backups}\
         ca_file = \"{tls}/ca.pem\"\ncert_file = \"{tls}/c{number}.pem\"\nkey_file = \"{tls}/c{number}.key\"\n\
         [admin]\ntoken = \"{token}\"\n\
         [nova]\nauth_type = \"password\"\nauth_url = \"http://{HUB}:{COMPUTE_PORT}/identity\"\nusername = \"baton\"\n\
         password = \"password\"\nproject_name = \"service\"\ntimeout = 2\n\
         [log]\nlevel = \"info\"\naudit_file = \"{own}/audit.log\"\n",
        data = data.display(),
        listen = address(number),
        token = super::http::TOKEN,
    )
}
