//! Tests images in a real container registry (that of the Distribution project), with password
//! authentication and with token authentication.

use super::file_server::{FileServer, Page};
use super::images::disk;
use super::rig::{ChildGuard, Fixture, node, object, refused, sh, sha256, short_timeouts};
use base64::Engine as _;
use base64::engine::general_purpose::{STANDARD, URL_SAFE_NO_PAD};
use baton_config::VerifyCa;
use baton_config::sections::OciSection;
use baton_provision::web::WebOptions;
use serde_json::{Value, json};
use std::path::Path;
use std::process::Command;
use std::time::Duration;
use tempfile::TempDir;

const LOGIN: &str = "me:sesame";
const BASIC: &str = "Basic bWU6c2VzYW1l";
const HTPASSWD: &str = "me:$2b$04$p8Lv1mQ7IpaejVgD7OsuZ.Up4z.0OvsrQ41IV7Tz3CKkgbLoorwDi";
const MANIFEST: &str = "application/vnd.oci.image.manifest.v1+json";
const INDEX: &str = "application/vnd.oci.image.index.v1+json";

/// Creates a folder with the files `key` and `cert` for TLS, and the disk image `disk`.
fn folder() -> TempDir {
    let dir = tempfile::tempdir().unwrap();
    sh(
        dir.path(),
        "openssl req -x509 -newkey rsa:2048 -nodes -keyout key -out cert -subj /CN=registry \
         -addext subjectAltName=IP:127.0.0.1 -addext basicConstraints=CA:FALSE",
    );
    std::fs::write(dir.path().join("disk"), disk()).unwrap();
    dir
}

/// A registry with the repository `os/debian`.
struct Registry<'a> {
    _process: ChildGuard,
    dir: &'a Path,
    host: String,
    url: String,
    curl: String,
}

impl<'a> Registry<'a> {
    async fn start(dir: &'a Path, scheme: &str, auth: Value, authorization: &str) -> Self {
        let tls = (scheme == "https").then(|| json!({ "certificate": "cert", "key": "key" }));
        let http = json!({ "addr": "127.0.0.1:0", "tls": tls });
        let config =
            json!({ "version": "0.1", "storage": { "inmemory": {} }, "http": http, "auth": auth });
        std::fs::write(dir.join("config"), config.to_string()).unwrap();
        let log = std::fs::File::create(dir.join("log")).unwrap();
        let process = Command::new("docker-registry")
            .args(["serve", "config"])
            .current_dir(dir)
            .stderr(log)
            .spawn();
        let mut process =
            ChildGuard(process.expect("docker-registry is missing: run scripts/setup"));
        let host = loop {
            let log = std::fs::read_to_string(dir.join("log")).unwrap();
            if let Some((_, rest)) = log.split_once("listening on ") {
                break rest.split([',', '"']).next().unwrap().to_owned();
            }
            assert!(process.0.try_wait().unwrap().is_none(), "{log}");
            tokio::time::sleep(Duration::from_millis(20)).await;
        };
        Self {
            _process: process,
            dir,
            url: format!("{scheme}://{host}/v2/os/debian"),
            curl: format!(
                "curl -sS --fail-with-body --noproxy '*' --cacert cert -H 'Authorization: {authorization}'"
            ),
            host,
        }
    }

    /// Uploads `content` and returns its OCI descriptor. `to` builds the upload URL from the
    /// content's digest.
    fn put(&self, media_type: &str, content: &[u8], to: impl Fn(&str) -> String) -> Value {
        std::fs::write(self.dir.join("upload"), content).unwrap();
        let digest = format!("sha256:{}", sha256(content));
        sh(
            self.dir,
            &format!(
                "{} -T upload -H 'Content-Type: {media_type}' \"{}\"",
                self.curl,
                to(&digest)
            ),
        );
        json!({ "mediaType": media_type, "digest": digest, "size": content.len() })
    }

    fn tag(&self, tag: &str, media_type: &str, mut document: Value) -> Value {
        document["schemaVersion"] = 2.into();
        document["mediaType"] = media_type.into();
        self.put(media_type, document.to_string().as_bytes(), |_| {
            format!("{}/manifests/{tag}", self.url)
        })
    }

    /// Pushes files as an artifact.
    fn push(&self, tag: &str, files: &[&[u8]]) -> Value {
        let Self { curl, url, .. } = self;
        let to = |digest: &str| {
            format!(
                "$({curl} -XPOST -w '%header{{location}}' {url}/blobs/uploads/)&digest={digest}"
            )
        };
        let config = self.put("application/vnd.oci.empty.v1+json", b"{}", to);
        let layers: Vec<_> = files
            .iter()
            .map(|file| self.put("application/octet-stream", file, to))
            .collect();
        self.tag(tag, MANIFEST, json!({ "config": config, "layers": layers }))
    }

    fn info(&self, version: &str, secret: &str) -> Value {
        json!({ "image_source": format!("oci://{}/os/debian{version}", self.host), "image_pull_secret": secret })
    }
}

