//! The files and the iPXE script of a live instance, which has the deploy interface `ramdisk`.
//! `append` is the configured `kernel_append_params`.

use super::ramdisks::cpu_arch;
use crate::boot::{BootFile, BootImage, BootPreparer, Parameters, iso_script};
use crate::serve::Attempt;
use crate::web::{Web, WebAddress};
use baton_model::node::live::{Served, Source};
use baton_model::node::ramdisk::instance_boots_from_network;
use baton_model::node::record::NodeRecord;
use serde_json::Value;

fn image(node: &NodeRecord, source: &Source) -> Result<BootImage, String> {
    let parse = |key: &str, text: &str| {
        BootFile::parse(text).map_err(|reason| format!("instance_info/{key}: {reason}"))
    };
    Ok(match source {
        Source::Image(id) => return Err(format!("the files of the image {id} are not known")),
        Source::Iso(iso) => BootImage::Iso(parse("boot_iso", iso)?),
        Source::Kernel(kernel, ramdisk) => BootImage::Kernel {
            has_addition: false,
            kernel: parse("kernel", kernel)?,
            ramdisk: parse("ramdisk", ramdisk)?,
            cpu_arch: cpu_arch(node),
        },
    })
}

/// Returns the kernel command line. As in Ironic, `kernel_append_params` counts only for iPXE.
fn command_line(node: &NodeRecord, append: &str) -> String {
    let (instance, driver) = (node.instance_info.summary_map(), node.driver_info.to_map());
    let mut words = vec!["root=/dev/ram0 text".to_owned()];
    if instance_boots_from_network(node) {
        let given = [&instance, &driver].map(|info| info.get("kernel_append_params"));
        let given = given.into_iter().flatten().find_map(Value::as_str);
        words.push(given.unwrap_or("%default%").replace("%default%", append));
    }
    let own = instance.get("ramdisk_kernel_arguments");
    words.extend(own.and_then(Value::as_str).map(str::to_owned));
    words.join(" ")
}

/// Describes the files of an instance.
pub(super) fn attempt(node: &NodeRecord, served: Served, append: &str) -> Result<Attempt, String> {
    image(node, &served.source).map(|image| Attempt {
        node: node.id,
        name: node.name.clone(),
        key: served.token.into(),
        agent_key: None,
        image,
        parameters: Parameters {
            append: command_line(node, append).into(),
            ..Parameters::default()
        },
        config_drive: None,
    })
}

/// Returns the iPXE script; `None` unless the instance is live and boots from the network.
pub(super) fn script(node: &NodeRecord, append: &str) -> Option<Result<String, String>> {
    instance_boots_from_network(node).then_some(())?;
    let Some(served) = Served::of(node) else {
        return Source::of(node)?
            .direct_url()
            .map(|url| Ok(iso_script(url)));
    };
    Some(attempt(node, served, append).and_then(|attempt| {
        let folder = format!("{}/{}", attempt.node, attempt.key);
        BootPreparer::script(&folder, &attempt.image, &attempt.parameters)
            .map_err(|error| error.to_string())
    }))
}

/// Checks that the ISO image exists which the machine or its BMC fetches without a conductor.
pub(super) async fn check_direct(web: &Web, source: &Source) -> Result<(), String> {
    let address = WebAddress::parse(source.direct_url().unwrap_or_default())
        .map_err(|reason| format!("instance_info/boot_iso: {reason}"))?;
    let download = web.get(&address, false).await;
    download.map(drop).map_err(|error| error.to_string())
}
