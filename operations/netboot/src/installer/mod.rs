//! The program that runs in a machine's memory: it reports the disks, waits for an approval and installs.
//!
//! Its key exists only in memory until the installation ends. An approval names that key, so it cannot outlive a reboot.

mod hardware;

use crate::FAILED;
use crate::channel::{Channel, MAX_MESSAGE_BYTES, Server, public_key};
use crate::protocol::{self, Order, Phase, Reply, Report, code};
use bytes::Bytes;
use http_body_util::Full;
use parking_lot::Mutex;
use std::io::{BufRead, BufReader, Error, Result};
use std::process::{Command, Stdio};
use std::sync::Arc;
use std::time::Duration;
use stead_cli::output::{self, escape_line};
use stead_module::Failure;
use stead_module::net::client::{Endpoint, HttpClient, read_body};
use stead_runtime::{Rng, Tasks, blocking, blocking_behind};

const INSTALL_SCRIPT: &str = include_str!("install.sh");
const REPORT_INTERVAL: Duration = Duration::from_secs(2);
const REQUEST_TIMEOUT: Duration = Duration::from_secs(30);
/// The end of a failed installation's output that the cluster gets.
const ERROR_LINES: usize = 6;

struct Installer {
    key: [u8; 32],
    server: Server,
    client: HttpClient<Full<Bytes>>,
    phase: Arc<Mutex<Phase>>,
    /// The id of the last order that was started.
    order: Option<String>,
}

pub async fn run() -> std::result::Result<u8, Failure> {
    let options = std::fs::read_to_string("/proc/cmdline").unwrap_or_default();
    let option = |name| {
        options
            .split_whitespace()
            .find_map(|word| word.strip_prefix(name))
    };
    let (Some("stead"), Some(server)) = (option("boot="), option("stead.server=")) else {
        let failure = Failure::new(FAILED, "this system was not booted from an installer image");
        return Err(failure.next("see docs/how-to/install.md"));
    };
    let server: Server = server.parse().map_err(|error| Failure::new(FAILED, error))?;
    let mut installer = Installer {
        key: Rng::system().bytes(),
        client: HttpClient::new(Endpoint::tcp(&server.address.to_string()), Tasks::new()),
        server,
        phase: Arc::default(),
        order: None,
    };
    let mut shown = String::new();
    loop {
        let (text, is_done) = installer.step().await.unwrap_or_else(|error| {
            let address = installer.server.address;
            (format!("Cannot report to {address}; retrying: {error}"), false)
        });
        if text != shown {
            output::line(&text);
            shown = text;
        }
        if is_done {
            let rebooted = stead_debian::run(Command::new("systemctl").arg("reboot"));
            return rebooted
                .map(|()| 0)
                .map_err(|error| Failure::io("cannot reboot", &error));
        }
        tokio::time::sleep(REPORT_INTERVAL).await;
    }
}

impl Installer {
    /// Sends one report. Returns the text for the screen, and whether the machine can reboot.
    async fn step(&mut self) -> Result<(String, bool)> {
        let phase = self.phase.lock().clone();
        let report = Report {
            hardware: blocking(hardware::read).await?,
            order: self.order.clone(),
            phase,
        };
        let reply = tokio::time::timeout(REQUEST_TIMEOUT, self.exchange(&report)).await??;
        let text = match (reply, &report.phase) {
            (Reply::Reboot, Phase::Installed) => return Ok(("Installed. Rebooting.".into(), true)),
            (Reply::Refused(reason), _) => reason,
            (Reply::Install(order), Phase::Waiting | Phase::Failed(_))
                if report.order.as_ref() != Some(&order.id) =>
            {
                self.start(*order)
            }
            (_, Phase::Installing(step)) => format!("Installing: {step}"),
            (_, Phase::Installed) => "Installed. Waiting for the cluster.".into(),
            (_, Phase::Waiting) => self.prompt(&report),
            (_, Phase::Failed(error)) => {
                format!("The installation failed: {error}\n{}", self.prompt(&report))
            }
        };
        Ok((text, false))
    }

    fn prompt(&self, report: &Report) -> String {
        let disks = report.hardware.disks.iter();
        let disks = String::from_iter(disks.map(|disk| format!("  {}\n", escape_line(&disk.to_string()))));
        let code = code(&public_key(&self.key));
        format!(
            "Disks:\n{disks}To erase one and install Stead, run on a member:\n  stead approve {code} --disk SERIAL"
        )
    }

    async fn exchange(&self, report: &Report) -> Result<Reply> {
        let channel = Channel::new(&self.key, &self.server.key).map_err(Error::other)?;
        let sealed = channel.seal("", report, &Rng::system());
        let url = format!("http://{}/report/{}", self.server.address, public_key(&self.key));
        let request = http::Request::post(url).body(Full::from(sealed.clone()));
        let response = self.client.send(request.map_err(Error::other)?).await;
        let body = read_body(response.map_err(Error::other)?, MAX_MESSAGE_BYTES).await;
        channel
            .open(&sealed, &body.map_err(Error::other)?)
            .map_err(Error::other)
    }

    fn start(&mut self, order: Order) -> String {
        let (key, phase, text) = (
            self.key,
            self.phase.clone(),
            format!("Erasing disk {}", order.disk),
        );
        self.order = Some(order.id.clone());
        *phase.lock() = Phase::Installing("starting".into());
        blocking_behind(move || {
            let result = install(&order, &key, |step| *phase.lock() = Phase::Installing(step));
            *phase.lock() =
                result.map_or_else(|error| Phase::Failed(error.to_string()), |()| Phase::Installed);
        });
        text
    }
}

fn install(order: &Order, key: &[u8; 32], on_step: impl Fn(String)) -> Result<()> {
    // A disk may have been replaced since the approval.
    let hardware = hardware::read()?;
    let disk = protocol::choose(&hardware.disks, &order.disk).map_err(Error::other)?;
    let work = tempfile::tempdir()?;
    for (name, secret) in [
        ("node.key", Some(&format!("{}\n", hex::encode(key)))),
        ("recovery-key", order.recovery_key.as_ref()),
        ("passphrase", order.passphrase.as_ref()),
    ] {
        if let Some(secret) = secret {
            stead_module::files::write_private(&work.path().join(name), secret.as_bytes())?;
        }
    }
    let log = work.path().join("log");
    let mut script = stead_debian::script(INSTALL_SCRIPT)
        .args([disk.device.as_str(), &order.name, order.encryption.name()])
        .args(["--listen=0.0.0.0".to_owned(), format!("--join={}", order.ticket)])
        .args(order.enable.iter().map(|module| format!("--enable={module}")))
        .current_dir(work.path())
        .stdin(Stdio::null())
        .stdout(Stdio::piped())
        .stderr(std::fs::File::create(&log)?)
        .spawn()?;
    if let Some(steps) = script.stdout.take() {
        BufReader::new(steps)
            .lines()
            .map_while(Result::ok)
            .for_each(on_step);
    }
    if script.wait()?.success() {
        return Ok(());
    }
    let log = String::from_utf8_lossy(&std::fs::read(log)?).into_owned();
    let lines = Vec::from_iter(log.lines().map(|line| format!("{line:.200}")));
    Err(Error::other(
        lines[lines.len().saturating_sub(ERROR_LINES)..].join("; "),
    ))
}
