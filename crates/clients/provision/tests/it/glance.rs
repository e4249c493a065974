//! Tests images that are named by ID or name, against a server that simulates Glance.

use super::file_server::{FileServer, Page};
use super::images::disk;
use super::rig::{Fixture, hex, node, refused, sha256, short_timeouts};
use super::served;
use baton_model::authority::attribute;
use baton_model::command::Command;
use baton_model::node::live::Source;
use baton_model::port::BoxFuture;
use baton_model::port::service::{Access, NoAccess, Service};
use baton_model::secret::Secret;
use baton_model::state::ClusterState;
use baton_provision::boot::{BootFile, BootImage};
use baton_provision::image::{Glance, ImageError};
use baton_provision::serve::{Files, Item};
use serde_json::{Value, json};
use sha2::{Digest as _, Sha512};
use std::sync::Arc;
use uuid::Uuid;

const IMAGE: Uuid = Uuid::from_u128(0x2d0a_b8d9);
/// Project IDs. `OURS` is the project that baton logs in to. `THEIRS` and `FRIENDS` are other
/// projects.
const OURS: &str = "1111";
const THEIRS: &str = "2222";
const FRIENDS: &str = "3333";

/// A fake Keystone login. Glance refuses its first token, `old`, as if it had been revoked, and
/// accepts the second, `new`.
struct Login(Box<str>);

impl Service for Login {
    fn access(&self, refused: Option<Access>) -> BoxFuture<'_, Result<Access, NoAccess>> {
        let token = refused.map_or("old", |_| "new");
        let access = Access {
            url: self.0.clone(),
            token: Some(Secret::new(token.into())),
            project: Some(OURS.into()),
        };
        Box::pin(async move { Ok(access) })
    }
}

async fn with(record: Value) -> (FileServer, Fixture) {
    with_pages(record, []).await
}

