//! `[deploy]`, `[agent]` and `[pxe]`: deployment, the deploy agent and network boot.

use crate::option::choice::choice;
use crate::option::kinds::{HostPattern, Proxy, ProxyUrl, Seconds, Subnet};
use crate::option::raw::Nothing;
use crate::option::section::section;
use std::collections::BTreeMap;
use std::net::SocketAddr;
use std::path::PathBuf;

choice! {
    /// When the logs of a deploy agent are collected.
    pub enum CollectLogs {
        /// After a step has failed.
        OnFailure = "on_failure",
        /// After every deployment.
        Always = "always",
        /// Not at all.
        Never = "never",
    }
}

choice! {
    /// From where a machine or its BMC downloads an image.
    pub enum DownloadSource {
        /// From a conductor.
        Local = "local",
        /// From the web server that the node names; other images from a conductor.
        Http = "http",
        /// Like `Http`, and a disk image of Glance from Swift.
        Swift = "swift",
    }
}

choice! {
    /// Where the logs of deploy agents are kept.
    pub enum LogsBackend {
        /// In a directory of the conductor.
        Local = "local",
        /// In the store of `[swift]`.
        Swift = "swift",
        /// In the bucket of `[s3]`.
        S3 = "s3",
    }
}

section! {
    /// Deployment and cleaning of machines, and the listener from which machines fetch boot files
    /// and images.
    pub struct DeploySection in "deploy";
    fixed because "the listener is opened when the conductor starts";

    /// Address and port on which machines and their BMCs fetch boot files and images, and to which
    /// the deploy agents send their lookups and heartbeats. It serves nothing else. Unset: this
    /// conductor cannot deploy, clean or service machines.
    listen: Option<SocketAddr> = Nothing, ours;
    /// Address and port that serve the same as `listen`, over TLS.
    tls_listen: Option<SocketAddr> = Nothing, ours;
    /// Address and port in a separate network of the BMCs. It serves the files of `listen`, and no
    /// agents. `external_http_url` must lead to it.
    bmc_listen: Option<SocketAddr> = Nothing, ours;
    /// Certificate chain of `tls_listen`, in PEM format. Unset: that of `[api]`.
    cert_file: Option<PathBuf> = Nothing, ours;
    /// Private key that goes with `cert_file`.
    key_file: Option<PathBuf> = Nothing, ours;
    /// URL under which machines and their BMCs reach `listen`. Unset: `http://` followed by the
    /// value of `listen`.
    http_url: Option<String> = Nothing;
    /// Replaces `http_url` for the ISO images and firmware that BMCs fetch. `external_http_url` in
    /// the `driver_info` of a node overrides it.
    external_http_url: Option<String> = Nothing;
    /// Replaces `http_url` for the lookups and heartbeats of agents that boot from an ISO image.
    /// If `external_http_url` is set too, these agents fetch images from there.
    external_callback_url: Option<String> = Nothing;
    /// The `dhcp-hostsdir` of a dnsmasq on this host. baton sets the tag `baton` there for the MAC
    /// addresses of all ports, and for all machines while it has to boot unknown ones. With a
    /// range from `baton setup`, a second tag gives each booting machine its own part of the range.
    dhcp_hosts_directory: Option<PathBuf> = Nothing, ours;
    /// From where a BMC fetches `boot_iso`, `deploy_iso` and `rescue_iso`. `local`: from a
    /// conductor. `http` or `swift`: from their own URLs, if these are on a web server. For
    /// `boot_iso`, the same key in the `instance_info` of a node overrides the option.
    ramdisk_image_download_source: DownloadSource = "http";
    /// The networks in which machines run the deploy agent. Only callers from these networks can
    /// get an agent's token or send inspection data. This applies both at `listen` and at the port
    /// of the API. Empty: callers from any network are accepted; but with Keystone or a user of a
    /// project, they are accepted only at `listen`.
    agent_networks: Vec<Subnet> = [], ours, live;
    /// Follow HTTP redirects from an image server to other hosts with private addresses. Only set
    /// this if you trust all servers that users take images from: a malicious server could make
    /// baton send requests to any address in your network.
    allow_private_redirects: bool = false, ours;
    /// HTTP proxy through which the conductor downloads from web servers and container registries:
    /// `http://host:port` or `http://user:password@host:port`. It is never used for BMCs, agents,
    /// object stores or OpenStack. Unset: no proxy, whatever the variable `http_proxy` says.
    download_proxy: Option<ProxyUrl> = Nothing, ours;
    /// Hosts from which the conductor downloads without `download_proxy`. A domain includes its
    /// subdomains. A network matches only URLs that have an IP address.
    download_no_proxy: Vec<HostPattern> = [], ours;
    /// Domains whose names `download_proxy` may resolve, or `*` for all. Whoever controls such a
    /// name can direct requests to any address that the proxy permits. baton resolves other names
    /// itself, and asks the proxy for a tunnel to the address that it has checked.
    download_proxy_trusted_domains: Vec<HostPattern> = [], ours;
    /// Keep config drives in an object store instead of in the node records: in S3 if `[s3]` is
    /// set, otherwise in Swift. Config drives of about 1 MiB and more need this option.
    configdrive_use_object_store: bool = false;
    /// Add a small archive to the site's ramdisk, with which `baton deploy --kexec` starts a system
    /// without a self-test. Experimental.
    kexec: bool = false, ours;
    /// Leave machines running with the deploy agent after cleaning and inspection, so that the next
    /// deployment need not boot the agent again.
    fast_track: bool = false, live;
    /// With `fast_track`, reboot the machine anyway if its agent has sent no heartbeat for this
    /// time, in seconds.
    fast_track_timeout: Seconds = 300, live, range(0, 300);
    /// Priority of the clean step that overwrites all disks. 0 disables it. Unset: the priority
    /// that the deploy agent gives it, which is 10.
    erase_devices_priority: Option<u32> = Nothing;
    /// Priority of the clean step that removes partition tables and file systems. 0 disables it.
    /// Unset: the priority that the deploy agent gives it, which is 99.
    erase_devices_metadata_priority: Option<u32> = Nothing;
    /// Use ATA Secure Erase on disks that support it, instead of overwriting them.
    enable_ata_secure_erase: bool = true;
    /// Use NVMe secure erase on disks that support it, instead of overwriting them.
    enable_nvme_secure_erase: bool = true;
    /// Overwrite a disk if its secure erase fails. Otherwise cleaning fails. Overwriting does not
    /// reach the spare blocks of an SSD.
    continue_if_disk_secure_erase_fails: bool = false;
    /// How many times a disk is overwritten with random data.
    shred_random_overwrite_iterations: u32 = 1;
    /// Overwrite a disk with zeros after the passes with random data.
    shred_final_overwrite_with_zeros: bool = true;
    /// Number of disks of a machine that are erased at the same time.
    disk_erasure_concurrency: u32 = 4, min(1);
    /// Skip read-only disks. Otherwise cleaning fails.
    erase_skip_read_only: bool = false;
}

