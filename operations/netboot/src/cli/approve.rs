//! The part of `stead approve` that installs a machine.

use super::{status, url};
use crate::FAILED;
use crate::api::approval::{NetbootApproval, NetbootApproved};
use crate::protocol::{Encryption, choose, is_installer_code, normalize};
use clap::ArgMatches;
use std::io::IsTerminal;
use std::time::Duration;
use stead_cli::client::{Client, Needs, find};
use stead_cli::confirm::{Description, argument};
use stead_cli::{Global, Secret, output, progress};
use stead_module::Failure;

const POLL: Duration = Duration::from_secs(2);
/// Consecutive polls that may fail, for example while the leader changes.
const RETRIES: u32 = 30;

/// The options of `stead approve` for a machine that has booted the installer.
#[derive(Debug, clap::Args)]
pub struct InstallArgs {
    /// Erase the disk with this serial number, and install Stead on it; `stead netboot list` shows the disks
    #[arg(long, value_name = "SERIAL")]
    disk: Option<String>,
    /// Encrypt the data partition; a passphrase is read from standard input [default: tpm, if the machine has one]
    #[arg(long, value_name = "METHOD", requires = "disk")]
    encrypt: Option<Encryption>,
}

/// Names the disk and its contents before a terminal user confirms.
pub fn describe<'a>(global: &'a Global, arguments: &'a ArgMatches) -> Description<'a> {
    Box::pin(async move {
        let (code, serial) = (normalize(&argument(arguments, "code")), argument(arguments, "disk"));
        let machines = status(&find(global, Needs::Node).await?).await?.machines;
        let machine =
            machines.iter().find(|machine| machine.code.as_deref().map(normalize).as_ref() == Some(&code));
        let disk = machine.and_then(|machine| choose(&machine.disks, serial.trim()).ok());
        let disk = output::escape_line(&disk.map_or(serial, ToString::to_string));
        let name = machine.map_or("the machine with this code", |machine| &machine.name);
        Ok(Some(format!("This permanently erases disk {disk} of {name}.")))
    })
}

fn read_passphrase() -> Result<String, Failure> {
    let Secret(passphrase) = Secret::from_stdin("disk's passphrase")?;
    if std::io::stdin().is_terminal() && Secret::from_stdin("passphrase again")?.0 != passphrase {
        return Err(Failure::usage("the passphrases differ; nothing was erased"));
    }
    Ok(passphrase)
}

impl InstallArgs {
    /// Approves an installation, prints its recovery key, and optionally waits until the machine is admitted. Returns the
    /// id of the new node, or `None` for the code of a running node.
    pub async fn run(
        &self,
        global: &Global,
        client: &Client,
        code: &str,
        should_wait: bool,
    ) -> Result<Option<String>, Failure> {
        let Some(disk) = self.disk.clone() else {
            let failure = Failure::usage("this is the code of an installer, so --disk SERIAL is required");
            return match is_installer_code(code) {
                true => Err(failure.next("`stead netboot list` shows the machine's disks")),
                false => Ok(None),
            };
        };
        let request = NetbootApproval {
            code: code.into(),
            disk,
            encryption: self.encrypt,
            passphrase: (self.encrypt == Some(Encryption::Passphrase)).then(read_passphrase).transpose()?,
        };
        let approved: NetbootApproved = client.post(url().segment("approve"), &request).await?;
        // Printed before the wait, which can be interrupted.
        output::report(global, &approved, |approved| {
            output::line(format_args!("Installing {}.", approved.name));
            match &approved.recovery_key {
                Some(key) => output::line(format_args!(
                    "Keep the disk's recovery key in a safe place. It is not stored, and not shown again:\n\n  {key}\n"
                )),
                None if self.encrypt.is_none() => {
                    output::notice("The machine has no TPM, so its disk is not encrypted.")
                }
                None => {}
            }
        });
        if should_wait {
            wait(global, client, &approved).await?;
        }
        Ok(Some(approved.node))
    }
}

async fn wait(global: &Global, client: &Client, approved: &NetbootApproved) -> Result<(), Failure> {
    let (spinner, mut failures) = (progress::spinner(&approved.name, global.json), 0);
    let failed = |reason: &str| {
        Failure::new(FAILED, format!("the installation of {} {reason}", approved.name))
            .next("boot the installer if it no longer runs, and approve the code in `stead netboot list`")
    };
    loop {
        tokio::time::sleep(POLL).await;
        let machines = match status(client).await {
            Ok(status) => status.machines,
            Err(failure) if failures == RETRIES => return Err(failure),
            Err(_) => {
                failures += 1;
                continue;
            }
        };
        let machine = machines.iter().find(|machine| machine.node.as_ref() == Some(&approved.node));
        let machine = machine.ok_or_else(|| failed("was replaced, or the machine is no longer listed"))?;
        let detail = machine.detail.as_deref().unwrap_or_default();
        match machine.state.as_str() {
            "joined" => {
                spinner.finish_and_clear();
                return Ok(());
            }
            "failed" => return Err(failed(&format!("failed: {detail}"))),
            "installing" => progress::message(&spinner, detail),
            "installed" if approved.encryption == Encryption::Passphrase => {
                progress::message(&spinner, "rebooting; enter the passphrase on the machine");
            }
            "installed" => progress::message(&spinner, "rebooting"),
            // A member that has restarted knows no installer until the next report.
            _ if failures < RETRIES => {
                failures += 1;
                continue;
            }
            _ => return Err(failed("was interrupted")),
        }
        failures = 0;
    }
}
