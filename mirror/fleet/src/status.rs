//! Status documents in the formats of tunasync and MirrorZ. Each project is described by its freshest copy.

use crate::{Fleet, Report, SyncState};
use serde_json::{Value, json};
use std::time::{Duration, UNIX_EPOCH};

/// A node's last report.
#[derive(Clone, Copy, Debug)]
pub struct Observed<'a> {
    /// The report.
    pub report: &'a Report,
    /// When it arrived, in Unix seconds.
    pub received_at: u64,
}

/// A copy's status with absolute times.
#[derive(Default)]
struct Job {
    state: SyncState,
    bytes: Option<u64>,
    succeeded: Option<u64>,
    started: Option<u64>,
    ended: Option<u64>,
    next: Option<u64>,
}

impl Job {
    fn freshest(project: &str, reports: &[Observed]) -> Self {
        let jobs = reports.iter().filter_map(|Observed { report, received_at }| {
            let copy = report.projects.get(project)?;
            let past = |age: Option<u64>| received_at.checked_sub(age?);
            Some(Self {
                state: copy.state,
                bytes: copy.revision.as_ref().map(|_| copy.bytes),
                succeeded: past(copy.success_age_secs),
                started: past(copy.started_age_secs),
                ended: past(copy.ended_age_secs),
                next: copy.next_sync_secs.and_then(|delay| received_at.checked_add(delay)),
            })
        });
        // The freshest copy may be partial.
        let bytes = jobs.clone().filter_map(|job| job.bytes).max();
        Self { bytes, ..jobs.max_by_key(|job| (job.succeeded, job.started)).unwrap_or_default() }
    }

    /// The size as `rsync -h` prints it: `1.33T`.
    fn size(&self) -> Option<String> {
        Some(crate::Size(self.bytes?).rounded().replace([' ', 'B'], "").to_uppercase())
    }
}

/// The response of tunasync's `/jobs`.
pub fn tunasync(fleet: &Fleet, reports: &[Observed]) -> Value {
    // The last second that has a four-digit year.
    const MAX_TIME: u64 = 253_402_300_799;
    let jobs = fleet.projects.iter().map(|(name, project)| {
        let job = Job::freshest(name, reports);
        let status = match job.state {
            SyncState::Syncing => "syncing",
            SyncState::Synced => "success",
            SyncState::Failed => "failed",
            SyncState::Pending | SyncState::Unknown => "none",
        };
        let mut row = json!({
            "name": name,
            "is_master": true,
            "status": status,
            "upstream": project.upstreams.first(),
            "size": job.size().as_deref().unwrap_or("unknown"),
        });
        for (key, time) in [
            ("last_update", job.succeeded),
            ("last_started", job.started),
            ("last_ended", job.ended),
            ("next_schedule", job.next),
        ] {
            let time = time.unwrap_or(0).min(MAX_TIME);
            let text = humantime::format_rfc3339_seconds(UNIX_EPOCH + Duration::from_secs(time)).to_string();
            row[key] = text.replace('T', " ").replace('Z', " +0000").into();
            row[format!("{key}_ts")] = time.into();
        }
        row
    });
    jobs.collect()
}

/// A `mirrorz.json` document for the site at `url`.
pub fn mirrorz(fleet: &Fleet, url: &str, reports: &[Observed]) -> Value {
    let mirrors = fleet.projects.iter().map(|(name, project)| {
        let job = Job::freshest(name, reports);
        let stamp =
            |letter: &str, time: Option<u64>| time.map(|time| format!("{letter}{time}")).unwrap_or_default();
        let status = match job.state {
            SyncState::Synced => format!("S{}", stamp("", job.succeeded)),
            SyncState::Syncing => format!("Y{}{}", stamp("", job.started), stamp("O", job.succeeded)),
            SyncState::Failed => format!("F{}{}", stamp("", job.ended), stamp("O", job.succeeded)),
            SyncState::Pending | SyncState::Unknown => "U".into(),
        };
        json!({
            "cname": name,
            "desc": project.description.as_deref().unwrap_or_default(),
            "url": format!("/{name}"),
            "status": status + &stamp("X", job.next),
            "help": "",
            "upstream": project.upstreams.first(),
            "size": job.size().unwrap_or_default(),
        })
    });
    let name = fleet.site.name.as_deref().unwrap_or("Mirror");
    let mut site = json!({ "url": url.trim_end_matches('/'), "abbr": name, "name": name });
    if let Some(contact) = &fleet.site.contact {
        site["email"] = json!(contact);
    }
    json!({ "version": 1.7, "site": site, "info": [], "mirrors": mirrors.collect::<Value>() })
}
