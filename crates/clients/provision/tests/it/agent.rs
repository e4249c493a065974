//! Tests baton's client for the deploy agent against recorded exchanges with ironic-python-agent
//! 13.0.0, and against faulty agents.

use super::fake_agent::{FakeAgent, Reply, TOKEN, json_reply};
use super::rig::unknown_image;
use baton_model::json::Json;
use baton_model::machine::Flow;
use baton_model::secret::Secret;
use baton_provision::agent::{
    AgentClient, AgentError, AgentErrorKind, AgentOptions, Command, CommandState, NodeDocument,
    WriteImage,
};
use serde_json::{Value, json};
use std::time::Duration;

fn client() -> AgentClient {
    AgentClient::new(AgentOptions::default())
}

/// Returns a client with a short timeout, so that tests of a hanging agent are quick.
fn short_timeout_client() -> AgentClient {
    AgentClient::new(AgentOptions {
        command_timeout: Duration::from_millis(300),
        attempts_max: 2,
    })
}

fn object(value: &Value) -> Json {
    Json::from_map(value.as_object().expect("an object"))
}

fn document() -> NodeDocument {
    NodeDocument {
        node: object(
            &json!({ "uuid": "7", "properties": { "root_device": { "name": "/dev/vda" } } }),
        ),
        ports: vec![object(&json!({ "address": "52:54:00:00:00:01" }))],
    }
}

fn write_image() -> Command {
    let image = WriteImage {
        id: "instance.raw".into(),
        image: unknown_image("http://192.0.2.1/images/a"),
    };
    Command::ExecuteStep {
        kind: Flow::Deploy,
        step: object(&json!({
            "interface": "deploy", "step": "write_image", "args": image.args("7"),
        })),
        secrets: WriteImage::secrets(Some("H4sI".into())),
        version: object(&json!({ "generic_hardware_manager": "1.2" })),
        document: document(),
    }
}

fn command(name: &str, status: &str, result: Value) -> Value {
    json!({
        "id": "0c92f4a4-2540-4b0f-a2e2-c54f4f0e47b5", "command_name": name, "command_status": status,
        "command_error": null, "command_result": result,
    })
}

#[tokio::test]
async fn a_deployment_is_led_as_recorded() {
    let steps = json!({
        "deploy_steps": { "GenericHardwareManager": [
            { "step": "erase_devices_metadata", "priority": 0, "interface": "deploy", "reboot_requested": false },
            { "step": "write_image", "priority": 0, "interface": "deploy", "reboot_requested": false },
        ] },
        "hardware_manager_version": { "generic_hardware_manager": "1.2" },
    });
    let done = json!({
        "deploy_result": { "result": "prepare_image: image (instance.raw) written to device /dev/vda root_uuid=" },
        "deploy_step": { "interface": "deploy", "step": "write_image", "args": {} },
    });
    let agent = FakeAgent::start([
        json_reply(command("get_deploy_steps", "SUCCEEDED", steps.clone())),
        json_reply(command("execute_deploy_step", "RUNNING", Value::Null)),
        json_reply(json!({ "commands": [
            command("get_deploy_steps", "SUCCEEDED", steps),
            command("execute_deploy_step", "SUCCEEDED", done),
        ] })),
        json_reply(command(
            "get_partition_uuids",
            "SUCCEEDED",
            json!({ "root uuid": "0x2ea4bdf1", "efi": "" }),
        )),
        json_reply(command(
            "collect_system_logs",
            "SUCCEEDED",
            json!({ "system_logs": "bG9ncw==" }),
        )),
    ])
    .await;
    let (client, target) = (client(), agent.agent());

    let get_steps = Command::GetSteps {
        kind: Flow::Deploy,
        document: document(),
    };
    let listed = client
        .run(&target, &get_steps)
        .await
        .unwrap()
        .steps(Flow::Deploy)
        .unwrap();
    assert_eq!(listed.steps.len(), 2);
    assert_eq!(
        listed.version.text(),
        r#"{"generic_hardware_manager":"1.2"}"#
    );

    let started = client.run(&target, &write_image()).await.unwrap();
    assert_eq!(started.state, CommandState::Running);
    let all = client.commands(&target).await.unwrap();
    let step = all.last().unwrap().step(Flow::Deploy).unwrap();
    assert_eq!(step.to_map()["step"], "write_image");

    let uuids = client
        .run(&target, &Command::GetPartitionUuids)
        .await
        .unwrap();
    let uuids = Value::Object(uuids.partition_uuids().unwrap());
    assert_eq!(uuids, json!({ "root uuid": "0x2ea4bdf1" }));
    let logs = client
        .run(&target, &Command::CollectSystemLogs)
        .await
        .unwrap();
    assert_eq!(logs.system_logs().unwrap(), b"logs");

    let seen = agent.seen();
    let lines: Vec<_> = seen
        .iter()
        .map(|seen| seen.line.replace(TOKEN, "T"))
        .collect();
    assert_eq!(
        lines,
        [
            "POST /v1/commands/?wait=true&agent_token=T",
            "POST /v1/commands/?wait=false&agent_token=T",
            "GET /v1/commands/?agent_token=T",
            "POST /v1/commands/?wait=true&agent_token=T",
            "POST /v1/commands/?wait=true&agent_token=T",
        ]
    );
    assert_eq!(seen[0].body["name"], "deploy.get_deploy_steps");
    assert_eq!(
        seen[0].body["params"]["ports"][0]["address"],
        "52:54:00:00:00:01"
    );
    let params = &seen[1].body["params"];
    assert_eq!(seen[1].body["name"], "deploy.execute_deploy_step");
    assert_eq!(params["configdrive"], "H4sI");
    assert!(!format!("{}{:?}", params["step"], write_image()).contains("H4sI"));
    assert_eq!(params["deploy_version"]["generic_hardware_manager"], "1.2");
    assert_eq!(
        params["step"]["args"]["image_info"]["stream_raw_images"],
        true
    );
    assert_eq!(
        seen[3].body,
        json!({ "name": "standby.get_partition_uuids", "params": {} })
    );
}

