//! Decides which edges scan again, and which disagreements last. No I/O.
//!
//! Copies differ all the time, because edges sync at different moments. A file is therefore only suspect if the edges
//! have the same freshness date, or if both have synced again without changing it. The disagreement lasts if both
//! versions then survive a full sync. A file that the upstream keeps rewriting never does.

use super::Disagreement;
use crate::rotation::View;
use crate::state::SyncKind;
use crate::wire::NodeState;
use std::collections::{BTreeMap, BTreeSet};
use std::path::PathBuf;
use std::time::{Duration, Instant};
use stead_mirror_fleet::{Manifest, SyncState};
use stead_module::state::Position;
use stead_runtime::scaled;

/// Manifests are compared once they are this old. Most differences end sooner, as the next edge finishes its sync.
const COMPARE_DELAY: Duration = Duration::from_secs(5);
const COMPARE_RETRY: Duration = Duration::from_secs(60);
/// The pause between the rescans of one project. It doubles while they keep being needed.
const MIN_RESCAN_PAUSE: Duration = Duration::from_mins(5);
const MAX_RESCAN_PAUSE: Duration = Duration::from_hours(6);
/// The report of a finished sync may arrive before its manifest, so one round is not enough.
const LASTING_ROUNDS: u8 = 2;

/// Two nodes, in the order of their names.
pub type Nodes = [String; 2];
/// The hash or link target of a file on two nodes. `None` if a node lacks it.
pub type Versions = [Option<Vec<u8>>; 2];

/// The comparisons of one project.
#[derive(Default)]
pub struct Tracker {
    pairs: BTreeMap<Nodes, Pair>,
    /// The time of the last rescan, and the pause after it.
    rescan: Option<(Instant, Duration)>,
}

/// Two edges with the same selection and different manifests.
#[derive(Default)]
struct Pair {
    manifests: [Manifest; 2],
    /// Set while `files` describes earlier manifests.
    compare_at: Option<Instant>,
    files: BTreeMap<PathBuf, Difference>,
}

struct Difference {
    versions: Versions,
    /// When these versions were first seen, and the cluster's serial at that time.
    since: Instant,
    serial: Position,
    /// Whether the file has changed before without the edges coming to agree.
    is_volatile: bool,
    /// The number of rounds since both edges finished a full sync.
    rounds: u8,
}

impl Pair {
    fn lasting_file(&self) -> Option<&PathBuf> {
        self.files.iter().find(|(_, file)| file.rounds >= LASTING_ROUNDS).map(|(path, _)| path)
    }
}

impl Tracker {
    /// Follows the edges' claims. Returns the pairs whose manifests need a comparison.
    pub fn observe(&mut self, view: &View, project: &str) -> Vec<(Nodes, [Manifest; 2])> {
        let current = pairs(view, project);
        self.pairs.retain(|nodes, _| current.contains_key(nodes));

        let mut due = Vec::new();
        for (nodes, manifests) in current {
            let pair = self.pairs.entry(nodes.clone()).or_default();
            if pair.manifests != manifests {
                pair.manifests = manifests;
                pair.compare_at = Some(view.now + scaled(COMPARE_DELAY));
            } else if pair.compare_at.is_some_and(|time| time <= view.now) {
                pair.compare_at = Some(view.now + scaled(COMPARE_RETRY));
                due.push((nodes, manifests));
            }
        }
        due
    }

    /// Stores the result of a comparison.
    pub fn record(&mut self, view: &View, nodes: &Nodes, files: BTreeMap<PathBuf, Versions>) {
        let Some(pair) = self.pairs.get_mut(nodes) else { return };
        pair.compare_at = None;

        let mut earlier = std::mem::take(&mut pair.files);
        for (path, versions) in files {
            let difference = match earlier.remove(&path) {
                Some(known) if known.versions == versions => known,
                known => Difference {
                    versions,
                    since: view.now,
                    serial: view.snapshot.serial,
                    is_volatile: known.is_some(),
                    rounds: 0,
                },
            };
            pair.files.insert(path, difference);
        }
    }

    /// Ends a round. Returns the nodes that must scan the upstream now.
    pub fn rescans(&mut self, view: &View, project: &str) -> BTreeSet<String> {
        let mut rescans = BTreeSet::new();
        for (nodes, pair) in &mut self.pairs {
            if pair.compare_at.is_some() || !nodes.iter().all(|node| is_idle(view, node, project)) {
                continue;
            }

            let has_same_date = has_same_date(view, project, &pair.manifests[0], &pair.manifests[1]);
            let mut is_suspect = false;
            let mut has_survivor = false;
            for file in pair.files.values_mut() {
                let age = view.now.saturating_duration_since(file.since).as_secs();
                let has_synced =
                    |node: &String| view.copy_age_secs(node, project).is_some_and(|own| own < age);
                let has_scanned =
                    |node: &String| view.snapshot.last_request(node, project, SyncKind::Full) > file.serial;

                is_suspect |= (has_same_date && !file.is_volatile) || nodes.iter().all(has_synced);
                if nodes.iter().all(has_scanned) {
                    file.rounds = file.rounds.saturating_add(1);
                    has_survivor = true;
                }
            }

            // Further scans cannot end a lasting disagreement.
            if is_suspect && !has_survivor {
                rescans.extend(suspects(view, project, nodes, pair));
            }
        }

        match !rescans.is_empty() && self.start_rescan(view.now) {
            true => rescans,
            false => BTreeSet::new(),
        }
    }

