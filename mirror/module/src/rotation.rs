//! Decides which copies are in rotation. No I/O.

use crate::observations::{ByNode, Observation};
use crate::state::Snapshot;
use crate::wire::{CopyState, NodeState};
use std::path::Path;
use std::sync::Arc;
use std::time::Instant;
use stead_mirror_fleet::route::Candidate;
use stead_mirror_fleet::turns::CopyDetails;
use stead_mirror_fleet::{ProjectReport, Report};

/// A node is overdue after this long without a report. It stays in rotation while it is reachable and fresh.
pub const REPORT_OVERDUE_SECS: u64 = 120;

/// One member's knowledge of the fleet at one moment.
pub struct View {
    pub snapshot: Arc<Snapshot>,
    pub observations: Arc<ByNode>,
    pub now: Instant,
    /// Cluster time in Unix seconds.
    pub now_secs: u64,
}

impl View {
    pub fn report(&self, node: &str) -> Option<&Report> {
        self.observations.get(node).and_then(Observation::report)
    }

    pub fn project(&self, node: &str, project: &str) -> Option<&ProjectReport> {
        self.report(node)?.projects.get(project)
    }

    pub fn details(&self, node: &str, project: &str) -> Option<&CopyDetails> {
        self.observations.get(node)?.details.get(project)
    }

    /// The recorded date of a copy. An unconfirmed copy has only the date that its node reports.
    pub fn content_time(&self, node: &str, project: &str) -> Option<i64> {
        match self.record(node, project) {
            Some(record) => record.manifest.content_time,
            None => self.details(node, project)?.content_time,
        }
    }

    pub fn content_age_secs(&self, node: &str, project: &str) -> Option<u64> {
        let time = self.content_time(node, project)?;
        Some(self.now_secs.saturating_sub(time.max(0).unsigned_abs()))
    }

    /// The default limit does not apply, because a project may not change for months.
    pub fn has_old_content(&self, node: &str, project: &str) -> bool {
        let limit = self.snapshot.fleet.projects.get(project).and_then(|project| project.freshness.max_age);
        limit.zip(self.content_age_secs(node, project)).is_some_and(|(limit, age)| age > limit.0)
    }

    pub fn revision(&self, node: &str, project: &str) -> Option<&str> {
        self.project(node, project)?.revision.as_deref()
    }

    pub fn report_age_secs(&self, node: &str) -> Option<u64> {
        let (at, _) = self.observations.get(node)?.received.as_ref()?;
        Some(self.now.saturating_duration_since(*at).as_secs())
    }

    /// Seconds since the last successful sync.
    pub fn copy_age_secs(&self, node: &str, project: &str) -> Option<u64> {
        let reported = self.project(node, project)?.success_age_secs?;
        Some(reported.saturating_add(self.report_age_secs(node)?))
    }

    pub fn serves_https(&self, node: &str) -> bool {
        self.observations.get(node).is_some_and(|node| node.https.is_up())
    }

    pub fn node_state(&self, name: &str) -> NodeState {
        let Some(node) = self.snapshot.fleet.nodes.get(name) else {
            // The local node is this member.
            return NodeState::Online;
        };
        let (_, edge) = self.snapshot.edge(name);
        let probe = self.observations.get(name).and_then(|node| node.http.state.as_ref());
        match (edge.key, probe) {
            (None, _) if edge.revoked.is_empty() => NodeState::Unenrolled,
            (None, _) => NodeState::Revoked,
            _ if node.drain => NodeState::Drained,
            (_, Some(Err(_))) => NodeState::Offline,
            (_, Some(Ok(()))) if self.report(name).is_some() => NodeState::Online,
            _ => NodeState::Unknown,
        }
    }

    pub fn copy_state(&self, node: &str, project: &str) -> CopyState {
        match self.sync_state(node, project) {
            CopyState::Fresh if self.has_old_content(node, project) => CopyState::Stale,
            state => state,
        }
    }

    /// The state without regard to the content's age.
    pub fn sync_state(&self, node: &str, project: &str) -> CopyState {
        let max_age = self.snapshot.fleet.projects.get(project).and_then(|project| project.max_age());
        let age = self.copy_age_secs(node, project).unwrap_or(u64::MAX);
        if self.revision(node, project).is_none() {
            CopyState::Pending
        } else if self.differs(node, project) {
            CopyState::Corrupt
        } else if max_age.is_some_and(|max_age| age > max_age.as_secs()) {
            CopyState::Stale
        } else {
            CopyState::Fresh
        }
    }

    /// Old content stays in rotation if no node has newer content, because a frozen upstream must not cause an outage.
    pub fn in_rotation(&self, node: &str, project: &str) -> bool {
        let is_synced = |node: &str| {
            self.node_state(node) == NodeState::Online && self.sync_state(node, project) == CopyState::Fresh
        };
        if !self.has_old_content(node, project) {
            return is_synced(node);
        }
        let is_newer = |other: &&str| {
            let is_current =
                self.content_age_secs(other, project).is_some() && !self.has_old_content(other, project);
            let selections = self.project(other, project).zip(self.project(node, project));
            is_current
                && is_synced(other)
                && selections.is_some_and(|(other, own)| other.selection.contains(&own.selection))
        };
        let nodes = self.snapshot.hosted.keys().map(String::as_str);
        let newer: Vec<_> = nodes.filter(is_newer).collect();
        // The date that one edge reports must not remove the others.
        let is_recorded = newer.iter().any(|other| self.record(other, project).is_some());
        is_synced(node) && !is_recorded && self.quorum(&newer).is_none()
    }

    /// Whether a copy of subtrees may have a path outside them, such as a link to them or a package in a shared pool.
    pub fn may_have(&self, node: &str, project: &str, path: &str) -> bool {
        let paths = self.details(node, project).map_or(&[][..], |details| &details.paths);
        paths.iter().any(|above| Path::new(path).starts_with(above))
    }

    /// Whether a node's assignment includes a path.
    pub fn is_assigned(&self, node: &str, project: &str, path: &str) -> bool {
        let selection = self.snapshot.hosted.get(node).and_then(|hosted| hosted.get(project));
        let project = self.snapshot.fleet.projects.get(project);
        selection.zip(project).is_some_and(|(selection, project)| selection.covers(project, path))
    }

    /// The edges that can serve a path. It must be both assigned and published, because a changed assignment
    /// takes effect only with the next sync.
    pub fn candidates(&self, project: &str, path: &str, https: bool) -> Vec<Candidate<'_>> {
        let fleet = &self.snapshot.fleet;
        let candidates = fleet.nodes.iter().filter_map(|(name, node)| {
            let usable = self.project(name, project)?.selection.covers(fleet.projects.get(project)?, path)
                && self.is_assigned(name, project, path);
            let usable = (usable || self.may_have(name, project, path))
                && self.in_rotation(name, project)
                && (!https || self.serves_https(name));
            let egress_rate = self.report(name)?.egress_rate;
            usable.then_some(Candidate { name, node, egress_rate })
        });
        candidates.collect()
    }
}
