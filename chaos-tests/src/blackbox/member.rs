//! One member of the test cluster, that is, one conductor: its files, its process, and a simulated
//! service manager that restarts the process when it exits.

use super::history::Ms;
use super::http::{self, HttpResult};
use super::network;
use super::shell;
use anyhow::Context as _;
use serde_json::Value;
use std::net::SocketAddr;
use std::path::{Path, PathBuf};
use std::process::{ExitStatus, Stdio};
use std::sync::{Mutex, MutexGuard, PoisonError};
use std::time::Duration;
use tokio::process::{Child, Command};

/// The restart delay of the service manager. systemd's default is 100 ms, but operators tend to
/// configure a second.
const START_AGAIN_MS: Ms = 1000;
/// The name of the injected fault that blocks power commands right before they are sent.
pub(super) const HOLD: &str = "hold";
/// The exit code after which the runbook's systemd unit does not restart the process.
pub(super) const NEEDS_OPERATOR: i32 = 78;
/// The size of a member's disk. It is large enough for the database after hundreds of writes with
/// its floor of free space, and small enough for a test to fill quickly.
pub(super) const DISK_MIB: u64 = 192;
/// The timeout of the harness's own requests.
const REQUEST_TIMEOUT: Duration = Duration::from_secs(2);

/// Faults to inject into one start of the process.
#[derive(Clone, Debug, Default)]
pub(super) struct StartFaults {
    /// Which file system call fails (the n-th since the process started), and how: `eio`, `enospc`
    /// or `kill`.
    pub(super) call: Option<(u64, &'static str)>,
    /// The limit on the process's open file descriptors.
    pub(super) files_max: Option<u64>,
}

/// A member, running or not.
pub(super) struct Member {
    pub(super) number: usize,
    pub(super) host: String,
    dir: PathBuf,
    /// The fault injection library.
    faults: PathBuf,
    /// The name of the deliberate bug that is enabled in the process.
    plant: Option<String>,
    process: Mutex<Process>,
}

struct Process {
    child: Option<Child>,
    /// Whether the service manager keeps the process running.
    wanted: bool,
    /// Whether the harness has damaged the data in a way that only an operator can repair.
    is_spoiled: bool,
    program: PathBuf,
    again_at: Ms,
}

/// An exit of the process that the harness did not cause.
pub(super) struct Ended {
    pub(super) status: ExitStatus,
    /// The last line of the process's log.
    pub(super) last_line: String,
}

impl Member {
    /// A member with an empty disk.
    pub(super) async fn new(
        number: usize,
        dir: PathBuf,
        program: PathBuf,
        faults: PathBuf,
        plant: Option<String>,
    ) -> anyhow::Result<Self> {
        for part in ["data", "faults", "mount/backups"] {
            std::fs::create_dir_all(dir.join(part))
                .with_context(|| format!("could not make {}", dir.join(part).display()))?;
        }
        let data = dir.join("data").display().to_string();
        shell::run(&format!("mount -t tmpfs -o size={DISK_MIB}m baton {data}")).await?;
        Ok(Self {
            number,
            host: format!("c{number}"),
            dir,
            faults,
            plant,
            process: Mutex::new(Process {
                child: None,
                wanted: false,
                is_spoiled: false,
                program,
                again_at: 0,
            }),
        })
    }

    fn process(&self) -> MutexGuard<'_, Process> {
        self.process.lock().unwrap_or_else(PoisonError::into_inner)
    }

    pub(super) fn config(&self) -> PathBuf {
        self.dir.join("baton.toml")
    }

    pub(super) fn data(&self) -> PathBuf {
        self.dir.join("data")
    }

    /// Returns a path in the member's directory, outside its data disk.
    pub(super) fn beside(&self, name: &str) -> PathBuf {
        self.dir.join(name)
    }

    /// Returns the path of the file that enables the fault `name` in the running process while the
    /// file exists; see `faults.c`.
    pub(super) fn fault(&self, name: &str) -> PathBuf {
        self.dir.join("faults").join(name)
    }

    pub(super) fn log(&self) -> String {
        let log = std::fs::read(self.dir.join("log")).unwrap_or_default();
        String::from_utf8_lossy(&log).into_owned()
    }

    // --- Its process -----------------------------------------------------------------------------

