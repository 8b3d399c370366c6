//! Follows the log, and turns bursts of changes into incidents.
//!
//! The state is only in memory. After a restart or an election, the node reads the end of the log again, and the
//! recorded incidents keep it from reporting anything twice.

use super::burst::{Burst, Source};
use super::classify::Classifier;
use super::content::Sampler;
use super::incidents::Incident;
use super::{Pins, WINDOW_SECS};
use crate::service::Result;
use std::collections::BTreeMap;
use stead_event::{Body, Event, Position, Timestamp};
use stead_log::archive::{kind_and_stream, read_kept};
use stead_module::api::ApiError;
use stead_objects::ReadContext;
use stead_objects::restore::PROTOCOL as RESTORE;
use stead_runtime::blocking;
use tokio::sync::OwnedMutexGuard;

/// A node that starts reads at least this many events, in case it was down for longer than the window.
const REREAD_EVENTS: u64 = 10_000;
/// Older events are ignored.
const MAX_AGE_SECS: i64 = 86_400;
const PAGE_EVENTS: usize = 512;
/// One step covers at most this many events, and this much of their time.
const STEP_EVENTS: u64 = 8192;
const STEP_SECS: i64 = 60;
/// The changed files that are remembered for all actors together.
const MAX_HITS: usize = 50_000;
/// An actor that pauses for this long no longer delays a history budget.
const ACTIVE_SECS: i64 = 10;

#[derive(Default)]
pub struct Scan {
    /// The last position that was read.
    position: Position,
    classifier: Classifier,
    bursts: BTreeMap<Source, Burst>,
    /// By the position of an open incident: the files that were restored since, and the position of the last.
    restored: BTreeMap<Position, (u64, Position)>,
}

impl Scan {
    /// The first of the changes in a bucket that are under way, and may still become a mass change.
    pub fn first_suspect(&self, bucket: &str, now: Timestamp) -> Option<Position> {
        let active = self.bursts.iter().filter(|(source, burst)| {
            source.bucket == bucket && (burst.last..burst.last.plus_secs(ACTIVE_SECS)).contains(&now)
        });
        active.filter_map(|(_, burst)| burst.first_suspect()).min()
    }

    /// Reads one step of the log. Blocks.
    fn read(&mut self, context: &ReadContext, head: Position, incidents: &[Incident]) -> Result<()> {
        let names = context.views.names()?;
        let now = context.now();
        if head.saturating_sub(self.position) > REREAD_EVENTS {
            let window = names.position_at(now.plus_secs(-2 * WINDOW_SECS))?;
            self.position = self.position.max(window.min(head - REREAD_EVENTS));
        }

        let end = head.min(self.position + STEP_EVENTS);
        let mut deadline = None;
        while self.position < end {
            let lines = read_kept(&context.tail, &context.tenant, self.position + 1, PAGE_EVENTS);
            let lines = lines.map_err(|error| ApiError::internal(error.to_string()))?;
            if lines.is_empty() {
                return Err(ApiError::internal(format!("the log ends before position {end}")));
            }

            for line in lines {
                if line.seq > end {
                    self.position = end;
                    break;
                }

                // Only the events of objects matter, and others can be large.
                if kind_and_stream(&line.bytes).is_some_and(|(kind, _)| !kind.starts_with("object.")) {
                    self.position = line.seq;
                    continue;
                }

                let event = line.event().map_err(|error| ApiError::internal(error.to_string()))?;
                if event.at < now.plus_secs(-MAX_AGE_SECS) {
                    self.position = line.seq;
                    continue;
                }
                match deadline {
                    Some(deadline) if event.at > deadline => return Ok(()),
                    Some(_) => {}
                    None => {
                        self.trim(event.at);
                        deadline = Some(event.at.plus_secs(STEP_SECS));
                    }
                }

                let is_full = self.observe(&names, &event, incidents)?;
                self.position = line.seq;
                if is_full || self.count_restored(&event, incidents) {
                    return Ok(());
                }
            }
        }
        Ok(())
    }

    /// Returns whether the event has filled a burst.
    fn observe(&mut self, names: &stead_view::Names, event: &Event, incidents: &[Incident]) -> Result<bool> {
        let Some((bucket, key, hit)) = self.classifier.classify(names, event)? else {
            return Ok(false);
        };
        let Some(source) = Source::new(bucket, key, &event.actor.0) else {
            return Ok(false);
        };
        if incidents.iter().any(|incident| incident.has_settled(&source, key, event.seq)) {
            return Ok(false);
        }

        let burst = self.bursts.entry(source).or_default();
        let was_full = burst.is_full();
        burst.add(key, hit);
        Ok(burst.is_full() && !was_full)
    }

