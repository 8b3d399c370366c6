//! Decides which version of one file is current, from the entries in the edges' manifests. No I/O.
//!
//! Metalinks, redirects and mirror lists all order the edges by this rule. Any one edge may lie about the hash and
//! the date, so its entry affects the clients of other edges only as part of a [quorum](View::quorum).

use crate::indexes::is_index;
use crate::metalink::Version;
use crate::rotation::View;
use std::cmp::Reverse;
use std::collections::BTreeMap;
use stead_mirror_fleet::route::Choice;

/// The file's entry in the manifest of each node. A node is absent if its manifest could not be read.
pub type Entries<'a> = BTreeMap<&'a str, Option<Version>>;

/// The content date of a tree and the modification time of one of its files. An update may move both back.
type Times = (Option<i64>, u64);

/// Orders copies of a file. The records decide, and the times place only the copies that have none.
#[derive(Clone, Copy, PartialEq, Eq, PartialOrd, Ord)]
struct Date {
    /// The position of the copy's record, or else of the newest record that the copy follows. The newest is 0.
    record: Reverse<usize>,
    is_unrecorded: bool,
    times: Times,
}

/// The state of one node's copy of the file, from best to worst.
#[derive(Clone, Copy, Debug, PartialEq, Eq, PartialOrd, Ord)]
pub enum Standing {
    /// The newest accepted version.
    Current,
    /// Another version that may be newer, or an unknown one.
    Unconfirmed,
    /// An older version, with its position among the accepted ones. Others come last.
    Superseded(usize),
    /// The manifest lacks the file. The node may still retain it.
    Unlisted,
}

/// The versions of one file in the fleet. The default knows nothing, and changes no order.
#[derive(Default)]
pub struct Agreement<'a> {
    copies: BTreeMap<&'a str, Option<(Date, Version)>>,
    /// The versions whose hashes clients may trust, newest first.
    accepted: Vec<(Date, Version)>,
}