    /// Returns a command that runs `program` in the member's network namespace.
    pub(super) fn command(&self, program: &Path) -> Command {
        let mut command = Command::new("ip");
        command.args(["netns", "exec", &network::namespace(self.number)]);
        command.arg(program);
        command
    }

    /// Starts the process, and has the service manager restart it whenever it exits.
    pub(super) fn start(&self, faults: &StartFaults) -> anyhow::Result<()> {
        let mut process = self.process();
        process.wanted = true;
        self.spawn(&mut process, faults)
    }

    fn spawn(&self, process: &mut Process, faults: &StartFaults) -> anyhow::Result<()> {
        if process.child.is_some() {
            return Ok(());
        }
        let log = std::fs::File::options()
            .create(true)
            .append(true)
            .open(self.dir.join("log"))?;
        let mut command = match faults.files_max {
            Some(max) => {
                let mut command = self.command(Path::new("prlimit"));
                command.arg(format!("--nofile={max}")).arg(&process.program);
                command
            }
            None => self.command(&process.program),
        };
        command.args(["run", "--config"]).arg(self.config());
        // `LD_PRELOAD` also loads the fault injection library into the wrappers `ip` and `prlimit`.
        // That is harmless, because they access nothing below the data directory.
        command
            .env("LD_PRELOAD", &self.faults)
            .env("BATON_HOLD_WRITES", self.fault(HOLD))
            .env("BATON_FAULTS", self.dir.join("faults"))
            .env("BATON_FAULTS_DATA", self.data());
        if let Some((call, how)) = faults.call {
            command.env("BATON_FAULTS_CALL", format!("{how} {call}"));
        }
        if let Some(plant) = &self.plant {
            command.env("BATON_PLANT", plant);
        }
        let child = command
            .stdin(Stdio::null())
            .stdout(Stdio::null())
            .stderr(log)
            .kill_on_drop(true)
            .spawn()
            .with_context(|| format!("could not start {}", self.host))?;
        process.child = Some(child);
        Ok(())
    }

    /// Does one poll of the simulated service manager. If the process has exited, returns how it
    /// ended. If a restart is due, restarts the process.
    pub(super) fn supervise(&self, now: Ms) -> anyhow::Result<Option<Ended>> {
        let mut process = self.process();
        let ended = match &mut process.child {
            Some(child) => child.try_wait()?,
            None => None,
        };
        if let Some(status) = ended {
            process.child = None;
            process.again_at = now + START_AGAIN_MS;
            if status.code() == Some(NEEDS_OPERATOR) {
                process.wanted = false;
            }
            drop(process);
            let last_line = self.log().lines().last().unwrap_or_default().to_owned();
            return Ok(Some(Ended { status, last_line }));
        }
        if process.wanted && process.child.is_none() && now >= process.again_at {
            self.spawn(&mut process, &StartFaults::default())?;
        }
        Ok(None)
    }

    pub(super) fn is_running(&self) -> bool {
        self.process().child.is_some()
    }

    /// Marks the member's data as outdated, damaged or abandoned, so that `rescue` empties the
    /// disk.
    pub(super) fn spoil(&self) {
        self.process().is_spoiled = true;
    }

