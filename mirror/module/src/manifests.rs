//! Records confirmed manifests, and looks up files in the manifests of the edges.
//!
//! The log holds only root hashes. Edges serve the [documents](crate::documents).

use crate::agreement::{Agreement, Entries};
use crate::metalink::Version;
use crate::redirect::MAX_PATH_BYTES;
use crate::rotation::View;
use crate::service::{Mirror, internal_caller};
use crate::state::ManifestConfirmed;
use futures::stream::{FuturesUnordered, StreamExt};
use std::collections::BTreeMap;
use std::ffi::OsStr;
use std::io;
use std::os::unix::ffi::OsStrExt;
use std::path::{Component, Path, PathBuf};
use std::time::Duration;
use stead_mirror_fleet::route::Choice;
use stead_mirror_fleet::{Claims, Manifest};
use stead_mirror_sync::Entry;
use stead_module::codes;
use tokio::time::{Instant, timeout, timeout_at};

const TIMEOUT: Duration = Duration::from_secs(2);
const LOOKUP_TIMEOUT: Duration = Duration::from_secs(4);
/// How long a request waits for the manifests of edges that form no quorum.
const STRAGGLER_TIMEOUT: Duration = Duration::from_millis(500);
const HASH_DIGITS: usize = 64;
const MAX_LINKS: usize = 16;

impl Mirror {
    /// Replaces a node's claims, so each node has at most one vote per project.
    pub fn record_claims(&self, node: &str, mut claims: Claims) {
        let snapshot = self.snapshot();
        claims.retain(|project, _| snapshot.fleet.projects.contains_key(project));
        self.observations.update(node, |observation| {
            let dated = claims.into_iter().map(|(project, mut claim)| {
                claim.manifest.take_if(|own| own.hash.len() != HASH_DIGITS);
                let since = match observation.claims.get(&project) {
                    Some((since, old)) if old.manifest == claim.manifest => *since,
                    _ => self.instant(),
                };
                (project, (since, claim))
            });
            observation.claims = std::sync::Arc::new(dated.collect());
        });
    }

    /// Records the node's manifests that have reached a quorum. After a failure, the next report retries.
    pub async fn confirm_manifests(&self, node: &str) {
        let view = self.view();
        let caller = internal_caller("mirror");
        for project in view.snapshot.fleet.projects.keys() {
            let Some(records) = view.new_records(node, project) else {
                continue;
            };
            let subject = format!("manifest/{project}");
            let revision = view.snapshot.manifests.get(&subject).map_or(0, |row| row.0);
            let append = self.append(&caller, &subject, Some(revision), ManifestConfirmed { records });
            match timeout(TIMEOUT, append).await {
                Ok(Ok(_)) => tracing::info!(project, node, "recorded a mirror manifest"),
                // The report of another voter came first.
                Ok(Err(error)) if error.is(codes::PRECONDITION) => {}
                Ok(Err(error)) => return tracing::warn!(project, %error, "cannot record a mirror manifest"),
                Err(_) => return tracing::warn!(project, "recording a mirror manifest timed out"),
            }
        }
    }

    /// Compares the entries that the online edges have for a file. Each distinct manifest is read once.
    ///
    /// With `needs_hash`, it waits for a slow edge unless the others suffice to accept a version.
    pub async fn agreement<'a>(
        &self,
        view: &'a View,
        project: &str,
        path: &str,
        choices: &[Choice<'_>],
        needs_hash: bool,
    ) -> Agreement<'a> {
        let mut pending = BTreeMap::<&str, Vec<&str>>::new();
        let mut lookups = FuturesUnordered::new();
        for (node, observation) in view.observations.iter() {
            let is_choice = || choices.iter().any(|choice| choice.name == node.as_str());
            if let Some(manifest) = view.manifest(node, project)
                && observation.http.is_up()
                && (is_choice() || view.is_assigned(node, project, path))
            {
                let nodes = pending.entry(&manifest.hash).or_default();
                if nodes.is_empty() {
                    lookups.push(async move {
                        (manifest, self.recorded_file(view, project, manifest, path).await)
                    });
                }
                nodes.push(node);
            }
        }

        let mut entries = Entries::new();
        let mut deadline = Instant::now() + LOOKUP_TIMEOUT;
        while let Ok(Some((manifest, result))) = timeout_at(deadline, lookups.next()).await {
            let nodes = pending.remove(manifest.hash.as_str()).unwrap_or_default();
            // The lookup has logged its failure, and the other manifests remain usable.
            if let Ok(entry) = result {
                entries.extend(nodes.into_iter().map(|node| (node, entry.clone())));
            }

            // One edge must not be able to stall every request.
            let stragglers: Vec<_> = pending.values().flatten().copied().collect();
            if !stragglers.is_empty()
                && view.quorum(&stragglers).is_none()
                && (!needs_hash || Agreement::new(view, project, path, &entries, choices).has_accepted())
            {
                deadline = deadline.min(Instant::now() + STRAGGLER_TIMEOUT);
            }
        }

        Agreement::new(view, project, path, &entries, choices)
    }

    /// Looks up a file in a manifest, following symbolic links.
    pub async fn recorded_file(
        &self,
        view: &View,
        project: &str,
        manifest: &Manifest,
        path: &str,
    ) -> io::Result<Option<Version>> {
        let root = self.manifest_root(view, project, manifest).await?;
        let mut path = PathBuf::from(path);
        'links: for _ in 0..MAX_LINKS {
            for prefix in path.clone().ancestors() {
                let Some(hash) = root.page_of(prefix) else {
                    continue;
                };
                let page = self.manifest_page(view, project, manifest, hash).await?;
                match page.get(prefix) {
                    Some(&Entry::File { size, modified, sha256 }) if prefix == path => {
                        return Ok(Some(Version {
                            size,
                            modified: modified.try_into().unwrap_or(0),
                            sha256: Some(hex::encode(sha256)),
                        }));
                    }
                    // No valid link is this long, and following it would cost a lookup for each component.
                    Some(Entry::Link(target)) if path.as_os_str().len() + target.len() <= MAX_PATH_BYTES => {
                        path = follow_link(&path, prefix, target);
                        continue 'links;
                    }
                    _ => {}
                }
            }
            break;
        }
        Ok(None)
    }
}

/// Replaces `link`, which is a prefix of `path`, with its target.
fn follow_link(path: &Path, link: &Path, target: &[u8]) -> PathBuf {
    let mut resolved = PathBuf::new();
    for component in link.with_file_name(OsStr::from_bytes(target)).components() {
        match component {
            Component::ParentDir => _ = resolved.pop(),
            Component::CurDir => {}
            name => resolved.push(name),
        }
    }
    resolved.extend(path.iter().skip(link.iter().count()));
    resolved
}
