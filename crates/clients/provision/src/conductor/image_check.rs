//! Checks an image that is not assigned to a node yet, and has the conductors of the machines get
//! it and their boot files. After that, a deployment needs neither the source nor this conductor.

use super::file_requests::failure;
use super::{Deployments, Inner};
use crate::boot::BootImage;
use crate::image::{Image, ImageError, Images};
use baton_model::authority::authors;
use baton_model::causes::with_causes;
use baton_model::ids::{ConductorId, NodeId};
use baton_model::image_facts::ImageFacts;
use baton_model::json::Json;
use baton_model::node::ramdisk::BootMethod;
use baton_model::node::record::NodeRecord;
use baton_model::ownership::others;
use baton_model::port::BoxFuture;
use baton_model::port::provision::{CheckedImage, FileRequest, FileResponse, ImageCheck, Targets};
use baton_model::rollout::Unbootable;
use std::collections::{BTreeMap, BTreeSet};
use std::path::Path;
use std::sync::Arc;
use std::time::Duration;

/// Maximum number of different tenancies, and of different boot files, that are checked for one
/// deployment. Each can take a download. Conductors fetch the rest when a machine needs it.
const GROUPS_MAX: usize = 32;

/// How often the client gets the progress. Work that is shorter shows none.
const PROGRESS_INTERVAL: Duration = Duration::from_secs(1);

/// Nodes that need the same files.
struct Group {
    first: Arc<NodeRecord>,
    nodes: BTreeSet<NodeId>,
    /// All that can manage one of the nodes, now or after a takeover.
    conductors: BTreeSet<ConductorId>,
}

impl ImageCheck for Deployments {
    fn check(
        &self,
        node: NodeRecord,
        targets: Targets,
    ) -> BoxFuture<'_, Result<CheckedImage, String>> {
        Box::pin(self.0.check_image(Box::new(node), targets))
    }
}

fn describe(error: ImageError) -> String {
    match error {
        ImageError::File { .. } => {
            format!("{error}. Put the image there on the conductor that takes the command")
        }
        _ => with_causes(&error),
    }
}

fn set_checksum(node: &mut NodeRecord, digits: Option<&str>) {
    let mut info = node.instance_info.summary_map();
    info.insert("image_checksum".to_owned(), digits.into());
    node.instance_info = Json::from_map(&info).into();
}

impl Inner {
    async fn check_image(
        self: &Arc<Self>,
        mut node: Box<NodeRecord>,
        targets: Targets,
    ) -> Result<CheckedImage, String> {
        let Targets {
            nodes,
            author,
            is_dry_run,
            on_progress,
        } = targets;
        let images = &self.images.observed(PROGRESS_INTERVAL, on_progress);
        let checksum = Box::pin(images.checksum_of(&node)).await;
        let mut digits = checksum.map_err(describe)?.map(|checksum| checksum.digits);
        set_checksum(&mut node, digits.as_deref());
        let image = self.served_image(images, &node).await?;
        let facts = match &image {
            Some(image) => images.facts(image).await.map_err(describe)?,
            None => ImageFacts::default(),
        };
        let converts = image.as_ref().is_some_and(|image| {
            nodes
                .iter()
                .any(|node| self.converts_in_advance(image, node))
        });
        if let Some(image) = image.clone().filter(|_| converts) {
            // It begins here, before another conductor has the original and could claim it.
            self.complete_later(image, true, BTreeSet::new());
        }
        let checked = |digits, (unbootable, doubtful)| CheckedImage {
            digits,
            facts,
            unbootable,
            doubtful,
        };
        let nodes: Arc<[_]> = nodes.into();
        let without_files = self.check_boot_files(&nodes).await?;
        let tenancy = |_: &Self, node: &NodeRecord| Some((node.owner.clone(), node.lessee.clone()));
        let groups = self.groups(&nodes, tenancy).await?;
        if let Some(path) = self.images.path_of(&node) {
            // Only the API decides whether a project may name a file of a conductor.
            if author.is_some() {
                return Ok(checked(digits, without_files));
            }
            if let (None, Some(image)) = (&digits, image) {
                // Without a checksum in the records, a rebuild takes a newer version of the file.
                if self.have_same_file(images, image, &path, &groups).await? {
                    return Ok(checked(digits, without_files));
                }
                digits = Some(images.sha256_of(path).await.map_err(describe)?);
                set_checksum(&mut node, digits.as_deref());
            }
        }
        for Group {
            first, conductors, ..
        } in groups
        {
            // Each tenancy has a key of its own in the store, and has to get the image from its
            // source. For Glance and registries, the rights of a node decide when it is deployed.
            if digits.is_some() {
                (node.owner, node.lessee) = (first.owner.clone(), first.lessee.clone());
                authors::attribute_all(&mut node, author.as_deref());
            }
            let Some(image) = self.served_image(images, &node).await? else {
                continue;
            };
            if image.is_original() && !(converts && is_dry_run) {
                if converts {
                    self.complete_later(image.clone(), true, BTreeSet::new());
                }
                // This fails if a conductor has little room, or if the conversion was quicker.
                if self
                    .distribute(images, &image, converts, &conductors)
                    .await
                    .is_ok()
                {
                    continue;
                }
            }
            let image = Box::pin(images.complete(image)).await.map_err(describe)?;
            self.distribute(images, &image, false, &conductors).await?;
        }
        Ok(checked(digits, without_files))
    }

