//! Compares the copies of the edges, makes those that differ scan again, and reports lasting disagreements.
//!
//! Only the leader compares, so a project has one schedule of rescans. It sends its findings to all members.

mod tracker;

use crate::rotation::View;
use crate::service::{Mirror, internal_caller};
use crate::state::{SyncKind, SyncRequested, sync_subject};
use serde::{Deserialize, Serialize};
use std::collections::{BTreeMap, BTreeSet};
use std::io;
use std::path::{Path, PathBuf};
use std::sync::Arc;
use std::time::{Duration, Instant};
use stead_mirror_fleet::{Manifest, Project};
use stead_mirror_sync::{Entry, Page, is_stamp};
use stead_module::Failure;
use tracker::{Tracker, Versions};

const ROUND_INTERVAL: Duration = Duration::from_secs(2);
/// Unchanged findings are repeated for members that have restarted.
const SHARE_INTERVAL: Duration = Duration::from_secs(30);
const SHARE_TIMEOUT: Duration = Duration::from_secs(2);
/// A member drops the findings if no leader repeats them.
const FINDINGS_LIFETIME: Duration = Duration::from_mins(5);
/// Limits on one comparison. A sample of the differences is enough.
const MAX_COMPARED_PAGES: usize = 16;
const MAX_FILES: usize = 256;

/// A file on which a node still differs from another one after both have scanned the upstream.
#[derive(Clone, Debug, PartialEq, Serialize, Deserialize)]
pub struct Disagreement {
    pub project: String,
    pub node: String,
    pub other: String,
    pub path: String,
}

/// The leader's last findings, and when they arrived.
#[derive(Default)]
pub struct Findings(parking_lot::Mutex<Option<(Instant, Vec<Disagreement>)>>);

impl Findings {
    pub fn current(&self, now: Instant) -> Vec<Disagreement> {
        match &*self.0.lock() {
            Some((received, findings)) if now < *received + FINDINGS_LIFETIME => findings.clone(),
            _ => Vec::new(),
        }
    }
}

stead_module::requests! {
    /// All lasting disagreements between edges.
    ShareDisagreements(Vec<Disagreement>) as "mirror_disagreements" -> ();
}

pub fn start(mirror: &Arc<Mirror>) {
    mirror.host.handle(mirror, |this, ShareDisagreements(findings)| async move {
        *this.disagreements.0.lock() = Some((this.instant(), findings));
        Ok(())
    });

    let leader = mirror.clone();
    mirror.host.spawn_on_leader("mirror-compare", move || run(leader.clone()));
}

async fn run(mirror: Arc<Mirror>) {
    let mut trackers: BTreeMap<String, Tracker> = BTreeMap::new();
    let mut shared = Vec::new();
    let mut share_at = mirror.instant();
    loop {
        _ = mirror.subscribe().wait_for(|snapshot| !snapshot.is_local()).await;
        tokio::time::sleep(stead_runtime::scaled(ROUND_INTERVAL)).await;

        let snapshot = mirror.snapshot();
        trackers.retain(|name, _| snapshot.fleet.projects.contains_key(name));
        let mut findings = Vec::new();
        for (name, project) in &snapshot.fleet.projects {
            let tracker = trackers.entry(name.clone()).or_default();
            findings.extend(mirror.compare_copies(name, project, tracker).await);
        }

        if findings != shared || mirror.instant() >= share_at {
            // The next message corrects a lost one.
            mirror.host.request_all(&ShareDisagreements(findings.clone()), SHARE_TIMEOUT).await;
            shared = findings;
            share_at = mirror.instant() + SHARE_INTERVAL;
        }
    }
}

impl Mirror {
    /// Runs one round for a project.
    async fn compare_copies(
        &self,
        name: &str,
        project: &Project,
        tracker: &mut Tracker,
    ) -> Vec<Disagreement> {
        let view = self.view();
        for (nodes, manifests) in tracker.observe(&view, name) {
            match self.differing_files(&view, name, project, &manifests).await {
                Ok(files) => tracker.record(&view, &nodes, files),
                Err(error) => tracing::warn!(project = name, ?nodes, %error, "cannot compare mirror copies"),
            }
        }

        let nodes = tracker.rescans(&view, name);
        if !nodes.is_empty() {
            match self.request_rescan(name, &nodes).await {
                Ok(()) => {
                    tracing::info!(project = name, ?nodes, "mirror copies differ; requested full syncs")
                }
                Err(error) => tracing::warn!(project = name, %error, "cannot request full syncs"),
            }
        }
        tracker.lasting(&view, name)
    }

    /// Uses ordinary requests, so the edges take turns at the upstream and stay in rotation.
    async fn request_rescan(&self, project: &str, nodes: &BTreeSet<String>) -> Result<(), Failure> {
        let caller = internal_caller("mirror");
        let mut transaction = self.host.state().transaction(&caller);
        for node in nodes {
            let subject = sync_subject(SyncKind::Full, Some(project), Some(node.as_str()));
            transaction.append(&subject, &SyncRequested {})?;
        }
        self.commit(transaction).await.map(drop)
    }

    /// The first files whose content differs between two manifests. Reads only pages with different hashes.
    async fn differing_files(
        &self,
        view: &View,
        name: &str,
        project: &Project,
        manifests: &[Manifest; 2],
    ) -> io::Result<BTreeMap<PathBuf, Versions>> {
        let roots = [
            self.manifest_root(view, name, &manifests[0]).await?,
            self.manifest_root(view, name, &manifests[1]).await?,
        ];

        // Between two consecutive starts, each manifest has one page.
        let starts: BTreeSet<&Path> = roots[0].starts().chain(roots[1].starts()).collect();
        let starts = Vec::from_iter(starts);
        let mut ranges = Vec::new();
        for (index, start) in starts.iter().copied().enumerate() {
            if roots[0].page_of(start) != roots[1].page_of(start) {
                ranges.push((start, starts.get(index + 1).copied()));
            }
        }
        ranges.truncate(MAX_COMPARED_PAGES);

        let mut files = BTreeMap::new();
        for (start, end) in ranges {
            let mut pages: [Arc<Page>; 2] = Default::default();
            for side in [0, 1] {
                if let Some(hash) = roots[side].page_of(start) {
                    pages[side] = self.manifest_page(view, name, &manifests[side], hash).await?;
                }
            }

            for path in pages[0].keys().chain(pages[1].keys()) {
                let path: &Path = path;
                let versions = pages.each_ref().map(|page| page.get(path).map(content));
                let is_in_range = path >= start && end.is_none_or(|end| path < end);
                if is_in_range
                    && versions[0] != versions[1]
                    && !is_stamp(project, path)
                    && files.len() < MAX_FILES
                {
                    files.insert(path.to_owned(), versions);
                }
            }
        }
        Ok(files)
    }
}

/// Omits the time, which clients do not verify.
fn content(entry: &Entry) -> Vec<u8> {
    match entry {
        Entry::File { sha256, .. } => sha256.to_vec(),
        Entry::Link(target) => target.clone(),
    }
}