    /// Limits the load that a changing upstream or a dishonest edge can cause.
    fn start_rescan(&mut self, now: Instant) -> bool {
        let pause = match self.rescan {
            Some((last, pause)) if now < last + pause => return false,
            Some((last, pause)) if now < last + pause * 2 => (pause * 2).min(MAX_RESCAN_PAUSE),
            _ => scaled(MIN_RESCAN_PAUSE),
        };
        self.rescan = Some((now, pause));
        true
    }

    /// The lasting disagreements. They are a problem of the smaller side, or of both if neither is smaller.
    pub fn lasting(&self, view: &View, project: &str) -> Vec<Disagreement> {
        let mut found: Vec<Disagreement> = Vec::new();
        for (nodes, pair) in &self.pairs {
            let Some(path) = pair.lasting_file() else { continue };
            let sides = pair.manifests.each_ref().map(|manifest| view.holders(project, manifest));

            for (own, other) in [(0, 1), (1, 0)] {
                for node in sides[own].iter().filter(|_| sides[own].len() <= sides[other].len()) {
                    if found.iter().all(|known| known.node != *node) {
                        found.push(Disagreement {
                            project: project.into(),
                            node: node.to_string(),
                            other: nodes[other].clone(),
                            path: path.to_string_lossy().into(),
                        });
                    }
                }
            }
        }
        found
    }
}

/// Pairs each distinct manifest with the first one of its selection, and with the first one of its date.
///
/// The first holder of a manifest represents all of them, so the work does not grow with the size of the fleet.
fn pairs(view: &View, project: &str) -> BTreeMap<Nodes, [Manifest; 2]> {
    let mut distinct: Vec<(&String, &Manifest)> = Vec::new();
    let mut pairs = BTreeMap::new();
    for node in view.snapshot.fleet.nodes.keys() {
        let Some(own) = comparable_manifest(view, node, project) else { continue };
        let peers = || distinct.iter().filter(|(_, other)| other.selection == own.selection);
        if peers().any(|(_, other)| other.hash == own.hash) {
            continue;
        }

        let of_same_date = peers().find(|(_, other)| has_same_date(view, project, own, other));
        for (peer, other) in peers().take(1).chain(of_same_date) {
            pairs.insert([peer.to_string(), node.clone()], [Manifest::clone(other), own.clone()]);
        }
        distinct.push((node, own));
    }
    pairs
}

/// Omits the copies that are expected to differ. Most of them already have a problem of their own.
fn comparable_manifest<'a>(view: &'a View, node: &str, project: &str) -> Option<&'a Manifest> {
    let assigned = view.snapshot.hosted.get(node)?.get(project)?;
    let manifest = view.manifest(node, project).filter(|own| own.selection == *assigned)?;

    let report = view.project(node, project)?;
    let is_synced = report.error.is_none() && report.success_age_secs.is_some();
    let is_online = view.node_state(node) == NodeState::Online;
    (is_synced && is_online && !view.differs(node, project)).then_some(manifest)
}

fn has_same_date(view: &View, project: &str, a: &Manifest, b: &Manifest) -> bool {
    let settings = view.snapshot.fleet.projects.get(project);
    let has_marker = settings.is_some_and(|own| own.freshness.file.is_some() || own.apt.is_some());
    has_marker && a.content_time.is_some() && a.content_time == b.content_time
}

/// Whether a node has finished all requested syncs.
fn is_idle(view: &View, node: &str, project: &str) -> bool {
    let request = view.snapshot.last_request(node, project, SyncKind::Normal);
    view.project(node, project)
        .is_some_and(|copy| copy.state == SyncState::Synced && copy.completed_request == request)
}

/// The pair, and all holders of the manifest that appeared first. They are the likelier ones to have missed a change.
fn suspects(view: &View, project: &str, nodes: &Nodes, pair: &Pair) -> Vec<String> {
    let claimed_at = |node: &&str| Some(view.observations.get(*node)?.claims.get(project)?.0);
    let sides = pair.manifests.iter().map(|manifest| view.holders(project, manifest));
    let older = sides.min_by_key(|holders| holders.iter().filter_map(claimed_at).min());

    let older = older.into_iter().flatten().filter(|node| comparable_manifest(view, node, project).is_some());
    older.map(String::from).chain(nodes.iter().cloned()).collect()
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn rescans_back_off_and_recover() {
        let start = stead_runtime::Clock::system().instant();
        let mut tracker = Tracker::default();
        let mut rescans = |minutes: std::ops::Range<u64>| {
            Vec::from_iter(
                minutes.filter(|minute| tracker.start_rescan(start + Duration::from_mins(*minute))),
            )
        };

        assert_eq!(rescans(0..1440), [0, 5, 15, 35, 75, 155, 315, 635, 995, 1355]);
        assert_eq!(rescans(3000..3010), [3000, 3005]);
    }
}
