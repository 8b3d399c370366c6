//! Fetching what belongs here and is missing: when this node begins, when a node is back, when the membership or
//! a policy changes, and now and then.

use super::{fetch_all, others, owed, stripes, surplus};
use crate::RaftLog;
use crate::mesh::Incarnation;
use crate::placement::{Belief, Wants};
use std::collections::{BTreeMap, BTreeSet};
use std::sync::{Arc, Weak};
use std::time::Duration;
use stead_block::LocalStore;
use stead_event::NodeId;
use stead_placement::rules;
use stead_runtime::{Adjustable, blocking};
use tokio::time::Instant;

/// How often it is looked whether something changed.
const TICK: Duration = Duration::from_secs(2);
/// An election takes less: who is cut off for longer has missed what others wrote.
const CUT_OFF: Duration = Duration::from_secs(5);

/// How copies are levelled.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub struct LevelOptions {
    /// Between two comparisons of what is here with what others have, where nothing changed.
    pub every: Duration,
    /// Bytes fetched in a second at most.
    pub bytes_per_second: u64,
    /// A member that was away for longer is out: others hold its copies until it is back.
    pub out_after: Duration,
    /// A block that others hold is given up when it is older.
    pub surplus_after: Duration,
}

impl Default for LevelOptions {
    fn default() -> Self {
        Self {
            every: Duration::from_secs(600),
            bytes_per_second: 200 * 1024 * 1024,
            out_after: Duration::from_secs(600),
            surplus_after: Duration::from_secs(3600),
        }
    }
}

/// What one node is to others' copies, as it goes on.
struct Levelling {
    store: LocalStore,
    options: Adjustable<LevelOptions>,
    wants: Option<Arc<dyn Wants>>,
    /// Nodes whose blocks were compared since something changed.
    compared: BTreeSet<NodeId>,
    /// The belief that they were compared under.
    under: Option<Arc<Belief>>,
    /// Which process was there as each other node.
    processes: BTreeMap<NodeId, Incarnation>,
    /// Since when this node is cut off.
    cut_off: Option<Instant>,
    /// Whether one node alone may have what belongs here, so that it has to be compared with all.
    missed: bool,
    /// When everything is compared again.
    due: Option<Instant>,
    /// The revision of wishes that is known.
    revision: Option<u64>,
    /// The belief under which nothing more is to be given up, and when that was seen.
    trimmed: Option<(u64, Instant)>,
}

/// Levels until the log is gone.
pub(crate) async fn level(
    log: Weak<RaftLog>,
    store: LocalStore,
    options: Adjustable<LevelOptions>,
    wants: Option<Arc<dyn Wants>>,
) {
    let mut levelling = Levelling {
        store,
        options,
        wants,
        compared: BTreeSet::new(),
        under: None,
        processes: BTreeMap::new(),
        cut_off: None,
        missed: true,
        due: None,
        revision: None,
        trimmed: None,
    };
    let mut changes = levelling.options.changes();
    loop {
        tokio::select! {
            () = tokio::time::sleep(TICK) => {}
            // Another pause counts from now on, not when the one before is over.
            () = changes.next() => levelling.due = None,
        }
        let Some(log) = log.upgrade() else { return };
        if log.is_stopping() {
            return;
        }
        // A log that is taken over brings its blocks along.
        if log.machine.takes_over() {
            continue;
        }
        if log.progress.take_repair_request() {
            levelling.due = None;
        }
        owed::settle(&log, &levelling.store).await;
        if levelling.learn(&log).await {
            levelling.round(&log).await;
        }
    }
}

impl Levelling {
    /// Learns how many copies blocks are to have. Answers whether that is known.
    async fn learn(&mut self, log: &RaftLog) -> bool {
        let Some(wants) = self.wants.clone() else {
            return true;
        };
        let revision = wants.revision();
        if self.revision == Some(revision) && self.due.is_some_and(|due| Instant::now() < due) {
            return true;
        }
        match blocking(move || wants.classes()).await {
            Ok(classes) => {
                log.believe(classes);
                self.revision = Some(revision);
                true
            }
            Err(why) => {
                tracing::warn!(why, "it is not known how many copies blocks are to have");
                false
            }
        }
    }

