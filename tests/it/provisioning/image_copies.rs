//! Tests that three conductors from `baton setup` have an image and the boot files before
//! `baton deploy` erases a machine.

#![expect(clippy::unwrap_used, reason = "helpers of tests")]

use crate::installation::setup::{Lab, serve};
use crate::support::{
    BATON, Running, Timers, eventually, get, outcome, start_conductors, succeeds,
};
use serde_json::Value;
use sha2::{Digest as _, Sha256};
use std::fs;
use std::io::{Read as _, Write as _};
use std::net::TcpStream;
use std::path::PathBuf;
use std::process::Command;

const KEY: &str =
    "ssh-ed25519 AAAAC3NzaC1lZDI1NTE5AAAAIH8fdzXMIXm2CKsgpwcdHQoxTj1TpmKBNI8yQYsmyQkE test";
const MACHINES: usize = 6;

/// Returns a disk whose copy needs several requests, and its SHA-256.
fn disk(version: u8) -> (Vec<u8>, String) {
    let blocks = (0..40_000_u32).flat_map(|block| Sha256::digest(block.to_le_bytes()));
    let mut disk = vec![0; 510];
    disk.extend([0x55, 0xaa, version].into_iter().chain(blocks));
    disk.resize(disk.len().next_multiple_of(512), 0);
    let digits = data_encoding::HEXLOWER.encode(&Sha256::digest(&disk));
    (disk, digits)
}

pub(crate) struct Site {
    pub(crate) conductors: Vec<Running>,
    _simulator: Option<Running>,
    pub(crate) lab: Lab,
    /// The first of the conductors' four ports. The simulator has the next two.
    pub(crate) port: u16,
}

impl Site {
    /// Starts `count` conductors, the first with these `options`, and enrolls the machines.
    pub(crate) fn start(count: u8, options: &str) -> Self {
        Self::with_steps_of(50, count, options)
    }

    fn with_steps_of(step_ms: u32, count: u8, options: &str) -> Self {
        let lab = Lab::empty(tempfile::tempdir().unwrap());
        let port = lab.port;
        let mut site = Self {
            conductors: Vec::new(),
            _simulator: None,
            lab,
            port,
        };
        for name in ["key.pub", "kernel", "ramdisk"] {
            fs::write(site.path(name), KEY).unwrap();
        }
        // The machines boot from the last conductor, which no test ends.
        let [files, control, redfish] = [3, 4, 5].map(|offset| port + offset);
        site._simulator = Some(site.spawn(&format!(
            "bmc-sim --rehearse machines.csv --ipmi 0 --redfish {MACHINES} --step-ms {step_ms} --control-port {control} \
             --personality generic,idrac,supermicro --redfish-port {redfish} --boot-script http://127.0.0.{count}:{files}/boot.ipxe"
        )));
        site.run(&format!(
            "setup --dir c1 --name c1 --address 127.0.0.1 --port {port} --kernel kernel --ramdisk ramdisk {options}"
        ));
        for host in 1..=count {
            if host > 1 {
                site.run(&format!("setup --dir c1 --invite c{host}=127.0.0.{host}"));
                site.run(&format!("setup --dir c{host} --join c{host}.invitation"));
            }
            let conductor = site.lab.start(&format!("c{host}"), &[]);
            site.conductors.push(conductor);
        }
        eventually("all conductors", || {
            let (_, status) = outcome(&mut site.baton("cluster status --config c1/baton.toml"));
            let are_up = status.matches("  up  ").count() == usize::from(count);
            (are_up && !status.contains("learner")).then_some(())
        });
        eventually("the simulator", || get(control, "/v1/counters"));
        site.run("enroll machines.csv --yes --config c1/baton.toml");
        site
    }

    pub(crate) fn path(&self, name: &str) -> PathBuf {
        self.lab.path(name)
    }

    pub(crate) fn baton(&self, line: &str) -> Command {
        self.lab.baton(line)
    }

    pub(crate) fn spawn(&self, line: &str) -> Running {
        Running(self.baton(line).spawn().unwrap())
    }

    pub(crate) fn run(&self, line: &str) -> String {
        succeeds(&mut self.baton(line))
    }

