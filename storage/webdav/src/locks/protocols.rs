//! Shows WebDAV's locks to the object service, and asks it about the open files and locks of other protocols.

use super::{LOCKS, Lock};
use crate::NAME;
use crate::session::{Session, segments};
use dav_server::davpath::DavPath;
use stead_files::{ErrorKind, PathLock, Result};
use stead_module::auth::access::Action;
use stead_module::state::EventKind;
use stead_objects::ReadContext;
use stead_objects::file_protocols::{Changes, Effect};

/// The unexpired locks of a bucket.
pub fn path_locks(context: &ReadContext, bucket: &str) -> Result<Vec<PathLock>> {
    let tables = context.views.module(NAME, &context.tenant)?;
    if !tables.has_kind(Lock::KIND) {
        return Ok(Vec::new());
    }

    let mut locks = tables.get(&LOCKS, bucket)?.unwrap_or_default();
    locks.retain(|lock| lock.expires > context.now());

    let convert = |Lock { path, deep, shared, access_key, .. }| -> Result<PathLock> {
        let url = DavPath::new(&path).map_err(|error| ErrorKind::Io.with(error.to_string()))?;
        Ok(PathLock { path: format!("/{}", segments(&url)?.join("/")), deep, shared, access_key })
    };
    locks.into_iter().map(convert).collect()
}

impl Session {
    /// Whether other protocols let WebDAV lock or change the path. A refusal becomes the response.
    ///
    /// The library changes a folder file by file, so the check of each change alone would let a request fail halfway.
    pub(super) async fn may_claim(&self, path: &DavPath, deep: bool) -> bool {
        self.check_claim(path, deep).await.map_err(|error| self.report(error)).is_ok()
    }

    async fn check_claim(&self, path: &DavPath, deep: bool) -> Result<()> {
        let objects = self.0.server.files.objects();
        let who = &*self.0.caller.identity;
        let names = segments(&self.real_path(path))?;
        let Some((bucket, names)) = names.split_first() else {
            return Ok(());
        };

        let file = names.join("/");
        let folder = if file.is_empty() { String::new() } else { format!("{file}/") };
        let mut keys = Vec::from_iter((!file.is_empty()).then_some(file));
        keys.extend(deep.then_some(folder));

        // The answer and its lease breaks are only for a caller who may make the change. Others are refused later.
        keys.retain(|key| {
            let is_allowed =
                |action| objects.context().authorize_object(who, action, bucket, key, None).is_ok();
            is_allowed(Action::PutObject) || is_allowed(Action::DeleteObject)
        });

        let changes = Changes {
            who,
            protocol: NAME.into(),
            bucket: bucket.as_str().into(),
            keys: keys.into_iter().map(|key| (key.into(), Effect::Claim)).collect(),
        };
        Ok(objects.check_conflicts(&changes).await?)
    }
}
