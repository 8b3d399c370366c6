//! Disk health from the JSON output of `smartctl`.

use parking_lot::Mutex;
use serde_json::Value;
use std::collections::BTreeMap;
use std::process::Stdio;
use std::sync::Arc;
use std::time::Duration;
use stead_module::codes::{Code, Page};
use stead_module::health::{self, Check};
use stead_module::{Failure, Host};

const NAME: &str = "smart";
const TIMEOUT: Duration = Duration::from_secs(60);
const FIX_ACCESS: &str =
    "install smartmontools 7 or later and give the node access to the disks, or set smart.devices";
/// The exit status that `--nocheck` is told to use. smartctl cannot otherwise set both of these bits.
const STANDBY: u64 = 3;
/// ATA attributes whose raw value should be zero.
const ATA_COUNTERS: [(u64, &str); 3] =
    [(5, "reallocated sectors"), (197, "pending sectors"), (198, "uncorrectable sectors")];
/// NVMe and SCSI values, and the level at which each warns.
const LIMITS: [(&str, &str, u64); 3] = [
    ("/nvme_smart_health_information_log/media_errors", "media errors", 1),
    ("/nvme_smart_health_information_log/percentage_used", "percent of endurance used", 90),
    ("/scsi_grown_defect_list", "grown defects", 1),
];

pub(crate) const PROBLEM: Page = Page {
    code: Code(422),
    title: "SMART check failed",
    meaning: "A disk reports damage or wear, or its SMART data cannot be read.",
    next: "inspect the disk with `smartctl -a`, and see `stead guide replacing-a-disk`",
};

stead_module::settings! {
    /// SMART monitoring.
    pub(crate) struct Settings in "smart" {
        /// Whether to check the disks with `smartctl` ([monitoring.md](monitoring.md#smart)).
        live enabled: bool = false;
        /// Interval between checks.
        live every_minutes: u64 = 30, range(1, 10_080);
        /// The devices to check. If empty, `smartctl` scans for them.
        local devices: Vec<String> = Vec::new(), format("list of paths");
        /// The program and its first arguments, such as `["sudo", "-n", "smartctl"]`.
        local command: Vec<String> = vec!["smartctl".to_owned()], format("list of strings");
    }
}

pub(crate) fn start(host: &Host) -> Result<(), Failure> {
    let mut watch = host.watch_settings::<Settings>()?;
    let results = Arc::new(Mutex::new(Vec::new()));
    let reported = results.clone();
    host.health_check(move || reported.lock().clone());
    host.spawn(NAME, async move {
        let mut disks = Disks::new();
        loop {
            let settings = watch.current().clone();
            if settings.enabled {
                let checks = check_all(&settings, &mut disks).await;
                *results.lock() = checks.into_iter().map(|check| (PROBLEM.code, check)).collect();
                _ = tokio::time::timeout(Duration::from_secs(settings.every_minutes * 60), watch.changed())
                    .await;
            } else {
                disks.clear();
                results.lock().clear();
                watch.changed().await;
            }
        }
    });
    Ok(())
}

/// The last result by device path and smartctl device type.
type Disks = BTreeMap<(String, String), Option<Check>>;

async fn check_all(settings: &Settings, disks: &mut Disks) -> Vec<Check> {
    // Scanning only once lets disks sleep, and makes a disk that disappears fail its check.
    if disks.is_empty() {
        match scan(settings).await {
            Ok(found) => *disks = found,
            Err(error) => return vec![health::warn(NAME, error, FIX_ACCESS)],
        }
    }
    for ((path, kind), last) in disks.iter_mut() {
        // Disks behind a RAID controller share a path, and have types such as `megaraid,1`.
        let name =
            if kind.contains(',') { format!("{NAME} {path} {kind}") } else { format!("{NAME} {path}") };
        let skip = if last.is_some() { format!("standby,{STANDBY}") } else { "never".to_owned() };
        let arguments = ["--health", "--attributes", "--nocheck", &skip, "--device", kind, "--", path];
        match smartctl(settings, &arguments).await {
            Ok(report) if last.is_some() && report["smartctl"]["exit_status"] == STANDBY => {}
            Ok(report) => *last = Some(evaluate(&name, &report)),
            Err(error) => *last = Some(health::warn(&name, error, FIX_ACCESS)),
        }
    }
    disks.values().flatten().cloned().collect()
}

async fn scan(settings: &Settings) -> Result<Disks, String> {
    if !settings.devices.is_empty() {
        return Ok(settings.devices.iter().map(|path| ((path.clone(), "auto".into()), None)).collect());
    }
    let report = smartctl(settings, &["--scan-open"]).await?;
    let disk =
        |device: &Value| Some(((device["name"].as_str()?.into(), device["type"].as_str()?.into()), None));
    let disks: Disks = items(&report["devices"]).filter_map(disk).collect();
    if disks.is_empty() { Err("smartctl found no disks".into()) } else { Ok(disks) }
}

/// Ignores the exit status, which is also nonzero for a failing disk.
async fn smartctl(settings: &Settings, arguments: &[&str]) -> Result<Value, String> {
    let (program, prefix) = settings.command.split_first().ok_or("smart.command is empty")?;
    let mut command = tokio::process::Command::new(program);
    command.args(prefix).arg("--json").args(arguments).stdin(Stdio::null()).kill_on_drop(true);
    let output = tokio::time::timeout(TIMEOUT, command.output())
        .await
        .map_err(|_| format!("{program} did not finish within {TIMEOUT:?}"))?
        .map_err(|error| format!("cannot run {program}: {error}"))?;
    serde_json::from_slice(&output.stdout).map_err(|_| {
        format!(
            "{program} printed no JSON ({}): {:.200}",
            output.status,
            String::from_utf8_lossy(&output.stderr).trim()
        )
    })
}

fn items(list: &Value) -> impl Iterator<Item = &Value> {
    list.as_array().into_iter().flatten()
}

fn evaluate(name: &str, report: &Value) -> Check {
    let ata = ATA_COUNTERS.iter().filter_map(|(id, label)| {
        let attribute = items(&report["ata_smart_attributes"]["table"]).find(|row| row["id"] == *id)?;
        Some((label, attribute["raw"]["value"].as_u64()?, 1))
    });
    let other = LIMITS
        .iter()
        .filter_map(|(path, label, limit)| Some((label, report.pointer(path)?.as_u64()?, *limit)));
    let exceeded = ata.chain(other).filter(|(_, value, limit)| value >= limit);
    let findings: Vec<_> = exceeded.map(|(label, value, _)| format!("{label}: {value}")).collect();
    match report["smart_status"]["passed"].as_bool() {
        Some(false) => health::fail(name, "the disk's self-assessment failed", PROBLEM.next),
        _ if !findings.is_empty() => health::warn(name, findings.join(", "), PROBLEM.next),
        Some(true) => health::ok(name, "the disk's self-assessment passed"),
        None => {
            let reason = report["smartctl"]["messages"][0]["string"]
                .as_str()
                .unwrap_or("the device does not support it");
            health::warn(name, format!("no SMART status: {reason}"), FIX_ACCESS)
        }
    }
}
