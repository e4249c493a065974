//! Tests config drives without a working object store. `tests/it/provisioning/objects.rs` of the
//! `baton` binary tests the real object stores.

use super::rig::{FixedClock, node};
use baton_config::Config;
use baton_model::port::provision::Drives as _;
use baton_model::secret::Secret;
use baton_provision::drive_keeper::DriveKeeper;
use serde_json::json;
use std::sync::Arc;

#[tokio::test]
async fn a_drive_that_no_record_can_hold_is_refused_with_the_remedy() {
    let keeper = DriveKeeper::new(&Config::default(), Arc::new(FixedClock), None).unwrap();
    let check = |bytes| keeper.check(json!({ "user_data": "x".repeat(bytes) }));
    check(900_000).await.unwrap();
    let error = check(1 << 20).await.unwrap_err();
    assert!(error.contains("configdrive_use_object_store"), "{error}");
}

#[tokio::test(start_paused = true)]
async fn a_silent_store_is_given_up_and_addresses_do_not_need_it() {
    let silent = std::net::TcpListener::bind("127.0.0.1:0").unwrap();
    let url = format!("http://{}/a", silent.local_addr().unwrap());
    let mut config = Config::default();
    config.deploy.configdrive_use_object_store = true;
    config.s3.bucket_url = Some(url.clone());
    config.s3.access_key_id = Some("id".into());
    config.s3.secret_access_key = Some(Secret::new("secret".into()));
    let keeper = DriveKeeper::new(&config, Arc::new(FixedClock), None).unwrap();
    let keep = |drive| keeper.keep(Arc::new(node(&json!({}))), drive);
    let error = keep(json!({ "user_data": "x" })).await.unwrap_err();
    assert!(error.contains("did not answer within 30 s"), "{error}");
    assert_eq!(keep(json!(url)).await.unwrap(), url);
}
