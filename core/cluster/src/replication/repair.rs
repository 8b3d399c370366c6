//! Anti-entropy repair. Runs at startup, after peer, membership or policy changes, and periodically.

use super::{Replication, fetch_all, handoff, others, stripes, surplus};
use crate::mesh::Incarnation;
use crate::options::RepairOptions;
use crate::placement::{PlacementEpoch, ReplicationPolicy};
use std::collections::{BTreeMap, BTreeSet};
use std::sync::{Arc, Weak};
use std::time::Duration;
use stead_block::BlockStore;
use stead_event::NodeId;
use stead_placement::rules;
use stead_runtime::{Adjustable, blocking};
use tokio::time::Instant;

/// Poll interval for changes.
const TICK: Duration = Duration::from_secs(2);
/// A disconnection this long outlasts an election, so writes may have been missed.
const CUT_OFF: Duration = Duration::from_secs(5);

/// The state of the repair task.
struct Repair {
    store: BlockStore,
    options: Adjustable<RepairOptions>,
    policy: Option<Arc<dyn ReplicationPolicy>>,
    /// Peers compared since the last change.
    compared: BTreeSet<NodeId>,
    /// The epoch of those comparisons.
    under: Option<Arc<PlacementEpoch>>,
    /// The last seen process of each peer.
    processes: BTreeMap<NodeId, Incarnation>,
    /// When this node became disconnected.
    cut_off: Option<Instant>,
    /// A replica may exist on only one peer, so all peers must be compared.
    missed: bool,
    /// Time of the next full comparison.
    due: Option<Instant>,
    /// The loaded revision of the replication policy.
    revision: Option<u64>,
    /// The log position at which it was loaded.
    position: Option<u64>,
    /// The epoch and partition versions at which no shard was missing.
    rebuilt: Option<(u64, Option<Vec<u64>>)>,
    /// Epoch and time of the last eviction pass.
    trimmed: Option<(u64, Instant)>,
}

/// Runs until the node stops.
pub(crate) async fn run(
    replication: Weak<Replication>,
    store: BlockStore,
    options: Adjustable<RepairOptions>,
    policy: Option<Arc<dyn ReplicationPolicy>>,
) {
    let mut repair = Repair {
        store,
        options,
        policy,
        compared: BTreeSet::new(),
        under: None,
        processes: BTreeMap::new(),
        cut_off: None,
        missed: true,
        due: None,
        revision: None,
        position: None,
        rebuilt: None,
        trimmed: None,
    };
    let mut changes = repair.options.changes();
    loop {
        tokio::select! {
            () = tokio::time::sleep(TICK) => {}
            // Apply a new interval immediately.
            () = changes.next() => repair.due = None,
        }
        let Some(replication) = replication.upgrade() else {
            return;
        };
        if replication.consensus.is_stopping() {
            return;
        }
        // A snapshot install fetches its own blocks.
        if replication.consensus.machine.installing_snapshot() {
            continue;
        }
        if replication.progress.take_repair_request() {
            replication.forget_summary().await;
            (repair.due, repair.rebuilt) = (None, None);
        }
        handoff::settle(&replication, &repair.store).await;
        if repair.learn(&replication).await {
            repair.round(&replication).await;
        }
    }
}

impl Repair {
    /// Reloads the replication policy. Returns false on failure.
    async fn learn(&mut self, replication: &Replication) -> bool {
        let Some(policy) = self.policy.clone() else {
            return true;
        };
        let (revision, position) = (policy.revision(), policy.position());
        let is_current = position.is_some() && position == self.position;
        if self.revision == Some(revision) && (is_current || self.due.is_some_and(|due| Instant::now() < due))
        {
            return true;
        }
        match blocking(move || policy.classes()).await {
            Ok(classes) => {
                replication.set_classes(classes);
                (self.revision, self.position) = (Some(revision), position);
                true
            }
            Err(why) => {
                tracing::warn!(why, "cannot determine the replication policy");
                false
            }
        }
    }

    /// Whether replicas may have been missed since the last round.
    fn doubts(
        &mut self,
        replication: &Replication,
        epoch: &PlacementEpoch,
        others: &BTreeSet<NodeId>,
    ) -> bool {
        let process = |node: &NodeId| Some((node.clone(), replication.consensus.link.get()?.process(node)?));
        let processes: BTreeMap<_, _> = others.iter().filter_map(process).collect();
        // A peer that stopped or restarted has lost its hints for this node.
        let mut known = self.processes.iter();
        let forgot = known.any(|(node, process)| processes.get(node) != Some(process));
        self.processes = processes;
        let since = || self.cut_off.unwrap_or_else(Instant::now);
        self.cut_off = replication.consensus.is_cut_off().then(since);
        let under = self.under.as_ref();
        let is_new = under.is_none_or(|under| under.number != epoch.number);
        let moved = under.is_none_or(|under| !under.places_as(epoch));
        self.missed |= moved || self.cut_off.is_some_and(|since| since.elapsed() >= CUT_OFF);
        is_new || forgot || self.cut_off.is_some()
    }

