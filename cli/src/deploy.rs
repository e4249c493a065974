//! `baton deploy`: asks the user for confirmation, and has a conductor take the selected machines
//! to `active`.

use super::args::names;
use super::screen::confirm;
use super::{AdminClient, ClientError, with_query};
use baton_admin_types as wire;
use baton_model::text::without_byte_order_mark;
use clap_complete::engine::ArgValueCompleter;
use std::fs::File;
use std::io::Read as _;
use std::path::{Path, PathBuf};

const PATH: &str = "/admin/v1/bulk/deploy";

/// Maximum size of a file with SSH keys: 40 RSA keys of 4096 bits, and half of what the admin
/// endpoint accepts.
const KEY_FILE_BYTES_MAX: usize = 32 << 10;

/// The arguments of `baton deploy`.
#[derive(Debug, clap::Args)]
#[group(skip)]
pub struct DeployArgs {
    /// Node names or patterns, such as `rack1-*` or `node[01-40]`, and filters, such as `rack=r12`.
    #[arg(required = true, value_name = "SELECTOR", add = ArgValueCompleter::new(names))]
    select: Vec<String>,
    /// The image of a whole disk: raw or qcow2, optionally compressed.
    #[arg(long, value_name = "URL")]
    image: String,
    /// The checksum of the image, or the URL of a file that has it. Default: from a checksum file
    /// beside the image, such as `SHA256SUMS`.
    #[arg(long, value_name = "SUM_OR_URL")]
    checksum: Option<String>,
    /// A file with public keys, for the default user of the image. Can be repeated.
    #[arg(long, value_name = "FILE", required = true)]
    ssh_key: Vec<PathBuf>,
    /// What configures the image at its first boot. Default: `ignition` if the name of the file is
    /// that of CoreOS or Flatcar, and `cloud-init` otherwise.
    #[arg(long, value_name = "PROGRAM", value_parser = ["cloud-init", "ignition"])]
    first_boot: Option<String>,
    /// Also erase and deploy the machines that have an instance.
    #[arg(long)]
    overwrite: bool,
    /// Check the image, the keys and the nodes, and change nothing.
    #[arg(long)]
    dry_run: bool,
    /// Skip the confirmation prompt. There is no prompt if standard input is not a terminal.
    #[arg(long, short)]
    yes: bool,
    /// Maximum number of machines in progress.
    #[arg(long, value_name = "N", default_value_t = 50)]
    at_once: usize,
    /// Number of failures to tolerate. After one more, no further machine is started.
    #[arg(
        long,
        value_name = "N",
        default_value_t = 5,
        default_value_if("canary", "true", "0")
    )]
    failures: usize,
    /// Hand the deployment to the cluster as a rollout, and return when the image is verified.
    /// `baton rollout` follows, pauses and cancels it.
    #[arg(long)]
    detach: bool,
    /// Begin with one machine of each model, and tolerate no failure unless `--failures` is given.
    #[arg(long, requires = "detach")]
    canary: bool,
}

/// Returns the text of a file with public keys. A private key does not leave this process.
fn read_keys(path: &Path) -> Result<String, ClientError> {
    let (name, mut bytes) = (path.display(), Vec::new());
    let limit = KEY_FILE_BYTES_MAX as u64 + 1;
    let read = File::open(path).and_then(|file| file.take(limit).read_to_end(&mut bytes));
    read.map_err(ClientError::because(format!("could not read {name}")))?;
    if bytes.len() > KEY_FILE_BYTES_MAX {
        let kib = KEY_FILE_BYTES_MAX >> 10;
        let text = format!("{name} has more than {kib} KiB, which is too much for SSH keys");
        return Err(ClientError::new(text));
    }
    let text = without_byte_order_mark(&bytes).unwrap_or_default();
    let text = String::from_utf8_lossy(&text).into_owned();
    if text.contains("PRIVATE KEY") || text.contains("PuTTY-User-Key-File") {
        let text = format!("{name} is a private key; give the public one, usually {name}.pub");
        return Err(ClientError::new(text));
    }
    Ok(text)
}