    fn deploy(&self, options: &str) -> Command {
        self.baton(&format!(
            "deploy * --ssh-key key.pub --config c1/baton.toml {options}"
        ))
    }

    /// Sends a request to the API of the last conductor.
    fn api(&self, path: &str, options: &str) -> Option<Value> {
        let password = self.lab.password("c1");
        let line = format!(
            "-sf -m 20 --noproxy * --cacert c1/ca.pem -u admin:{password} -H X-OpenStack-Ironic-API-Version:latest \
             https://127.0.0.{}:{}/v1/{path} {options}",
            self.conductors.len(),
            self.port
        );
        outcome(&mut self.lab.command("curl", &line)).1.parse().ok()
    }

    pub(crate) fn machines(&self, part: &str) -> Vec<Value> {
        let of = |number| get(self.port + 4, &format!("/v1/machines/{number}/{part}")).unwrap();
        (0..MACHINES).map(of).collect()
    }

    /// Waits until all nodes are active, and asserts that each agent has downloaded and written an
    /// image from a conductor.
    fn await_writes(&self) {
        for count in 1..=MACHINES {
            eventually("a further active node", || {
                let nodes = self.api("nodes?provision_state=active", "")?;
                (nodes["nodes"].as_array()?.len() >= count).then_some(())
            });
        }
        for disk in self.machines("disk") {
            assert_eq!(disk["writes"], 1, "{disk}");
        }
    }

    /// Like `await_writes`, and asserts that no conductor has converted another image than this.
    fn assert_installed(&self, sha256: &str) {
        self.await_writes();
        // A test may have ended the first one before its conversion.
        for host in 2.min(self.conductors.len())..=self.conductors.len() {
            let images = eventually("the conversion", || {
                Some(self.stored(host)).filter(|all| !all.is_empty())
            });
            let has_content =
                |path: &PathBuf| path.to_string_lossy().contains(&format!(".{sha256}."));
            assert!(images.iter().all(has_content), "{images:?}");
        }
    }

    /// Whatever the records say, each agent reports 16 GiB.
    fn record_memory(&self, mebibytes: u32) {
        self.run(&format!(
            "edit * --set properties/memory_mb:={mebibytes} --yes --config c1/baton.toml"
        ));
    }

    /// Saves `image` as the qcow2 file `latest.qcow2`, and returns that file's SHA-256.
    fn save_as_qcow2(&self, image: &[u8]) -> String {
        fs::write(self.path("latest.raw"), image).unwrap();
        let line = "convert -c -f raw -O qcow2 latest.raw latest.qcow2";
        succeeds(&mut self.lab.command("qemu-img", line));
        let file = fs::read(self.path("latest.qcow2")).unwrap();
        data_encoding::HEXLOWER.encode(&Sha256::digest(file))
    }

    /// Returns the disk images in the store of a conductor.
    fn stored(&self, host: usize) -> Vec<PathBuf> {
        let files = fs::read_dir(self.path(&format!("c{host}/data/images"))).unwrap();
        let paths = files.map(|file| file.unwrap().path());
        paths
            .filter(|path| path.extension() == Some("gz".as_ref()))
            .collect()
    }
}

#[test]
#[ignore = "needs programs"]
fn machines_get_the_verified_image_after_its_source_and_its_conductor_are_gone() {
    // A stage of less than a second can be missed.
    let mut site = Site::with_steps_of(1000, 3, "");
    // This node has a key of its own in the image stores.
    let owner = r#"-X PATCH --json [{"op":"add","path":"/owner","value":"p"}]"#;
    site.api("nodes/sim-00001", owner).unwrap();
    let (image, sha256) = disk(1);
    // The command does not wait for its conversion.
    site.record_memory(1024);
    let checksum = site.save_as_qcow2(&image);
    let url = serve(&site.path(""));
    let options = format!("--image {url}/latest.qcow2 --checksum {checksum} --detach --at-once 3");
    succeeds(&mut site.deploy(&options));
    site.conductors[0].0.kill().unwrap();
    site.save_as_qcow2(&disk(2).0);
    site.assert_installed(&sha256);
    let shown = eventually("the times", || {
        let (_, shown) = outcome(&mut site.baton("rollout show 1 --config c3/baton.toml"));
        shown.contains("SLOWEST").then_some(shown)
    });
    assert!(shown.contains("cleaning"), "{shown}");
}

