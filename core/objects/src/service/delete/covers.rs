//! Adds [covers](crate::restore::cover) when a request deletes versions.

use super::{Plan, Planned};
use crate::{DeleteTarget, ObjectError, Objects};
use std::collections::{BTreeMap, HashSet};
use stead_auth::Caller;
use stead_event::body::Versioning;
use stead_log::{Draft, Expect, Precondition};
use stead_view::{Names, ObjectRecord};

const NULL: &str = "null";

/// A key of which a request deletes versions.
pub(super) struct VersionedKey<'a> {
    bucket: &'a str,
    key: &'a str,
    /// Its versions and delete markers, newest first.
    versions: Vec<ObjectRecord>,
    /// The indexes of the targets that name them.
    targets: Vec<usize>,
}

impl<'a> VersionedKey<'a> {
    pub fn list(
        names: &Names,
        bucket: &'a str,
        targets: &'a [DeleteTarget],
        plans: &[Planned],
    ) -> Result<Vec<Self>, ObjectError> {
        let mut indexes: BTreeMap<&str, Vec<usize>> = BTreeMap::new();
        for (index, (target, plan)) in targets.iter().zip(plans).enumerate() {
            if plan.as_ref().is_ok_and(|plan| plan.removed_version().is_some()) {
                indexes.entry(target.key.as_str()).or_default().push(index);
            }
        }

        let mut keys = Vec::new();
        for (key, targets) in indexes {
            let mut versions = names.versions(bucket, key)?;
            versions.retain(|state| state.listed);
            keys.push(Self { bucket, key, versions, targets });
        }
        Ok(keys)
    }

    /// The versions that the plans which have not failed remove.
    fn removed<'p>(&self, plans: &'p [Planned]) -> HashSet<&'p str> {
        let succeeded = self.targets.iter().filter_map(|index| plans[*index].as_ref().ok());
        succeeded.filter_map(Plan::removed_version).collect()
    }

    /// The index of a plan that removes a version.
    fn remover(&self, plans: &[Planned], version: &ObjectRecord) -> Option<usize> {
        let removes = |plan: &Plan| plan.removed_version() == Some(version.version_id());
        self.targets.iter().copied().find(|index| plans[*index].as_ref().is_ok_and(removes))
    }

    fn unchanged(&self) -> Precondition {
        let current = self.versions.first().filter(|newest| !newest.marker);
        let expect = current.map_or(Expect::Absent, |current| Expect::Event(current.event));
        Precondition::Object { bucket: self.bucket.to_owned(), key: self.key.to_owned(), expect }
    }
}

impl Objects {
    /// Returns the put that keeps an older version from gaining readers. If it needs one that is impossible, the deletion
    /// of the newest version fails.
    pub(super) fn add_cover(
        &self,
        caller: &Caller,
        key: &VersionedKey<'_>,
        versioning: Versioning,
        plans: &mut [Planned],
    ) -> Option<Draft> {
        // A request can name the newest version several times.
        while let Some(index) = key.remover(plans, key.versions.first()?) {
            let planned = self.plan_cover(caller, key, versioning, &key.removed(plans));
            let (put, require) = match planned {
                Ok(cover) => cover?,
                Err(error) => {
                    plans[index] = Err(error);
                    continue;
                }
            };

            if let Ok(plan) = &mut plans[index] {
                plan.require.extend(require);
            }

            // While versioning is suspended, the put replaces the null version, whose deletion would then remove the put.
            for target in key.targets.iter().filter(|_| versioning != Versioning::Enabled) {
                if let Ok(plan) = &mut plans[*target]
                    && plan.removed_version() == Some(NULL)
                {
                    plan.event = None;
                }
            }
            return Some(put);
        }
        None
    }

    fn plan_cover(
        &self,
        caller: &Caller,
        key: &VersionedKey<'_>,
        versioning: Versioning,
        removed: &HashSet<&str>,
    ) -> Result<Option<(Draft, [Precondition; 2])>, ObjectError> {
        let stays = |state: &ObjectRecord| !removed.contains(state.version_id());
        let Some([above, uncovered]) = key.versions.windows(2).find(|pair| stays(&pair[1])) else {
            return Ok(None);
        };
        let Some(put) = self.cover(caller, (key.bucket, key.key), uncovered, above)? else {
            return Ok(None);
        };

        // A null version that its own cover replaces loses nothing.
        let is_displaced = |state: &ObjectRecord| {
            state.version_id() == NULL && stays(state) && state.event != uncovered.event
        };
        if versioning != Versioning::Enabled && key.versions.iter().any(is_displaced) {
            return Err(ObjectError::BucketState(format!(
                "an older version of {}/{} would gain readers, and a closed copy of it would replace the null \
                 version; enable versioning, or delete the older versions first",
                key.bucket, key.key
            )));
        }

        let exists = Precondition::VersionExists {
            bucket: key.bucket.to_owned(),
            key: key.key.to_owned(),
            version: uncovered.version_id().to_owned(),
        };
        Ok(Some((self.draft(&caller.identity, put), [key.unchanged(), exists])))
    }
}
