//! Shows WebDAV's locks to SMB, and checks WebDAV's changes against SMB's open files.

use super::LOCKS;
use crate::NAME;
use crate::session::{Session, segments};
use dav_server::davpath::DavPath;
use stead_files::{ErrorKind, Result, decode_name};
use stead_files::{ShareModes, WebDavLocks};
use stead_module::Host;
use stead_module::auth::access::Action;

pub struct LockTable(pub Host);

impl WebDavLocks for LockTable {
    fn is_locked(&self, bucket: &str, key: &str, deep: bool) -> Result<bool> {
        let context = self.0.context();
        let tables = context.views.module(NAME, &context.tenant)?;
        let mut locks = tables.get(&LOCKS, bucket)?.unwrap_or_default();
        locks.retain(|lock| lock.expires > context.now());
        if locks.is_empty() {
            return Ok(false);
        }
        let url = url_of(bucket, key)?;
        Ok(locks.iter().any(|lock| lock.covers(&url, deep)))
    }
}

/// A key's URL, as locks store it. Every byte is escaped first, so that the library chooses the spelling.
fn url_of(bucket: &str, key: &str) -> Result<String> {
    let mut escaped = format!("/{bucket}");
    for segment in key.split('/') {
        escaped.push('/');
        escaped.extend(decode_name(segment).iter().map(|byte| format!("%{byte:02X}")));
    }
    let path = DavPath::new(&escaped).map_err(|error| ErrorKind::Invalid.with(error.to_string()))?;
    Ok(path.as_url_string())
}

impl Session {
    /// Whether SMB's open files allow a change of the path. A failure becomes the response.
    pub(super) async fn smb_allows(&self, path: &DavPath, deep: bool) -> bool {
        let is_in_use = self.is_open_over_smb(path, deep).await;
        matches!(is_in_use.map_err(|error| self.report(error)), Ok(false))
    }

    async fn is_open_over_smb(&self, path: &DavPath, deep: bool) -> Result<bool> {
        let host = &self.0.server.host;
        let share_modes = host.registry().service::<Box<dyn ShareModes>>();
        let Some(share_modes) = share_modes.filter(|_| host.context().is_main()) else {
            return Ok(false);
        };
        let names = segments(path)?;
        let Some((bucket, key)) = names.split_first() else {
            return Ok(false);
        };
        let key = key.join("/");
        // The answer and its lease breaks are only for a caller who may make the change. Others are refused later.
        let may_change = |key: &str| {
            [Action::PutObject, Action::DeleteObject].into_iter().any(|action| {
                let who = &self.0.caller.identity;
                host.context().authorize_object(who, action, bucket, key, None).is_ok()
            })
        };
        if !may_change(&key) && !may_change(&format!("{key}/")) {
            return Ok(false);
        }
        share_modes.is_in_use(bucket, &key, deep).await
    }
}
