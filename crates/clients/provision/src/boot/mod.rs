//! Boot files of the deploy agent and of live instances, served as a virtual CD (a "medium") or
//! over iPXE.
//!
//! Each version of a kernel or ramdisk is downloaded once per conductor into the store, the
//! conductor's file cache on disk, regardless of how many machines boot it. A medium refers to the
//! stored files and does not copy them.

mod addition;
mod fat;
#[cfg(feature = "fuzz")]
pub mod fuzz;
mod ipxe;
mod loaders;
mod medium;
mod parameters;

pub use loaders::Loaders;
pub use parameters::Parameters;

pub(crate) use ipxe::{
    FIRST as FIRST_SCRIPT, NOTHING as NOTHING_TO_BOOT, iso_script, volume_script,
};

use crate::background;
use crate::flight::Flights;
use crate::image::{Images, local, sha256_of};
use crate::iso::{Content, Extents};
use crate::signing::sha256_hex;
use crate::store::{Coding, Label, Store, Stored};
use crate::web::{Download, Web, WebAddress, WebError, refetch};
use baton_model::ids::glance_id;
use baton_model::node::ramdisk::BootMethod;
use baton_model::port::BoxFuture;
use baton_model::url::strip_scheme;
use loaders::Esp;
use std::io::{self, BufReader, Read};
use std::path::{Path, PathBuf};
use std::sync::Arc;
use uuid::Uuid;

/// Maximum size of a kernel or ramdisk. Ramdisks have 70 to 600 MiB, and a machine needs twice a
/// ramdisk's size in memory.
pub const FILE_BYTES_MAX: u64 = 2 << 30;
/// Maximum size of an ISO image: twice that of the largest installation DVDs of Linux
/// distributions.
const ISO_BYTES_MAX: u64 = 24 << 30;
/// Size of the copy buffer.
const BUFFER_BYTES: usize = 256 << 10;

/// The magic numbers of kernels (Linux, `Documentation/arch/{x86/boot,arm64/booting}.rst`).
const KERNELS: [(&str, usize, &[u8]); 2] =
    [("x86_64", 0x202, b"HdrS"), ("aarch64", 0x38, b"ARM\x64")];

/// A kernel, ramdisk or ISO image, as a node or the configuration names it.
#[derive(Clone, Debug, PartialEq, Eq, PartialOrd, Ord)]
pub enum BootFile {
    /// On a web server.
    Web(WebAddress),
    /// On this conductor.
    File(PathBuf),
    /// In Glance, under this id.
    Glance(Uuid),
}

/// What a machine boots.
#[derive(Clone, Debug, PartialEq, Eq)]
pub enum BootImage {
    /// An ISO image that is served unchanged.
    Iso(BootFile),
    /// A kernel with its ramdisk.
    Kernel {
        /// The kernel.
        kernel: BootFile,
        /// The ramdisk.
        ramdisk: BootFile,
        /// `cpu_arch` of the node, which selects the boot loader of a medium.
        cpu_arch: Option<Box<str>>,
        /// Whether the ramdisk gets the addition for kexec.
        has_addition: bool,
    },
}

/// A failure to prepare boot files.
#[derive(Clone, Debug, PartialEq, Eq, thiserror::Error)]
pub enum BootError {
    /// A kernel or ramdisk cannot be fetched.
    #[error(transparent)]
    Web(#[from] WebError),
    /// A kernel or ramdisk cannot be read or stored on this conductor.
    #[error("{file}: {reason}")]
    File {
        /// The name of the file, as the user wrote it.
        file: Box<str>,
        /// The cause of the failure.
        reason: Box<str>,
    },
    /// The machine cannot run the kernel.
    #[error(
        "the kernel is for {kernel}, and the machine is {machine}; see `baton setup --architecture` or `deploy_kernel_by_arch`"
    )]
    Architecture {
        /// That of the kernel.
        kernel: &'static str,
        /// That of the last inspection.
        machine: Box<str>,
    },
    /// The medium cannot be made.
    #[error("could not make the boot medium: {0}")]
    Medium(Box<str>),
}

impl BootError {
    fn file(file: impl ToString, reason: impl ToString) -> Self {
        let (file, reason) = (file.to_string().into(), reason.to_string().into());
        Self::File { file, reason }
    }
}

impl BootFile {
    /// Parses the location of a file. The caller is expected to prefix the error message with the
    /// name of the configuration option or `driver_info` key.
    ///
    /// # Errors
    /// `text` is neither an `http`, `https` or `file` URL nor the ID of an image.
    pub fn parse(text: &str) -> Result<Self, &'static str> {
        if let Some(id) = glance_id(text.trim()) {
            return Ok(Self::Glance(id));
        }
        match strip_scheme(text.trim(), "file") {
            Some(path) if path.starts_with('/') => Ok(Self::File(path.into())),
            Some(_) => Err("a file: address needs an absolute path"),
            None if WebAddress::has_http_scheme(text) => {
                WebAddress::parse(text.trim()).map(Self::Web)
            }
            None => Err(
                "it is no http://, https:// or file:// address, and no id of an image in Glance",
            ),
        }
    }
}