impl<'a> Agreement<'a> {
    /// `choices` are the nodes that may serve the request. Other nodes in `entries` only vote.
    pub fn new(
        view: &View,
        project: &str,
        path: &str,
        entries: &Entries<'a>,
        choices: &[Choice<'_>],
    ) -> Self {
        let recorded = recorded_times(view, project, entries);
        let mut this = Self::default();
        let mut holders = BTreeMap::<_, Vec<_>>::new();
        for (&node, entry) in entries {
            let copy = entry.as_ref().map(|file| (date(view, project, node, file, &recorded), file));
            if let Some((date, file)) = copy {
                holders.entry(file.content()).or_default().push((date, node, file));
            }
            this.copies.insert(node, copy.map(|(date, file)| (date, file.clone())));
        }

        for mut holders in holders.into_values() {
            holders.sort_by_key(|(date, ..)| Reverse(*date));
            let nodes: Vec<_> = holders.iter().map(|(_, node, _)| *node).collect();

            // The version gets the date of the holder that completes the confirmation, so no edge can advance it.
            let ends: Vec<_> = (1..=nodes.len()).collect();
            let witness = ends.partition_point(|end| !is_confirmed(view, project, &nodes[..*end]));
            let is_accepted =
                witness < nodes.len() || is_undisputed(view, project, path, entries, choices, &nodes);
            if is_accepted {
                let (date, _, file) = holders[witness.min(nodes.len() - 1)];
                this.accepted.push((date, file.clone()));
            }
        }

        this.accepted.sort_by_key(|(date, _)| Reverse(*date));
        this
    }

    /// Whether any manifest lists the file.
    pub fn is_listed(&self) -> bool {
        self.copies.values().any(Option::is_some)
    }

    pub fn has_accepted(&self) -> bool {
        !self.accepted.is_empty()
    }

    /// The version in the node's manifest.
    pub fn listed(&self, node: &str) -> Option<&Version> {
        let (_, file) = self.copies.get(node)?.as_ref()?;
        Some(file)
    }

    /// The accepted version that the node has, and its position. The current version has position 0.
    pub fn accepted(&self, node: &str) -> Option<(usize, &Version)> {
        let own = self.listed(node)?;
        let versions = self.accepted.iter().map(|(_, version)| version);
        versions.enumerate().find(|(_, version)| version.content() == own.content())
    }

    /// Whether the manifests of two nodes list the same content.
    pub fn is_shared(&self, a: &str, b: &str) -> bool {
        self.listed(a).zip(self.listed(b)).is_some_and(|(a, b)| a.content() == b.content())
    }

    pub fn standing(&self, node: &str) -> Standing {
        let date = match self.copies.get(node) {
            Some(Some((date, _))) => date,
            Some(None) => return Standing::Unlisted,
            None => return Standing::Unconfirmed,
        };

        let position = self.accepted(node).map_or(usize::MAX, |(position, _)| position);
        match self.accepted.first() {
            _ if position == 0 => Standing::Current,
            Some((current, _)) if date < current => Standing::Superseded(position),
            _ => Standing::Unconfirmed,
        }
    }

    /// Orders ranked choices by their standing. The first keeps its place unless it is superseded.
    ///
    /// A client thus gets all indexes from its own edge, or all in their current versions. If it moved to an edge
    /// with an unconfirmed update instead, it could combine that `InRelease` with a `Packages` of its own edge.
    pub fn sort(&self, choices: &mut [Choice<'_>]) {
        let stays = |choice: &Choice| !matches!(self.standing(choice.name), Standing::Superseded(_));
        let fixed = usize::from(choices.first().is_some_and(stays));
        choices[fixed..].sort_by_cached_key(|choice| self.standing(choice.name));
    }
}

/// The position of the node's record, if it has one, and the times of its copy.
fn locate(view: &View, project: &str, node: &str, file: &Version) -> (Option<usize>, Times) {
    let record = view.record(node, project);
    let manifest = record.map(|record| &record.manifest).or(view.manifest(node, project));
    let position = view.snapshot.records(project).iter().position(|other| Some(other) == record);
    (position, (manifest.and_then(|manifest| manifest.content_time), file.modified))
}

/// The file's times in the records that the nodes hold, by the position of the record.
fn recorded_times(view: &View, project: &str, entries: &Entries) -> BTreeMap<usize, Times> {
    let mut recorded = BTreeMap::new();
    for (node, entry) in entries {
        if let Some(file) = entry
            && let (Some(position), times) = locate(view, project, node, file)
        {
            // A partial copy may state any time, so it counts only if no node has the whole.
            if has_recorded_manifest(view, project, node) {
                recorded.insert(position, times);
            } else {
                recorded.entry(position).or_insert(times);
            }
        }
    }
    recorded
}

fn date(view: &View, project: &str, node: &str, file: &Version, recorded: &BTreeMap<usize, Times>) -> Date {
    let (position, times) = locate(view, project, node, file);

    // Comparing pairs by record or by time would allow cycles, so every copy gets a place among the records.
    let followed = recorded.iter().find(|(_, other)| **other <= times).map(|(position, _)| *position);
    let record = Reverse(position.or(followed).unwrap_or(usize::MAX));
    Date { record, is_unrecorded: position.is_none(), times }
}

/// The record of a partial copy is that of the whole, and does not cover the pages that the copy serves.
fn has_recorded_manifest(view: &View, project: &str, node: &str) -> bool {
    let manifests = view.record(node, project).zip(view.manifest(node, project));
    manifests.is_some_and(|(record, own)| record.manifest.hash == own.hash)
}

/// Whether the nodes form a quorum, or one of them has a recorded manifest.
fn is_confirmed(view: &View, project: &str, nodes: &[&str]) -> bool {
    nodes.iter().any(|node| has_recorded_manifest(view, project, node)) || view.quorum(nodes).is_some()
}

/// Whether the holders of an unconfirmed version are the only sources of an up-to-date file.
///
/// Clients then depend on those edges anyway, and a hash protects them from damage.
fn is_undisputed(
    view: &View,
    project: &str,
    path: &str,
    entries: &Entries,
    choices: &[Choice<'_>],
    holders: &[&str],
) -> bool {
    let listing = entries.iter().filter(|(_, entry)| entry.is_some()).map(|(node, _)| *node);
    let rivals: Vec<_> = listing.filter(|node| !holders.contains(node)).collect();
    if rivals.is_empty() {
        return choices.iter().all(|choice| entries.contains_key(choice.name));
    }

    let others: Vec<_> =
        choices.iter().map(|choice| choice.name).filter(|node| !holders.contains(node)).collect();
    if others.is_empty() {
        return !choices.is_empty();
    }

    // An edge without space for an update knows that it is behind, but not in which files. It therefore yields only
    // for an index, which leads to signed content. Other failures prove nothing: an outage of the upstream makes all
    // honest edges fail, and would leave the decision to the one that claims a success.
    let is_behind = |node: &&str| view.details(node, project).is_some_and(|copy| copy.lacks_space_for_update);
    let overrides_trusted = rivals.iter().chain(&others).any(|node| view.snapshot.options.is_trusted(node));
    is_index(path) && !overrides_trusted && others.len() < choices.len() && others.iter().all(is_behind)
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::authority::tests::{claim_of, fleet};
    use serde_json::{from_value, json};
    use std::sync::Arc;
    use stead_mirror_fleet::route::Reason;

    fn decide(view: &View, copies: &[(&'static str, &str, u64)]) -> (String, String) {
        decide_path(view, "repodata/repomd.xml", copies)
    }

    /// Each copy is a node, the file's hash and its time, in the client's order. An empty hash is a missing file.
    /// Returns the accepted hashes and the sorted nodes.
    fn decide_path(view: &View, path: &str, copies: &[(&'static str, &str, u64)]) -> (String, String) {
        let mut entries = Entries::new();
        let mut choices = Vec::new();
        for &(name, hash, modified) in copies {
            let file = Version { size: 1, modified, sha256: Some(hash.into()) };
            entries.insert(name, (!hash.is_empty()).then_some(file));
            choices.push(Choice { name, node: &view.snapshot.fleet.nodes[name], reason: Reason::Capacity });
        }

        let agreement = Agreement::new(view, "p", path, &entries, &choices);
        agreement.sort(&mut choices);

        let hashes: Vec<_> = agreement.accepted.iter().filter_map(|(_, file)| file.sha256.clone()).collect();
        let nodes: Vec<_> = choices.iter().map(|choice| choice.name).collect();
        (hashes.join(" "), nodes.join(" "))
    }

    fn fail(view: &mut View, node: &str, lacks_space_for_update: bool) {
        let observation = Arc::make_mut(&mut view.observations).get_mut(node).unwrap();
        let details = json!({"p": {"has_failed": true, "lacks_space_for_update": lacks_space_for_update}});
        observation.details = Arc::new(from_value(details).unwrap());
    }

    #[test]
    fn records_order_copies_whose_times_moved_back() {
        let view = fleet(&["2", "1"], &[("a", "1", 0), ("a2", "3", 0), ("b", "2", 0), ("hub", "4", 0)]);
        let decided = decide(&view, &[("a", "withdrawn", 9), ("b", "reverted", 2), ("a2", "oldest", 1)]);
        assert_eq!(decided, ("reverted withdrawn".into(), "b a a2".into()));

        // By time alone, the next update would precede the withdrawn version and follow the reverted one.
        let decided = decide(&view, &[("a", "withdrawn", 9), ("b", "reverted", 2), ("hub", "next", 5)]);
        assert_eq!(decided, ("next reverted withdrawn".into(), "hub b a".into()));
    }

    #[test]
    fn a_trusted_edge_without_space_is_not_overridden() {
        let mut view = fleet(&["1"], &[("a", "2", 0), ("hub", "1", 0)]);
        fail(&mut view, "hub", true);
        assert_eq!(decide(&view, &[("hub", "old", 1), ("a", "new", 2)]), ("old".into(), "hub a".into()));
    }

    #[test]
    fn independent_edges_confirm_a_file_in_different_trees() {
        let view = fleet(&["1"], &[("a", "2", 0), ("a2", "1", 0), ("b", "3", 0)]);
        let decided = decide(&view, &[("a2", "old", 1), ("a", "new", 2), ("b", "new", 2)]);
        assert_eq!(decided, ("new old".into(), "a b a2".into()));

        let view = fleet(&["1"], &[("a", "2", 0), ("a2", "3", 0), ("b", "1", 0)]);
        let decided = decide(&view, &[("b", "old", 1), ("a", "new", 2), ("a2", "new", 2)]);
        assert_eq!(decided, ("old".into(), "b a a2".into()));
    }

    #[test]
    fn one_edge_cannot_make_an_old_version_current() {
        let mut view = fleet(&[], &[("a", "1", 0), ("b", "2", 0), ("hub", "3", 0)]);
        claim_of(&mut view, "a").manifest.as_mut().unwrap().content_time = Some(i64::MAX);
        let decided = decide(&view, &[("b", "old", 1), ("a", "old", 9), ("hub", "new", 2)]);
        assert_eq!(decided, ("new old".into(), "hub a b".into()));
    }

    #[test]
    fn an_edge_with_an_unconfirmed_update_serves_only_its_own_clients() {
        let view = fleet(&[], &[("a", "1", 0), ("b", "2", 0), ("hub", "3", 0)]);
        assert_eq!(decide(&view, &[("a", "3", 3), ("b", "1", 1), ("hub", "2", 2)]).1, "a hub b");
        assert_eq!(decide(&view, &[("b", "1", 1), ("a", "3", 3), ("hub", "2", 2)]).1, "hub a b");
    }

    #[test]
    fn a_lone_version_needs_every_other_edge_to_lack_the_file_or_the_space() {
        let mut view = fleet(&["1"], &[("a", "2", 0), ("b", "1", 0)]);
        assert_eq!(decide(&view, &[("a", "image", 2), ("b", "", 0)]).0, "image");

        let copies = [("b", "old", 1), ("a", "new", 2)];
        fail(&mut view, "b", false);
        assert_eq!(decide(&view, &copies), ("old".into(), "b a".into()));
        fail(&mut view, "b", true);
        assert_eq!(decide_path(&view, "image.iso", &copies), ("old".into(), "b a".into()));
        assert_eq!(decide(&view, &copies), ("new old".into(), "a b".into()));
    }

    #[test]
    fn a_partial_copy_cannot_borrow_the_record_of_the_whole() {
        let mut view = fleet(&["1"], &[("a", "2", 0), ("b", "1", 0)]);
        let snapshot = Arc::get_mut(&mut view.snapshot).unwrap();
        snapshot.hosted.get_mut("a").unwrap().get_mut("p").unwrap().subtrees = vec!["dir".into()];
        claim_of(&mut view, "a").part_of = Some("1".into());
        assert!(view.record("a", "p").is_some());
        assert_eq!(decide(&view, &[("a", "forged", 9), ("b", "right", 1)]).0, "right");
    }
}
