//! A site's web server and container registry, which logs the requests that it gets.

use serde_json::json;
use std::io::{Read as _, Write as _};
use std::net::TcpListener;
use std::sync::{Arc, Mutex};

pub(super) const ISO: &[u8] = b"an ISO image";

pub(crate) struct Web {
    pub(super) host: String,
    paths: Arc<Mutex<Vec<String>>>,
}

fn content(path: &str) -> Option<Vec<u8>> {
    let digest = format!("sha256:{}", "0".repeat(64));
    let part = |kind: &str| json!({"mediaType": format!("application/vnd.oci.image.{kind}"), "digest": digest});
    match path {
        "/v2/os/manifests/latest" => {
            let manifest =
                json!({"config": part("config.v1+json"), "layers": [part("layer.v1.tar+gzip")]});
            Some(manifest.to_string().into_bytes())
        }
        _ if path.contains("missing") => None,
        _ => Some(ISO.to_vec()),
    }
}

impl Web {
    pub(crate) fn start() -> Self {
        let listener = TcpListener::bind("127.0.0.1:0").unwrap();
        let host = listener.local_addr().unwrap().to_string();
        let paths = Arc::<Mutex<Vec<String>>>::default();
        let seen = Arc::clone(&paths);
        std::thread::spawn(move || {
            for mut stream in listener.incoming().flatten() {
                let mut request = [0; 8192];
                let count = stream.read(&mut request).unwrap_or_default();
                let request = String::from_utf8_lossy(&request[..count]);
                let path = request.split(' ').nth(1).unwrap_or_default();
                seen.lock().unwrap().push(path.to_owned());
                let (status, body) = content(path).map_or((404, Vec::new()), |body| (200, body));
                let head = format!(
                    "HTTP/1.1 {status} -\r\nconnection: close\r\netag: \"1\"\r\ncontent-length: {}\r\n\r\n",
                    body.len()
                );
                drop(stream.write_all(&[head.as_bytes(), &body].concat()));
            }
        });
        Self { host, paths }
    }

    pub(crate) fn url(&self, path: &str) -> String {
        format!("http://{}{path}", self.host)
    }

    pub(super) fn has_served(&self, path: &str) -> bool {
        self.paths.lock().unwrap().iter().any(|one| one == path)
    }
}