#[test]
#[ignore = "needs programs"]
fn machines_with_enough_memory_get_the_qcow2_file_also_after_a_takeover() {
    let mut site = Site::with_steps_of(1000, 3, "");
    site.record_memory(16_384);
    let checksum = site.save_as_qcow2(&disk(1).0);
    let url = serve(&site.path(""));
    let options = format!("--image {url}/latest.qcow2 --checksum {checksum} --detach --at-once 3");
    succeeds(&mut site.deploy(&options));
    site.conductors[0].0.kill().unwrap();
    site.save_as_qcow2(&disk(2).0);
    site.await_writes();
    for host in 1..=3 {
        assert_eq!(site.stored(host), [] as [PathBuf; 0], "a conversion");
    }
}

#[test]
#[ignore = "needs programs"]
fn one_deployment_through_the_api_gives_all_conductors_the_image_and_they_share_its_wave() {
    let site = Site::start(3, "");
    for host in 1..=3 {
        // More than the buffers of a connection take.
        let ramdisk = fs::File::create(site.path(&format!("c{host}/images/agent.initramfs")));
        ramdisk.unwrap().set_len(24 << 20).unwrap();
    }
    site.record_memory(1024);
    let checksum = site.save_as_qcow2(&disk(1).0);
    let url = serve(&site.path(""));
    site.run("edit sim-00000 --set automated_clean:=false --yes --config c1/baton.toml");
    site.run("release sim-00000 --yes --config c1/baton.toml");
    let curl =
        |line: &str| succeeds(&mut site.lab.command("curl", &format!("-s --noproxy * {line}")));
    let (files, control) = (site.port + 3, site.port + 4);
    curl(&format!(
        r#"-X PUT --json {{"kind":"no-boot"}} http://127.0.0.1:{control}/v1/machines/0/faults"#
    ));
    let info = format!(r#"{{"image_source":"{url}/latest.qcow2","image_checksum":"{checksum}"}}"#);
    let patch =
        format!(r#"-X PATCH --json [{{"op":"add","path":"/instance_info","value":{info}}}]"#);
    eventually("the image", || site.api("nodes/sim-00000", &patch));
    let node = eventually("the boot", || {
        let deploy = r#"-X PUT --json {"target":"active"}"#;
        site.api("nodes/sim-00000/states/provision", deploy);
        let node = site.api("nodes/sim-00000", "")?;
        (node["provision_state"] == "wait call-back").then_some(node)
    });
    eventually("the copies", || {
        (1..=3)
            .all(|host| !site.stored(host).is_empty())
            .then_some(())
    });

    let owner: u8 = node["conductor"].as_str().unwrap()[1..].parse().unwrap();
    let other = format!("127.0.0.{}:{files}", owner % 3 + 1);
    let ports = site.api("nodes/sim-00000/ports", "").unwrap();
    let mac = ports["ports"][0]["address"].as_str().unwrap();
    let script = curl(&format!("http://{other}/machine.ipxe?mac={mac}"));
    let mut words = script.split_whitespace();
    let path = words.find(|word| word.ends_with("/ramdisk")).unwrap();
    let served_from = |query: &str| {
        let report = "-w %{http_code},%{size_download},%{remote_ip}";
        curl(&format!(
            "-L -o /dev/null {report} http://{other}/{path}{query}"
        ))
    };
    let whole_from = |host: u8| format!("200,{},127.0.0.{host}", 24 << 20);
    assert_eq!(served_from(""), whole_from(owner % 3 + 1));
    let _wave = [(); 8].map(|()| {
        let mut stream = TcpStream::connect(&other).unwrap();
        write!(stream, "GET /{path}?direct HTTP/1.1\r\nHost: a\r\n\r\n").unwrap();
        stream.read_exact(&mut [0; 16]).unwrap();
        stream
    });
    assert_eq!(served_from(""), whole_from(owner));
    assert_eq!(served_from("?direct"), whole_from(owner % 3 + 1));
    // The machine has the kernel of the first conductor, and this ramdisk is of another build.
    fs::write(site.path(&format!("c{owner}/images/agent.initramfs")), KEY).unwrap();
    assert_eq!(served_from(""), whole_from(owner % 3 + 1));
}

#[test]
#[ignore = "needs programs"]
fn a_download_ends_with_its_command_or_its_deployment() {
    let site = Site::start(1, "");
    let mirror = std::net::TcpListener::bind("127.0.0.1:0").unwrap();
    let url = format!("http://{}/disk.raw", mirror.local_addr().unwrap());
    let checksum = "0".repeat(64);
    let assert_ended_by = |end: &mut dyn FnMut()| {
        let mut download = mirror.accept().unwrap().0;
        write!(
            download,
            "HTTP/1.1 200 OK\r\nContent-Length: 9000000\r\n\r\n"
        )
        .unwrap();
        end();
        eventually("the end of the download", || download.write_all(&[0]).err());
    };
    let mut command = site.deploy(&format!("--image {url} --checksum {checksum}"));
    let mut command = Running(command.spawn().unwrap());
    assert_ended_by(&mut || command.0.kill().unwrap());

    site.run("edit sim-00000 --set automated_clean:=false --yes --config c1/baton.toml");
    site.run("release sim-00000 --yes --config c1/baton.toml");
    site.run(&format!(
        "edit sim-00000 --set instance_info/image_source={url} --set instance_info/image_checksum={checksum} --yes --config c1/baton.toml"
    ));
    let deploy = r#"-X PUT --json {"target":"active"}"#;
    site.api("nodes/sim-00000/states/provision", deploy);
    assert_ended_by(&mut || {
        site.run("power off sim-00000 --emergency --yes --config c1/baton.toml");
    });
}

#[test]
#[ignore = "needs programs"]
fn a_file_of_one_conductor_suffices_but_each_needs_the_boot_files() {
    let site = Site::start(3, "");
    let (image, sha256) = disk(1);
    fs::write(site.path("disk.raw"), image).unwrap();
    let refusal = |image: &str| {
        let (is_success, printed) = outcome(&mut site.deploy(&format!("--image {image}")));
        assert!(!is_success, "{printed}");
        printed
    };
    let printed = refusal("disk.raw");
    assert!(printed.contains("c1/images"), "{printed}");
    fs::rename(site.path("disk.raw"), site.path("c1/images/disk.raw")).unwrap();

    let ramdisk = site.path("c2/images/agent.initramfs");
    fs::remove_file(&ramdisk).unwrap();
    let printed = refusal("c1/images/disk.raw");
    assert!(
        printed.contains("conductor c2 cannot") && printed.contains("agent.initramfs"),
        "{printed}"
    );
    for activity in site.machines("activity") {
        assert!(!activity.to_string().contains("erase"), "{activity}");
    }
    fs::write(ramdisk, KEY).unwrap();

    succeeds(&mut site.deploy("--image c1/images/disk.raw"));
    site.assert_installed(&sha256);
}

#[test]
#[ignore = "needs programs"]
fn a_conductor_without_a_copy_gets_it_later_but_no_damaged_one() {
    let mut site = Site::start(3, "");
    let stop = |conductor: &mut Running| {
        conductor.0.kill().unwrap();
        conductor.0.wait().unwrap();
    };
    let (image, sha256) = disk(1);
    fs::write(site.path("c1/images/disk.raw"), image).unwrap();
    let options = format!("--image c1/images/disk.raw --checksum {sha256}");
    succeeds(&mut site.deploy(&format!("{options} --dry-run")));
    let [original, copy] = [1, 2].map(|host| site.stored(host).remove(0));
    stop(&mut site.conductors[1]);
    fs::remove_file(copy).unwrap();
    site.conductors[1] = site.lab.start("c2", &[]);
    let mut damaged = fs::read(&original).unwrap();
    damaged[100_000] ^= 1;
    fs::write(original, damaged).unwrap();
    eventually("a refused copy", || {
        let (_, printed) = outcome(&mut site.deploy(&format!("{options} --dry-run")));
        printed
            .contains("conductor c2 cannot get the image")
            .then_some(())
    });

    // Only c3 has an intact copy.
    let source = site.path("c1/images/disk.raw");
    let info = format!(
        r#"{{"image_source":"file://{}","image_checksum":"{sha256}"}}"#,
        source.display()
    );
    stop(&mut site.conductors[0]);
    for number in 0..MACHINES {
        let node = format!("nodes/sim-{number:05}");
        let patch =
            format!(r#"-X PATCH --json [{{"op":"add","path":"/instance_info","value":{info}}}]"#);
        eventually("an image", || site.api(&node, &patch));
    }
    for (verb, from, to) in [
        ("provide", "manageable", "available"),
        ("active", "available", "active"),
    ] {
        let request = format!(r#"-X PUT --json {{"target":"{verb}"}}"#);
        eventually(to, || {
            let nodes = site.api("nodes", "")?["nodes"].as_array()?.clone();
            for node in nodes.iter().filter(|node| node["provision_state"] == from) {
                site.api(
                    &format!("nodes/{}/states/provision", node["name"].as_str()?),
                    &request,
                );
            }
            nodes
                .iter()
                .all(|node| node["provision_state"] == to)
                .then_some(())
        });
    }
    site.assert_installed(&sha256);
}

#[test]
#[ignore = "needs programs"]
fn one_boot_serves_cleaning_and_deployment_with_media_from_the_network_of_the_bmcs() {
    let site = Site::start(1, "--virtual-media --bmc-address 127.0.0.9");
    let (image, sha256) = disk(1);
    fs::write(site.path("c1/images/disk.raw"), image).unwrap();
    succeeds(&mut site.deploy("--image c1/images/disk.raw"));
    site.assert_installed(&sha256);
    for activity in site.machines("activity") {
        let entries = activity["entries"].as_array().unwrap().iter();
        let boots = entries.filter(|entry| entry["device"] == "medium");
        assert_eq!(boots.count(), 1, "{activity}");
        assert!(activity.to_string().contains("erase_devices_metadata"));
    }
    let status = |path: &str| {
        let url = format!("http://127.0.0.9:{}/{path}", site.port + 3);
        let line = format!("-s --noproxy * -o /dev/null -w %{{http_code}} -d x {url}");
        succeeds(Command::new("curl").args(line.split(' ')))
    };
    // No agent is served there.
    assert_eq!(status("v1/continue_inspection"), "405");
    let config = site.run("config show c1/baton.toml");
    assert!(
        config.contains("external_http_url = \"http://127.0.0.9:"),
        "{config}"
    );
}

#[test]
#[ignore = "needs root"]
fn an_image_cache_that_hangs_is_named_and_stops_no_power_command() {
    let mut site = Site::start(1, "");
    site.conductors.clear();
    let mut unshare = site.lab.command("unshare", "--mount");
    unshare.args([BATON, "run", "--config", "c1/baton.toml"]);
    let conductor = start_conductors(&mut unshare, Timers::Tuned);
    let target = conductor.0.id().to_string();
    site.conductors.push(conductor);
    let status = || outcome(&mut site.baton("status --config c1/baton.toml")).1;
    eventually("the start", || site.api("nodes", ""));
    // A FUSE mount whose server never reads a request. It ends with that server.
    let script = "exec 3<>/dev/fuse && mount -i -t fuse -o fd=3,rootmode=40000,user_id=0,group_id=0 none $0 && exec sleep 180";
    let mut server = Command::new("nsenter");
    server.args(["--mount", "--target", &target, "sh", "-c", script]);
    let server = Running(server.arg(site.path("c1/data/images")).spawn().unwrap());
    let is_named = || status().contains("directory does not respond");
    eventually("the report", || is_named().then_some(()));

    fs::write(site.path("c1/images/disk.raw"), disk(1).0).unwrap();
    let preview = || {
        Running(
            site.deploy("--image c1/images/disk.raw --dry-run")
                .spawn()
                .unwrap(),
        )
    };
    let _previews = [(); 4].map(|()| preview());
    for state in ["on", "off", "on"] {
        site.run(&format!("power {state} sim-* --yes --config c1/baton.toml"));
        let machine = get(site.port + 4, "/v1/machines/0").unwrap();
        assert_eq!(machine["power"], state);
    }
    drop(server);
    eventually("the end of the report", || (!is_named()).then_some(()));
}