    /// Verifies the image of a node, unless its machine downloads it without a conductor.
    async fn served_image(
        &self,
        images: &Images,
        node: &NodeRecord,
    ) -> Result<Option<Image>, String> {
        if Box::pin(self.direct.find(node))
            .await
            .map_err(describe)?
            .is_some()
        {
            return Ok(None);
        }
        let image = Box::pin(images.verify(node)).await;
        image.map(Some).map_err(describe)
    }

    /// Whether the other conductors of these groups have `image` at `path` too.
    async fn have_same_file(
        self: &Arc<Self>,
        images: &Images,
        image: Image,
        path: &Path,
        groups: &[Group],
    ) -> Result<bool, String> {
        let me = images.peers.get().map(|peers| peers.me);
        let all = groups.iter().flat_map(|group| group.conductors.clone());
        let others = all.filter(|one| Some(*one) != me).collect();
        let import = FileRequest::Import(format!("file://{}", path.display()).into());
        let found = self.request_all(&others, &import).await;
        if found.is_empty() || failure(&found, "import it").is_some() {
            return Ok(found.is_empty());
        }
        let image = Box::pin(images.complete(image)).await.map_err(describe)?;
        let same = FileResponse::Sha256(image.sha256().into());
        Ok(found.iter().all(|(_, response)| *response == same))
    }

    /// Fails if a conductor lacks boot files that another has, or if no machine could boot. Files
    /// that only some machines need, and that no conductor has, fail only the machines of the
    /// first list. The machines of the second list can get their files from another PXE server.
    async fn check_boot_files(
        self: &Arc<Self>,
        nodes: &Arc<[Arc<NodeRecord>]>,
    ) -> Result<(Unbootable, Unbootable), String> {
        let files = |this: &Self, node: &NodeRecord| {
            let is_network = BootMethod::of(node)? == BootMethod::Network;
            // The groups that need a conductor come first, because their number is limited.
            let has_alternative = !this.boots_own_files(node);
            match this.records.options.ramdisks.of(node).ok()? {
                BootImage::Kernel {
                    kernel,
                    ramdisk,
                    cpu_arch,
                    ..
                } => Some((has_alternative, kernel, ramdisk, cpu_arch, is_network)),
                // A BMC can fetch it without a conductor.
                BootImage::Iso(_) => None,
            }
        };
        let mut can_any_boot = !nodes.iter().all(|node| self.boots_own_files(node));
        let (mut unbootable, mut doubtful) = (Unbootable::new(), Unbootable::new());
        for group in self.groups(nodes, files).await? {
            let request = FileRequest::PrepareBoot(group.first.id);
            let responses = self.request_all(&group.conductors, &request).await;
            match failure(&responses, "provide the deploy agent") {
                Some(text) if !self.boots_own_files(&group.first) => {
                    doubtful.push((text, group.nodes));
                }
                Some(text) if responses.iter().any(|(_, one)| *one == FileResponse::Done) => {
                    return Err(text);
                }
                Some(text) => unbootable.push((text, group.nodes)),
                None => can_any_boot = true,
            }
        }
        match unbootable.last() {
            Some((text, _)) if !can_any_boot => Err(text.clone()),
            _ => Ok((unbootable, doubtful)),
        }
    }

    /// Groups the nodes that have a `key` by it. That takes a second for 100,000 nodes.
    async fn groups<K: Ord + 'static>(
        self: &Arc<Self>,
        nodes: &Arc<[Arc<NodeRecord>]>,
        key: fn(&Self, &NodeRecord) -> Option<K>,
    ) -> Result<Vec<Group>, String> {
        let (this, nodes) = (Arc::clone(self), Arc::clone(nodes));
        let group = move || {
            let (state, mut groups) = (this.records.state.copy(), BTreeMap::new());
            for node in nodes.iter() {
                if let Some(key) = key(&this, node) {
                    let group = groups.entry(key).or_insert_with(|| Group {
                        first: Arc::clone(node),
                        nodes: BTreeSet::new(),
                        conductors: BTreeSet::new(),
                    });
                    // No conductor has the id 0.
                    let all = others(state.conductors(), node, ConductorId(0));
                    group.conductors.extend(all);
                    group.nodes.insert(node.id);
                }
            }
            groups.into_values().take(GROUPS_MAX).collect()
        };
        let groups = tokio::task::spawn_blocking(group).await;
        groups.map_err(|error| format!("Internal error: {error}"))
    }
}