async fn with_password(dir: &Path) -> (Registry<'_>, OciSection) {
    std::fs::write(dir.join("users"), HTPASSWD).unwrap();
    let auth = json!({ "htpasswd": { "realm": "images", "path": "users" } });
    let options = OciSection {
        verify_ca: Some(VerifyCa::File(dir.join("cert"))),
        ..OciSection::default()
    };
    (Registry::start(dir, "https", auth, BASIC).await, options)
}

fn rig(options: &OciSection, private_redirects: bool) -> Fixture {
    let mut web = WebOptions {
        reach: short_timeouts().reach,
        ..WebOptions::default()
    };
    web.reach.private_redirects = private_redirects;
    Fixture::with_registries(web, None, options)
}

#[tokio::test]
#[ignore = "needs programs"]
async fn a_tag_or_digest_leads_to_the_disk_for_the_machine() {
    let dir = folder();
    let (registry, options) = with_password(dir.path()).await;
    let qcow2 = sh(dir.path(), "qemu-img convert -O qcow2 disk q && zstd -c q");
    let (disk, small) = (disk(), disk().slice(..4096));
    let entries = [
        ("hyperv", "x86_64", &b"no"[..]),
        ("qemu", "amd64", &qcow2),
        ("applehv", "arm64", &small),
    ];
    let entries = entries.map(|(kind, architecture, file)| {
        let mut entry = registry.push(kind, &[file]);
        entry["annotations"] = json!({ "disktype": kind });
        entry["platform"] = json!({ "architecture": architecture, "os": "linux" });
        entry
    });
    let index = registry.tag("latest", INDEX, json!({ "manifests": entries }));
    registry.push("container", &[b"a", b"b"]);
    let pinned = |descriptor: &Value| format!("@{}", descriptor["digest"].as_str().unwrap());
    let rig = rig(&options, false);
    for (version, cpu_arch, expected) in [
        ("", Some("x86_64"), Ok(&disk)),
        (&pinned(&index), Some("aarch64"), Ok(&small)),
        (&pinned(&entries[1]), None, Ok(&disk)),
        (":applehv", None, Ok(&small)),
        (":latest", None, Err("set cpu_arch")),
        (":latest", Some("s390x"), Err("only for aarch64, x86_64")),
        (":container", None, Err("2 layers")),
        (":gone", None, Err("no such repository, tag or digest")),
    ] {
        let mut node = node(&registry.info(version, LOGIN));
        node.properties = object(&json!({ "cpu_arch": cpu_arch }));
        let image = rig.images.prepare(&node).await;
        match expected {
            Ok(file) => assert_eq!(image.unwrap().sha256(), sha256(file), "{version}"),
            Err(message) => refused(image, message),
        }
    }
}

#[tokio::test]
#[ignore = "needs programs"]
async fn the_login_is_that_of_the_instance_the_node_or_the_operator() {
    let dir = folder();
    let (registry, mut options) = with_password(dir.path()).await;
    registry.push("latest", &[&disk()]);
    let doubting = rig(&OciSection::default(), false);
    refused(
        doubting.prepare(registry.info("", LOGIN)).await,
        "verify_ca",
    );
    // Without a CA of their own, registries have that of all image servers.
    let trusting = Fixture::new(WebOptions {
        tls: Some(options.verify_ca.as_ref().unwrap().client().unwrap().into()),
        reach: short_timeouts().reach,
        ..WebOptions::default()
    });
    trusting.prepare(registry.info("", LOGIN)).await.unwrap();

    let file = dir.path().join("auth.json");
    let login_at = |host: &str| {
        let logins = json!({ "auths": { host: { "auth": STANDARD.encode(LOGIN) } } });
        std::fs::write(&file, logins.to_string()).unwrap();
    };
    options.authentication_config = Some(file.clone());
    let (rig, mut node) = (rig(&options, false), node(&registry.info("", "")));
    login_at(&registry.host);
    rig.images.prepare(&node).await.unwrap();
    // The registry's credentials are checked again, although the image is already in the
    // conductor's cache.
    login_at("another");
    refused(rig.images.prepare(&node).await, "image_pull_secret");
    node.driver_info = object(&json!({ "image_pull_secret": LOGIN }));
    rig.images.prepare(&node).await.unwrap();
    node.instance_info = object(&registry.info("", "me:wrong")).into();
    refused(rig.images.prepare(&node).await, "image_pull_secret");
}

/// A JSON Web Token for the repository.
fn token(dir: &Path) -> String {
    let head = json!({ "alg": "RS256", "x5c": [STANDARD.encode(sh(dir, "openssl x509 -in cert -outform der"))] });
    let access =
        json!([{ "type": "repository", "name": "os/debian", "actions": ["pull", "push"] }]);
    let claims = json!({ "iss": "test", "aud": "images", "exp": u32::MAX, "access": access });
    let text = [head, claims]
        .map(|part| URL_SAFE_NO_PAD.encode(part.to_string()))
        .join(".");
    let signature = sh(
        dir,
        &format!("printf %s {text} | openssl dgst -sha256 -sign key"),
    );
    format!("{text}.{}", URL_SAFE_NO_PAD.encode(signature))
}