impl DeploySection {
    /// The proxy for downloads, if one is set.
    #[must_use]
    pub fn proxy(&self) -> Option<Proxy> {
        Some(Proxy {
            url: self.download_proxy.clone()?,
            bypassed: self.download_no_proxy.clone(),
            trusted: self.download_proxy_trusted_domains.clone(),
        })
    }
}

section! {
    /// The deploy agent (ironic-python-agent), which works inside the machines.
    pub struct AgentSection in "agent";
    fixed because "the client of the agents is created when the conductor starts";

    /// Refuse agents that do not use TLS.
    require_tls: bool = true, live;
    /// File with the certificates of the authorities that agents trust when they call baton over
    /// HTTPS. baton puts it into the ISO images that it builds.
    api_ca_file: Option<PathBuf> = Nothing;
    /// Timeout of one request to an agent.
    command_timeout: Seconds = 60, range(1, 3600);
    /// How many times a request is sent if the agent cannot be reached.
    max_command_attempts: u32 = 3, range(1, 100);
    /// From where machines download images. `local`: from a conductor, which checks and converts
    /// them. `http`: an image with a URL from its web server; this is the default in Ironic.
    /// `swift`: like `http`, and an image of Glance from Swift. The key of this name in a node's
    /// `instance_info` or `driver_info` overrides the option.
    image_download_source: DownloadSource = "local";
    /// Accept MD5 checksums of images.
    allow_md5_checksum: bool = true;
    /// Let the agent install GRUB: for partition images, and on the disks of a software RAID that
    /// boots in BIOS mode. The agent then runs programs from the image as root. Without this
    /// option, such deployments fail.
    enable_bios_bootloader_install: bool = false, live;
    /// When to collect the logs of the deploy agent.
    deploy_logs_collect: CollectLogs = "on_failure";
    /// Directory for the logs of deploy agents. baton keeps the newest 1,000 files.
    deploy_logs_local_path: PathBuf = "/var/log/ironic/deploy";
    /// Where to keep the logs of deploy agents. If the upload to an object store fails, the logs go
    /// to `deploy_logs_local_path`.
    deploy_logs_storage_backend: LogsBackend = "local";
    /// Container in Swift, or folder in the S3 bucket, for the logs of deploy agents.
    deploy_logs_swift_container: String = "ironic_deploy_logs_container";
    /// Days after which Swift deletes the logs of deploy agents; 0 for never. In S3, a lifecycle
    /// rule of the bucket has to delete them.
    deploy_logs_swift_days_to_expire: u32 = 30, range(0, 36_500);
}

