//! Remembers the ids that `owners map` has replaced, so that a later copy from the old server cannot bring them back.

use crate::tree::Tree;
use crate::xattrs::{ACCESS_ACL, DEFAULT_ACL, parse_acl};
use crate::{Change, ErrorKind, Result, Share};
use serde::{Deserialize, Serialize};
use std::collections::BTreeMap;
use stead_view::Names;

/// The bucket document with the mappings, by the key of the file or folder that they were applied to.
const DOCUMENT: &str = "stead-owner-map";

/// New ids by old id.
pub type Ids = BTreeMap<u32, u32>;

#[derive(Clone, Default, PartialEq, Serialize, Deserialize)]
struct MappedIds {
    users: Ids,
    groups: Ids,
}

fn read(names: &Names, bucket: &str) -> Result<BTreeMap<String, MappedIds>> {
    let Some(text) = names.config(bucket, DOCUMENT)? else {
        return Ok(BTreeMap::new());
    };
    serde_json::from_str(&text)
        .map_err(|error| ErrorKind::Io.with(format!("cannot read the mapped owners of {bucket}: {error}")))
}

impl Share {
    pub(super) async fn remember_ids(&self, key: &str, users: &Ids, groups: &Ids) -> Result<()> {
        let mut all = read(&self.files.host.context().views.names()?, &self.bucket)?;
        let own = all.entry(key.to_owned()).or_default();
        let old = own.clone();
        own.users.extend(users);
        own.groups.extend(groups);
        if *own == old {
            return Ok(());
        }

        let document = Some(serde_json::json!(all).to_string());
        Ok(self.files.objects.configure_bucket(&self.bucket, DOCUMENT, document, self.caller.clone()).await?)
    }
}

impl Tree<'_> {
    /// Replaces the old server's ids in the owner, group and POSIX ACLs that a client gives a key.
    pub fn map_old_ids(&self, key: &str, change: &mut Change) -> Result<()> {
        if change.uid.is_none() && change.gid.is_none() && change.xattrs.is_empty() {
            return Ok(());
        }

        // The mapping of an inner folder comes later, and takes precedence.
        let mut ids = MappedIds::default();
        for (path, mapped) in read(&self.names, &self.share.bucket)? {
            let is_folder = path.is_empty() || path.ends_with('/');
            if key == path || (is_folder && key.starts_with(&path)) {
                ids.users.extend(mapped.users);
                ids.groups.extend(mapped.groups);
            }
        }

        // The id of a user or group means that user or group, even if its files were once given to another.
        let known = self.share.files.host.context().access().users()?;
        ids.users.retain(|old, _| !known.has_uid(*old));
        ids.groups.retain(|old, _| !known.has_gid(*old));
        if ids == MappedIds::default() {
            return Ok(());
        }

        change.uid = change.uid.map(|old| ids.users.get(&old).copied().unwrap_or(old));
        change.gid = change.gid.map(|old| ids.groups.get(&old).copied().unwrap_or(old));
        for (name, value) in &mut change.xattrs {
            if let Some(bytes) = value
                && [ACCESS_ACL, DEFAULT_ACL].contains(&name.as_str())
                && let Some(acl) = parse_acl(bytes)?
            {
                *bytes = acl.with_ids(&ids.users, &ids.groups).to_bytes().into();
            }
        }
        Ok(())
    }
}
