//! The services through which SMB and WebDAV respect each other's exclusive use of a file.

use crate::tree::Tree;
use crate::{ErrorKind, Result};
use stead_module::async_trait;

/// Provided by the `webdav` module.
pub trait WebDavLocks: Send + Sync {
    /// Whether a lock covers the key, or with `deep` anything below it.
    fn is_locked(&self, bucket: &str, key: &str, deep: bool) -> Result<bool>;
}

/// Provided by the `smb` module.
#[async_trait]
pub trait ShareModes: Send + Sync {
    /// Whether an SMB client writes to the key or denies changes to it. `deep` includes the keys below it.
    async fn is_in_use(&self, bucket: &str, key: &str, deep: bool) -> Result<bool>;
}

impl Tree<'_> {
    /// Refuses an SMB client's change of a key that a WebDAV client has locked.
    pub fn check_unlocked(&self, key: &str, deep: bool) -> Result<()> {
        if self.share.samba.is_some()
            && let Some(locks) = self.share.files.host.registry().service::<Box<dyn WebDavLocks>>()
            && locks.is_locked(&self.share.bucket, key, deep)?
        {
            return Err(ErrorKind::Denied.with("a WebDAV client has locked the file"));
        }
        Ok(())
    }
}
