//! The login at an Ironic behind Keystone's middleware.

use super::{Side, forward};
use crate::support::BATON;
use baton_openstack_sim::{PASSWORD, Simulator, USER};
use std::io::{BufRead as _, BufReader, Write as _};
use std::net::TcpListener;
use std::process::Command;
use std::sync::mpsc::{Receiver, channel};

/// Guards the API at `port` with tokens of a project, each of which expires after three requests.
/// Returns the URL, and all header lines that arrive.
fn guard(port: u16) -> (String, Receiver<String>) {
    let listener = TcpListener::bind("127.0.0.1:0").unwrap();
    let url = format!("http://{}/v1", listener.local_addr().unwrap());
    let (seen, headers) = channel();
    std::thread::spawn(move || {
        let mut used = Vec::new();
        for mut stream in listener.incoming().flatten() {
            let lines = BufReader::new(&stream).lines().map_while(Result::ok);
            let head = Vec::from_iter(lines.take_while(|line| !line.is_empty()));
            let token = head.iter().find(|line| line.starts_with("x-auth-token"));
            used.extend(token.cloned());
            let response = match used.iter().filter(|one| Some(*one) == token).count() {
                1..=3 if head[0].contains("/conductors") => "HTTP/1.0 403 \r\n\r\n{}".to_owned(),
                1..=3 => forward(port, head[0].trim_end_matches(" HTTP/1.1"), "").unwrap(),
                _ => "HTTP/1.0 401 \r\nWWW-Authenticate: Keystone uri=\"x\"\r\n\r\n{}".to_owned(),
            };
            head.into_iter().for_each(|line| drop(seen.send(line)));
            stream.write_all(response.as_bytes()).unwrap();
        }
    });
    (url, headers)
}

#[test]
fn an_openrc_or_a_cloud_logs_in_to_keystone_and_ironic_gets_only_tokens() {
    let runtime = tokio::runtime::Runtime::new().unwrap();
    let keystone = runtime
        .block_on(Simulator::start(([127, 0, 0, 1], 0).into()))
        .unwrap();
    let (ironic, baton) = (Side::start(), Side::start());
    ironic.instance("one", serde_json::json!({}));
    let (url, headers) = guard(ironic.dev.api(1));
    let (home, auth_url) = (tempfile::tempdir().unwrap(), keystone.auth_url());
    for (file, auth) in [
        (
            "clouds.yaml",
            format!("auth_url: '{auth_url}', username: {USER}, project_name: service"),
        ),
        ("secure.yaml", format!("password: {PASSWORD}")),
    ] {
        let text = format!("clouds:\n  site:\n    auth: {{{auth}}}\n");
        std::fs::write(home.path().join(file), text).unwrap();
    }
    let preview = |variables: &[(&str, &str)]| {
        let mut command = Command::new(BATON);
        command.args([
            "import",
            &url,
            "--admin",
            &format!("127.0.0.1:{}", baton.dev.admin(1)),
        ]);
        let output = command
            .current_dir(&home)
            .envs(variables.iter().copied())
            .output()
            .unwrap();
        String::from_utf8([output.stdout, output.stderr].concat()).unwrap()
    };
    let mut openrc = [
        ("OS_PASSWORD", PASSWORD),
        ("OS_USERNAME", USER),
        ("OS_PROJECT_NAME", "service"),
        ("OS_AUTH_URL", &auth_url),
    ];
    for variables in [&openrc[..], &[("OS_CLOUD", "site")]] {
        let before = keystone.tokens_issued();
        let output = preview(variables);
        assert!(output.contains("1 of 1 nodes can be moved"), "{output}");
        assert!(
            output.contains("shows only the nodes that its project owns"),
            "{output}"
        );
        assert!(
            keystone.tokens_issued() > before + 1,
            "no token was renewed"
        );
    }
    assert!(preview(&openrc[..2]).contains("source an openrc file"));
    openrc[0].1 = "wrong";
    assert!(preview(&openrc).contains("could not log in to Keystone"));
    assert_eq!(
        headers
            .try_iter()
            .find(|line| line.starts_with("authorization")),
        None
    );
}

#[test]
#[ignore = "needs programs"]
fn clouds_and_variables_mean_what_they_mean_to_openstacksdk() {
    let root = env!("CARGO_MANIFEST_DIR");
    let ended = Command::new(format!("{root}/.venv/bin/python"))
        .arg(format!("{root}/tests/it/scripts/clouds.py"))
        .arg(BATON)
        .output()
        .expect("openstacksdk is missing: run scripts/setup");
    let differences = String::from_utf8_lossy(&ended.stderr);
    assert!(ended.status.success(), "{differences}");
}
