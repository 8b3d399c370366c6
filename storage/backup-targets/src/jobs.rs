//! Backups, spot checks and test restores. A target has one job at a time, on any member.
//!
//! A job starts with an event. If a member that was cut off still runs an older job, that event fences it: before it
//! deletes anything or publishes a snapshot, a job checks that its own event is still the latest.

use crate::connector::Connector;
use crate::replay::Replayed;
use crate::repository::Opened;
use crate::service::{Backups, own_caller};
use crate::state::{Job, JobRan, Outcome, Target, subject};
use bytes::Bytes;
use std::ops::Range;
use std::sync::Arc;
use std::sync::atomic::Ordering;
use std::time::Duration;
use stead_backup::{BackupError, Missing, Totals, Verification};
use stead_module::api::{Progress, wire};
use stead_module::state::Position;
use stead_module::text::count;
use stead_module::{Failure, Host, async_trait, codes};
use stead_remote::{Storage, StorageError};
use stead_runtime::Threads;

const SPOT_CHECK_BLOCKS: usize = 32;

/// Jobs take hours, so they have their own threads.
pub static THREADS: Threads = Threads::new(4);

/// Marks a target as busy on this node.
struct Running<'a>(&'a Backups, &'a str);

impl Drop for Running<'_> {
    fn drop(&mut self) {
        self.0.running.lock().remove(self.1);
    }
}

impl Backups {
    async fn wait_for_turn<'a>(&'a self, name: &'a str) -> Running<'a> {
        loop {
            if self.running.lock().insert(name.to_owned()) {
                let running = Running(self, name);
                if self.busy_members(name).await <= 1 {
                    return running;
                }
            }
            tokio::time::sleep(Duration::from_millis(200 + self.host.context().rng.below(800))).await;
        }
    }

    /// Runs a job after any other on the same target, and records its outcome.
    pub async fn run(self: Arc<Self>, name: &str, job: Job, progress: Progress) -> Result<Outcome, Failure> {
        let _running = self.wait_for_turn(name).await;
        let subject = subject("job", name);
        let caller = own_caller();

        // An offline node is not recorded as a failure, which would outlast its return and delay the next job.
        let connector = self.connector(name).await?;
        let start = JobRan { job, outcome: None, node: connector.holder.clone() };
        let started = self.append(&caller, &subject, None, &start).await?;

        let result = self.attempt(&connector, name, job, started, progress).await;
        if self.host.tasks().shutdown_signal().is_set() {
            return Err(Failure::new(codes::NOT_RUNNING, "the node is stopping"));
        }
        let outcome = result.unwrap_or_else(|failure| Outcome {
            damaged: job != Job::Backup && failure.is(codes::BACKUP_DAMAGED),
            error: Some(failure.message.chars().take(1000).collect()),
            ..Outcome::default()
        });
        tracing::info!(
            name,
            ?job,
            outcome.snapshot,
            outcome.bytes,
            outcome.error,
            outcome.warning,
            "a backup job finished"
        );

        let end = JobRan { job, outcome: Some(outcome.clone()), node: None };
        self.append(&caller, &subject, Some(started), &end).await?;
        Ok(outcome)
    }

    async fn attempt(
        &self,
        connector: &Connector,
        name: &str,
        job: Job,
        started: Position,
        progress: Progress,
    ) -> Result<Outcome, Failure> {
        let ((target, kit), host) = (self.target(name)?, self.host.clone());
        let storage = self.connect(connector, &target, &kit).await?;
        let owned = crate::owner::check(&*storage, &target.owner).await;
        owned.map_err(|error| kit.failure(error))?;
        let fenced = Fenced {
            storage,
            owner: target.owner.clone(),
            host: host.clone(),
            subject: subject("job", name),
            started,
        };
        let opened = kit.open(Arc::new(fenced), Some(&target), host.tasks()).await?;
        // The new snapshot then lists them. Without the old backup, the revocation of its kit is refused.
        if job == Job::Backup
            && let Err(failure) = self.carry_over_archive(connector, name, &kit, &opened.repository).await
        {
            tracing::warn!(
                name,
                error = failure.message,
                "cannot copy the log's archive from an old kit's backup"
            );
        }
        let name = name.to_owned();
        let work = move || {
            let progress = |totals: Totals| progress(wire::Progress { done: totals.bytes, total: 0 });
            let mut outcome = match job {
                Job::Backup => backup(&host, &target, &opened, &progress),
                Job::Check => check(&target, &opened),
                Job::Test => test(&host, &target, &opened, &progress),
            }?;
            let lost = crate::log_archive::lost_segments(&host, &name, &opened.repository)?;
            outcome.warning = lost.or(outcome.warning);
            Ok(outcome)
        };
        THREADS.run(work).await
    }
}

/// Looks for lost or damaged objects without reading much. Damage makes the next backup reread everything.
fn spot_check(target: &Target, opened: &Opened) -> Result<Option<String>, BackupError> {
    let (read, damaged) = opened.backend.spot_check(SPOT_CHECK_BLOCKS)?;
    opened.recheck.fetch_or(damaged > 0, Ordering::Relaxed);
    let (last, packs) = (target.last_snapshot, opened.backend.missing_packs() as u64);
    let has_last =
        last == 0 || target.awaits_first_backup() || opened.repository.numbers()?.last() >= Some(&last);
    let findings = [
        (!has_last).then(|| format!("snapshot {last} is missing")),
        (packs > 0).then(|| format!("{} went missing", count(packs, "pack"))),
        (damaged > 0).then(|| format!("{damaged} of {read} sampled blocks are damaged")),
    ];
    let findings: Vec<String> = findings.into_iter().flatten().collect();
    Ok((!findings.is_empty())
        .then(|| format!("the storage has lost or damaged data: {}", findings.join(", "))))
}