/// Fetches kernels and ramdisks, and builds boot media and iPXE scripts.
#[derive(Clone)]
pub struct BootPreparer {
    web: Web,
    images: Images,
    store: Arc<Store>,
    loaders: Loaders,
    allowed_paths: Arc<[PathBuf]>,
    bytes_max: u64,
    flights: Arc<Flights<BootFile, Result<Arc<Stored>, BootError>>>,
}

impl BootPreparer {
    /// Creates a preparer that keeps files in `store`. They come from `web`, from Glance through
    /// `images`, or from local files below `allowed_paths`.
    #[must_use]
    pub fn new(
        web: Web,
        images: Images,
        store: Arc<Store>,
        loaders: Loaders,
        allowed_paths: Vec<PathBuf>,
    ) -> Self {
        Self {
            web,
            images,
            store,
            loaders,
            allowed_paths: allowed_paths.into(),
            bytes_max: FILE_BYTES_MAX,
            flights: Arc::default(),
        }
    }

    /// Returns a kernel or ramdisk from the store, downloading it if necessary. If the file comes
    /// from a web server, each call asks that server for a newer version.
    pub(crate) async fn file(&self, file: &BootFile) -> Result<Arc<Stored>, BootError> {
        let begin = || -> BoxFuture<'static, _> {
            let (this, file) = (self.clone(), file.clone());
            Box::pin(async move { this.fetch(&file).await })
        };
        self.flights.join(file.clone(), begin).await
    }

    /// Like [`Self::file`], for a ramdisk as the machine gets it.
    pub(crate) async fn ramdisk(
        &self,
        file: &BootFile,
        has_addition: bool,
    ) -> Result<Content, BootError> {
        let ramdisk = Content::Stored(self.file(file).await?);
        Ok(if has_addition {
            addition::append_to(ramdisk)
        } else {
            ramdisk
        })
    }

    /// Returns a text that is the same on all conductors that serve the same ramdisk for `image`.
    /// Each conductor has its own local files, and all get the same file from a server.
    pub(crate) async fn ramdisk_fingerprint(&self, image: &BootImage) -> Option<Box<str>> {
        let BootImage::Kernel { ramdisk, .. } = image else {
            return None;
        };
        Some(match ramdisk {
            BootFile::File(_) => self.file(ramdisk).await.ok()?.label().sha256.clone(),
            BootFile::Web(address) => sha256_hex(address.expose()).into(),
            BootFile::Glance(id) => id.to_string().into(),
        })
    }

    /// Builds a boot medium, or fetches the ISO image that serves as one.
    pub(crate) async fn medium(
        &self,
        image: &BootImage,
        parameters: &Parameters,
    ) -> Result<Extents, BootError> {
        let (kernel, ramdisk, cpu_arch, has_addition) = match image {
            BootImage::Iso(iso) => {
                let mut for_isos = self.clone();
                for_isos.bytes_max = ISO_BYTES_MAX;
                return Ok(Extents::of(Content::Stored(for_isos.file(iso).await?)));
            }
            BootImage::Kernel {
                kernel,
                ramdisk,
                cpu_arch,
                has_addition,
            } => (kernel, ramdisk, cpu_arch, *has_addition),
        };
        let esp = match self.loaders.esp(cpu_arch.as_deref())? {
            Some(Esp::Read(bytes)) => Some(bytes.clone().into()),
            Some(Esp::Remote(file)) => Some(Content::Stored(self.file(file).await?)),
            None => None,
        };
        let (kernel, ramdisk) =
            tokio::join!(self.file(kernel), self.ramdisk(ramdisk, has_addition));
        medium::build(&self.loaders, esp, kernel?, ramdisk?, parameters)
            .map_err(|reason| BootError::Medium(reason.into()))
    }

    /// Fetches all files of `image`, and checks that a machine could boot them by this `method`.
    pub(crate) async fn prepare(
        &self,
        image: &BootImage,
        parameters: &Parameters,
        method: Option<BootMethod>,
    ) -> Result<(), BootError> {
        match (image, method) {
            (
                BootImage::Kernel {
                    kernel, ramdisk, ..
                },
                Some(BootMethod::Network),
            ) => {
                Self::script("", image, parameters)?;
                tokio::try_join!(self.file(kernel), self.file(ramdisk)).map(drop)
            }
            _ => self.medium(image, parameters).await.map(drop),
        }
    }

    /// Fails if the kernel is certainly not for a machine of this `architecture`.
    pub(crate) async fn check_kernel(
        &self,
        image: &BootImage,
        architecture: Option<&str>,
    ) -> Result<(), BootError> {
        let (BootImage::Kernel { kernel, .. }, Some(machine)) = (image, architecture) else {
            return Ok(());
        };
        let mut file = self.file(kernel).await?.reader(0);
        let mut head = [0; 1024];
        let read = crate::file_calls::IMAGES.run(move || file.read_exact(&mut head).map(|()| head));
        let head = read.await.unwrap_or(head);
        let has = |at: usize, magic| head.get(at..).is_some_and(|rest| rest.starts_with(magic));
        match KERNELS.into_iter().find(|(_, at, magic)| has(*at, magic)) {
            Some((kernel, ..)) if kernel != machine => Err(BootError::Architecture {
                kernel,
                machine: machine.into(),
            }),
            _ => Ok(()),
        }
    }

    /// Returns the iPXE script that boots the files of `image` from `folder`.
    pub(crate) fn script(
        folder: &str,
        image: &BootImage,
        parameters: &Parameters,
    ) -> Result<String, BootError> {
        match image {
            BootImage::Iso(_) => Ok(iso_script(&format!("{folder}/live.iso"))),
            BootImage::Kernel { .. } => {
                ipxe::script(folder, parameters).map_err(|reason| BootError::Medium(reason.into()))
            }
        }
    }

    async fn fetch(&self, file: &BootFile) -> Result<Arc<Stored>, BootError> {
        let (store, max) = (Arc::clone(&self.store), self.bytes_max);
        let (web, address, known) = match file {
            BootFile::File(path) => {
                let (path, allowed) = (path.clone(), Arc::clone(&self.allowed_paths));
                let taken = background::run(move || take_file(&store, &path, &allowed, max)).await;
                return taken.map_err(|error| BootError::Medium(error.to_string().into()))?;
            }
            BootFile::Web(address) => (self.web.clone(), address.clone(), None),
            BootFile::Glance(id) => {
                let file = self.images.find_boot_file(*id).await;
                let (web, address) = file.map_err(|error| BootError::file(id, error))?;
                // The content of a Glance image never changes, so its ID is the store key.
                (web, address, Some(Box::<str>::from(format!("boot-{id}"))))
            }
        };
        let fetch = || self.fetch_once(&web, &address, known.clone());
        let is_interrupted =
            |error: &_| matches!(error, BootError::Web(error) if error.is_interrupted);
        refetch(fetch, is_interrupted).await
    }

    /// Downloads a file. `known` is the store key, if it can be derived without a request.
    async fn fetch_once(
        &self,
        web: &Web,
        address: &WebAddress,
        known: Option<Box<str>>,
    ) -> Result<Arc<Stored>, BootError> {
        let store = Arc::clone(&self.store);
        if let Some(stored) = known.as_ref().and_then(|key| store.get(key)) {
            return Ok(stored);
        }
        let download = web.get(address, false).await?;
        let key = known.unwrap_or_else(|| key(address, &download));
        // If the server does not identify the version of the file, the stored copy could be
        // outdated. The whole file is then downloaded each time, as in Ironic.
        if download.version.is_some()
            && let Some(stored) = store.get(&key)
        {
            return Ok(stored);
        }
        let (name, max) = (address.to_string(), self.bytes_max);
        if download.length.is_some_and(|bytes| bytes > max) {
            return Err(BootError::file(name, wrong_size(max)));
        }
        let length = download.length;
        download
            .read_blocking(move |source| keep(&store, &name, key, source, length, max))
            .await
    }
}