#[tokio::test]
async fn a_failed_step_is_an_answer_with_the_agents_reason() {
    let mut failed = command("execute_clean_step", "FAILED", Value::Null);
    failed["command_error"] = json!({
        "type": "CleaningError", "code": 500, "message": "Clean step failed",
        "details": "Unexpected exception performing clean step erase_devices_metadata.\nFileNotFoundError: 'fuser'",
    });
    let mut mismatch = command("execute_clean_step", "CLEAN_VERSION_MISMATCH", Value::Null);
    mismatch["command_error"] = json!({ "type": "VersionMismatch" });
    let agent = FakeAgent::start([json_reply(json!({ "commands": [mismatch, failed] }))]).await;
    let all = client().commands(&agent.agent()).await.unwrap();
    assert_eq!(all[0].state, CommandState::VersionMismatch);
    let CommandState::Failed(failure) = &all[1].state else {
        panic!("{all:?}");
    };
    assert_eq!(
        failure.to_string(),
        "Clean step failed: Unexpected exception performing clean step erase_devices_metadata. \
         FileNotFoundError: 'fuser'"
    );
}

/// Covers each kind of refusal by an agent, and the content of the resulting error.
#[tokio::test]
async fn refusals_are_told_apart_and_never_show_the_token() {
    let fault = |status, message: &str| {
        Reply::Responds(
            status,
            json!({ "faultcode": "Client", "faultstring": message }).to_string(),
        )
    };
    let busy_once =
        json!({ "type": "x", "message": "Agent is busy", "details": "executing command a" });
    let mut old_busy = command("execute_deploy_step", "FAILED", Value::Null);
    old_busy["command_error"] = busy_once;
    let agent = FakeAgent::start([
        fault(409, "Agent is busy: executing command execute_deploy_step"),
        json_reply(old_busy),
        fault(401, "401 Unauthorized: Token invalid."),
        fault(404, &format!("Extension with id deploy not found. {TOKEN}")),
        Reply::Responds(200, "<html>".to_owned()),
        Reply::Responds(200, json!({ "commands": 7 }).to_string()),
    ])
    .await;
    let (client, target) = (client(), agent.agent());
    let mut errors: Vec<AgentError> = Vec::new();
    for _ in 0..4 {
        errors.push(client.run(&target, &write_image()).await.unwrap_err());
    }
    for _ in 0..2 {
        errors.push(client.commands(&target).await.unwrap_err());
    }
    assert!(errors[0].is_busy() && errors[1].is_busy(), "{errors:?}");
    assert_eq!(errors[2].trouble, AgentErrorKind::TokenRefused);
    assert!(matches!(
        errors[3].trouble,
        AgentErrorKind::Refused { status: 404, .. }
    ));
    assert!(matches!(errors[4].trouble, AgentErrorKind::Garbled(_)));
    assert!(matches!(errors[5].trouble, AgentErrorKind::Garbled(_)));
    let text = errors[0].to_string();
    assert!(text.starts_with("node 00000000-0000-0000-0000-000000000007: `deploy.execute_deploy_step deploy.write_image` at the agent https://127.0.0.1:"), "{text}");
    for error in &errors {
        assert!(
            !format!("{error} {error:?} {target:?}").contains(TOKEN),
            "{error:?}"
        );
    }
}

