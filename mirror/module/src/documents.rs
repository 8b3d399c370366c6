//! Downloads and caches the roots and pages of manifests. Each is verified against its hash, so any edge may serve it.

use crate::rotation::View;
use crate::service::Mirror;
use futures::stream::{FuturesUnordered, StreamExt};
use http::Method;
use parking_lot::Mutex;
use std::collections::HashMap;
use std::io;
use std::sync::Arc;
use std::time::Duration;
use stead_mirror_fleet::Manifest;
use stead_mirror_sync::{Page, Root, document_path, parse_page};
use tokio::sync::{Semaphore, oneshot};
use tokio::time::timeout;

const TIMEOUT: Duration = Duration::from_secs(2);
const MAX_SOURCES: usize = 3;
/// The limit is per edge, so that a stalled one does not block downloads from the others.
const MAX_DOWNLOADS_PER_EDGE: usize = 4;
/// In encoded bytes. For a million files, a root has about 300 kB, and a page about 60 kB.
const ROOT_GENERATION_BYTES: usize = 16 << 20;
const PAGE_GENERATION_BYTES: usize = 8 << 20;

/// The parsed documents by hash. Roots have their own cache, because every lookup needs them.
pub struct Documents {
    roots: Arc<Cache<Root>>,
    pages: Arc<Cache<Page>>,
    downloads: Mutex<HashMap<String, Arc<Semaphore>>>,
}

impl Default for Documents {
    fn default() -> Self {
        Self {
            roots: Cache::new(Root::parse, ROOT_GENERATION_BYTES),
            pages: Cache::new(parse_page, PAGE_GENERATION_BYTES),
            downloads: Mutex::default(),
        }
    }
}

impl Documents {
    fn permits(&self, node: &str) -> Arc<Semaphore> {
        let create = || Arc::new(Semaphore::new(MAX_DOWNLOADS_PER_EDGE));
        self.downloads.lock().entry(node.into()).or_insert_with(create).clone()
    }
}

/// Approximates LRU with two generations. A document survives if it is used during each generation.
struct Cache<T> {
    /// Fails unless the bytes have the hash.
    parse: fn(&[u8], &str) -> io::Result<T>,
    generation_bytes: usize,
    generations: Mutex<Generations<T>>,
}

struct Generations<T> {
    /// Each document has its encoded size.
    young: HashMap<String, (Arc<T>, usize)>,
    old: HashMap<String, (Arc<T>, usize)>,
    young_bytes: usize,
}

impl<T> Cache<T> {
    fn new(parse: fn(&[u8], &str) -> io::Result<T>, generation_bytes: usize) -> Arc<Self> {
        let generations = Generations { young: HashMap::new(), old: HashMap::new(), young_bytes: 0 };
        Arc::new(Self { parse, generation_bytes, generations: Mutex::new(generations) })
    }

    fn get(&self, hash: &str) -> Option<Arc<T>> {
        let generations = self.generations.lock();
        if let Some((document, _)) = generations.young.get(hash) {
            return Some(document.clone());
        }

        let (document, size) = generations.old.get(hash)?.clone();
        drop(generations);
        self.insert(hash, document.clone(), size);
        Some(document)
    }

    fn insert(&self, hash: &str, document: Arc<T>, size: usize) {
        let mut generations = self.generations.lock();
        if generations.young_bytes > self.generation_bytes {
            generations.old = std::mem::take(&mut generations.young);
            generations.young_bytes = 0;
        }

        if generations.young.insert(hash.into(), (document, size)).is_none() {
            generations.young_bytes += hash.len() + size;
        }
    }
}

impl Mirror {
    /// The root of a manifest that an online edge claims.
    pub async fn manifest_root(
        &self,
        view: &View,
        project: &str,
        manifest: &Manifest,
    ) -> io::Result<Arc<Root>> {
        self.document(&self.documents.roots, view, project, manifest, &manifest.hash).await
    }

    /// A page that the root of the manifest lists.
    pub async fn manifest_page(
        &self,
        view: &View,
        project: &str,
        manifest: &Manifest,
        hash: &str,
    ) -> io::Result<Arc<Page>> {
        self.document(&self.documents.pages, view, project, manifest, hash).await
    }

    async fn document<T: Send + Sync + 'static>(
        &self,
        cache: &Arc<Cache<T>>,
        view: &View,
        project: &str,
        manifest: &Manifest,
        hash: &str,
    ) -> io::Result<Arc<T>> {
        if let Some(document) = cache.get(hash) {
            return Ok(document);
        }

        // The downloads run concurrently, so that one slow edge delays nothing.
        let mut downloads = FuturesUnordered::new();
        for (name, node) in &view.snapshot.fleet.nodes {
            let is_source = view.manifest(name, project).is_some_and(|own| own.hash == manifest.hash)
                && view.observations[name].http.is_up();
            if is_source && downloads.len() < MAX_SOURCES {
                downloads.push(self.start_download(cache, name, node.http_url(), project, hash));
            }
        }

        let mut error = io::Error::other("no online edge has the manifest");
        while let Some(result) = downloads.next().await {
            match result.map_err(io::Error::other).and_then(|result| result) {
                Ok(document) => return Ok(document),
                Err(cause) => error = cause,
            }
        }

        // An edge can claim any manifest, and must not be able to flood the log that way.
        if view.snapshot.records(project).iter().any(|record| record.manifest.hash == manifest.hash) {
            tracing::warn!(project, hash, %error, "cannot fetch a mirror manifest");
        } else {
            tracing::debug!(project, hash, %error, "cannot fetch an unconfirmed mirror manifest");
        }
        Err(error)
    }

    /// The download fills the cache even if its request stops waiting, so that later requests need not wait.
    fn start_download<T: Send + Sync + 'static>(
        &self,
        cache: &Arc<Cache<T>>,
        node: &str,
        base: String,
        project: &str,
        hash: &str,
    ) -> oneshot::Receiver<io::Result<Arc<T>>> {
        let cache = cache.clone();
        let permits = self.documents.permits(node);
        let prober = self.prober.clone();
        let path = document_path(project, hash);
        let hash = hash.to_owned();

        let download = async move {
            let _permit = timeout(TIMEOUT, permits.acquire()).await?.map_err(io::Error::other)?;
            // An earlier download in the queue may have fetched the same document.
            if let Some(document) = cache.get(&hash) {
                return io::Result::Ok(document);
            }

            let response = prober.request(Method::GET, &base, &path, TIMEOUT).await;
            let (_, bytes) = response.map_err(|error| io::Error::other(error.to_string()))?;
            let parse = move || -> io::Result<Arc<T>> {
                let document = Arc::new((cache.parse)(&bytes, &hash)?);
                cache.insert(&hash, document.clone(), bytes.len());
                Ok(document)
            };
            stead_runtime::blocking(parse).await
        };

        let (sender, receiver) = oneshot::channel();
        self.host.spawn("mirror-manifest", async move {
            _ = sender.send(download.await);
        });
        receiver
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn the_cache_keeps_only_documents_in_use() {
        let cache = Cache::new(|_, _| Ok(()), 100);
        cache.insert("hot", Arc::new(()), 10);
        for number in 0..100 {
            cache.insert(&number.to_string(), Arc::new(()), 30);
            assert!(cache.get("hot").is_some());
        }

        assert!(cache.get("99").is_some());
        assert!(cache.get("90").is_none());
    }
}
