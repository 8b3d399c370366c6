//! A `stead` process of our own: found or built, started, watched, killed.

use crate::client::Client;
use crate::sign::Key;
use crate::{Outcome, paths, process};
use serde_json::Value;
use std::fs::File;
use std::io::{BufRead, BufReader};
use std::net::SocketAddr;
use std::path::{Path, PathBuf};
use std::process::{Child, Command, Stdio};
use std::sync::{Mutex, PoisonError, mpsc};
use std::time::{Duration, Instant};

/// How long a start may take before it counts as failed.
const START_PATIENCE: Duration = Duration::from_secs(60);
/// How long a node that was let in may take: it is ready when it has what the others have.
const JOIN_PATIENCE: Duration = Duration::from_secs(1200);

/// Which build of the binary is meant.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum Build {
    /// `target/debug`: what the tests build anyway.
    Test,
    /// `target/release`: what is measured.
    Release,
    /// A release with only the features that a mirror edge needs.
    Edge,
}

impl Build {
    /// The subdirectory of the target directory that holds this build.
    pub fn directory(self) -> &'static str {
        match self {
            Self::Test => "debug",
            Self::Release | Self::Edge => "release",
        }
    }
}

/// The test build, once this process has made sure of it. Held while it is built, so that it is built once.
static TESTED: Mutex<Option<PathBuf>> = Mutex::new(None);

/// The binary: `STEAD_BIN`, else built now.
pub fn binary(build: Build) -> Outcome<PathBuf> {
    if let Some(given) = std::env::var_os("STEAD_BIN") {
        return Ok(given.into());
    }
    if build != Build::Test {
        return made(build);
    }
    let mut tested = TESTED.lock().unwrap_or_else(PoisonError::into_inner);
    match &*tested {
        Some(binary) => Ok(binary.clone()),
        None => Ok(tested.insert(made(build)?).clone()),
    }
}

fn made(build: Build) -> Outcome<PathBuf> {
    let mut command = process::cargo();
    command.args(["build", "--quiet", "--locked"]).current_dir(paths::root());
    match build {
        // The same packages and features as the test run's build, so that nothing is compiled twice.
        Build::Test => command.args(["--workspace", "--bins"]),
        Build::Release => command.args(["--release", "--package", "stead"]),
        Build::Edge => {
            command.args(["--release", "--package=stead", "--no-default-features", "--features=mirror"])
        }
    };
    if !command.status()?.success() {
        return Err("stead does not build".into());
    }
    Ok(paths::target().join(build.directory()).join("stead"))
}

/// How to start it.
#[derive(Clone, Debug)]
pub struct Settings {
    /// The binary.
    pub binary: PathBuf,
    /// `--data`
    pub data: PathBuf,
    /// `--listen`: a free port of this machine, unless it is said.
    pub listen: String,
    /// Where its standard error goes, appended.
    pub log: PathBuf,
    /// Put before the binary, such as `setpriv …`.
    pub before: Vec<String>,
    /// Further variables.
    pub env: Vec<(String, String)>,
}

impl Settings {
    /// The usual.
    pub fn new(binary: &Path, data: &Path, log: &Path) -> Self {
        let (binary, data, log) = (binary.to_owned(), data.to_owned(), log.to_owned());
        Self { binary, data, listen: "127.0.0.1:0".to_owned(), log, before: Vec::new(), env: Vec::new() }
    }

    /// `stead up`
    pub fn up(&self) -> Command {
        let mut words = self.before.iter().map(Into::into).chain([self.binary.clone().into_os_string()]);
        // There is at least the binary itself.
        let mut command = Command::new(words.next().unwrap_or_default());
        command.args(words).arg("up").arg("--data").arg(&self.data);
        command.args(["--listen", &self.listen, "--json"]);
        command.envs(self.env.iter().map(|(name, value)| (name, value)));
        command
    }

    /// Any other command of the binary on the same directory.
    pub fn stead(&self, arguments: &[&str]) -> Command {
        let mut command = Command::new(&self.binary);
        command.args(arguments).env("STEAD_DATA", &self.data);
        command
    }
}

/// A running server; killed when dropped.
pub struct Server {
    child: Child,
    /// Where S3 is spoken.
    pub address: SocketAddr,
    /// Where the HTTP API is, if it is told.
    pub api: Option<String>,
    /// Where IPFS is spoken, if it is told.
    pub ipfs: Option<String>,
    /// The key printed at the start.
    pub key: Key,
    /// From the start of the process to its ready line.
    pub ready_after: Duration,
}

impl Server {
    /// Starts and waits for the ready line. `known` is the key of an earlier start of the same directory.
    pub fn start(settings: &Settings, known: Option<&Key>) -> Outcome<Self> {
        Self::begin(settings, &[], known, |said| said.next(START_PATIENCE))
    }

    /// Starts from a pool disk after the loss of the data directory.
    pub fn recover(settings: &Settings, disk: &Path, known: Option<&Key>) -> Outcome<Self> {
        let disk = disk.to_string_lossy();
        Self::begin(settings, &["--from-disk", &disk], known, |output| output.next(START_PATIENCE))
    }

