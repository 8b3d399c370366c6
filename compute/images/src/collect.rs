//! Removes content that no tag or manifest needs.
//!
//! A client skips the blobs that a registry already has, so they must outlive its push. GC therefore first condemns
//! them, which hides them from new pushes, and removes them only after a grace period.

use crate::Settings;
use crate::state::{Condemned, Content, Removed};
use crate::store::{Images, contents, tags};
use schemars::JsonSchema;
use serde::{Deserialize, Serialize};
use std::collections::{BTreeMap, BTreeSet};
use std::sync::Arc;
use std::time::{Duration, SystemTime};
use stead_module::Failure;
use stead_module::state::StateError;

const INTERVAL: Duration = Duration::from_secs(3600);
/// Digests per event. The rest is left for the next run.
const BATCH: usize = 1500;

/// The result of a run.
#[derive(Default, Serialize, Deserialize, JsonSchema)]
pub struct ImageCollection {
    /// Blobs and manifests that a later run removes.
    pub condemned: u64,
    pub removed: u64,
    /// The size of the removed ones. Block GC frees what nothing else shares.
    pub removed_bytes: u64,
}

pub async fn run(images: Arc<Images>) {
    loop {
        tokio::time::sleep(INTERVAL).await;
        if let Err(failure) = Box::pin(images.collect(false)).await {
            tracing::warn!(error = failure.message, "image GC failed");
        }
    }
}

/// The digests that `roots` reach through references and referrers.
pub fn reachable(all: &BTreeMap<String, Content>, mut roots: Vec<String>) -> BTreeSet<String> {
    let (mut found, mut referrers) = (BTreeSet::new(), BTreeMap::<_, Vec<_>>::new());
    for (digest, content) in all {
        if let Some(subject) = content.manifest.as_ref().and_then(|manifest| manifest.subject.as_ref()) {
            referrers.entry(subject).or_default().push(digest.clone());
        }
    }
    while let Some(digest) = roots.pop() {
        if let Some(content) = all.get(&digest).filter(|_| found.insert(digest.clone())) {
            roots.extend(content.manifest.iter().flat_map(|manifest| manifest.references.clone()));
            roots.extend(referrers.get(&digest).into_iter().flatten().cloned());
        }
    }
    found
}

impl Images {
    /// Untagged manifests stay unless `untagged` is set, because clients may pull them by digest.
    pub(crate) async fn collect(&self, untagged: bool) -> Result<ImageCollection, Failure> {
        let (context, mut result) = (self.host.context(), ImageCollection::default());
        let grace = Duration::from_secs(self.host.settings::<Settings>()?.gc_grace_seconds);
        let is_old =
            |at| SystemTime::from(context.corrected(at)) + grace <= SystemTime::from(context.retention_now());
        for repository in self.repositories(&self.system).await? {
            let (tables, mut transaction) =
                (self.tables().await?, self.host.state().transaction(&self.system));
            let all = BTreeMap::from_iter(contents(&tables, &repository)?);
            let is_root = |content: &Content| {
                content.condemned.is_none()
                    && (!is_old(content.at) || (content.manifest.is_some() && !untagged))
            };
            let roots = all.iter().filter(|(_, content)| is_root(content)).map(|(digest, _)| digest.clone());
            let live = reachable(
                &all,
                roots.chain(tags(&tables, &repository)?.into_iter().map(|(_, digest)| digest)).collect(),
            );
            // A condemned manifest can still be revived, so its references must last as long.
            let waiting = all.iter().filter(|(_, content)| !content.condemned.is_some_and(is_old));
            let kept = reachable(&all, waiting.map(|(digest, _)| digest.clone()).collect());
            let mut garbage: Vec<_> = all.iter().filter(|(digest, _)| !live.contains(*digest)).collect();
            // If a batch is cut short, no manifest that remains has lost a blob.
            garbage.sort_by_key(|(_, content)| content.manifest.is_none());
            let select = |test: &dyn Fn(&String, &Content) -> bool| {
                Vec::from_iter(
                    garbage
                        .iter()
                        .filter(|(digest, content)| test(digest, content))
                        .take(BATCH)
                        .map(|(digest, _)| digest.to_string()),
                )
            };
            let (condemned, removed) = (
                select(&|_, content| content.condemned.is_none()),
                select(&|digest, _| !kept.contains(digest)),
            );
            let counts = [
                condemned.len() as u64,
                removed.len() as u64,
                removed.iter().map(|digest| all[digest].blob.size).sum(),
            ];
            if counts == [0; 3] {
                continue;
            }
            transaction.expect(&repository, tables.revision(&repository)?);
            transaction.append(&repository, &Condemned { digests: condemned })?;
            transaction.append(&repository, &Removed { digests: removed })?;
            match transaction.commit().await {
                // A push is in progress.
                Err(StateError::Conflict) => continue,
                result => result?,
            };
            result = ImageCollection {
                condemned: result.condemned + counts[0],
                removed: result.removed + counts[1],
                removed_bytes: result.removed_bytes + counts[2],
            };
        }
        Ok(result)
    }
}
