//! `doctor`.

use crate::args::Global;
use crate::client::{Client, Needs, Url, find};
use crate::codes;
use crate::failure::{self, Failure};
use crate::output;
use stead_client::wire::{Check, DiskState, Doctor, Health, Status, Verdict};
use stead_encryption::Disk;

pub(super) async fn run(global: &Global) -> Result<u8, Failure> {
    let doctor = match find(global, Needs::Read).await {
        Ok(client) => examine(&client).await?,
        // That it does not even open is a finding, and the first one.
        Err(failure) if failure.exit != failure::USAGE => {
            Doctor { health: Some(Health::Critical), checks: vec![unopened(failure)] }
        }
        Err(failure) => return Err(failure),
    };
    let worst = doctor.checks.iter().map(|check| check.verdict).max().unwrap_or(Verdict::Ok);
    let code = if worst == Verdict::Fail { failure::FAILED } else { failure::OK };
    if global.json {
        output::json(&doctor);
        return Ok(code);
    }
    let width = doctor.checks.iter().map(|check| check.name.len()).max().unwrap_or(0);
    for check in &doctor.checks {
        let verdict = match check.verdict {
            Verdict::Ok if !check.next.is_empty() => "note",
            Verdict::Ok => "ok  ",
            Verdict::Warn => "warn",
            Verdict::Fail => "fail",
        };
        output::line(format_args!("{verdict}  {:width$}  {}", check.name, check.message));
        if !check.next.is_empty() {
            output::line(format_args!("      {:width$}  next step: {}", "", check.next));
        }
    }
    if let Some(health) = doctor.health {
        output::line(format_args!("health: {health}"));
    }
    if worst == Verdict::Fail {
        let failed = doctor.checks.iter().filter(|check| check.verdict == worst);
        let failed = output::count(failed.count() as u64, "check");
        return Err(Failure::new(codes::FOUND, format!("{failed} failed")));
    }
    Ok(code)
}

async fn examine(client: &Client) -> Result<Doctor, Failure> {
    let mut doctor: Doctor = client.get(Url::new("/api/v1/doctor")).await?;
    // A stopped node runs no modules, and its directory is on this machine.
    if doctor.checks.iter().all(|check| check.name != stead_encryption::CHECK)
        && let Ok(status) = client.get::<Status>(Url::new("/api/v1/status")).await
        && !status.running
    {
        let disks = Vec::from_iter(status.disks.into_iter().map(|disk| {
            let is_online = !matches!(disk.state, DiskState::Away | DiskState::Failed);
            Disk::new(disk.path.into(), is_online)
        }));
        let inspect = move || stead_encryption::checks(status.data.as_ref(), &disks);
        doctor.checks.extend(stead_runtime::blocking(inspect).await);
    }
    Ok(doctor)
}

fn unopened(failure: Failure) -> Check {
    Check {
        name: "directory".to_owned(),
        verdict: Verdict::Fail,
        message: format!("{} [{}]", failure.message, failure.code),
        next: failure.next,
    }
}
