//! Takes bases, expires history and watches the archiver. The node that runs a server does this for it.

use crate::HISTORY;
use crate::archive::{Archive, Entry};
use crate::history::{Base, History, base_name};
use crate::server::SERVICE;
use crate::service::{Server, Servers, history_in, history_secs_in_force};
use futures::future::join_all;
use parking_lot::Mutex;
use std::collections::BTreeMap;
use std::sync::Arc;
use std::time::Duration;
use stead_event::Timestamp;
use stead_metrics::prometheus_client::metrics::gauge::Gauge;
use stead_module::{Failure, health};
use stead_volumes::ROLLBACK_SNAPSHOT_PREFIX;
use stead_workload::{DataSnapshot, Workload, database_of};
use tokio::time::{Instant, timeout};

/// A recovery replays the WAL since the last base, so more bases make it faster and take more space.
const BASES_PER_HISTORY: u64 = 8;
const MAX_BASE_INTERVAL_SECS: u64 = 86_400;
const CHECK_INTERVAL: Duration = Duration::from_secs(60);
const RETRY: Duration = Duration::from_secs(5);
/// The time that a rewind may take from staging its WAL to creating its volume.
const STAGING_MILLIS: i64 = 3_600_000;

/// Prints the current segment, the last archived one, and whether the archiver is failing. At a boundary, the current
/// segment is the one that begins.
const STATUS: &str = "psql -XAtc \"select pg_walfile_name(pg_current_wal_lsn() + 1), last_archived_wal, \
    coalesce(last_failed_time > coalesce(last_archived_time, '-infinity'), false) from pg_stat_archiver\"";

/// The last result for a server on this node, by its instance id.
type Results = Mutex<BTreeMap<String, Checked>>;

struct Checked {
    database: String,
    next: Instant,
    problem: Option<String>,
}

pub fn start(servers: &Arc<Servers>) {
    let (host, results, [running, failing]) =
        (&servers.host, Arc::new(Results::default()), <[Gauge; 2]>::default());
    host.context().metrics.register(host.name(), |registry| {
        registry.register("servers", "PostgreSQL servers that are ready on this node", running.clone());
        registry.register(
            "failing_histories",
            "Those of them whose history is not being recorded",
            failing.clone(),
        );
    });
    let checked = results.clone();
    host.health_check(move || {
        let results = checked.lock();
        let checks = Vec::from_iter(results.values().filter_map(|Checked { database, problem, .. }| {
            let summary = format!("the history of database {database} is incomplete: {}", problem.as_ref()?);
            let next = format!("free disk space, and read `stead app logs PG-{database}`");
            Some((HISTORY, health::warn("postgres-history", summary, next)))
        }));
        running.set(results.len() as i64);
        failing.set(checks.len() as i64);
        checks
    });
    host.spawn("PostgreSQL history", run(servers.clone(), results));
}

async fn run(servers: Arc<Servers>, results: Arc<Results>) {
    let node = servers.host.context().node.0.clone();
    loop {
        let Ok(snapshot) = servers.scheduler.snapshot() else {
            tokio::time::sleep(RETRY).await;
            continue;
        };
        // A rollout can still be undone until its revision is the stable one.
        let own = BTreeMap::from_iter(snapshot.active().filter_map(|workload| {
            let (status, instance) = (&workload.status, workload.ready(SERVICE).next()?);
            let is_settled = status.stable == Some(status.current) && instance.revision == status.current;
            let database = database_of(&workload.name).filter(|_| is_settled && instance.node == node)?;
            Some((workload.instance_id(instance), (database, workload)))
        }));
        results.lock().retain(|id, _| own.contains_key(id));
        let mut checks = Vec::new();
        for (id, (database, workload)) in &own {
            if results.lock().get(id).is_none_or(|last| last.next <= Instant::now()) {
                checks.push(async {
                    let result = Box::pin(maintain(&servers, workload)).await;
                    let (delay, problem) = result.unwrap_or_else(|failure| (RETRY, Some(failure.message)));
                    let checked =
                        Checked { database: database.to_string(), next: Instant::now() + delay, problem };
                    results.lock().insert(id.clone(), checked);
                });
            }
        }
        join_all(checks).await;
        let changed = servers.scheduler.changed(snapshot.revision);
        match own.is_empty() {
            true => changed.await,
            false => drop(timeout(RETRY, changed).await),
        }
    }
}

