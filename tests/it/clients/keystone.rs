//! API users of a real Keystone: the permissions of operators, projects and unrelated users, tested
//! through openstacksdk.

use crate::support::rack::Endpoint;
use crate::support::{BATON, Timers, eventually, get, on_path, start_conductors};
use std::io::{BufRead as _, BufReader, Write as _};
use std::path::Path;
use std::process::{Command, Stdio};

#[test]
#[ignore = "needs programs"]
fn callers_may_do_what_their_roles_and_projects_grant() {
    let dir = tempfile::tempdir().unwrap();
    let root = Path::new(env!("CARGO_MANIFEST_DIR"));
    let manage = on_path(Path::new("keystone-manage")).expect("run scripts/setup");
    let mut callers = Command::new(manage.with_file_name("python3"))
        .arg(root.join("tests/it/scripts/keystone.py"))
        .arg(dir.path())
        .arg(root.join("crates/clients/openstack/tests/peers/run_keystone.py"))
        .stdin(Stdio::piped())
        .stdout(Stdio::piped())
        .spawn()
        .unwrap();
    let mut keystone = String::new();
    let mut stdout = BufReader::new(callers.stdout.take().unwrap());
    stdout.read_line(&mut keystone).unwrap();

    let port = Endpoint::loopback().port;
    let peer = port + 2;
    let config = format!(
        "[DEFAULT]\nhost = \"one\"\nauth_strategy = \"keystone\"\nenabled_hardware_types = [\"fake-hardware\"]\n\
         [conductor]\nautomated_clean = false\n\
         [cluster]\nconductor_id = 1\ndata_dir = \"{}\"\nlisten = \"127.0.0.1:{peer}\"\npeers = [\"1@127.0.0.1:{peer}\"]\n\
         [api]\nport = {port}\n[admin]\nlisten = \"127.0.0.1:{}\"\n\
         [keystone_authtoken]\nauth_url = \"{}\"\ntoken_cache_time = 3\n",
        dir.path().join("data").display(),
        port + 1,
        keystone.trim(),
    );
    let file = dir.path().join("baton.toml");
    std::fs::write(&file, config).unwrap();
    let mut run = Command::new(BATON);
    let _baton = start_conductors(run.args(["run", "--config"]).arg(&file), Timers::Tuned);
    eventually("a leader", || {
        get(port + 1, "/admin/v1/cluster")?["leader"].as_u64()
    });

    let mut input = callers.stdin.take().unwrap();
    writeln!(
        input,
        "http://127.0.0.1:{port} http://127.0.0.1:{}",
        port + 1
    )
    .unwrap();
    assert!(callers.wait().unwrap().success());
}
