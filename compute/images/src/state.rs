//! Events and tables. The subject of every event is a repository.

use serde::{Deserialize, Serialize};
use stead_event::Timestamp;
use stead_module::state::{Blob, Schema, StateError, Table, Writer};

/// Blobs and manifests, by `REPOSITORY@DIGEST`.
pub const CONTENT: Table<Content> = Table::new("content");
/// Digests, by `REPOSITORY:TAG`.
pub const TAGS: Table<String> = Table::new("tags");
/// The number of blobs and manifests in each repository.
pub const REPOSITORIES: Table<u64> = Table::new("repositories");

/// A blob or a manifest.
#[derive(Clone, Serialize, Deserialize)]
pub struct Content {
    /// The bytes.
    pub blob: Blob,
    /// Set for a manifest.
    pub manifest: Option<Manifest>,
    /// Time of the last push.
    pub at: Timestamp,
    /// When GC found it unreferenced. Readers no longer see it, but a manifest can still revive it.
    pub condemned: Option<Timestamp>,
}

/// The links of a manifest.
#[derive(Clone, Serialize, Deserialize)]
pub struct Manifest {
    /// Its media type.
    pub media_type: String,
    /// The digests of its configuration, layers or child manifests.
    pub references: Vec<String>,
    /// The manifest that it describes, as a signature does.
    pub subject: Option<String>,
}

stead_module::events! {
    "stored" Stored { digest: String, blob: Blob, manifest: Option<Manifest> }
    "tagged" Tagged { tag: String, digest: Option<String> }
    "condemned" Condemned { digests: Vec<String> }
    "removed" Removed { digests: Vec<String> }
}

pub fn key(repository: &str, digest: &str) -> String {
    format!("{repository}@{digest}")
}

fn count(tables: &mut Writer<'_, '_>, repository: &str, change: i64) -> Result<(), StateError> {
    match tables.get(&REPOSITORIES, repository)?.unwrap_or(0).saturating_add_signed(change) {
        0 => tables.remove(&REPOSITORIES, repository),
        count => tables.put(&REPOSITORIES, repository, &count),
    }
}

fn revive(tables: &mut Writer<'_, '_>, repository: &str, mut digests: Vec<String>) -> Result<(), StateError> {
    let mut visited = std::collections::BTreeSet::new();
    while let Some(digest) = digests.pop() {
        let key = key(repository, &digest);
        if let Some(mut content) = tables.get(&CONTENT, &key)?.filter(|_| visited.insert(digest)) {
            digests.extend(content.manifest.iter().flat_map(|manifest| manifest.references.clone()));
            if content.condemned.take().is_some() {
                tables.put(&CONTENT, key, &content)?;
            }
        }
    }
    Ok(())
}

pub fn schema() -> Schema {
    Schema::new(1)
        .on::<Stored>(|tables, event| {
            let (repository, Stored { digest, blob, manifest }) = (&event.subject, event.data);
            let old = tables.get(&CONTENT, key(repository, &digest))?;
            count(tables, repository, old.is_none().into())?;
            let manifest = manifest.or(old.and_then(|old| old.manifest));
            tables.put(
                &CONTENT,
                key(repository, &digest),
                &Content { blob, manifest, at: event.at, condemned: None },
            )?;
            revive(tables, repository, vec![digest])
        })
        .on::<Tagged>(|tables, event| {
            let key = format!("{}:{}", event.subject, event.data.tag);
            match event.data.digest {
                Some(digest) => tables.put(&TAGS, key, &digest),
                None => tables.remove(&TAGS, key),
            }
        })
        .on::<Condemned>(|tables, event| {
            for key in event.data.digests.iter().map(|digest| key(&event.subject, digest)) {
                if let Some(content) = tables.get(&CONTENT, &key)? {
                    tables.put(&CONTENT, key, &Content { condemned: Some(event.at), ..content })?;
                }
            }
            Ok(())
        })
        .on::<Removed>(|tables, event| {
            for (tag, digest) in
                tables.scan(&TAGS, format!("{}:", event.subject).as_bytes(), None, usize::MAX)?
            {
                if event.data.digests.contains(&digest) {
                    tables.remove(&TAGS, tag)?;
                }
            }
            for key in event.data.digests.iter().map(|digest| key(&event.subject, digest)) {
                if tables.get(&CONTENT, &key)?.is_some() {
                    tables.remove(&CONTENT, key)?;
                    count(tables, &event.subject, -1)?;
                }
            }
            Ok(())
        })
}