fn backup(
    host: &Host,
    target: &Target,
    opened: &Opened,
    progress: stead_backup::Progress,
) -> Result<Outcome, Failure> {
    opened.recheck.store(target.damaged, Ordering::Relaxed);
    let finding = spot_check(target, opened)?;
    let keep = target.schedule.keep as usize;
    let prune = || crate::retention::prune(host, target, &opened.repository);
    // Lowering `keep` must free a full target. The second attempt reports errors.
    if opened.repository.numbers()?.len() > keep && finding.is_none() {
        let _ = prune();
    }
    let created = host.require::<stead_node::backup::Backups>()?.create(&opened.repository, progress)?;
    let error = stead_node::backup::require_complete(&created).err().map(|failure| failure.message);

    let pruned = prune().err();
    let warning = finding
        .map(|finding| format!("{finding}; the new snapshot replaces it, but older ones may be incomplete"));
    Ok(Outcome {
        snapshot: Some(created.snapshot.number),
        bytes: created.copied.bytes,
        error,
        warning: warning.or(pruned.map(|error| format!("old snapshots were not pruned: {error}"))),
        damaged: false,
    })
}

fn describe(missing: &Missing) -> Option<String> {
    let first = missing.names.first()?;
    let total = missing.names.len() as u64;
    let summary = format!("the newest snapshot lacks data of {}", count(total, "object"));
    Some(stead_module::health::with_names(summary, [format!("{first:?}")], total))
}

fn check(target: &Target, opened: &Opened) -> Result<Outcome, Failure> {
    let (finding, repository) = (spot_check(target, opened)?, &opened.repository);
    let damaged = opened.recheck.load(Ordering::Relaxed);
    let newest = repository.latest().and_then(|number| repository.snapshot(number));
    // Packs that only older snapshots need cannot be replaced, so they are a warning.
    let is_complete =
        |snapshot| repository.find_missing(snapshot).is_ok_and(|missing| missing.blocks.is_empty());
    let is_usable = || {
        !damaged
            && newest
                .as_ref()
                .is_ok_and(|newest| newest.number >= target.last_snapshot && is_complete(newest))
    };
    Ok(match finding {
        Some(_) if !is_usable() => Outcome { error: finding, damaged, ..Outcome::default() },
        warning => Outcome { snapshot: Some(newest?.number), warning, ..Outcome::default() },
    })
}

fn test(
    host: &Host,
    target: &Target,
    opened: &Opened,
    progress: stead_backup::Progress,
) -> Result<Outcome, Failure> {
    let repository = &opened.repository;
    let snapshot = repository.snapshot(repository.latest()?.max(target.last_snapshot))?;
    let mut verification = Verification::new(repository, progress);
    let error = describe(&verification.check(&snapshot)?);
    let replayed = Replayed::new(host, repository, &snapshot)?;
    let error =
        error.or((!replayed.has_same_key).then(|| "the snapshot lacks this cluster's secret.key".into()));
    Ok(Outcome {
        snapshot: Some(snapshot.number),
        bytes: verification.checked.bytes,
        damaged: error.is_some(),
        error,
        warning: None,
    })
}

/// Storage that stops working when the node stops, or when a newer job or another cluster has taken over.
struct Fenced {
    storage: Arc<dyn Storage>,
    owner: String,
    host: Host,
    subject: String,
    started: Position,
}

impl Fenced {
    /// A `decisive` request first confirms with a quorum that this job is still the latest.
    async fn guard<T>(
        &self,
        decisive: bool,
        request: impl Future<Output = Result<T, StorageError>>,
    ) -> Result<T, StorageError> {
        let (state, caller, mut shutdown) =
            (self.host.state(), own_caller(), self.host.tasks().shutdown_signal());
        let guarded = async {
            let tables = if decisive { state.read(&caller).await } else { state.read_local(&caller) };
            if tables.and_then(|tables| tables.revision(&self.subject)).map_err(StorageError::failed)?
                != self.started
            {
                return Err(StorageError::failed("the target was removed, or a newer job has started"));
            }
            if decisive {
                crate::owner::check(&*self.storage, &self.owner).await?;
            }
            request.await
        };
        tokio::select! {
            biased;
            () = shutdown.wait() => Err(StorageError::failed("the node is stopping")),
            result = guarded => result,
        }
    }
}

#[async_trait]
impl Storage for Fenced {
    async fn put(&self, name: &str, bytes: Bytes) -> Result<(), StorageError> {
        self.guard(name.starts_with("snapshots/"), self.storage.put(name, bytes)).await
    }

    async fn get(&self, name: &str, range: Option<Range<u64>>) -> Result<Bytes, StorageError> {
        self.guard(false, self.storage.get(name, range)).await
    }

    async fn delete(&self, name: &str) -> Result<(), StorageError> {
        self.guard(true, self.storage.delete(name)).await
    }

    async fn list(&self, directory: &str) -> Result<Vec<String>, StorageError> {
        self.guard(false, self.storage.list(directory)).await
    }
}
