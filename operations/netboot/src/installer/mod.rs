//! The program that runs in a machine's memory: it reports the disks, waits for an approval and installs.
//!
//! Its key exists only in memory until the installation ends. An approval names that key, so it cannot outlive a reboot.

mod first_node;
mod hardware;
mod script;

use crate::FAILED;
use crate::channel::{Channel, MAX_MESSAGE_BYTES, Server, public_key};
use crate::protocol::{self, Order, Phase, Reply, Report, code};
use bytes::Bytes;
use http_body_util::Full;
use parking_lot::Mutex;
use std::io::{Error, Result};
use std::process::Command;
use std::sync::Arc;
use std::time::Duration;
use stead_cli::output::{self, escape_line};
use stead_module::Failure;
use stead_module::net::client::{Endpoint, HttpClient, read_body};
use stead_runtime::{Rng, Tasks, blocking, blocking_detached};

const REPORT_INTERVAL: Duration = Duration::from_secs(2);
const REQUEST_TIMEOUT: Duration = Duration::from_secs(30);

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
    let option = |name| options.split_whitespace().find_map(|word| word.strip_prefix(name));
    if option("boot=") != Some("stead") {
        let failure = Failure::new(FAILED, "this system was not booted from an installer image");
        return Err(failure.next("see docs/how-to/install.md"));
    }
    let Some(server) = option("stead.server=") else {
        let installed = blocking(first_node::run).await;
        return installed.map(|()| 0).map_err(|error| Failure::io("the installation failed", &error));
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
            return rebooted.map(|()| 0).map_err(|error| Failure::io("cannot reboot", &error));
        }
        tokio::time::sleep(REPORT_INTERVAL).await;
    }
}

impl Installer {
    /// Sends one report. Returns the text for the screen, and whether the machine can reboot.
    async fn step(&mut self) -> Result<(String, bool)> {
        let phase = self.phase.lock().clone();
        let report = Report { hardware: blocking(hardware::read).await?, order: self.order.clone(), phase };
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
        channel.open(&sealed, &body.map_err(Error::other)?).map_err(Error::other)
    }

    fn start(&mut self, order: Order) -> String {
        let (key, phase, text) = (self.key, self.phase.clone(), format!("Erasing disk {}", order.disk));
        self.order = Some(order.id.clone());
        *phase.lock() = Phase::Installing("starting".into());
        blocking_detached(move || {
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
    let mut options = vec![format!("--join={}", order.ticket)];
    options.extend(order.enable.iter().map(|module| format!("--enable={module}")));
    let installation = script::Installation {
        device: &disk.device,
        name: &order.name,
        encryption: order.encryption,
        secrets: vec![
            ("node.key", Some(format!("{}\n", hex::encode(key)))),
            ("recovery-key", order.recovery_key.clone()),
            ("passphrase", order.passphrase.clone()),
        ],
        options,
    };
    installation.run(on_step)
}