    /// Whether something may be missing here that was not before.
    fn doubts(&mut self, log: &RaftLog, belief: &Belief, others: &BTreeSet<NodeId>) -> bool {
        let process = |node: &NodeId| Some((node.clone(), log.link.get()?.process(node)?));
        let processes: BTreeMap<_, _> = others.iter().filter_map(process).collect();
        // One that is gone, or has begun anew, has forgotten what it owed to this node. Others have that.
        let mut known = self.processes.iter();
        let forgot = known.any(|(node, process)| processes.get(node) != Some(process));
        self.processes = processes;
        let since = || self.cut_off.unwrap_or_else(Instant::now);
        self.cut_off = log.is_cut_off().then(since);
        let under = self.under.as_ref();
        let is_new = under.is_none_or(|under| under.number != belief.number);
        let moved = under.is_none_or(|under| !under.places_as(belief));
        self.missed |= moved || self.cut_off.is_some_and(|since| since.elapsed() >= CUT_OFF);
        is_new || forgot || self.cut_off.is_some()
    }

    async fn round(&mut self, log: &Arc<RaftLog>) {
        let now = Instant::now();
        let belief = log.belief();
        // Those that sleep have nothing that is needed: everybody had all of it before they could. One that is to go is waited
        // for all the same: what has rotted elsewhere since, it alone may have.
        let asleep = log.resting();
        let others = others(log).into_iter().filter(|node| !asleep.contains(node));
        let others: BTreeSet<NodeId> = others.collect();
        let in_doubt = self.doubts(log, &belief, &others);
        if in_doubt {
            log.progress.doubt();
        }
        if in_doubt || self.due.is_none_or(|due| now >= due) {
            self.compared.clear();
            self.under = Some(belief.clone());
            self.due = Some(now + self.options.get().every);
        }
        self.compared.retain(|node| others.contains(node));
        let before = self.compared.len();
        for node in others.difference(&self.compared.clone()) {
            match fetch_all(log, (&self.store, &self.options), node, Some(belief.membership)).await {
                Ok(fetched) => {
                    if fetched > 0 {
                        tracing::info!(%node, fetched, "blocks that were missing here were fetched");
                    }
                    self.compared.insert(node.clone());
                }
                Err(error) => tracing::debug!(%node, %error, "its blocks cannot be compared now"),
            }
        }
        // Members that are out have nothing that is needed: others hold it.
        let out: BTreeSet<NodeId> = log.out();
        let with_all = rules::is_level(others.iter(), &self.compared, &out);
        self.missed &= !with_all;
        // Nor has one that is away, where this node had everything before: what was written since, others have as well.
        let is_there =
            |node: &&NodeId| self.missed || log.link.get().is_some_and(|mesh| mesh.process(node).is_some());
        let level = self.cut_off.is_none()
            && rules::is_level(others.iter().filter(is_there), &self.compared, &out)
            && self.rebuild(log).await;
        log.progress.ended(level.then_some(belief.membership));
        if level && with_all && (self.compared.len() > before || self.is_trim_due(belief.number)) {
            self.trim(log).await;
        }
    }

    /// Makes pieces of stripes anew that were lost with the nodes that held them. Answers whether none is missing.
    async fn rebuild(&self, log: &RaftLog) -> bool {
        match stripes::rebuild(log, &self.store, self.options.get().bytes_per_second).await {
            Ok((made, failed)) => {
                if made > 0 {
                    tracing::info!(made, "pieces of stripes that were lost were made anew");
                }
                failed == 0
            }
            Err(error) => {
                tracing::warn!(%error, "pieces of stripes that were lost could not be made anew");
                false
            }
        }
    }

    fn is_trim_due(&self, belief: u64) -> bool {
        let options = self.options.get();
        let after = options.surplus_after.min(options.every);
        self.trimmed
            .is_none_or(|(under, at)| under != belief || at.elapsed() >= after)
    }

    async fn trim(&mut self, log: &Arc<RaftLog>) {
        let belief = log.belief();
        match surplus::give_up(log, &self.store, self.options.get().surplus_after).await {
            Ok(given) => {
                self.trimmed = Some((belief.number, Instant::now()));
                if given > 0 {
                    log.progress.gave_up(given);
                    tracing::info!(given, "copies that other nodes hold were given up");
                }
            }
            Err(error) => tracing::debug!(%error, "nothing is given up now"),
        }
    }
}
