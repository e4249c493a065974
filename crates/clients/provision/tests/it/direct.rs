//! Tests which images a machine downloads from their web server, and what is checked before.

use super::file_server::{FileServer, Page};
use super::images::disk;
use super::rig::{FixedClock, Fixture, hex, node, object, sh, sha256, short_timeouts};
use baton_config::Config;
use baton_config::sections::DownloadSource::{self, Http, Local, Swift};
use baton_model::authority::attribute;
use baton_model::command::Command;
use baton_model::state::ClusterState;
use baton_provision::image::DirectDownloads;
use serde_json::{Value, json};
use sha2::{Digest as _, Sha512};
use std::sync::Arc;

fn downloads(rig: &Fixture, default: DownloadSource) -> DirectDownloads {
    let mut config = Config::default();
    config.agent.image_download_source = default;
    DirectDownloads::new(
        &config,
        rig.images.clone(),
        rig.web.clone(),
        None,
        Arc::new(FixedClock),
    )
}

fn info(url: &str) -> Value {
    json!({ "image_source": url, "image_checksum": sha256(&disk()) })
}

#[tokio::test]
async fn the_instance_overrides_the_node_and_the_node_the_option() {
    let server = FileServer::start([("/a", Page::File(disk()))]).await;
    let rig = Fixture::new(short_timeouts());
    for (default, of_node, of_instance, is_direct) in [
        (Local, "", "", Some(false)),
        (Http, "", "", Some(true)),
        (Swift, "", "", Some(true)),
        (Http, "local", "", Some(false)),
        (Local, "local", "http", Some(true)),
        (Local, "ftp", "", None),
    ] {
        let mut info = info(&server.url("/a"));
        info["image_download_source"] = of_instance.into();
        let mut node = node(&info);
        node.driver_info = object(&json!({ "image_download_source": of_node }));
        let found = downloads(&rig, default).find(&node).await;
        let found = found.ok().map(|image| image.is_some());
        assert_eq!(found, is_direct, "{default:?} {of_node} {of_instance}");
    }
    assert_eq!(rig.store.used(), 0);
}

#[tokio::test]
async fn the_url_of_a_project_goes_through_the_conductor() {
    let server = FileServer::start([("/a", Page::File(disk()))]).await;
    let rig = Fixture::new(short_timeouts());
    for author in [None, Some("red"), Some("former")] {
        let mut node = node(&info(&server.url("/a")));
        node.lessee = Some("red".into());
        let mut command = Command::NodeCreate(Box::new(node));
        assert!(attribute(&ClusterState::default(), &mut command, author).is_empty());
        let Command::NodeCreate(node) = command else {
            panic!("another command");
        };
        let found = downloads(&rig, Http).find(&node).await.unwrap();
        assert_eq!(found.is_some(), author.is_none(), "{author:?}");
    }
}

#[tokio::test]
#[ignore = "needs programs"]
async fn the_first_bytes_decide_whether_the_agent_can_write_an_image() {
    let rig = Fixture::new(short_timeouts());
    std::fs::write(rig.dir.path().join("disk"), disk()).unwrap();
    for (script, expected) in [
        ("cat disk", Ok(Some("raw"))),
        (
            "qemu-img convert -O qcow2 disk q && cat q",
            Ok(Some("qcow2")),
        ),
        (
            "qemu-img convert -O qcow2 -o extended_l2=on disk q && cat q",
            Ok(None),
        ),
        ("gzip -c disk", Ok(None)),
        (
            "qemu-img create -q -f qcow2 -b disk -F raw q && cat q",
            Err("backing file"),
        ),
        ("echo '<html>'", Err("a web page")),
    ] {
        let file = sh(rig.dir.path(), script);
        let sha512 = hex(&Sha512::digest(&file));
        let sums = Page::File(format!("{sha512}  a\n").into());
        let server = FileServer::start([("/a", Page::File(file.into())), ("/SUMS", sums)]).await;
        let url = server.url("/a?signature=secret");
        let node = node(&json!({ "image_source": url, "image_checksum": server.url("/SUMS") }));
        match (downloads(&rig, Http).find(&node).await, expected) {
            (Ok(Some(image)), Ok(Some(format))) => {
                assert_eq!((&*image.url, image.disk_format), (&*url, format));
                assert_eq!(image.checksum.to_string(), format!("sha512 {sha512}"));
            }
            (Ok(None), Ok(None)) => {}
            (Err(error), Err(cause)) => {
                let error = error.to_string();
                assert!(
                    error.contains(cause) && !error.contains("secret"),
                    "{error}"
                );
            }
            (found, _) => panic!("{script}: {found:?}"),
        }
    }
}