    /// Starts one more node of the cluster that `member` is of, and has it let in there.
    pub fn join(settings: &Settings, member: &Settings) -> Outcome<Self> {
        let ticket = process::output(&mut member.stead(&["ticket"]))?;
        Self::begin(settings, &["--join", ticket.trim()], None, |said| {
            let waiting: Value = serde_json::from_str(&said.next(START_PATIENCE)?)?;
            let code = waiting["code"].as_str().ok_or("it does not wait to be let in")?;
            process::output(&mut member.stead(&["approve", code]))?;
            said.next(JOIN_PATIENCE)
        })
    }

    fn begin(
        settings: &Settings,
        more: &[&str],
        known: Option<&Key>,
        ready_line: impl FnOnce(&Said) -> Outcome<String>,
    ) -> Outcome<Self> {
        let log = File::options().create(true).append(true).open(&settings.log)?;
        let begin = Instant::now();
        let mut command = settings.up();
        let mut child = command.args(more).stdin(Stdio::null()).stdout(Stdio::piped()).stderr(log).spawn()?;
        let said = Said::of(&mut child)?;
        let line = match ready_line(&said) {
            Ok(line) => line,
            Err(why) => {
                let _ = child.kill();
                let _ = child.wait();
                let said = process::tail(&settings.log, 15);
                return Err(format!("stead does not start: {why}\n{said}").into());
            }
        };
        let ready_after = begin.elapsed();
        let server = Self::from_ready(child, &line, known, ready_after);
        server.map_err(|why| format!("the ready line is not understood ({why}): {line}").into())
    }

    fn from_ready(mut child: Child, line: &str, known: Option<&Key>, ready_after: Duration) -> Outcome<Self> {
        let read = || -> Outcome<_> {
            let ready: Value = serde_json::from_str(line)?;
            let text = |value: &Value| value.as_str().map(str::to_owned);
            let s3 = text(&ready["endpoints"]["s3"]).ok_or("no endpoints.s3")?;
            let address = s3
                .trim_start_matches("http://")
                .trim_start_matches("https://")
                .trim_end_matches('/')
                .parse()?;
            let key = match (text(&ready["access_key"]), text(&ready["secret_key"])) {
                (Some(access), Some(secret)) => Key { access, secret, region: "us-east-1".to_owned() },
                _ => known.cloned().ok_or("no access_key and secret_key")?,
            };
            let endpoint = |name: &str| text(&ready["endpoints"][name]);
            Ok((address, endpoint("api"), endpoint("ipfs"), key))
        };
        match read() {
            Ok((address, api, ipfs, key)) => Ok(Self { child, address, api, ipfs, key, ready_after }),
            Err(why) => {
                let _ = child.kill();
                let _ = child.wait();
                Err(why)
            }
        }
    }

    /// A client of it.
    pub fn client(&self) -> Client {
        Client::new(self.address, &self.key)
    }

    /// The process.
    pub fn pid(&self) -> u32 {
        self.child.id()
    }

    /// Whether it still runs.
    pub fn alive(&mut self) -> bool {
        matches!(self.child.try_wait(), Ok(None))
    }

    /// SIGKILL, and gone.
    pub fn kill(mut self) -> Outcome {
        self.child.kill()?;
        self.child.wait()?;
        Ok(())
    }

    /// SIGTERM, and SIGKILL while it is still busy with that.
    pub fn kill_while_draining(self, patience: Duration) -> Outcome {
        process::terminate(&self.child);
        std::thread::sleep(patience);
        self.kill()
    }

    /// SIGTERM; fails where it does not end well within `bound`.
    pub fn stop(mut self, bound: Duration) -> Outcome<Duration> {
        let begin = Instant::now();
        self.terminate(bound)?;
        Ok(begin.elapsed())
    }

    /// The same on a borrowed server, which is of no use afterwards.
    pub fn terminate(&mut self, bound: Duration) -> Outcome {
        process::terminate(&self.child);
        match process::wait(&mut self.child, bound)? {
            Some(status) if status.success() => Ok(()),
            Some(status) => Err(format!("stead ended with {status}").into()),
            None => Err(format!("stead has not ended {bound:?} after SIGTERM").into()),
        }
    }
}

impl Drop for Server {
    fn drop(&mut self) {
        // Gone already is fine.
        let _ = self.child.kill();
        let _ = self.child.wait();
    }
}

/// Lines of a process's standard output, waited for with patience; all are drained so that nothing blocks.
struct Said(mpsc::Receiver<String>);

impl Said {
    fn of(child: &mut Child) -> Outcome<Self> {
        let stdout = child.stdout.take().ok_or("no standard output")?;
        let (sender, receiver) = mpsc::channel();
        std::thread::spawn(move || {
            for line in BufReader::new(stdout).lines().map_while(Result::ok) {
                // Nobody listens after the last line that is waited for.
                let _ = sender.send(line);
            }
        });
        Ok(Self(receiver))
    }

    fn next(&self, patience: Duration) -> Outcome<String> {
        match self.0.recv_timeout(patience) {
            Ok(line) => Ok(line),
            Err(mpsc::RecvTimeoutError::Timeout) => Err(format!("not ready after {patience:?}").into()),
            Err(mpsc::RecvTimeoutError::Disconnected) => Err("it ended before it was ready".into()),
        }
    }
}
