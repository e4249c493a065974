//! Tests of detaching volumes, against the rules of `attachment_deletion_allowed` in Cinder's
//! `volume/api.py`.

use baton_config::sections::CinderSection;
use baton_model::ids::NodeId;
use baton_model::json::Json;
use baton_model::machine::{ProvisionError, Tenant};
use baton_model::port::volume::{Attachments, Volumes as _};
use baton_model::secret::Secret;
use baton_openstack::{CinderClient, ComputeOptions, ServiceLogin};
use serde_json::{Value, json};
use std::convert::Infallible;
use std::sync::{Arc, Mutex};
use tokio::net::TcpListener;
use uuid::Uuid;

const NODE: NodeId = NodeId(Uuid::from_u128(7));

/// Responds as Keystone and Cinder. With `has_nova`, a Nova server uses the only attachment.
fn respond<B>(request: &hyper::Request<B>, url: &str, has_nova: bool) -> (u16, Value) {
    match request.method().as_str() {
        "POST" => {
            let kinds = ["block-storage"]
                .into_iter()
                .chain(has_nova.then_some("compute"));
            let service =
                |kind| json!({"type": kind, "endpoints": [{"interface": "public", "url": url}]});
            (
                201,
                json!({"token": {"catalog": Vec::from_iter(kinds.map(service))}}),
            )
        }
        "GET" if request.uri().path().contains("/volumes/") => {
            let volume = json!({"status": "creating", "os-vol-tenant-attr:tenant_id": "blue"});
            (200, json!({"volume": volume}))
        }
        "GET" => {
            let attachment = json!({"id": "1", "instance": NODE.to_string(), "status": "attached"});
            (200, json!({"attachments": [attachment]}))
        }
        _ if request.headers().contains_key("x-service-token") => (200, json!({"attachments": []})),
        _ if has_nova => (
            409,
            json!({"conflictingRequest": {"code": 409, "message": "use the Compute API"}}),
        ),
        _ => (
            500,
            json!({"computeFault": {"code": 500, "message": "The server has erred"}}),
        ),
    }
}

async fn detach(has_nova: bool) -> Result<(), ProvisionError> {
    attach(has_nova, Vec::new()).await
}

async fn attach(has_nova: bool, volumes: Vec<(Box<str>, Tenant)>) -> Result<(), ProvisionError> {
    let client = client(move |request, url| respond(request, url, has_nova)).await;
    client.attach(wanted(volumes)).await
}

type Request = hyper::Request<hyper::body::Incoming>;

async fn client(
    respond: impl Fn(&Request, &str) -> (u16, Value) + Send + Sync + 'static,
) -> CinderClient {
    let listener = TcpListener::bind("127.0.0.1:0").await.unwrap();
    let url = format!("http://{}", listener.local_addr().unwrap());
    let section = CinderSection {
        auth_type: Some("password".into()),
        auth_url: Some(url.clone()),
        username: Some("baton".into()),
        password: Some(Secret::new("password".to_owned())),
        project_name: Some("service".into()),
        ..CinderSection::default()
    };
    tokio::spawn(async move {
        while let Ok((stream, _)) = listener.accept().await {
            let service = hyper::service::service_fn(|request| {
                let (status, body) = respond(&request, &url);
                let response = hyper::Response::builder()
                    .status(status)
                    .header("x-subject-token", "token");
                std::future::ready(Ok::<_, Infallible>(
                    response.body(body.to_string()).unwrap(),
                ))
            });
            let connection = hyper::server::conn::http1::Builder::new()
                .keep_alive(false)
                .serve_connection(hyper_util::rt::TokioIo::new(stream), service);
            drop(connection.await);
        }
    });
    let options = ComputeOptions::from_login(&section.login()).unwrap();
    CinderClient::new(ServiceLogin::new(options).unwrap())
}

fn wanted(volumes: Vec<(Box<str>, Tenant)>) -> Attachments {
    Attachments {
        node: NODE,
        instance: None,
        connector: Json::default(),
        volumes,
    }
}

#[tokio::test]
async fn an_attachment_that_cinder_has_refused_is_requested_again_at_once() {
    let calls = Arc::new(Mutex::new(Vec::new()));
    let shared = Arc::clone(&calls);
    let client = client(move |request, url| {
        let (mut calls, path) = (shared.lock().unwrap(), request.uri().path());
        match request.method().as_str() {
            "GET" if path.contains("/volumes/") => {
                (200, json!({"volume": {"status": "available"}}))
            }
            "GET" => {
                let one = json!({"id": "1", "instance": NODE.to_string(), "volume_id": "v", "status": "reserved"});
                let all = Vec::from_iter((!calls.is_empty()).then_some(one));
                (200, json!({"attachments": all}))
            }
            method if path.contains("/attachments") => {
                calls.push(method.to_owned());
                (if method == "POST" { 500 } else { 200 }, json!({}))
            }
            _ => respond(request, url, false),
        }
    });
    let client = client.await;
    for _ in 0..2 {
        let attached = client.attach(wanted(vec![("v".into(), Tenant::default())]));
        assert!(!attached.await.unwrap_err().is_final);
    }
    assert_eq!(*calls.lock().unwrap(), ["POST", "DELETE", "POST"]);
}

#[tokio::test]
async fn an_attachment_that_cinder_finishes_after_the_timeout_is_used() {
    let status = Arc::new(Mutex::new(""));
    let shared = Arc::clone(&status);
    let client = client(move |request, url| {
        let (mut status, path) = (shared.lock().unwrap(), request.uri().path());
        match request.method().as_str() {
            "POST" if path.ends_with("/attachments") => {
                assert_eq!(std::mem::replace(&mut *status, "reserved"), "");
                (504, json!({}))
            }
            "POST" if path.ends_with("/action") => {
                assert_eq!(std::mem::replace(&mut *status, "attached"), "attaching");
                (200, json!({}))
            }
            "GET" if path.contains("/volumes/") => {
                (200, json!({"volume": {"status": "available"}}))
            }
            "GET" => {
                let info = (*status != "reserved").then(|| json!({"target_lun": 1}));
                let one = json!({"id": "1", "instance": NODE.to_string(), "volume_id": "v", "status": *status, "connection_info": info});
                let all = Vec::from_iter((!status.is_empty()).then_some(one));
                (200, json!({"attachments": all}))
            }
            method => {
                assert_eq!(method, "POST");
                respond(request, url, false)
            }
        }
    });
    let client = client.await;
    let attach = || client.attach(wanted(vec![("v".into(), Tenant::default())]));
    for _ in 0..2 {
        assert!(!attach().await.unwrap_err().is_final);
    }
    *status.lock().unwrap() = "attaching";
    assert_eq!(attach().await, Ok(()));
    assert_eq!(*status.lock().unwrap(), "attached");
}

#[tokio::test]
async fn a_volume_is_detached_in_a_cloud_without_nova() {
    assert_eq!(detach(false).await, Ok(()));
}

#[tokio::test]
async fn the_volume_of_a_server_of_nova_stays_and_the_refusal_is_final() {
    let error = detach(true).await.unwrap_err();
    assert!(
        error.is_final && error.text.contains("Compute API"),
        "{error:?}"
    );
}

#[tokio::test]
async fn a_project_gets_no_volume_of_another_one() {
    for (project, expected) in [("red", "has no volume"), ("blue", "still creating")] {
        let volume = ("2".into(), Tenant(vec![project.into()]));
        let error = attach(false, vec![volume]).await.unwrap_err();
        assert!(error.text.contains(expected), "{error:?}");
    }
}