/// Returns the confirmation prompt for the machines of a preview.
fn question(preview: &wire::BulkPreview, overwrite: bool) -> String {
    let selected = preview.matching;
    let mut text = format!("Selected machines: {selected}.");
    if preview.powered_on > 0 {
        text += &format!(" Running: {}.", preview.powered_on);
    }
    match (preview.active, overwrite) {
        (0, _) => text + " Erase all their disks and deploy?",
        (active, true) => format!("{text} Erase all their disks, DESTROYING {active} instances?"),
        (active, false) if active == selected => {
            text + " All have an instance, which is not overwritten. Continue?"
        }
        (active, false) => format!(
            "{text} With an instance, which is not overwritten: {active}. Erase all disks of the others and deploy?"
        ),
    }
}

impl AdminClient {
    pub(super) async fn deploy(
        &self,
        args: DeployArgs,
        print: &dyn Fn(&str),
        warn: &dyn Fn(&str),
    ) -> Result<(), ClientError> {
        let keys = args.ssh_key.iter().map(|path| read_keys(path));
        let keys = keys.collect::<Result<Vec<_>, _>>()?;
        if Path::new(&args.image).is_file() {
            return Err(ClientError::new(
                "--image is a local file. Put it on a web server, or into /var/lib/ironic on each \
                 conductor and write file:///var/lib/ironic/NAME",
            ));
        }
        let select = args.select.join(" ");
        if select.trim().is_empty() {
            let text = "the selector is empty; `*` selects all nodes";
            return Err(ClientError::new(text));
        }
        let query = wire::SelectQuery {
            select: select.clone(),
            limit: Some(0),
        };
        let preview: wire::BulkPreview = self.fetch(&with_query(PATH, &query)).await?;
        if let Some(warning) = &preview.warning {
            warn(warning);
        }
        if preview.matching == 0 {
            return Err(ClientError::new(format!("no node matches `{select}`")));
        }
        if args.detach && preview.as_of.is_none() {
            let text = "--detach needs feature level 4: upgrade all conductors first";
            return Err(ClientError::new(text));
        }
        if !args.yes && !args.dry_run && !confirm(&question(&preview, args.overwrite)) {
            return Err(ClientError::new("nothing was changed"));
        }
        let body = wire::BulkRequest {
            digest: Some(preview.digest),
            as_of: preview.as_of,
            at_once: args.at_once,
            failures: args.failures,
            deploy: Some(wire::DeployRequest {
                image: args.image,
                checksum: args.checksum,
                ssh_keys: keys,
                first_boot: args.first_boot.map(|name| match name.as_str() {
                    "ignition" => wire::FirstBoot::Ignition,
                    _ => wire::FirstBoot::CloudInit,
                }),
                overwrite: args.overwrite,
                dry_run: args.dry_run,
                detach: args.detach,
                canary: args.canary,
            }),
            ..wire::BulkRequest::new(select)
        };
        print("downloading and verifying the image");
        let result = self.run_bulk(PATH, &body, print).await;
        if args.dry_run {
            print("nothing was changed");
        } else if result.is_err() && !args.overwrite {
            print("The same command continues, and leaves finished machines alone.");
        }
        result
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn the_question_says_what_is_lost() {
        let of = |matching, active| wire::BulkPreview {
            matching,
            active,
            powered_on: active,
            ..Default::default()
        };
        let (preview, all) = (of(3, 2), of(1, 1));
        assert!(!question(&all, false).contains("Erase"));
        assert!(question(&preview, true).ends_with("DESTROYING 2 instances?"));
        assert!(
            question(&preview, false)
                .contains("Running: 2. With an instance, which is not overwritten: 2.")
        );
    }

    #[test]
    fn a_private_or_huge_key_file_is_refused_without_its_content() {
        let folder = tempfile::tempdir().unwrap();
        let read = |content: &[u8]| {
            let path = folder.path().join("key");
            std::fs::write(&path, content).unwrap();
            read_keys(&path).map_err(|error| error.to_string())
        };
        let error = read(b"-----BEGIN OPENSSH PRIVATE KEY-----\nc2VjcmV0\n").unwrap_err();
        assert!(error.ends_with("key.pub") && !error.contains("c2VjcmV0"));
        assert!(read(&[b'a'; 40_000]).unwrap_err().contains("32 KiB"));
        assert_eq!(read(b"\xff\xfes\0s\0h\0").unwrap(), "ssh");
    }
}