/// Returns the time until the next check, and a fault of the archive.
async fn maintain(servers: &Servers, workload: &Workload) -> Result<(Duration, Option<String>), Failure> {
    let (server, context) = (servers.load(workload).await?, servers.host.context());
    let lineage = &server.settings.lineage;
    let status = servers.run(workload, STATUS).await?;
    let [segment, archived, is_failing] = Vec::from_iter(status.split('|'))[..] else {
        return Err(Failure::new(HISTORY, "its server's status is unreadable"));
    };
    // This precedes the base, so that the saved passwords are never older than those of a base.
    servers.save_passwords(workload).await;
    context.caught_up().await?;
    let (history, secs) =
        (history_in(&servers.view(), lineage)?, history_secs_in_force(&servers.view(), lineage)?);
    let interval = (secs / BASES_PER_HISTORY).min(MAX_BASE_INTERVAL_SECS);
    let last = history.current().and_then(|stored| stored.bases.last());
    let archive = Archive::new(&servers.host, lineage);
    let gap_after = |base: &Base| archive.first_gap(lineage, &base.first_segment, archived);
    let is_old = |base: &Base| base.at.as_secs().abs_diff(context.now().as_secs()) >= interval;
    // A new base makes the times after a gap recoverable.
    if last.is_none_or(is_old) || last.map(gap_after).transpose()?.flatten().is_some() {
        let (volume, snapshot) = (lineage.volume(), base_name(segment, context.now()));
        servers.volumes.snapshot(&servers.system, &volume, &snapshot).await?;
    }
    let cutoff = context.retention_now().plus_secs(-(secs as i64));
    expire(servers, &server, &history, cutoff).await?;
    let needed = history.oldest_needed(cutoff).filter(|(stored, _)| stored.lineage == *lineage);
    let oldest = needed.map(|(_, base)| base).or(history.current().and_then(|stored| stored.bases.first()));
    let problem = match oldest.map(gap_after).transpose()?.flatten() {
        _ if is_failing != "f" => Some("its server cannot archive WAL".to_owned()),
        gap => {
            gap.map(|segment| format!("WAL segment {segment} is missing from bucket {}", lineage.bucket()))
        }
    };
    Ok((CHECK_INTERVAL.min(Duration::from_secs(interval)), problem))
}

/// Deletes what no time since `cutoff` needs. WAL goes last, so that every remaining base can be replayed.
async fn expire(
    servers: &Servers,
    server: &Server,
    history: &History,
    cutoff: Timestamp,
) -> Result<(), Failure> {
    let Some((first, oldest)) = history.oldest_needed(cutoff) else {
        return Ok(());
    };
    let (volumes, current) = (&servers.volumes, &server.settings.lineage);
    // This is read after the history, so it knows the owner of every snapshot there.
    let state = servers.scheduler.snapshot()?;
    for stored in &history.lineages {
        let volume = &stored.volume;
        let kept = state.client_snapshots(&volume.name);
        let is_superseded = stored.lineage.millis < first.lineage.millis;
        let has_failed = stored.bases.is_empty() && volume.created <= cutoff;
        if stored.lineage != *current && (is_superseded || has_failed) && kept.is_empty() {
            volumes.delete(&servers.system, &volume.name, true).await?;
            continue;
        }
        let bases = stored.bases.iter().take_while(|base| base.snapshot != oldest.snapshot);
        let bases =
            bases.filter(|_| stored.lineage.millis <= first.lineage.millis).map(|base| &base.snapshot);
        // The scheduler takes these before each restart, and needs them only until that has succeeded.
        let rollbacks = volume
            .snapshots
            .iter()
            .filter(|(name, at)| name.starts_with(ROLLBACK_SNAPSHOT_PREFIX) && *at <= cutoff);
        let abandoned = volume
            .snapshots
            .iter()
            .filter(|(name, _)| name.starts_with(DataSnapshot::DATABASE_PREFIX) && !kept.contains(name));
        for snapshot in Vec::from_iter(bases.chain(rollbacks.chain(abandoned).map(|(name, _)| name))) {
            volumes.delete_snapshot(&servers.system, &volume.name, snapshot).await?;
        }
    }
    let staging_since = servers.host.context().retention_now().as_micros() / 1000 - STAGING_MILLIS;
    let is_expired = |entry: &Entry| match (entry.lineage(), entry.segment()) {
        (None, _) => false,
        (Some(millis), Some(segment)) => (millis, segment) < (first.lineage.millis, &oldest.first_segment),
        // These are the copies for a recovery, and the histories of PostgreSQL's timelines, which it also keeps itself.
        (Some(millis), None) => millis <= current.millis || millis < staging_since,
    };
    Archive::new(&servers.host, current).delete(is_expired).await
}
