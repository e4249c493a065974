//! The traits for the parts of a deployment that do not involve the BMC.

use super::BoxFuture;
use super::peer::PeerCallError;
use crate::ids::{ConductorId, NodeId};
use crate::image_facts::ImageFacts;
use crate::level::Since;
use crate::machine::{CallResponse, ProvisionCall, ProvisionError};
use crate::node::record::NodeRecord;
use crate::rollout::Unbootable;
use crate::timeline::{Entry, EntryKind, Item};
use serde::{Deserialize, Serialize};
use serde_json::Value;
use std::sync::{Arc, Weak};
use std::time::Duration;

/// Access to deploy agents, networks, volumes, images and firmware files.
pub trait Provisioner: Send + Sync {
    /// Starts an operation or returns its progress; see [`ProvisionCall`]. `node` provides the
    /// agent's address and the data that the operation needs.
    fn call(
        &self,
        node: Arc<NodeRecord>,
        call: ProvisionCall,
    ) -> BoxFuture<'static, Result<CallResponse, ProvisionError>>;
}

/// Checks disk images before a machine is erased for them.
pub trait ImageCheck: Send + Sync {
    /// Downloads and verifies the image in the `instance_info` of `node`, which need not be stored.
    /// Without `image_checksum`, it looks for a checksum file beside the image. Then it makes sure
    /// that each conductor that can manage one of the `targets` has the image and the boot files.
    /// The error is a message for the user.
    fn check(
        &self,
        node: NodeRecord,
        targets: Targets,
    ) -> BoxFuture<'_, Result<CheckedImage, String>>;
}

/// The machines that are to get an image.
pub struct Targets {
    /// Their records.
    pub nodes: Vec<Arc<NodeRecord>>,
    /// The project that will write the image into these records; `None` for an operator.
    pub author: Option<Box<str>>,
    /// Whether no machine waits, so that the check also waits for the conversion of the image.
    pub is_dry_run: bool,
    /// Gets the progress about once a second.
    pub on_progress: OnProgress,
}

/// A callback for the progress of the work on an image. It must not block.
pub type OnProgress = Arc<dyn Fn(Preparation) + Send + Sync>;

/// How far the work on an image has come.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub struct Preparation {
    /// What is being done.
    pub stage: PreparationStage,
    /// The bytes of this stage that are done.
    pub bytes: u64,
    /// The bytes of the whole stage, if they are known.
    pub length: Option<u64>,
}

impl Preparation {
    /// Returns the entry for the node's timeline.
    #[must_use]
    pub fn entry(self) -> Entry {
        let (item, is_complete) = (Item::Image, false);
        let length = self.length.map(|length| format!(" of {}", length >> 20));
        let (stage, done) = (self.stage.as_str(), self.bytes >> 20);
        let details = format!("{stage}, {done}{} MiB", length.unwrap_or_default());
        let kind = EntryKind::Fetched { item, is_complete };
        Entry::new(kind, "preparing the image", details)
    }
}

/// A part of the work on an image.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum PreparationStage {
    /// Another conductor works on the same image.
    Waiting,
    /// The file is read from its source, and its checksum is calculated.
    Downloading,
    /// The clusters of a qcow2 image are read, to find a damaged one.
    Checking,
    /// The file for the agents is made.
    Converting,
    /// The file goes from one conductor to others.
    Copying,
}

impl PreparationStage {
    /// Returns the name in messages and in the admin API.
    #[must_use]
    pub const fn as_str(self) -> &'static str {
        match self {
            Self::Waiting => "waiting",
            Self::Downloading => "downloading",
            Self::Checking => "checking",
            Self::Converting => "converting",
            Self::Copying => "copying",
        }
    }
}

/// The result of [`ImageCheck::check`].
#[derive(Clone, Debug, Default, PartialEq, Eq)]
pub struct CheckedImage {
    /// The digits of the checksum, if the image needs one.
    pub digits: Option<Box<str>>,
    /// What the image contains.
    pub facts: ImageFacts,
    /// The nodes whose boot files no conductor has.
    pub unbootable: Unbootable,
    /// The same for nodes that can still boot from a PXE server of the site.
    pub doubtful: Unbootable,
}