/// Like `with`, but with additional or replaced pages.
async fn with_pages<const N: usize>(
    record: Value,
    more: [(&'static str, Page); N],
) -> (FileServer, Fixture) {
    let guarded = |page| Page::Guarded("new", Box::new(page));
    let text = |value: &Value| guarded(Page::File(value.to_string().into()));
    let members = json!({ "members": [
        { "member_id": FRIENDS, "status": "accepted" }, { "member_id": "4444", "status": "pending" },
    ] });
    let pages = [
        (
            "/v2/images/00000000-0000-0000-0000-00002d0ab8d9",
            text(&record),
        ),
        (
            "/v2/images/00000000-0000-0000-0000-00002d0ab8d9/members",
            text(&members),
        ),
        (
            "/v2/images/00000000-0000-0000-0000-00002d0ab8d9/file",
            guarded(Page::File(disk())),
        ),
    ];
    let server = FileServer::start(pages.into_iter().chain(more)).await;
    let glance = Glance::new(Arc::new(Login(server.url("/").into())), short_timeouts());
    (server, Fixture::with(short_timeouts(), Some(glance)))
}

/// Returns image metadata in the format of Glance 33.
fn record() -> Value {
    json!({
        "id": IMAGE, "name": "debian", "status": "active", "visibility": "shared", "owner": THEIRS, "size": disk().len(),
        "disk_format": "raw", "container_format": "bare", "checksum": "0".repeat(32), "os_hash_algo": "sha512",
        "os_hash_value": hex(&Sha512::digest(disk())), "protected": false, "os_hidden": false, "tags": [],
        "file": format!("/v2/images/{IMAGE}/file"), "virtual_size": null,
    })
}

#[tokio::test]
async fn an_image_of_glance_is_fetched_and_checked_by_what_glance_says_of_it() {
    let (_server, rig) = with(record()).await;
    let image = rig.prepare(json!({ "image_source": IMAGE })).await.unwrap();
    assert_eq!(image.sha256(), sha256(&disk()));

    for (key, value, expected) in [
        ("status", json!("queued"), "its status is queued"),
        (
            "os_hash_value",
            json!("0".repeat(128)),
            "checksum is invalid or does not match",
        ),
        ("disk_format", json!("qcow2"), "in the format raw"),
        ("img_type", json!("partition"), "root_gb"),
        ("kernel_id", json!(IMAGE), "root_gb"),
        ("os_hash_algo", json!("blake2b"), "md5 "),
    ] {
        let mut record = record();
        record[key] = value;
        let (_server, rig) = with(record).await;
        let error = rig.prepare(json!({ "image_source": IMAGE })).await;
        let error = error.unwrap_err().to_string();
        assert!(error.contains(expected), "{error}");
    }
    let without = Fixture::new(short_timeouts());
    let error = without.prepare(json!({ "image_source": IMAGE })).await;
    let error = error.unwrap_err().to_string();
    assert!(error.contains("set [glance]"), "{error}");
}

#[tokio::test]
async fn an_image_without_a_checksum_is_fetched_once() {
    let mut record = record();
    for key in ["checksum", "os_hash_algo", "os_hash_value"] {
        record[key] = Value::Null;
    }
    let (server, rig) = with(record).await;
    for _ in 0..2 {
        let image = rig.prepare(json!({ "image_source": IMAGE })).await.unwrap();
        assert_eq!(image.sha256(), sha256(&disk()));
    }
    let downloads = server
        .seen()
        .into_iter()
        .filter(|path| path.ends_with("/file"));
    assert_eq!(downloads.count(), 1);
}

#[tokio::test]
async fn a_live_instance_is_made_of_the_images_that_its_image_names() {
    let [a, b] = [1, 2].map(|number| Uuid::from_u128(number).to_string());
    let kernel = Source::Kernel(a.clone(), b.clone());
    for (properties, expected) in [
        (json!({"kernel_id": a, "ramdisk_id": b}), Some(kernel)),
        (
            json!({"kernel_id": a, "ramdisk_id": a, "boot_iso_id": b}),
            Some(Source::Iso(b.clone())),
        ),
        (json!({"kernel_id": a}), None),
        (json!({"boot_iso_id": "file:///etc/shadow"}), None),
    ] {
        let mut record = record();
        record
            .as_object_mut()
            .unwrap()
            .extend(properties.as_object().cloned().unwrap());
        let (_server, rig) = with(record).await;
        let found = rig.images.live_source(IMAGE, &node(&json!({}))).await;
        assert_eq!(found.ok(), expected, "{properties}");
    }
}

#[tokio::test]
async fn the_checksum_of_an_image_in_glance_does_not_open_it() {
    let (server, rig) = with(record()).await;
    rig.prepare(json!({ "image_source": IMAGE })).await.unwrap();
    let checksum = hex(&Sha512::digest(disk()));
    let info = json!({ "image_source": server.url("/nothing"), "image_checksum": checksum });
    refused(rig.prepare(info).await, "404");
}

/// baton's own Glance login can see every image, and any member of a node's project can request any
/// image. baton therefore has to check itself whether the project is allowed to use the image.
#[tokio::test]
async fn a_machine_gets_images_of_its_own_projects_only() {
    for (visibility, owner, machine_of, may) in [
        ("private", THEIRS, &[][..], true),
        ("private", THEIRS, &[THEIRS], true),
        ("private", THEIRS, &["5555", THEIRS], true),
        ("private", THEIRS, &["5555"], false),
        ("private", OURS, &["5555"], true),
        ("public", THEIRS, &["5555"], true),
        ("community", THEIRS, &["5555"], true),
        ("shared", THEIRS, &[FRIENDS], true),
        ("shared", THEIRS, &["4444"], false),
    ] {
        let mut record = record();
        record["visibility"] = visibility.into();
        record["owner"] = owner.into();
        let (_server, rig) = with(record).await;
        let mut node = node(&json!({ "image_source": IMAGE }));
        node.owner = machine_of.first().map(|&project| project.into());
        node.lessee = machine_of.get(1).map(|&project| project.into());
        let image = rig.images.prepare(&node);
        let what = format!("{visibility} image of {owner} for {machine_of:?}");
        match image.await {
            Ok(_) => assert!(may, "{what}"),
            Err(error) => assert!(!may && matches!(error, ImageError::Glance { .. }), "{what}"),
        }
    }
}

#[tokio::test]
async fn a_name_means_the_one_image_that_is_no_strangers() {
    let image = |visibility: &str, owner: &str| {
        let mut record = record();
        record["visibility"] = visibility.into();
        record["owner"] = owner.into();
        record
    };
    let (public, private) = (&image("public", OURS), &image("private", THEIRS));
    for (listing, lessee, refusal) in [
        (json!({ "images": [private, public] }), None, None),
        (json!({ "images": [private] }), Some(THEIRS), None),
        (
            json!({ "images": [private, record()] }),
            Some(FRIENDS),
            None,
        ),
        (
            json!({ "images": [private, public] }),
            Some(THEIRS),
            Some("2 images have this name"),
        ),
        (
            json!({ "images": [private, image("community", THEIRS)] }),
            None,
            Some("no active image"),
        ),
        (
            json!({ "images": [public], "next": "/" }),
            None,
            Some("too many"),
        ),
        (json!({ "images": [{}] }), None, Some("makes no sense")),
    ] {
        let page = Box::new(Page::File(listing.to_string().into()));
        let (server, rig) =
            with_pages(record(), [("/v2/images", Page::Guarded("new", page))]).await;
        let mut node = node(&json!({ "image_source": "os: a&b" }));
        node.lessee = lessee.map(Into::into);
        let image = rig.images.prepare(&node).await;
        match refusal {
            None => assert_eq!(image.unwrap().sha256(), sha256(&disk())),
            Some(expected) => refused(image, expected),
        }
        assert!(server.seen()[0].contains("?name=eq:os%3A%20a%26b&"));
    }
}

#[tokio::test]
async fn an_image_arrives_although_its_token_ends_during_the_transfer() {
    let file = Page::Changing(vec![
        Page::Breaking(disk(), 1000),
        Page::Busy(401, 0),
        Page::File(disk()),
    ]);
    let path = "/v2/images/00000000-0000-0000-0000-00002d0ab8d9/file";
    let (_server, rig) = with_pages(record(), [(path, file)]).await;
    let image = rig.prepare(json!({ "image_source": IMAGE })).await.unwrap();
    assert_eq!(image.sha256(), sha256(&disk()));
}

#[tokio::test(flavor = "multi_thread")]
#[ignore = "needs programs"]
async fn kernels_and_ramdisks_may_be_images_of_glance() {
    for visibility in ["public", "private"] {
        let mut record = record();
        record["visibility"] = json!(visibility);
        let (server, rig) = with(record).await;
        let mut attempt = served::attempt(&server);
        attempt.image = BootImage::Kernel {
            has_addition: false,
            cpu_arch: None,
            kernel: BootFile::parse(&IMAGE.to_string()).unwrap(),
            ramdisk: BootFile::parse(&format!("glance://{IMAGE}")).unwrap(),
        };
        let path = Files::path(&attempt, Item::Kernel, None);
        let serving = rig.serve("127.0.0.1:0", attempt).await;
        let kernel = served::download(&serving, &path, &[]).await;
        assert_eq!(kernel == disk(), visibility == "public", "{visibility}");
    }
}

#[tokio::test]
async fn a_full_page_of_a_strangers_images_does_not_hide_a_public_one() {
    let page =
        |listing: Value| Page::Guarded("new", Box::new(Page::File(listing.to_string().into())));
    let [mut public, mut private] = [record(), record()];
    (public["visibility"], public["owner"]) = ("public".into(), OURS.into());
    private["visibility"] = "private".into();
    let pages = [
        (
            "/v2/images",
            page(json!({ "images": vec![private; 100], "next": "/v2/images?marker=1" })),
        ),
        (
            "/v2/images?name=eq:debian&status=active&limit=100&visibility=public",
            page(json!({ "images": [public] })),
        ),
        (
            "/v2/images?name=eq:debian&status=active&limit=100&owner=1111",
            page(json!({ "images": [public] })),
        ),
    ];
    let (_server, rig) = with_pages(record(), pages).await;
    let image = rig.prepare(json!({ "image_source": "debian" })).await;
    assert_eq!(image.unwrap().sha256(), sha256(&disk()));
}

#[tokio::test]
async fn an_operator_names_a_private_image_of_the_owner_and_a_lessee_does_not() {
    let mut private = record();
    private["visibility"] = "private".into();
    for (author, owner, may) in [
        (None, THEIRS, true),
        (None, "5555", false),
        (Some(FRIENDS), THEIRS, false),
    ] {
        let page = Box::new(Page::File(
            json!({ "images": [private] }).to_string().into(),
        ));
        let pages = [("/v2/images", Page::Guarded("new", page))];
        let (_server, rig) = with_pages(private.clone(), pages).await;
        let mut node = node(&json!({ "image_source": "debian" }));
        (node.owner, node.lessee) = (Some(owner.into()), Some(FRIENDS.into()));
        let mut command = Command::NodeCreate(Box::new(node));
        assert!(attribute(&ClusterState::default(), &mut command, author).is_empty());
        let Command::NodeCreate(node) = command else {
            panic!("another command");
        };
        let image = rig.images.prepare(&node).await;
        if may {
            assert_eq!(image.unwrap().sha256(), sha256(&disk()));
        } else {
            refused(image, "no active image");
        }
    }
}
