//! The installer without a cluster. It asks its questions on a terminal, and the node then creates a cluster.
//!
//! One copy runs on the screen and one on the serial port. Nothing is written before the last confirmation.

use super::hardware;
use super::script::Installation;
use crate::protocol::{Disk, Encryption, is_host_name, is_valid_passphrase, recovery_key};
use std::fs::File;
use std::io::{self, Error, ErrorKind, Result};
use std::process::Command;
use stead_cli::Secret;
use stead_cli::output::{self, escape_line};
use stead_runtime::Rng;

const LOCK_FILE: &str = "/run/stead-installer.lock";

/// Repeats a question until `parse` accepts the answer.
fn ask<T>(question: &str, parse: impl Fn(&str) -> std::result::Result<T, String>) -> Result<T> {
    loop {
        output::line(question);
        let mut answer = String::new();
        if io::stdin().read_line(&mut answer)? == 0 {
            return Err(ErrorKind::UnexpectedEof.into());
        }
        match parse(answer.trim()) {
            Ok(value) => return Ok(value),
            Err(problem) => output::line(format_args!("Error: {problem}")),
        }
    }
}

fn ask_secret(what: &str) -> Result<String> {
    let read = |what: &str| {
        let secret = Secret::from_stdin(what).map_err(|failure| Error::other(failure.message));
        secret.map(|Secret(text)| text)
    };
    loop {
        let secret = read(what)?;
        if !is_valid_passphrase(&secret) {
            output::line("Error: use 12 to 256 ASCII characters");
        } else if secret != read("same again")? {
            output::line("Error: the two entries differ");
        } else {
            return Ok(secret);
        }
    }
}

fn ask_disk(disks: &[Disk]) -> Result<&Disk> {
    output::line("Disks:");
    for (number, disk) in (1..).zip(disks) {
        output::line(format_args!("  {number}. {}", escape_line(&disk.to_string())));
    }
    ask("Enter the number of the disk to erase:", |answer| {
        let numbered = (1_u32..).zip(disks).find(|(number, _)| number.to_string() == answer);
        let (_, disk) = numbered.ok_or("no disk has this number")?;
        disk.check().map(|()| disk).map_err(|problem| escape_line(&problem))
    })
}

fn ask_encryption(has_tpm: bool) -> Result<Encryption> {
    let default = Encryption::default_for(has_tpm);
    let choices = match has_tpm {
        true => "tpm, passphrase or none",
        false => "passphrase or none",
    };
    let question = format!("Encrypt the data with {choices} [{}]:", default.name());
    ask(&question, |answer| match answer {
        "" => Ok(default),
        "tpm" if has_tpm => Ok(Encryption::Tpm),
        "passphrase" => Ok(Encryption::Passphrase),
        "none" => Ok(Encryption::None),
        _ => Err(format!("enter {choices}")),
    })
}

/// Blocks. After an error, systemd starts the questions again.
pub fn run() -> Result<()> {
    // By then, slow disks have appeared.
    ask(
        "\nThis installs the first node of a Stead cluster. The keyboard has a US layout.\nPress Enter to begin.",
        |_| Ok(()),
    )?;
    let hardware = hardware::read()?;
    if hardware.disks.is_empty() {
        return Err(Error::other("the machine has no writable disk"));
    }
    let disk = ask_disk(&hardware.disks)?;
    let name = ask("Enter a host name [stead]:", |answer| match answer {
        "" => Ok("stead".to_owned()),
        name if is_host_name(name) => Ok(name.to_owned()),
        _ => Err("use 1 to 63 lowercase letters, digits and inner hyphens".into()),
    })?;
    let root_password = ask_secret("password of root, for logins at this machine")?;
    let encryption = ask_encryption(hardware.tpm)?;
    let passphrase = (encryption == Encryption::Passphrase).then(|| ask_secret("disk's passphrase"));
    let passphrase = passphrase.transpose()?;
    let warning = format!("Everything on {} will be lost.", escape_line(&disk.to_string()));
    if !ask(&format!("{warning}\nEnter `erase` to continue:"), |answer| Ok(answer == "erase"))? {
        output::line("Nothing was changed.");
        return Ok(());
    }

    let lock = File::create(LOCK_FILE)?;
    lock.try_lock().map_err(|_| Error::other("another terminal is installing"))?;
    // A disk that was plugged in meanwhile may have taken the device's name.
    let is_chosen = |now: &Disk| now.device == disk.device && now.to_string() == disk.to_string();
    if !hardware::read()?.disks.iter().any(is_chosen) {
        return Err(Error::other("the disk has changed; nothing was erased"));
    }
    let recovery_key = (encryption != Encryption::None).then(|| recovery_key(Rng::system().bytes()));
    let installation = Installation {
        device: &disk.device,
        name: &name,
        encryption,
        secrets: vec![
            ("root-password", Some(root_password)),
            ("recovery-key", recovery_key.clone()),
            ("passphrase", passphrase),
        ],
        options: vec!["--enable=apps".into()],
    };
    installation.run(|step| output::line(format_args!("Installing: {step}")))?;
    if let Some(key) = recovery_key {
        output::line(format_args!("Write down this recovery key. It is shown only once:\n  {key}"));
    }
    ask("Installed. Remove the stick, and press Enter to reboot.", |_| Ok(()))?;
    stead_debian::run(Command::new("systemctl").arg("reboot"))
}
