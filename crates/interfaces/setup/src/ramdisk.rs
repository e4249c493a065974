//! Puts a verified copy of the deploy agent's kernel and ramdisk on this conductor.

use crate::files::{self, Draft, Readers, digits, report};
use crate::layout::Layout;
use anyhow::{Context as _, ensure};
use baton_config::Proxy;
use baton_model::url::{Url, strip_scheme};
use baton_provision::boot::FILE_BYTES_MAX;
use baton_provision::image::sha256_in;
use baton_provision::web::{HostPolicy, Web, WebAddress, WebError, WebOptions};
use baton_terminal::output;
use sha2::{Digest as _, Sha256};
use std::fs::File;
use std::io::Read;
use std::path::{Path, PathBuf};
use std::time::Duration;

/// The default of Bifrost (`bifrost-ironic-install/defaults/main.yml`), without branch and
/// extension. Each build replaces these files, so their checksums cannot be part of baton.
const PUBLISHED: &str =
    "https://tarballs.opendev.org/openstack/ironic-python-agent/dib/files/ipa-debian";

/// Maximum size of a checksum file, which normally has one line.
const CHECKSUM_BYTES_MAX: usize = 1 << 20;

/// Three attempts. A person waits, and can run the command again.
const RETRY_TIMEOUT: Duration = Duration::from_secs(5);

/// Timeout for a server whose packets a firewall drops.
const SILENCE_MAX: Duration = Duration::from_secs(20);

/// Returns the proxy for a URL, like [`Proxy::of_process`].
type FindProxy = fn(&str) -> Result<Option<Proxy>, String>;

/// A kernel or ramdisk that is being copied.
pub(super) struct Incoming {
    draft: Draft,
    digest: Sha256,
    bytes: u64,
    /// Where it comes from, for messages.
    source: String,
}

impl Incoming {
    pub(super) fn new(target: &Path, source: String, layout: &Layout) -> anyhow::Result<Self> {
        Ok(Self {
            draft: Draft::new(target, Readers::All, layout)?,
            digest: Sha256::new(),
            bytes: 0,
            source,
        })
    }

    fn append(&mut self, piece: &[u8]) -> anyhow::Result<()> {
        self.bytes += piece.len() as u64;
        ensure!(
            self.bytes <= FILE_BYTES_MAX,
            "{} has more than {} GiB, which is too much for a ramdisk",
            self.source,
            FILE_BYTES_MAX >> 30
        );
        self.digest.update(piece);
        self.draft.append(piece)
    }

    pub(super) fn append_all(&mut self, from: impl Read) -> anyhow::Result<()> {
        let source = self.source.clone();
        for_each_piece(from, &source, |piece| self.append(piece))
    }

    fn sha256(&self) -> String {
        digits(self.digest.clone())
    }

    pub(super) fn verify(&self, expected: &str) -> anyhow::Result<()> {
        let found = self.sha256();
        ensure!(
            found == expected,
            "{} is damaged, or was replaced meanwhile: its SHA-256 is {found}, and should be {expected}",
            self.source
        );
        Ok(())
    }

    /// Replaces the file on this conductor, if it differs.
    pub(super) fn install(self) -> anyhow::Result<()> {
        let path = self.draft.path.clone();
        if sha256_of(&path).is_ok_and(|found| found == self.sha256()) {
            report("kept", &path);
        } else {
            self.draft.commit()?;
            report("wrote", &path);
        }
        Ok(())
    }
}

pub(super) fn for_each_piece(
    mut from: impl Read,
    source: &str,
    mut consume: impl FnMut(&[u8]) -> anyhow::Result<()>,
) -> anyhow::Result<()> {
    let mut buffer = vec![0; 1 << 20];
    loop {
        match from
            .read(&mut buffer)
            .with_context(|| format!("could not read {source}"))?
        {
            0 => return Ok(()),
            length => consume(&buffer[..length])?,
        }
    }
}

pub(super) fn open(path: &Path) -> anyhow::Result<File> {
    File::open(path).with_context(|| format!("could not open {}", path.display()))
}

/// Returns the SHA-256 of a file, in hexadecimal.
pub fn sha256_of(path: &Path) -> anyhow::Result<String> {
    let mut digest = Sha256::new();
    for_each_piece(open(path)?, &path.display().to_string(), |piece| {
        digest.update(piece);
        Ok(())
    })?;
    Ok(digits(digest))
}

/// Returns a value of `--kernel` or `--ramdisk` in a form that works from any directory.
pub(super) fn absolute(source: &str) -> String {
    let path = std::path::absolute(source)
        .ok()
        .filter(|_| Url::split(source).scheme().is_none());
    path.map_or_else(|| source.to_owned(), |path| path.display().to_string())
}

/// Gets kernel and ramdisk from the `given` files or URLs. Without those, keeps what is there
/// unless it `is_update`, or downloads the ones that are published for `branch`.
pub(super) async fn provide(
    layout: &Layout,
    given: Option<[String; 2]>,
    branch: Option<&str>,
    is_update: bool,
) -> anyhow::Result<()> {
    if let Some(given) = given {
        return install(layout, layout.agent(), given, Proxy::of_process).await;
    }
    let targets = layout.agent();
    if !is_update && targets.iter().all(|target| target.exists()) {
        targets.iter().for_each(|target| report("kept", target));
        return Ok(());
    }
    install_published(layout, PUBLISHED, branch, Proxy::of_process).await
}