#[tokio::test]
#[ignore = "needs programs"]
async fn a_token_is_fetched_where_the_registry_says_if_that_is_safe() {
    let dir = folder();
    let token = token(dir.path());
    let response = Page::File(json!({ "token": token }).to_string().into());
    let service = FileServer::start([("/token", Page::Guarded(BASIC, Box::new(response)))]).await;
    let auth = json!({ "token": { "realm": service.url("/token"), "service": "images", "issuer": "test", "rootcertbundle": "cert" } });
    let mut options = OciSection {
        verify_ca: Some(VerifyCa::Off),
        ..OciSection::default()
    };

    let secure = Registry::start(dir.path(), "https", auth.clone(), "").await;
    refused(
        rig(&options, true).prepare(secure.info("", LOGIN)).await,
        "has no TLS",
    );
    drop(secure);
    let registry = Registry::start(dir.path(), "http", auth, &format!("Bearer {token}")).await;
    registry.push("latest", &[&disk()]);
    let info = || registry.info("", LOGIN);
    refused(rig(&options, true).prepare(info()).await, "permit_fallback");
    options.permit_fallback_to_http_transport = true;
    refused(
        rig(&options, false).prepare(info()).await,
        "allow_private_redirects",
    );
    assert!(service.seen().is_empty());

    let rig = rig(&options, true);
    assert_eq!(rig.prepare(info()).await.unwrap().sha256(), sha256(&disk()));
    assert_eq!(
        service.seen(),
        ["/token?service=images&scope=repository%3Aos%2Fdebian%3Apull"]
    );
    refused(rig.prepare(registry.info("", "me:wrong")).await, "no token");
}

#[tokio::test]
async fn a_registry_that_sends_nonsense_is_named() {
    let page = |text: &'static str| Page::File(text.into());
    let cases = [
        (
            "/v2/a/manifests/half",
            page(r#"{"layers": [{"dig"#),
            "cannot be read",
        ),
        (
            "/v2/a/manifests/endless",
            Page::Endless,
            "more than 4194304 bytes",
        ),
        (
            "/v2/a/manifests/empty",
            page(r#"{"manifests": []}"#),
            "no disk",
        ),
        (
            "/v2/a/manifests/odd",
            page(r#"{"layers": [{"digest": "../a b"}]}"#),
            "neither SHA-256",
        ),
        (
            "/v2/a/manifests/sha256:0000000000000000000000000000000000000000000000000000000000000000",
            page("{}"),
            "another manifest",
        ),
    ];
    let server = FileServer::start(cases.clone().map(|(path, page, _)| (path, page))).await;
    let options = OciSection {
        permit_fallback_to_http_transport: true,
        ..OciSection::default()
    };
    let rig = rig(&options, false);
    for (path, _, expected) in cases {
        let version = path.rsplit('/').next().unwrap();
        let sign = if version.contains(':') { '@' } else { ':' };
        let source = format!("oci://{}/a{sign}{version}", server.address);
        refused(
            rig.prepare(json!({ "image_source": source })).await,
            expected,
        );
    }
}

#[tokio::test]
async fn a_challenge_counts_wherever_the_registry_itself_sends_it() {
    let token = Page::File(json!({ "token": "t" }).to_string().into());
    let service = FileServer::start([("/token", Page::Guarded(BASIC, Box::new(token)))]).await;
    let realm = service.url("/token");
    let guarded = |page| {
        let bearer = format!("Bearer realm=\"{realm}\",scope=\"repository:new:pull\"");
        Page::Challenging(
            "Bearer t",
            vec!["Negotiate YQ==".to_owned(), bearer],
            Box::new(page),
        )
    };
    let digest = format!("sha256:{}", sha256(&disk()));
    let manifest = Page::File(
        json!({ "layers": [{ "digest": digest }] })
            .to_string()
            .into(),
    );
    let stranger = FileServer::start([("/", guarded(manifest.clone()))]).await;
    let registry = FileServer::start([
        ("/v2/a/manifests/guarded", guarded(manifest.clone())),
        ("/v2/a/manifests/open", manifest),
        (
            "/v2/a/manifests/moved",
            Page::Redirect("/v2/a/manifests/guarded".to_owned()),
        ),
        (
            "/v2/a/manifests/elsewhere",
            Page::Redirect(stranger.url("/")),
        ),
        (
            &*format!("/v2/a/blobs/{digest}").leak(),
            guarded(Page::File(disk())),
        ),
    ])
    .await;
    let options = OciSection {
        permit_fallback_to_http_transport: true,
        ..OciSection::default()
    };
    let info = |tag: &str| json!({ "image_source": format!("oci://{}/a:{tag}", registry.address), "image_pull_secret": LOGIN });

    refused(
        rig(&options, true).prepare(info("elsewhere")).await,
        "refuses access",
    );
    assert!(service.seen().is_empty());
    for tag in ["guarded", "open", "moved"] {
        let image = rig(&options, true).prepare(info(tag)).await;
        assert_eq!(image.expect(tag).sha256(), sha256(&disk()));
    }
    assert_eq!(service.seen(), ["/token?scope=repository%3Anew%3Apull"; 3]);
}
