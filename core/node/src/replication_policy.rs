//! How buckets want their blocks kept: from the configuration document `copies` of each, to the blocks that its objects
//! reach, and the stripes that these are in.

use std::collections::{BTreeMap, BTreeSet, HashSet};
use std::hash::{DefaultHasher, Hash, Hasher};
use stead_block::stripe::{Stripe, read_list};
use stead_block::{BlockStore, Redundancy, extents, ipld};
use stead_cluster::{Classes, DEFAULT_REPLICAS, ReplicationPolicy};
use stead_event::{Cid, cids};
use stead_objects::bucket_redundancy;
use stead_view::{ViewError, Views};

/// The digests of dag-cbor nodes. The versions of a file with extents share most of them.
type Visited = HashSet<[u8; 32]>;

/// Buckets that want another number of copies than is usual.
pub(super) struct BucketPolicy {
    views: Views,
    store: BlockStore,
}

impl BucketPolicy {
    pub fn new(views: Views, store: BlockStore) -> Self {
        Self { views, store }
    }

    /// By the bucket's number, of those that say.
    fn buckets(&self) -> Result<BTreeMap<u64, Redundancy>, ViewError> {
        let names = self.views.names()?;
        let mut wanted = BTreeMap::new();
        for (bucket, record) in names.buckets()? {
            if let Some(keep) = bucket_redundancy(&names, &bucket)? {
                wanted.insert(record.id, keep);
            }
        }
        Ok(wanted)
    }

    fn classes(&self) -> Result<Classes, String> {
        let text = |error: ViewError| error.to_string();
        let wanted = self.buckets().map_err(text)?;
        let mut classes = Classes::default();
        if wanted.values().all(|keep| *keep == Redundancy::Replicas(DEFAULT_REPLICAS)) {
            return Ok(classes);
        }
        let names = self.views.names().map_err(text)?;
        let reduces = wanted
            .values()
            .any(|keep| *keep != Redundancy::Replicas(keep.copies()) || keep.copies() < DEFAULT_REPLICAS);
        // A module may share a block with such a bucket, and then needs the replicas that the bucket would drop.
        if reduces && let Some(reason) = names.unknown_roots().map_err(text)? {
            return Err(reason);
        }
        let (mut roots, mut done) = (Vec::new(), BTreeMap::<u8, Visited>::new());
        for item in names.known_roots(None) {
            let (bucket, cid) = item.map_err(text)?;
            let Some(keep) = bucket.and_then(|bucket| wanted.get(&bucket)) else {
                continue;
            };
            match keep {
                Redundancy::Erasure(_) if self.each_stripe(cid, &mut classes)? => {}
                Redundancy::Erasure(_) => roots.push((cid, keep.copies())),
                Redundancy::Replicas(copies) => {
                    let done = done.entry(*copies).or_default();
                    self.each_leaf(cid, done, &mut |leaf| classes.note(leaf, *copies))?;
                }
            }
        }
        // Blocks that should be erasure-coded, but are not in a stripe.
        for (cid, copies) in roots {
            let mut rest = Vec::new();
            self.each_leaf(cid, done.entry(copies).or_default(), &mut |leaf| {
                rest.extend((!classes.is_piece(leaf)).then_some(*leaf))
            })?;
            rest.iter().for_each(|leaf| classes.note(leaf, copies));
        }
        // A block that another root also references keeps the replica count of that root.
        if reduces {
            let mut done = Visited::new();
            for item in names.known_roots(None) {
                let (bucket, cid) = item.map_err(text)?;
                if bucket.is_none_or(|bucket| !wanted.contains_key(&bucket)) {
                    self.each_leaf(cid, &mut done, &mut |leaf| match classes.is_piece(leaf) {
                        true => classes.note(leaf, DEFAULT_REPLICAS),
                        false => classes.raise(leaf, DEFAULT_REPLICAS),
                    })?;
                }
            }
        }
        Ok(classes)
    }

    /// Notes each stripe of a list, where the root is one; answers whether it is.
    fn each_stripe(&self, root: Cid, classes: &mut Classes) -> Result<bool, String> {
        if root.codec() != cids::DAG_CBOR {
            return Ok(false);
        }
        let (mut open, mut found) = (vec![root], false);
        while let Some(cid) = open.pop() {
            let bytes = self.store.read(&cid).map_err(|error| error.to_string())?;
            if let Some(stripe) = Stripe::decode(&cid, &bytes) {
                classes.note_stripe(cid, &stripe);
                found = true;
            } else if let Some((_, of)) = read_list(&cid, &bytes) {
                open.extend(of);
            } else {
                return Ok(found);
            }
        }
        Ok(found)
    }

    /// Calls `act` with each block of bytes that a root reaches, except below the nodes in `done`.
    fn each_leaf(&self, root: Cid, done: &mut Visited, act: &mut dyn FnMut(&Cid)) -> Result<(), String> {
        let (mut nodes, mut seen) = (vec![root], HashSet::new());
        while let Some(cid) = nodes.pop() {
            if cid.codec() == cids::RAW {
                act(&cid);
                continue;
            }
            let digest = cids::digest(&cid).filter(|_| extents::is_tree(&cid));
            if !seen.insert(cid) || digest.is_some_and(|digest| !done.insert(digest)) {
                continue;
            }
            let bytes = match ipld::inline(&cid) {
                Some(bytes) => Ok(bytes),
                None => self.store.read(&cid),
            };
            let links = bytes.and_then(|bytes| ipld::links(&cid, &bytes));
            nodes.extend(links.map_err(|error| error.to_string())?);
        }
        Ok(())
    }
}

impl ReplicationPolicy for BucketPolicy {
    fn revision(&self) -> u64 {
        let mut hasher = DefaultHasher::new();
        // A read failure hashes differently from any successful read.
        self.buckets().ok().hash(&mut hasher);
        hasher.finish()
    }

    fn position(&self) -> Option<u64> {
        let tenants = self.views.tenants().into_iter().filter(|tenant| tenant.as_str() != "system");
        Some(tenants.map(|tenant| self.views.position(&tenant)).sum())
    }

    fn kept(&self) -> BTreeSet<Redundancy> {
        let wanted = self.buckets().unwrap_or_default();
        wanted.into_values().collect()
    }

    fn classes(&self) -> Result<Classes, String> {
        Self::classes(self)
    }
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::{Node, root};
    use stead_event::Body;
    use stead_event::body::{BucketConfigured, BucketCreated, Ext, Via};

    #[tokio::test(flavor = "multi_thread")]
    async fn unknown_roots_block_only_policies_that_drop_replicas() {
        let dir = tempfile::tempdir().unwrap();
        let node = Node::builder(dir.path()).start().await.unwrap();
        let context = node.context();
        let policy = BucketPolicy::new(context.views.clone(), context.store.clone());
        let classes_after = async |body: Body| {
            root::append(context, context.tenant.clone(), Vec::new(), body).await.unwrap();
            policy.classes().map(drop)
        };
        let replicas = |count: u8| BucketConfigured {
            bucket: "photos".into(),
            name: "copies".into(),
            document: Some(count.to_string()),
            via: Via::default(),
        };
        let created = BucketCreated { bucket: "photos".into(), owner: None, via: Via::default() };
        let foreign = Ext { body: true.into(), owner: "notes".into(), version: 1 };
        classes_after(created.into()).await.unwrap();
        classes_after(replicas(1).into()).await.unwrap();
        assert!(classes_after(foreign.into()).await.unwrap_err().contains("module notes"));
        classes_after(replicas(4).into()).await.unwrap();
        node.stop().await.unwrap();
    }
}
