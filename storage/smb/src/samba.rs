//! One run of Samba in its namespaces.

use crate::config::{self, Global, ROOT};
use crate::logins::Logins;
use crate::process::{self, POLL, Process};
use crate::{discovery, unavailable};
use rustix::process::Signal;
use std::fs;
use std::io::{self, Write};
use std::os::unix::fs::PermissionsExt;
use std::path::{Path, PathBuf};
use std::process::Stdio;
use std::sync::LazyLock;
use std::time::Duration;
use stead_module::files::write_private;
use stead_module::{Failure, Host};
use stead_runtime::{Mirror, durable};
use tokio::io::{AsyncBufRead, AsyncBufReadExt, AsyncWriteExt, BufReader};
use tokio::net::TcpStream;
use tokio::process::{Child, ChildStdin, Command};
use tokio::time::{sleep, timeout};

const PROGRAMS: [(&str, &str); 5] = [
    ("smbd", "samba"),
    ("net", "samba-common-bin"),
    ("unshare", "util-linux"),
    ("nsenter", "util-linux"),
    ("mount", "mount"),
];
const MODULES_PACKAGE: &str = "samba-vfs-modules";
pub const START_TIMEOUT: Duration = Duration::from_secs(30);

/// The files that show whether each Debian package is installed.
pub fn packages() -> Vec<(&'static str, &'static str)> {
    static MODULE: LazyLock<String> =
        LazyLock::new(|| format!("/usr/lib/{}-linux-gnu/samba/vfs/fruit.so", std::env::consts::ARCH));
    PROGRAMS.into_iter().chain([(MODULE.as_str(), MODULES_PACKAGE)]).collect()
}

fn not_installed(packages: &str) -> Failure {
    unavailable(format!("SMB needs packages that this node lacks: {packages}"))
        .next(format!("run `apt install {packages}`"))
}

/// Fails unless this machine can run Samba.
pub fn check_machine() -> Result<(), Failure> {
    match PROGRAMS.iter().find(|(program, _)| process::find(program).is_none()) {
        Some((_, "samba")) => Err(not_installed(&format!("samba {MODULES_PACKAGE}"))),
        Some((_, package)) => Err(not_installed(package)),
        None if !rustix::process::geteuid().is_root() || !Path::new("/dev/fuse").exists() => {
            Err(unavailable("SMB needs a node that runs as root, without a sandbox and with /dev/fuse")
                .next("run `sudo stead service update`, or start the node as root"))
        }
        None => Ok(()),
    }
}

/// The output of smbd for an option that only prints information.
async fn query_smbd(option: &str) -> Result<String, Failure> {
    let output = process::command("smbd").arg(option).output().await;
    let output = output.map_err(|error| Failure::io("cannot run smbd", &error))?;
    Ok(String::from_utf8_lossy(&output.stdout).into_owned())
}

/// Without its modules Samba starts, but refuses every share.
async fn check_modules() -> Result<(), Failure> {
    let text = query_smbd("-b").await?;
    match text.lines().find_map(|line| line.trim().strip_prefix("MODULESDIR: ")) {
        Some(modules) if !Path::new(modules).join("vfs/fruit.so").exists() => {
            Err(not_installed(MODULES_PACKAGE))
        }
        _ => Ok(()),
    }
}

/// Copies a program's output to the node's log.
pub fn log_output(host: &Host, output: impl AsyncBufRead + Send + Unpin + 'static) {
    let mut lines = output.split(b'\n');
    // The pipe must be read until the program exits, also while the module stops.
    host.tasks().spawn(stead_runtime::TaskKind::Background, "smb-log", async move {
        while let Ok(Some(line)) = lines.next_segment().await {
            let line = format!("{:.500}", String::from_utf8_lossy(&line).trim());
            tracing::info!(output = line, "Samba");
        }
    });
}

/// Dropping it kills every process in the namespaces.
pub struct Samba {
    /// `unshare`, which is in the mount namespace and waits for smbd.
    child: Child,
    /// Its directory in `/proc`.
    directory: String,
    input: ChildStdin,
    version_options: &'static str,
}

impl Samba {
    /// Creates the namespaces. Write the users and the configuration, and then call [`Self::start`].
    pub async fn prepare(host: &Host, global: &Global) -> Result<Self, Failure> {
        check_modules().await?;
        let version = query_smbd("--version").await?;
        let version_options = config::version_options(&version).ok_or_else(|| {
            unavailable(format!("cannot read Samba's version from {version:?}"))
                .next("check that `smbd --version` works")
        })?;
        Self::spawn(host, global, version_options).await.map_err(|error| {
            unavailable(format!("cannot create Samba's namespaces: {error}"))
                .next("run the node as root without a sandbox; in a container, it needs CAP_SYS_ADMIN")
        })
    }

