//! `--pool`: three pool disks lose power with the system disk, and each of the four is destroyed in turn.

use crate::powercut::PowerCut;
use crate::server::Settings;
use crate::{Outcome, process};
use serde_json::Value;
use std::process::{Child, Stdio};
use std::time::{Duration, Instant};

const TIMEOUT: Duration = Duration::from_secs(120);

/// Mounts three empty disks next to the data directory.
pub fn mount(settings: &Settings) -> Outcome<Vec<PowerCut>> {
    let mut disks = Vec::new();
    for number in 1..=3 {
        let path = settings.data.with_extension(format!("disk{number}"));
        std::fs::create_dir(&path)?;
        disks.push(PowerCut::mount(&path)?);
    }
    Ok(disks)
}

/// Adds disks to the pool of a running node.
pub fn add(settings: &Settings, disks: &[PowerCut]) -> Outcome {
    let mut command = settings.stead(&["disk", "add"]);
    command.args(disks.iter().map(PowerCut::path));
    process::output_within(&mut command, TIMEOUT).map(drop)
}

fn status(settings: &Settings) -> Outcome<Value> {
    let output = process::output_within(&mut settings.stead(&["disk", "status", "--json"]), TIMEOUT)?;
    Ok(serde_json::from_str(&output)?)
}

/// Waits until every disk is online and the node reports that it survives the loss of one.
pub fn await_protection(settings: &Settings) -> Outcome {
    let deadline = Instant::now() + TIMEOUT;
    loop {
        let status = status(settings)?;
        let disks = status["disks"].as_array().ok_or("the status lists no disks")?;
        if status["survives"] == 1 && disks.iter().all(|disk| disk["state"] == "online") {
            return Ok(());
        }
        if Instant::now() > deadline {
            return Err(format!("the pool is unprotected after {TIMEOUT:?}: {status}").into());
        }
        std::thread::sleep(Duration::from_millis(200));
    }
}

/// Fails if the log reports a rebuilt index after its first `logged` bytes. A rebuild reads a whole disk.
pub fn check_indexes_survived(settings: &Settings, logged: u64) -> Outcome {
    let log = std::fs::read(&settings.log)?;
    if String::from_utf8_lossy(&log[logged as usize..]).contains("the block index was rebuilt") {
        return Err("a block index did not survive the power cut".into());
    }
    Ok(())
}

/// Waits until a rebuild is running, so that the power cut does not precede it.
fn await_rebuild(settings: &Settings, replacement: &mut Child) -> Outcome {
    let deadline = Instant::now() + TIMEOUT;
    while Instant::now() < deadline {
        match process::wait(replacement, Duration::from_millis(50))? {
            Some(exit) if !exit.success() => return Err(format!("`disk replace` ended with {exit}").into()),
            None if status(settings)?["rebuild_percent"].is_null() => {}
            _ => return Ok(()),
        }
    }
    Err("`disk replace` did not start a rebuild".into())
}

/// The sequence of disk losses. In each list of disks, the system disk comes first.
#[derive(Default)]
pub struct Losses {
    count: usize,
    /// The destroyed disk, until it has been rebuilt.
    lost: Option<usize>,
    /// Whether the next replacement runs under load until the power cut.
    interrupt: bool,
    replacement: Option<Child>,
}

impl Losses {
    /// The disk to start from, if the system disk is lost.
    pub fn recovery_disk(&self) -> Option<usize> {
        (self.lost == Some(0)).then_some(1 + self.count % 3)
    }

    /// Restores protection, or starts a replacement for the power cut to interrupt.
    pub fn repair(&mut self, settings: &Settings, disks: &[PowerCut]) -> Outcome {
        if let Some(index @ 1..) = self.lost {
            let path = disks[index].path();
            let mut command = settings.stead(&["disk", "replace"]);
            command.args([path, path]).stdin(Stdio::null());
            if std::mem::take(&mut self.interrupt) {
                let log = std::fs::File::options().append(true).open(&settings.log)?;
                let child = command.stdout(log.try_clone()?).stderr(log).spawn()?;
                return await_rebuild(settings, self.replacement.insert(child));
            }
            process::output_within(&mut command, TIMEOUT)?;
        }
        self.lost = None;
        await_protection(settings)
    }

    /// After a kill, destroys the next disk unless a replacement was running.
    pub fn destroy_next(&mut self, disks: &mut [PowerCut]) -> Outcome {
        if let Some(mut replacement) = self.replacement.take() {
            replacement.kill()?;
            if !replacement.wait()?.success() {
                println!("interrupted `disk replace`");
                return Ok(());
            }
        }
        self.count += 1;
        let index = self.count % disks.len();
        self.lost = Some(index);
        // The period differs from the number of disks, so each disk gets both kinds of replacement.
        self.interrupt = self.count % 3 != 2;
        println!("destroyed {}", disks[index].path().display());
        disks[index].erase()
    }
}