#[tokio::test]
async fn what_may_have_arrived_is_sent_again_only_if_that_does_no_harm() {
    let agent = FakeAgent::start([
        Reply::Dies,
        json_reply(command("sync", "SUCCEEDED", Value::Null)),
        Reply::Dies,
        Reply::Hangs,
    ])
    .await;
    let (client, target) = (short_timeout_client(), agent.agent());
    client.run(&target, &Command::Sync).await.unwrap();
    for _ in 0..2 {
        let error = client.run(&target, &write_image()).await.unwrap_err();
        assert!(error.is_unsure(), "{error:?}");
    }
    assert_eq!(agent.seen().len(), 4);
}

#[tokio::test]
async fn only_the_certificate_of_the_heartbeat_is_believed() {
    let (agent, other) = (FakeAgent::start([]).await, FakeAgent::start([]).await);
    let mut target = agent.agent();
    target.certificate = Some(other.certificate.as_str().into());
    let error = client().commands(&target).await.unwrap_err();
    assert_eq!(error.trouble, AgentErrorKind::CertificateMismatch);
    target.certificate = None;
    let error = client().commands(&target).await.unwrap_err();
    assert_eq!(error.trouble, AgentErrorKind::NoCertificate);
    assert!(agent.seen().is_empty() && other.seen().is_empty());
    target.url = "/nowhere".into();
    let error = client().commands(&target).await.unwrap_err();
    assert_eq!(error.trouble, AgentErrorKind::Address);
}

#[tokio::test]
async fn an_agent_that_is_gone_is_told_from_a_silent_one() {
    let agent = FakeAgent::start([]).await;
    let target = agent.agent();
    let error = short_timeout_client().commands(&target).await.unwrap_err();
    assert!(error.is_unsure(), "{error:?}");
    drop(agent);
    let error = short_timeout_client().commands(&target).await.unwrap_err();
    assert!(
        matches!(error.trouble, AgentErrorKind::Unreachable { .. }),
        "{error:?}"
    );
    assert!(error.to_string().contains("2 attempts"), "{error}");
}

#[test]
fn no_secret_is_in_a_commands_debug_text() {
    let command = Command::FinalizeRescue {
        hashed_password: Secret::new("$5$salt$hash".into()),
    };
    assert!(!format!("{command:?} {command}").contains("salt"));
}

#[tokio::test]
async fn logs_that_outlast_their_request_are_taken_from_the_list_of_commands() {
    let logs = json!({ "system_logs": "bG9ncw==" });
    let logs = command("collect_system_logs", "SUCCEEDED", logs);
    let step = command("execute_clean_step", "SUCCEEDED", json!({}));
    let sync = command("sync", "SUCCEEDED", Value::Null);
    // Logs from before a step can show arrays that are gone.
    for (commands, are_new) in [
        ([&step, &logs, &sync], true),
        ([&logs, &step, &sync], false),
    ] {
        let list = json_reply(json!({ "commands": commands }));
        let agent = FakeAgent::start([Reply::Dies, json_reply(sync.clone()), list]).await;
        let report = client().wait_for_logs(&agent.agent()).await;
        assert_eq!(
            report.is_ok_and(|logs| logs.system_logs().is_some()),
            are_new
        );
    }
}

#[tokio::test]
async fn a_poll_of_a_running_step_does_not_download_the_logs_again() {
    let logs = command(
        "collect_system_logs",
        "SUCCEEDED",
        json!({ "system_logs": "bG9ncw==" }),
    );
    let step = |status| command("execute_clean_step", status, json!({}));
    let list = json!({ "commands": [logs, step("RUNNING")] });
    let agent = FakeAgent::start([list, step("RUNNING"), step("SUCCEEDED")].map(json_reply)).await;
    let (client, target) = (client(), agent.agent());
    let (running, node) = (
        baton_provision::agent::RunningSteps::default(),
        super::rig::NODE,
    );
    running.note(node, &client.commands(&target).await.unwrap());
    for expected in [true, false, false] {
        assert_eq!(running.still_runs(&client, node, &target).await, expected);
    }
    let by_id = |seen: &&super::fake_agent::Seen| seen.line.contains("/v1/commands/0c92f4a4");
    assert_eq!(agent.seen().iter().filter(by_id).count(), 2);
    assert_eq!(agent.seen().len(), 3);
}