    async fn spawn(host: &Host, global: &Global, version_options: &'static str) -> io::Result<Self> {
        // After an upgrade of the package, the path names the new program.
        let program = std::env::current_exe()?.display().to_string();
        let (mut command, (reader, writer)) = (process::command("unshare"), io::pipe()?);
        command
            .args(["--mount", "--propagation=slave", "--pid", "--fork", "--kill-child", "--mount-proc"])
            .args(["sh", "-c", include_str!("namespace.sh"), "stead-smb"])
            .args([
                program.trim_end_matches(" (deleted)"),
                &stead_module::auth::access::files::WindowsDomain::of(&host.context().secrets).to_string(),
            ])
            .args(discovery::wsdd_command(host, global));
        let mut child = command.stdin(Stdio::piped()).stdout(writer.try_clone()?).stderr(writer).spawn()?;
        drop(command);
        let mut output = BufReader::new(tokio::net::unix::pipe::Receiver::from_owned_fd(reader.into())?);
        let mut line = String::new();
        timeout(START_TIMEOUT, output.read_line(&mut line)).await??;
        match (line.trim(), child.id(), child.stdin.take()) {
            ("ready", Some(pid), Some(input)) => {
                log_output(host, output);
                Ok(Self { child, directory: format!("/proc/{pid}"), input, version_options })
            }
            (message, ..) => Err(io::Error::other(message.to_owned())),
        }
    }

    /// Returns once Samba accepts connections.
    pub async fn start(&mut self, global: &Global) -> Result<(), Failure> {
        let listening = async {
            // A failed write means that the script has exited, which the loop reports.
            let _ = self.input.write_all(b"\n").await;
            while TcpStream::connect(global.listen).await.is_err() {
                sleep(POLL).await;
                self.check()?;
            }
            Ok(())
        };
        let timed_out = |_| unavailable(format!("Samba did not start to listen on {}", global.listen));
        timeout(START_TIMEOUT, listening).await.map_err(timed_out)?
    }

    /// Fails if Samba has exited.
    pub fn check(&mut self) -> Result<(), Failure> {
        match self.child.try_wait() {
            Ok(None) => Ok(()),
            _ => Err(unavailable("Samba exited")
                .next("read its messages in the node's log; the node starts it again")),
        }
    }

    /// Returns once every process in the namespaces has exited.
    pub async fn stop(mut self) {
        if self.check().is_ok()
            && let Ok(smbd) = self.process(1)
        {
            process::terminate(&[&smbd]).await;
            let _ = timeout(START_TIMEOUT, self.child.wait()).await;
        }
    }

    /// The node's path to a file in the mount namespace.
    pub fn path(&self, inside: &str) -> PathBuf {
        format!("{}/root{inside}", self.directory).into()
    }

    /// A process, by its id in the PID namespace.
    pub fn process(&self, pid: u32) -> io::Result<Process> {
        Process::open(&self.path(&format!("/proc/{pid}")))
    }

    /// A command that runs in the namespaces.
    pub fn command(&self, program: &str) -> Command {
        let mut command = process::command("nsenter");
        command.arg(format!("--mount={}/ns/mnt", self.directory));
        command.arg(format!("--pid={}/ns/pid_for_children", self.directory));
        command.arg(program);
        command
    }

    pub fn write_logins(&self, logins: &Logins) -> io::Result<()> {
        self.write_public("passwd", &logins.passwd())?;
        self.write_public("group", &logins.group())?;
        write_private(
            &Mirror::NONE,
            &self.path(&format!("{ROOT}/private/smbpasswd")),
            logins.smbpasswd().as_bytes(),
        )
    }

    pub fn write_config(&self, text: &str) -> io::Result<()> {
        self.write_public("smb.conf", &[self.version_options, text].concat())
    }

    /// Replaces a file atomically. All users can read it, because a connection may do so while it acts as its user.
    fn write_public(&self, name: &str, text: &str) -> io::Result<()> {
        let path = self.path(&format!("{ROOT}/{name}"));
        durable::replace_with(&Mirror::NONE, &path, durable::PRIVATE, |file| {
            // Unlike the mode of a new file, this one does not depend on the umask.
            file.set_permissions(fs::Permissions::from_mode(0o644))?;
            file.write_all(text.as_bytes())
        })
    }

    /// Makes all of Samba's processes read the configuration again.
    pub fn reload(&self) -> io::Result<()> {
        self.process(1).map(|smbd| smbd.signal(Signal::HUP))
    }
}