/// Returns the store key for one version of a file on a server.
fn key(address: &WebAddress, download: &Download) -> Box<str> {
    let version = download.version.as_ref();
    let version = version.map_or_else(Default::default, |version| {
        String::from_utf8_lossy(version.as_bytes())
    });
    let text = format!("{} {version} {:?}", address.expose(), download.length);
    format!("boot-{}", sha256_hex(text)).into()
}

fn take_file(
    store: &Arc<Store>,
    path: &Path,
    allowed: &[PathBuf],
    bytes_max: u64,
) -> Result<Arc<Stored>, BootError> {
    let name = path.display().to_string();
    let file = local::open(path, allowed).map_err(|reason| BootError::file(&name, reason))?;
    let identity = local::identity(&file).map_err(|error| BootError::file(&name, error))?;
    let key: Box<str> = format!("boot-{}", sha256_hex(identity)).into();
    match store.get(&key) {
        Some(stored) => Ok(stored),
        None => keep(store, &name, key, &file, local::length(&file), bytes_max),
    }
}

fn wrong_size(bytes_max: u64) -> String {
    format!("it must have between 1 byte and {} GiB", bytes_max >> 30)
}

/// Copies a file into the store.
fn keep(
    store: &Arc<Store>,
    name: &str,
    key: Box<str>,
    source: impl Read,
    length: Option<u64>,
    bytes_max: u64,
) -> Result<Arc<Stored>, BootError> {
    let copy = || -> io::Result<Arc<Stored>> {
        let mut draft = store.draft(length.filter(|length| *length <= bytes_max))?;
        let bytes = io::copy(
            &mut BufReader::with_capacity(BUFFER_BYTES, source.take(bytes_max + 1)),
            &mut draft,
        )?;
        if bytes == 0 || bytes > bytes_max {
            return Err(io::Error::other(wrong_size(bytes_max)));
        }
        let sha256 = sha256_of(draft.reader()?)?;
        draft.keep(Label {
            key,
            sha256,
            bytes,
            kind: "boot".into(),
            coding: Coding::Plain,
        })
    };
    copy().map_err(|error| BootError::file(name, error))
}
