//! Removes what `baton setup` has created on this host, except the backups.

use crate::files::report;
use crate::layout::Layout;
use crate::services;
use crate::site::Site;
use anyhow::{Context as _, ensure};
use baton_terminal::output;
use std::io::ErrorKind;

pub(super) async fn run(layout: &Layout, is_confirmed: bool) -> anyhow::Result<()> {
    Site::load(layout)?.context("`baton setup` has not set up this host")?;
    let cluster = layout.load()?.cluster;
    ensure!(
        !services::is_listening(cluster.listen),
        "the conductor is running. Run `baton cluster leave` first, or `systemctl stop baton` if the whole site ends"
    );
    // The settings go last, so that an interrupted run can be repeated.
    let all = [&layout.data, &layout.boot, &layout.etc];
    let [data, boot, etc] = all.map(|path| path.display());
    ensure!(
        is_confirmed,
        "this deletes the records and the audit log in {data}, all images in {boot}, and the keys in {etc}, \
         also that of the backups. To do so, add --yes"
    );
    services::disable_all(layout).await?;
    let elsewhere = all.into_iter().chain([&cluster.data_dir, &layout.backups]);
    let elsewhere: Vec<_> = elsewhere
        .filter_map(|path| path.canonicalize().ok())
        .collect();
    for path in all {
        match std::fs::remove_dir_all(path) {
            // A mount point stays.
            Err(error) if matches!(error.kind(), ErrorKind::NotFound | ErrorKind::ResourceBusy) => {
            }
            result => {
                result.with_context(|| format!("could not remove {}", path.display()))?;
                report("removed ", path);
            }
        }
    }
    for path in elsewhere.iter().filter(|path| path.exists()) {
        report("kept", path);
    }
    output::print("Now remove the package.");
    Ok(())
}