async fn install_published(
    layout: &Layout,
    base: &str,
    branch: Option<&str>,
    find_proxy: FindProxy,
) -> anyhow::Result<()> {
    let of = |branch| ["kernel", "initramfs"].map(|ending| format!("{base}-{branch}.{ending}"));
    let is_gone = |error: &WebError| error.status == Some(404);
    if let Some(branch) = branch {
        match install(layout, layout.agent(), of(branch), find_proxy).await {
            // A branch ends, and baton may be installed after that.
            Err(error) if error.downcast_ref().is_some_and(is_gone) => output::warn(&format!(
                "the deploy agent of {branch} is not published; taking the development build"
            )),
            done => return done,
        }
    }
    install(layout, layout.agent(), of("master"), find_proxy).await
}

/// Gets a kernel and its ramdisk from these files or URLs.
pub(super) async fn install(
    layout: &Layout,
    targets: [PathBuf; 2],
    sources: [String; 2],
    find_proxy: FindProxy,
) -> anyhow::Result<()> {
    // They belong together, so neither is installed before both are verified.
    let mut both = Vec::new();
    for (source, target) in sources.iter().zip(&targets) {
        let incoming = if WebAddress::has_http_scheme(source) {
            let proxy = find_proxy(source).map_err(anyhow::Error::msg)?;
            let advice = match proxy {
                Some(_) => "If the proxy cannot reach the server, name the server in no_proxy",
                None => "Without direct access to the server, set https_proxy",
            };
            let downloaded = Box::pin(download(source, proxy, target, layout)).await;
            downloaded.with_context(|| {
                format!(
                    "the deploy agent was not downloaded. {advice}, or get kernel and ramdisk with their .sha256 files elsewhere, \
                     and use --kernel FILE --ramdisk FILE"
                )
            })?
        } else {
            copy(
                strip_scheme(source, "file").unwrap_or(source),
                target,
                layout,
            )?
        };
        ensure!(incoming.bytes > 0, "{} is empty", incoming.source);
        both.push(incoming);
    }
    both.into_iter().try_for_each(Incoming::install)
}

fn expected(listing: &[u8], name: &str) -> anyhow::Result<Box<str>> {
    let found = sha256_in(listing, name).map_err(anyhow::Error::msg);
    found.with_context(|| format!("could not use {name}.sha256"))
}

async fn download(
    url: &str,
    proxy: Option<Proxy>,
    target: &Path,
    layout: &Layout,
) -> anyhow::Result<Incoming> {
    let route = proxy.as_ref().map_or(
        "",
        |_| " through the proxy; the conductor needs its own setting, `deploy.download_proxy`",
    );
    let web = Web::new(WebOptions {
        proxy,
        // The operator has chosen this server.
        reach: HostPolicy {
            loopback: true,
            private_redirects: true,
        },
        retry_timeout: RETRY_TIMEOUT,
        silence_max: SILENCE_MAX,
        ..WebOptions::default()
    });
    let parse = |url: &str| WebAddress::parse(url).map_err(anyhow::Error::msg);
    let address = parse(url)?;
    let plain = url.split(['?', '#']).next().unwrap_or_default();
    output::print(&format!("downloading {address}{route}"));
    let listing = web
        .read(&parse(&format!("{plain}.sha256"))?, CHECKSUM_BYTES_MAX)
        .await?;
    let expected = expected(&listing, &address.to_string())?;
    let mut incoming = Incoming::new(target, address.to_string(), layout)?;
    let mut download = web.get(&address, true).await?;
    while let Some(piece) = download.next().await? {
        incoming.append(&piece)?;
    }
    incoming.verify(&expected)?;
    Ok(incoming)
}

fn copy(path: &str, target: &Path, layout: &Layout) -> anyhow::Result<Incoming> {
    let mut incoming = Incoming::new(target, path.to_owned(), layout)?;
    incoming.append_all(open(path.as_ref())?)?;
    match files::read_optional(format!("{path}.sha256").as_ref())? {
        Some(listing) => incoming.verify(&expected(listing.as_bytes(), path)?)?,
        None => output::warn(&format!(
            "{path} was not verified, because there is no {path}.sha256; its SHA-256 is {}",
            incoming.sha256()
        )),
    }
    Ok(incoming)
}

#[cfg(test)]
mod tests {
    use super::*;
    use std::io::{BufRead as _, BufReader, Write as _};
    use std::net::TcpListener;

    #[tokio::test]
    async fn the_development_build_is_taken_only_without_a_stable_one() {
        let server = TcpListener::bind("127.0.0.1:0").unwrap();
        let base = format!("http://{}/ipa", server.local_addr().unwrap());
        // Each file contains its path.
        std::thread::spawn(move || {
            for mut stream in server.incoming().flatten() {
                let lines = BufReader::new(&stream).lines().map_while(Result::ok);
                let head: Vec<_> = lines.take_while(|line| !line.is_empty()).collect();
                let path = head[0].split(' ').nth(1).unwrap();
                let sum = |file| digits(Sha256::new_with_prefix(file));
                let body = path.strip_suffix(".sha256").map_or(path.to_owned(), sum);
                let status = if path.contains("ended") { 404 } else { 200 };
                let length = body.len();
                let head = format!("HTTP/1.1 {status} X\r\ncontent-length: {length}\r\n\r\n");
                drop(stream.write_all((head + &body).as_bytes()));
            }
        });
        let dir = tempfile::tempdir().unwrap();
        let layout = Layout::new(Some(dir.path())).unwrap();
        layout.create().unwrap();
        for (branch, expected) in [
            (None, "master"),
            (Some("stable"), "stable"),
            (Some("ended"), "master"),
        ] {
            install_published(&layout, &base, branch, |_| Ok(None))
                .await
                .unwrap();
            let kernel = files::read(&layout.agent()[0]).unwrap();
            assert_eq!(kernel, format!("/ipa-{expected}.kernel"));
        }
    }
}
