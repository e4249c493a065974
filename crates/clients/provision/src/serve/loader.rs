//! [`HttpLoader`]: serves the iPXE binary for UEFI HTTP boot. The binary is the same for all
//! machines of an architecture, so its URL contains no access key.

use super::Served;
use crate::file_calls;
use baton_config::sections::PxeSection;
use hyper::header::{CONTENT_LENGTH, CONTENT_TYPE, HeaderValue};
use hyper::{Method, Request, Response};
use std::collections::BTreeMap;
use std::fs::File;
use std::io;
use std::path::PathBuf;

pub(crate) struct HttpLoader {
    /// The binaries by their URL paths.
    files: BTreeMap<String, PathBuf>,
}

impl HttpLoader {
    pub(crate) fn new(options: &PxeSection) -> Self {
        let names = options
            .ipxe_bootfile_name_by_arch
            .values()
            .chain([&options.uefi_ipxe_bootfile_name]);
        let files = names.map(|name| (format!("/{name}"), options.ipxe_directory.join(name)));
        Self {
            files: files.collect(),
        }
    }

    /// Responds with the iPXE binary. Returns `None` if the request is for something else, or if
    /// the file is missing.
    pub(crate) async fn serve<B>(&self, request: &Request<B>) -> Option<Response<Served>> {
        let is_read = matches!(*request.method(), Method::GET | Method::HEAD);
        let file = self.files.get(request.uri().path()).filter(|_| is_read)?;
        let opened = Self::open(file.clone()).await.inspect_err(|error| {
            let file = file.display();
            tracing::warn!(%file, %error, "a machine cannot load iPXE; check ipxe_directory in [pxe]");
        });
        opened.ok()
    }

    #[cfg_attr(
        check_file_calls,
        expect(clippy::disallowed_methods, reason = "runs on a blocking thread")
    )]
    async fn open(path: PathBuf) -> io::Result<Response<Served>> {
        let open = move || File::open(path).and_then(|file| Ok((file.metadata()?.len(), file)));
        let (bytes, file) = file_calls::IMAGES.run(open).await?;
        let mut response = Response::new(Served::new(Box::new(file), bytes));
        let headers = response.headers_mut();
        headers.insert(CONTENT_TYPE, HeaderValue::from_static("application/efi"));
        headers.insert(CONTENT_LENGTH, bytes.into());
        Ok(response)
    }
}

#[cfg(test)]
mod tests {
    use super::*;
    use http_body_util::BodyExt as _;

    #[tokio::test]
    async fn only_the_configured_files_are_served() {
        let directory = tempfile::tempdir().unwrap();
        let loader = HttpLoader::new(&PxeSection {
            ipxe_directory: directory.path().to_owned(),
            ipxe_bootfile_name_by_arch: [("aarch64".into(), "arm.efi".into())].into(),
            ..PxeSection::default()
        });
        let get = |path: &str| Request::get(path).body(()).unwrap();
        assert!(loader.serve(&get("/snponly.efi")).await.is_none());
        for name in ["snponly.efi", "arm.efi", "other"] {
            std::fs::write(directory.path().join(name), "MZ").unwrap();
        }
        assert!(loader.serve(&get("/other")).await.is_none());
        assert!(loader.serve(&get("/arm.efi")).await.is_some());
        let response = loader.serve(&get("/snponly.efi")).await.unwrap();
        assert_eq!(response.headers()[CONTENT_TYPE], "application/efi");
        assert_eq!(response.collect().await.unwrap().to_bytes(), "MZ");
    }
}