    /// Returns whether the event completes the repair of an incident.
    fn count_restored(&mut self, event: &Event, incidents: &[Incident]) -> bool {
        let put = match &event.body {
            Body::ObjectPut(put) if put.via.protocol == RESTORE => put,
            _ => return false,
        };

        let mut is_repaired = false;
        for incident in incidents.iter().filter(|incident| incident.closed.is_none()) {
            if incident.bucket == put.bucket
                && put.key.starts_with(&incident.folder)
                && event.seq > incident.position
            {
                let (files, last) = self.restored.entry(incident.position).or_default();
                *files += 1;
                *last = event.seq;
                is_repaired |= incident.is_repaired_by(*files);
            }
        }
        is_repaired
    }

    /// Drops the hits that a restore or an administrator has dealt with, so that another attack starts a new incident.
    fn forget_settled(&mut self, incidents: &[Incident]) {
        for incident in incidents.iter().filter(|incident| incident.closed.is_some()) {
            self.restored.remove(&incident.position);
            for (source, burst) in &mut self.bursts {
                burst
                    .damage
                    .take_if(|damage| incident.has_settled(source, &damage.folder, damage.position + 1));
                burst.hits.retain(|key, hit| !incident.has_settled(source, key, hit.position));
            }
        }
    }

    /// Forgets what is too old for an event at `time`, and enforces the memory limit.
    fn trim(&mut self, time: Timestamp) {
        self.bursts.retain(|_, burst| burst.expire(time));

        let mut total: usize = self.bursts.values().map(|burst| burst.hits.len() + 1).sum();
        if total <= MAX_HITS {
            return;
        }

        // Routine work goes first, and then the smallest bursts.
        let rank =
            |burst: &Burst| (burst.damage.is_some(), burst.first_suspect().is_some(), burst.hits.len());
        let mut ranked =
            Vec::from_iter(self.bursts.iter().map(|(source, burst)| (rank(burst), source.clone())));
        ranked.sort_unstable();
        for ((_, _, hits), source) in ranked {
            if total > MAX_HITS {
                self.bursts.remove(&source);
                total -= hits + 1;
            }
        }
    }
}

impl Pins {
    /// Examines the log up to this node's position.
    pub(super) async fn advance(&self) -> Result<OwnedMutexGuard<Scan>> {
        let context = self.host.context().read_only();
        let mut scan = self.scan.clone().lock_owned().await;
        let applied = context.views.position(&context.tenant);
        let head = applied.min(context.tail.head(&context.tenant).seq);

        // The first evaluation repeats whatever failed last time.
        loop {
            scan = self.evaluate(scan).await?;
            if scan.position >= head {
                return Ok(scan);
            }

            let incidents = self.incidents()?;
            let context = context.clone();
            scan = blocking(move || {
                scan.forget_settled(&incidents);
                scan.read(&context, head, &incidents).map(|()| scan)
            })
            .await?;
        }
    }

    async fn evaluate(&self, mut scan: OwnedMutexGuard<Scan>) -> Result<OwnedMutexGuard<Scan>> {
        if !scan.restored.is_empty() {
            for incident in self.incidents()?.into_iter().filter(|incident| incident.closed.is_none()) {
                let restored = scan.restored.get(&incident.position).copied();
                if let Some((_, last)) = restored.filter(|(files, _)| incident.is_repaired_by(*files)) {
                    self.mark_repaired(&incident, last).await?;
                }
            }
        }

        let pending = scan.bursts.iter().filter(|(_, burst)| burst.is_pending);
        for source in Vec::from_iter(pending.map(|(source, _)| source.clone())) {
            let burst = scan.bursts.entry(source.clone()).or_default();
            let is_scrambled = Sampler::new(self.host.context(), &source.bucket)?.review(burst).await;

            let names = self.host.context().views.names()?;
            let evaluated = source.clone();
            scan = blocking(move || {
                let burst = scan.bursts.entry(evaluated.clone()).or_default();
                let result = burst.evaluate(&names, &evaluated, is_scrambled);
                result.map(|()| scan).map_err(ApiError::from)
            })
            .await?;

            let burst = scan.bursts.entry(source.clone()).or_default();
            if let Some(damage) = &burst.damage {
                self.record(&source, damage).await?;
            }
            burst.is_pending = false;
        }

        Ok(scan)
    }
}
