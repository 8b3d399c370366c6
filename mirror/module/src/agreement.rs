//! Decides which version of one file is current, from the entries in the edges' manifests. No I/O.
//!
//! Metalinks, redirects and mirror lists all order the edges by this rule. Any one edge may lie about the hash and
//! the date, so its entry affects the clients of other edges only as part of a [quorum](View::quorum).

use crate::metalink::Version;
use crate::rotation::View;
use std::cmp::Reverse;
use std::collections::BTreeMap;
use stead_mirror_fleet::route::Choice;
use stead_mirror_sync::NO_SPACE;

/// The file's entry in the manifest of each node. A node is absent if its manifest could not be read.
pub type Entries<'a> = BTreeMap<&'a str, Option<Version>>;

/// Orders copies of a file. The date of the tree comes first, so that all indexes of a repository sort alike.
#[derive(Clone, Copy, PartialEq, Eq, PartialOrd, Ord)]
struct Date {
    content_time: Option<i64>,
    modified: u64,
    /// Breaks ties within a second. Records are listed newest first, and a copy without one is taken as newer.
    record: Reverse<Option<usize>>,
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
    pub fn new(view: &View, project: &str, entries: &Entries<'a>, choices: &[Choice<'_>]) -> Self {
        let mut this = Self::default();
        let mut holders = BTreeMap::<_, Vec<_>>::new();
        for (&node, entry) in entries {
            let copy = entry.as_ref().map(|file| (date(view, project, node, file), file));
            if let Some((date, file)) = copy {
                holders.entry(file.content()).or_default().push((date, node, file));
            }
            this.copies.insert(node, copy.map(|(date, file)| (date, file.clone())));
        }

        let has_rival = holders.len() > 1;
        for mut holders in holders.into_values() {
            holders.sort_by_key(|(date, ..)| Reverse(*date));
            let nodes: Vec<_> = holders.iter().map(|(_, node, _)| *node).collect();

            // The version gets the date of the holder that completes the confirmation, so no edge can advance it.
            let ends: Vec<_> = (1..=nodes.len()).collect();
            let witness = ends.partition_point(|end| !is_confirmed(view, project, &nodes[..*end]));
            let is_accepted =
                witness < nodes.len() || is_undisputed(view, project, entries, choices, &nodes, has_rival);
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

fn date(view: &View, project: &str, node: &str, file: &Version) -> Date {
    let record = view.record(node, project);
    let manifest = record.map(|record| &record.manifest).or(view.manifest(node, project));
    let position = view.snapshot.records(project).iter().position(|other| Some(other) == record);
    Date {
        content_time: manifest.and_then(|manifest| manifest.content_time),
        modified: file.modified,
        record: Reverse(position),
    }
}

/// Whether the nodes form a quorum, or one of them has a recorded manifest.
fn is_confirmed(view: &View, project: &str, nodes: &[&str]) -> bool {
    // The record of a partial copy is that of the whole, and does not cover the pages that the copy serves.
    let is_recorded = |node: &&str| {
        let manifests = view.record(node, project).zip(view.manifest(node, project));
        manifests.is_some_and(|(record, own)| record.manifest.hash == own.hash)
    };
    nodes.iter().any(is_recorded) || view.quorum(nodes).is_some()
}

/// Whether the holders of an unconfirmed version are the only sources of an up-to-date file.
///
/// Clients then depend on those edges anyway, and a hash protects them from damage.
fn is_undisputed(
    view: &View,
    project: &str,
    entries: &Entries,
    choices: &[Choice<'_>],
    holders: &[&str],
    has_rival: bool,
) -> bool {
    let mut nodes = choices.iter().map(|choice| choice.name);
    if !has_rival {
        return nodes.all(|node| entries.contains_key(node));
    }

    // An edge without space for an update knows that it is behind. Other failures prove nothing: an outage of the
    // upstream makes all honest edges fail, and would leave the decision to the one that claims a success.
    let is_out_of_space = |node: &str| {
        let error = view.project(node, project).and_then(|copy| copy.error.as_ref());
        let has_failed = view.details(node, project).is_some_and(|details| details.has_failed);
        has_failed && error.is_some_and(|error| error.code == NO_SPACE.code.0)
    };
    let syncing: Vec<_> = nodes.filter(|node| !is_out_of_space(node)).collect();
    !syncing.is_empty() && syncing.iter().all(|node| holders.contains(node))
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::authority::tests::{claim_of, fleet};
    use serde_json::{from_value, json};
    use std::sync::Arc;
    use stead_mirror_fleet::route::Reason;

    /// Each copy is a node, the file's hash and its time, in the client's order. An empty hash is a missing file.
    /// Returns the accepted hashes and the sorted nodes.
    fn decide(view: &View, copies: &[(&'static str, &str, u64)]) -> (String, String) {
        let mut entries = Entries::new();
        let mut choices = Vec::new();
        for &(name, hash, modified) in copies {
            let file = Version { size: 1, modified, sha256: Some(hash.into()) };
            entries.insert(name, (!hash.is_empty()).then_some(file));
            choices.push(Choice { name, node: &view.snapshot.fleet.nodes[name], reason: Reason::Capacity });
        }

        let agreement = Agreement::new(view, "p", &entries, &choices);
        agreement.sort(&mut choices);

        let hashes: Vec<_> = agreement.accepted.iter().filter_map(|(_, file)| file.sha256.clone()).collect();
        let nodes: Vec<_> = choices.iter().map(|choice| choice.name).collect();
        (hashes.join(" "), nodes.join(" "))
    }

    fn fail(view: &mut View, node: &str, code: u16) {
        let observation = Arc::make_mut(&mut view.observations).get_mut(node).unwrap();
        let report = json!({"projects": {"p": {"error": {"code": code}}}});
        observation.received = Some((view.now, Arc::new(from_value(report).unwrap())));
        observation.details = Arc::new(from_value(json!({"p": {"has_failed": true}})).unwrap());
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
        fail(&mut view, "b", 520);
        assert_eq!(decide(&view, &copies), ("old".into(), "b a".into()));
        fail(&mut view, "b", NO_SPACE.code.0);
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