/// A request of another conductor about the files of deployments.
#[derive(Clone, Debug, PartialEq, Eq, PartialOrd, Ord, Serialize, Deserialize)]
pub enum FileRequest {
    /// Asks for the name of the file with this key in the image store. [`FileResponse::Pending`]
    /// means that the receiver is making the file.
    Name(Box<str>),
    /// Asks for the next bytes of a file in the image store.
    Read {
        /// The key of the file.
        key: Box<str>,
        /// The position of the first byte.
        offset: u64,
    },
    /// Has the receiver copy a file into its image store.
    Copy {
        /// The key of the file.
        key: Box<str>,
        /// A conductor that has it.
        from: ConductorId,
    },
    /// Has the receiver import the image with this `file://` URL, and asks for its SHA-256.
    Import(Box<str>),
    /// Has the receiver fetch the kernel and the ramdisk of this node.
    PrepareBoot(NodeId),
    /// Asks for the URL at which the receiver serves machines.
    #[serde(serialize_with = "Since::<7>::unit_variant")]
    FilesUrl,
    /// Like `Name`, for the first of several files. Only a download from `source` is pending.
    #[serde(serialize_with = "Since::<8>::variant")]
    Find(Box<WantedFile>),
    /// Has the receiver copy a qcow2 file, reserve room for its conversion, and get that too.
    #[serde(serialize_with = "Since::<8>::variant")]
    CopyOriginal(Box<OriginalFile>),
    /// Like `FilesUrl`, if the receiver gives this node the ramdisk with this fingerprint.
    #[serde(serialize_with = "Since::<8>::variant")]
    RamdiskUrl((NodeId, Box<str>)),
}

/// The file of [`FileRequest::Find`].
#[derive(Clone, Debug, PartialEq, Eq, PartialOrd, Ord, Serialize, Deserialize)]
pub struct WantedFile {
    /// The keys that it can have. The work on it is known by the first one.
    pub keys: Vec<Box<str>>,
    /// The server from which the sender would download it, if any.
    pub source: Box<str>,
}

/// The file of [`FileRequest::CopyOriginal`].
#[derive(Clone, Debug, PartialEq, Eq, PartialOrd, Ord, Serialize, Deserialize)]
pub struct OriginalFile {
    /// Its key.
    pub key: Box<str>,
    /// The key of its conversion.
    pub ready_key: Box<str>,
    /// A conductor that has it.
    pub from: ConductorId,
}

/// The response to a [`FileRequest`].
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub enum FileResponse {
    /// The receiver has done it.
    Done,
    /// The receiver continues for as long as the request is repeated.
    Pending,
    /// The receiver deploys no machines.
    NotDeploying,
    /// The receiver cannot do it, for this reason.
    Failed(Box<str>),
    /// To [`FileRequest::Name`].
    Name(Box<str>),
    /// To [`FileRequest::Read`]. Empty at the end of the file.
    Bytes(Vec<u8>),
    /// To [`FileRequest::Import`].
    Sha256(Box<str>),
    /// To [`FileRequest::FilesUrl`].
    #[serde(serialize_with = "Since::<7>::variant")]
    FilesUrl(Box<str>),
}

/// Sends requests about files to other conductors. Implemented by `baton-cluster`.
pub trait FilePeers: Send + Sync {
    /// Sends a request, and waits at most `timeout` for the response.
    fn request_file(
        &self,
        to: ConductorId,
        request: FileRequest,
        timeout: Duration,
    ) -> BoxFuture<'_, Result<FileResponse, PeerCallError>>;

    /// Sets the handler for incoming requests; only the first call has an effect.
    fn set_file_handler(&self, handler: Weak<dyn FileHandler>);
}

/// Handles the requests of [`FilePeers`].
pub trait FileHandler: Send + Sync {
    /// Responds within a few seconds.
    fn handle(self: Arc<Self>, request: FileRequest) -> BoxFuture<'static, FileResponse>;
}

/// Validates and stores the config drives of users.
pub trait Drives: Send + Sync {
    /// Checks that a user's config drive is usable. The error is a message for the user. Ends
    /// within a second.
    fn check(&self, drive: Value) -> BoxFuture<'static, Result<(), Box<str>>>;

    /// Returns the value to store in the record of `node` for a config drive that has passed
    /// `check`: the drive itself, or its address in an object store. After an error, a retry can
    /// succeed. Ends within a minute.
    fn keep(&self, node: Arc<NodeRecord>, drive: Value) -> BoxFuture<'_, Result<Value, Box<str>>>;
}
