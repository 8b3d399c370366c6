//! Records confirmed manifests, and looks up files in them.
//!
//! The log holds only root hashes. Edges serve the documents, which are verified against those hashes.

use crate::metalink::Version;
use crate::rotation::View;
use crate::service::{Mirror, internal_caller};
use crate::state::ManifestConfirmed;
use bytes::Bytes;
use futures::stream::{FuturesUnordered, StreamExt};
use http::Method;
use std::ffi::OsStr;
use std::io;
use std::os::unix::ffi::OsStrExt;
use std::path::{Component, Path, PathBuf};
use std::time::Duration;
use stead_mirror_fleet::{Claims, Manifest};
use stead_mirror_sync::{Entry, Root, document_path, hash_of, parse_page};
use stead_module::codes;
use tokio::time::timeout;

const TIMEOUT: Duration = Duration::from_secs(2);
const HASH_DIGITS: usize = 64;
const MAX_SOURCES: usize = 3;
const MAX_LINKS: usize = 16;
const MAX_CACHE_BYTES: usize = 16 << 20;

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

    /// Looks up a file in a recorded manifest, following symbolic links.
    pub async fn recorded_file(
        &self,
        view: &View,
        project: &str,
        manifest: &Manifest,
        path: &str,
    ) -> io::Result<Option<Version>> {
        let mut sources = view.holders(project, manifest);
        sources.retain(|node| view.observations[*node].http.is_up());
        let bytes = self.document(view, project, &sources, &manifest.hash).await?;
        let root = Root::parse(&bytes, &manifest.hash)?;
        let mut path = PathBuf::from(path);
        'links: for _ in 0..MAX_LINKS {
            for prefix in path.clone().ancestors() {
                let Some(hash) = root.page_of(prefix) else {
                    continue;
                };
                let bytes = self.document(view, project, &sources, hash).await?;
                match parse_page(&bytes, hash)?.remove(prefix) {
                    Some(Entry::File { size, modified, sha256 }) if prefix == path => {
                        return Ok(Some(Version {
                            size,
                            modified: modified.try_into().unwrap_or(0),
                            sha256: Some(hex::encode(sha256)),
                        }));
                    }
                    Some(Entry::Link(target)) => {
                        path = follow_link(&path, prefix, &target);
                        continue 'links;
                    }
                    _ => {}
                }
            }
            break;
        }
        Ok(None)
    }

    /// Returns the root or page with this hash, from the cache or from one of the nodes.
    async fn document(&self, view: &View, project: &str, nodes: &[&str], hash: &str) -> io::Result<Bytes> {
        if let Some(bytes) = self.documents.lock().get(hash) {
            return Ok(bytes.clone());
        }
        let path = &document_path(project, hash);
        // The requests run concurrently, so that one slow edge delays nothing.
        let mut requests = FuturesUnordered::new();
        for node in nodes.iter().take(MAX_SOURCES) {
            let base = view.snapshot.fleet.nodes[*node].http_url();
            requests.push(async move { self.prober.request(Method::GET, &base, path, TIMEOUT).await });
        }
        while let Some(response) = requests.next().await {
            if let Ok((_, bytes)) = response
                && hash_of(&bytes) == hash
            {
                let mut cache = self.documents.lock();
                if cache.values().map(Bytes::len).sum::<usize>() > MAX_CACHE_BYTES {
                    cache.clear();
                }
                cache.insert(hash.into(), bytes.clone());
                return Ok(bytes);
            }
        }
        tracing::warn!(project, hash, ?nodes, "cannot fetch a mirror manifest");
        Err(io::ErrorKind::NotFound.into())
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
