//! The health check, the metrics, and the status of this node's shares.

use crate::rpc::Status;
use crate::shares::{Device, Share, Shares};
use crate::{Media, NAME, Result, UNAVAILABLE, display, engine, error, speaker};
use std::collections::BTreeMap;
use std::os::unix::fs::FileTypeExt;
use std::path::Path;
use stead_metrics::prometheus_client::metrics::{counter::Counter, gauge::Gauge};
use stead_module::Host;
use stead_module::health::{self, Check};
use stead_module::text::count;

#[derive(Default)]
pub struct Metrics {
    pub sessions: Gauge,
    pub received: Counter,
    pub sent: Counter,
}

pub fn start(host: &Host) -> Metrics {
    let metrics = Metrics::default();
    host.context().metrics.register(NAME, |registry| {
        let Metrics { sessions, received, sent } = &metrics;
        registry.register("sessions", "Sessions on this node", sessions.clone());
        registry.register("received_bytes", "Bytes that sessions received", received.clone());
        registry.register("sent_bytes", "Bytes that sessions sent", sent.clone());
    });
    let own = host.clone();
    host.health_check(move || Vec::from_iter(health(&own).map(|check| (UNAVAILABLE, check))));
    metrics
}

fn local_shares(host: &Host) -> Result<Vec<Share>> {
    let mut shares = Shares::read(host)?.all()?;
    shares.retain(|share| share.node == host.context().node);
    Ok(shares)
}

/// Snapcast crashes if it cannot open its output file, and ignores errors when it writes.
fn file_problem(path: &Path) -> Option<String> {
    let directory = path.parent().unwrap_or(path);
    let is_regular = path.metadata().map_or(true, |file| file.is_file());
    match rustix::fs::statvfs(directory) {
        Err(_) => Some(format!("the node has no directory {}", directory.display())),
        Ok(disk) if is_regular && disk.f_blocks > 0 && disk.f_bavail == 0 => {
            Some(format!("the disk of {} is full", path.display()))
        }
        Ok(_) => None,
    }
}

/// The reason why this node cannot serve a share.
fn problem(share: &Share) -> Option<String> {
    if let Device::File { path } = &share.device
        && let Some(problem) = file_problem(Path::new(path))
    {
        return Some(problem);
    }
    let programs = match &share.device {
        Device::Vnc { view, control } => {
            let is_socket = |path| std::fs::metadata(path).is_ok_and(|file| file.file_type().is_socket());
            let absent = view.iter().chain(control).find(|path| !is_socket(*path));
            return absent.map(|path| format!("the node has no socket at {path}"));
        }
        Device::X11 { .. } => display::PROGRAMS,
        _ => speaker::PROGRAMS,
    };
    let missing = stead_engine::programs::missing(&[engine::PROGRAMS, programs].concat());
    missing.map(|missing| format!("the node {missing}"))
}

pub fn check(share: &Share) -> Result {
    let describe = |problem| format!("{} {} is unavailable: {problem}", share.kind(), share.name);
    problem(share).map_or(Ok(()), |problem| Err(error(UNAVAILABLE, describe(problem))))
}

pub async fn check_new(share: &Share) -> Result {
    check(share)?;
    match &share.run_as {
        Some(name) => engine::account(name).await.map(drop),
        None => Ok(()),
    }
}

/// A node that shares nothing needs no engine, and has no finding.
fn health(host: &Host) -> Option<Check> {
    let shares = local_shares(host).ok().filter(|shares| !shares.is_empty())?;
    let problems = Vec::from_iter(shares.iter().filter_map(|share| Some(check(share).err()?.body.detail)));
    Some(match problems.is_empty() {
        true => {
            let shares = count(shares.len() as u64, "share");
            health::ok(NAME, format!("found the programs and paths for {shares}"))
        }
        false => health::warn(NAME, problems.join("; "), "see docs/reference/containers.md"),
    })
}

pub fn status(media: &Media) -> Result<BTreeMap<String, Status>> {
    let describe = |share: Share| {
        let (users, problem) = (media.sessions.users(&share), problem(&share));
        (share.subject(), Status { users, problem })
    };
    Ok(local_shares(&media.host)?.into_iter().map(describe).collect())
}