section! {
    /// Discovery of machines that are not enrolled as nodes yet.
    pub struct AutoDiscoverySection in "auto_discovery";
    fixed because "what machines boot is decided when the conductor starts";

    /// Let machines that are not enrolled boot the deploy agent over iPXE, and create a node in the
    /// state `enroll` for each. Anyone who can reach `deploy.listen` or the API can then create
    /// nodes.
    enabled: bool = false;
    /// Hardware type of discovered nodes, for example `redfish`. Required if `enabled` is set.
    driver: Option<String> = Nothing;
}

section! {
    /// Boot of the ramdisk, and the store for images.
    pub struct PxeSection in "pxe";
    fixed because "the image store is opened when the conductor starts";

    /// Kernel parameters for the ramdisk, over the network and with virtual media.
    /// `kernel_append_params` in the `driver_info` of a node overrides them.
    kernel_append_params: String = "nofb vga=normal";
    /// Address of the TFTP server from which machines load iPXE. Neutron's DHCP announces this
    /// address to the machines. Unset: the host in `deploy.http_url`.
    tftp_server: Option<String> = Nothing;
    /// Boot file on `tftp_server` for machines that boot in BIOS mode.
    ipxe_bootfile_name: String = "undionly.kpxe";
    /// Boot file on `tftp_server` for machines that boot in UEFI mode.
    uefi_ipxe_bootfile_name: String = "snponly.efi";
    /// Boot files by the `cpu_arch` in the properties of a node, such as `aarch64`. An entry
    /// replaces both other boot files.
    ipxe_bootfile_name_by_arch: BTreeMap<String, String> = Nothing;
    /// Directory on the conductor that contains the boot files for UEFI. The conductor
    /// serves them to machines with the boot interface `http-ipxe`.
    ipxe_directory: PathBuf = "/usr/lib/ipxe";
    /// Directory for images, kernels and ramdisks. Unset: `images` in `cluster.data_dir`.
    instance_master_path: Option<PathBuf> = Nothing;
    /// Maximum size of the directory `instance_master_path` in MiB, without the files that are
    /// being written or converted. baton leaves 2 GiB of the disk free in any case.
    image_cache_size: u64 = 20_480, min(100);
    /// How long an unused file is kept in `instance_master_path`, in minutes.
    image_cache_ttl: u64 = 10_080, min(1);
}