    async fn round(&mut self, replication: &Arc<Replication>) {
        let now = Instant::now();
        let epoch = replication.epoch();
        // Skip sleeping members: all nodes were in sync before they slept. Draining ones are still compared, because
        // they may have the last intact replica.
        let asleep = replication.consensus.sleeping();
        let others = others(replication).into_iter().filter(|node| !asleep.contains(node));
        let others: BTreeSet<NodeId> = others.collect();
        let in_doubt = self.doubts(replication, &epoch, &others);
        if in_doubt {
            replication.progress.mark_unverified();
        }
        let is_new_round = in_doubt || self.due.is_none_or(|due| now >= due);
        if is_new_round {
            self.compared.clear();
            self.under = Some(epoch.clone());
        }
        self.compared.retain(|node| others.contains(node));
        let before = self.compared.len();
        for node in others.difference(&self.compared.clone()) {
            match fetch_all(replication, (&self.store, &self.options), node, Some(epoch.membership), false)
                .await
            {
                Ok(fetched) => {
                    if fetched > 0 {
                        let name = replication.consensus.display_name(node);
                        tracing::info!(%node, name, fetched, "fetched missing blocks");
                    }
                    self.compared.insert(node.clone());
                }
                // The mesh already warns about offline peers.
                Err(error) if self.processes.contains_key(node) => {
                    tracing::info!(%node, %error, "cannot repair from the peer; will retry");
                }
                Err(error) => tracing::debug!(%node, %error, "cannot compare blocks with the peer"),
            }
        }
        // The replicas of members that are out were reassigned.
        let out: BTreeSet<NodeId> = replication.consensus.out();
        let with_all = rules::is_in_sync(others.iter(), &self.compared, &out);
        self.missed &= !with_all;
        // Offline peers can be skipped if this node was in sync, because newer writes have other replicas.
        let is_there = |node: &&NodeId| {
            self.missed || replication.consensus.link.get().is_some_and(|mesh| mesh.process(node).is_some())
        };
        let level = self.cut_off.is_none()
            && rules::is_in_sync(others.iter().filter(is_there), &self.compared, &out)
            && self.rebuild(replication, is_new_round).await;
        replication.progress.ended(level.then_some(epoch.membership));
        if level && with_all && (self.compared.len() > before || self.is_trim_due(epoch.number)) {
            self.trim(replication).await;
        }
        // The interval starts now, so that long rounds do not run back to back.
        if is_new_round {
            self.due = Some(Instant::now() + self.options.get().every);
        }
    }

    /// Rebuilds lost shards. Returns whether all were rebuilt.
    async fn rebuild(&mut self, replication: &Replication, is_new_round: bool) -> bool {
        let (epoch, versions) = (replication.epoch().number, self.store.partition_versions());
        let is_current = |(checked, then): &(u64, Option<Vec<u64>>)| {
            *checked == epoch && (!is_new_round || versions.is_some() && *then == versions)
        };
        if self.rebuilt.as_ref().is_some_and(is_current) {
            return true;
        }
        self.rebuilt = None;
        match stripes::rebuild(replication, &self.store, self.options.get().bytes_per_second).await {
            Ok((made, failed)) => {
                if made > 0 {
                    tracing::info!(made, "rebuilt lost shards");
                }
                self.rebuilt = (failed == 0).then_some((epoch, versions));
                failed == 0
            }
            Err(error) => {
                tracing::warn!(%error, "cannot rebuild lost shards");
                false
            }
        }
    }

    fn is_trim_due(&self, epoch: u64) -> bool {
        let options = self.options.get();
        let after = options.surplus_after.min(options.every);
        self.trimmed.is_none_or(|(under, at)| under != epoch || at.elapsed() >= after)
    }

    async fn trim(&mut self, replication: &Arc<Replication>) {
        let epoch = replication.epoch();
        match surplus::evict(replication, &self.store, self.options.get().surplus_after).await {
            Ok(given) => {
                self.trimmed = Some((epoch.number, Instant::now()));
                if given > 0 {
                    replication.progress.record_evictions(given);
                    tracing::info!(given, "dropped surplus replicas");
                }
            }
            Err(error) => tracing::info!(%error, "cannot drop surplus replicas now"),
        }
    }
}
