//! [`HttpLoader`]: serves the iPXE binary for UEFI HTTP boot. The binary is the same for all
//! machines, so its URL contains no access key.

use super::Served;
use crate::file_calls;
use baton_config::sections::PxeSection;
use hyper::header::{CONTENT_LENGTH, CONTENT_TYPE, HeaderValue};
use hyper::{Method, Request, Response};
use std::fs::File;
use std::io;
use std::path::PathBuf;

pub(crate) struct HttpLoader {
    /// The URL path at which the binary is served.
    path: String,
    file: PathBuf,
}

impl HttpLoader {
    pub(crate) fn new(options: &PxeSection) -> Self {
        let name = &options.uefi_ipxe_bootfile_name;
        Self {
            path: format!("/{name}"),
            file: options.ipxe_directory.join(name),
        }
    }

    /// Responds with the iPXE binary. Returns `None` if the request is for something else, or if
    /// the file is missing.
    pub(crate) async fn serve<B>(&self, request: &Request<B>) -> Option<Response<Served>> {
        let is_read = matches!(*request.method(), Method::GET | Method::HEAD);
        if !is_read || request.uri().path() != self.path {
            return None;
        }
        let opened = self.open().await.inspect_err(|error| {
            let file = self.file.display();
            tracing::warn!(%file, %error, "a machine cannot load iPXE; check ipxe_directory in [pxe]");
        });
        opened.ok()
    }

    #[cfg_attr(
        check_file_calls,
        expect(clippy::disallowed_methods, reason = "runs on a blocking thread")
    )]
    async fn open(&self) -> io::Result<Response<Served>> {
        let path = self.file.clone();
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
    async fn only_the_configured_file_is_served() {
        let directory = tempfile::tempdir().unwrap();
        let loader = HttpLoader::new(&PxeSection {
            ipxe_directory: directory.path().to_owned(),
            ..PxeSection::default()
        });
        let get = |path: &str| Request::get(path).body(()).unwrap();
        assert!(loader.serve(&get("/snponly.efi")).await.is_none());
        for name in ["snponly.efi", "other"] {
            std::fs::write(directory.path().join(name), "MZ").unwrap();
        }
        assert!(loader.serve(&get("/other")).await.is_none());
        let response = loader.serve(&get("/snponly.efi")).await.unwrap();
        assert_eq!(response.headers()[CONTENT_TYPE], "application/efi");
        assert_eq!(response.collect().await.unwrap().to_bytes(), "MZ");
    }
}