    /// Does what an operator would do if the service manager no longer restarts the process. Has
    /// the process started again, and first empties its disk if the data is marked as unusable
    /// (`spoil`), as the runbooks require. Returns a description of the action.
    pub(super) fn rescue(&self) -> anyhow::Result<Option<&'static str>> {
        let mut process = self.process();
        if process.wanted || process.child.is_some() {
            return Ok(None);
        }
        process.wanted = true;
        if !process.is_spoiled {
            return Ok(Some("was started again by an operator"));
        }
        super::shell::empty(&self.data())?;
        process.is_spoiled = false;
        Ok(Some("was given an empty disk by an operator"))
    }

    /// Sets the binary for the next start.
    pub(super) fn install(&self, program: PathBuf) {
        self.process().program = program;
    }

    pub(super) fn has_installed(&self, program: &Path) -> bool {
        self.process().program == program
    }

    /// Disables restarts and returns the process, if there is one.
    fn take(&self) -> Option<Child> {
        let mut process = self.process();
        process.wanted = false;
        process.child.take()
    }

    /// `kill -9`.
    pub(super) async fn kill(&self) -> anyhow::Result<()> {
        if let Some(mut child) = self.take() {
            child.kill().await?;
        }
        Ok(())
    }

    /// Stops the process with SIGTERM. Kills it and fails if it has not exited after a generous
    /// timeout.
    pub(super) async fn stop(&self) -> anyhow::Result<()> {
        let Some(mut child) = self.take() else {
            return Ok(());
        };
        if let Some(id) = child.id() {
            shell::run(&format!("kill -TERM {id}")).await?;
        }
        let limit = Duration::from_secs(20);
        if tokio::time::timeout(limit, child.wait()).await.is_err() {
            child.kill().await?;
            anyhow::bail!("{} did not stop within {limit:?}", self.host);
        }
        Ok(())
    }

    /// Sends a signal to the process; fails if it does not run.
    pub(super) async fn signal(&self, signal: &str) -> anyhow::Result<()> {
        let id = self.id()?;
        shell::run(&format!("kill -{signal} {id}")).await?;
        Ok(())
    }

    /// The process's id.
    pub(super) fn id(&self) -> anyhow::Result<u32> {
        let process = self.process();
        let id = process.child.as_ref().and_then(Child::id);
        id.with_context(|| format!("{} does not run", self.host))
    }

    // --- Requests to the member ------------------------------------------------------------------

    fn at(&self, offset: u16) -> SocketAddr {
        SocketAddr::new(network::address(self.number), network::API_PORT + offset)
    }

    pub(super) async fn api(
        &self,
        method: &str,
        path: &str,
        body: &Value,
        limit: Duration,
    ) -> HttpResult {
        http::request(self.at(0), method, path, body, limit).await
    }

    /// Sends a GET request to the API. It is for the harness's own use, and is not recorded as a
    /// client's request.
    pub(super) async fn get_json(&self, path: &str) -> Option<Value> {
        get(self.at(0), path).await
    }

    /// Sends a heartbeat to the endpoint for deploy agents.
    pub(super) async fn heartbeat(&self, node: &str, body: &Value) -> HttpResult {
        let at = SocketAddr::new(network::address(self.number), network::FILES_PORT);
        http::request(
            at,
            "POST",
            &format!("/v1/heartbeat/{node}"),
            body,
            REQUEST_TIMEOUT,
        )
        .await
    }

    /// Reads from the admin endpoint.
    pub(super) async fn admin(&self, path: &str) -> Option<Value> {
        get(self.at(1), path).await
    }

    /// Sends a POST request to the admin endpoint.
    pub(super) async fn admin_post(&self, path: &str, body: &Value) -> HttpResult {
        self.admin_request("POST", path, body).await
    }

    pub(super) async fn admin_request(&self, method: &str, path: &str, body: &Value) -> HttpResult {
        http::request(self.at(1), method, path, body, Duration::from_secs(15)).await
    }

    /// Runs `baton cluster backup` on the member's host, and returns the backup.
    pub(super) async fn backup(&self) -> anyhow::Result<Vec<u8>> {
        let (mut command, file) = (self.command(&self.process().program), self.beside("backup"));
        drop(std::fs::remove_file(&file));
        command
            .args(["cluster", "backup", "--config"])
            .args([&self.config(), &file]);
        shell::finish(command, "").await?;
        Ok(std::fs::read(file)?)
    }

    /// Runs `baton status` on the member's host, and returns the problems that it lists.
    pub(super) async fn attention(&self) -> anyhow::Result<Vec<String>> {
        let mut command = self.command(&self.process().program);
        command
            .args(["status", "--json", "--config"])
            .arg(self.config());
        let status: Value = serde_json::from_str(&shell::finish(command, "").await?)?;
        let problems = status["attention"].as_array().context("no `attention`")?;
        let what = |problem: &Value| problem["what"].as_str().unwrap_or_default().to_owned();
        // The small disks are always reported, which would explain no fault.
        let is_new = |what: &String| !what.starts_with("disk nearly full");
        Ok(problems.iter().map(what).filter(is_new).collect())
    }
}

/// The body of a response with status 200.
async fn get(at: SocketAddr, path: &str) -> Option<Value> {
    let response = http::request(at, "GET", path, &Value::Null, REQUEST_TIMEOUT).await;
    let (status, body) = response.ok()?;
    (status == 200).then_some(body)
}
