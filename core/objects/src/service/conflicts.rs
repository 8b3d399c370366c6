//! Refuses changes to files that are open or locked, and names that would be both a file and a folder.
//!
//! No role overrides these checks. Open files and locks are checked just before the append, so a client that opens a
//! file during the append sees it replaced. Names are protected by preconditions.

mod names;

use super::{ObjectError, Objects};
use crate::file_protocols::{BucketUsage, Changes, FileProtocols, Hold, HoldKind};
use std::sync::Arc;
use stead_auth::access::{Action, HOME_BUCKET};
use stead_log::Precondition;

pub(super) use names::conflict_of;

/// The checks that apply to a set of changes.
struct Checks {
    protocols: Option<Arc<dyn FileProtocols>>,
    usage: BucketUsage,
    holds: bool,
    names: bool,
}

impl Objects {
    /// A copy that may create a file beside a folder of the same name, to reproduce an earlier state of a bucket.
    pub fn without_name_rule(&self) -> Self {
        Self { skips_name_rule: true, ..self.clone() }
    }

    /// Fails as an append of these changes would, with [`ObjectError::InUse`] or [`ObjectError::NameConflict`].
    /// Authorize the changes first: the result describes the files, and the check can break the leases of SMB clients.
    pub async fn check_conflicts(&self, changes: &Changes<'_>) -> Result<(), ObjectError> {
        let checks = self.checks(changes)?;
        if checks.holds || checks.names {
            Box::pin(self.run_checks(changes, &checks)).await?;
        }
        Ok(())
    }

    /// Like [`Self::check_conflicts`], and returns the preconditions that keep the names free until the append.
    pub(super) async fn admit(&self, changes: &Changes<'_>) -> Result<Vec<Precondition>, ObjectError> {
        let checks = self.checks(changes)?;
        if !checks.holds && !checks.names {
            return Ok(Vec::new());
        }

        let mut require = Box::pin(self.run_checks(changes, &checks)).await?;

        let is_new_kind =
            |precondition: &Precondition| matches!(precondition, Precondition::FolderAbsent { .. });
        if require.iter().any(is_new_kind) {
            let is_enabled = match &checks.protocols {
                Some(protocols) => protocols.enable_folder_precondition().await,
                None => false,
            };
            require.retain(|precondition| is_enabled || !is_new_kind(precondition));
        }
        Ok(require)
    }

    /// Every open file and lock that forbids one of the changes.
    pub(super) async fn holds(&self, changes: &Changes<'_>) -> Result<Vec<Hold>, ObjectError> {
        self.checks(changes)?.find_holds(changes).await
    }

    /// The error for a hold. It names the holder only to a caller who may read the file.
    pub(super) fn in_use(&self, changes: &Changes<'_>, hold: &Hold) -> ObjectError {
        let Changes { who, bucket, .. } = changes;
        let may_know = !who.is_anonymous()
            && self.context().authorize_object(who, Action::GetObject, bucket, &hold.key, None).is_ok();
        let user = hold.user.as_deref().filter(|_| may_know).unwrap_or("another client");
        let object = if hold.key.is_empty() || hold.key.ends_with('/') { "it or a file in it" } else { "it" };

        let reason = match hold.kind {
            HoldKind::ShareMode => format!("{user} has {object} open over SMB"),
            HoldKind::WebDavLock => format!("{user} has locked {object} over WebDAV"),
            HoldKind::RangeLock => format!("{user} has locked {object} through a mount, NFS or SMB"),
        };
        ObjectError::InUse { bucket: bucket.to_string(), key: hold.key.clone(), reason }
    }

    fn checks(&self, changes: &Changes<'_>) -> Result<Checks, ObjectError> {
        if changes.keys.is_empty() {
            return Ok(Checks { protocols: None, usage: BucketUsage::default(), holds: false, names: false });
        }

        let protocols = self.context().file_protocols();
        let usage = match &protocols {
            Some(protocols) => protocols.usage(&changes.bucket)?,
            None => BucketUsage::default(),
        };
        let is_file_system = usage.is_file_system || changes.bucket == HOME_BUCKET;
        let is_console = changes.protocol == "web";
        let shows_folders = is_file_system || is_console || changes.is_from_file_protocol();

        Ok(Checks {
            protocols,
            usage,
            holds: usage.may_have_range_locks || usage.has_locks,
            names: shows_folders && !self.skips_name_rule,
        })
    }

    async fn run_checks(
        &self,
        changes: &Changes<'_>,
        checks: &Checks,
    ) -> Result<Vec<Precondition>, ObjectError> {
        if let Some(hold) = checks.find_holds(changes).await?.first() {
            return Err(self.in_use(changes, hold));
        }
        if !checks.names {
            return Ok(Vec::new());
        }

        let check = || names::check(&self.context().views.names()?, changes);
        match check() {
            // The caller may have just deleted the other name through another node.
            Err(ObjectError::NameConflict { .. }) => {}
            result => return result,
        }
        self.context().caught_up().await?;
        check()
    }
}

impl Checks {
    async fn find_holds(&self, changes: &Changes<'_>) -> Result<Vec<Hold>, ObjectError> {
        match &self.protocols {
            Some(protocols) if self.holds => protocols.clone().holds(changes, self.usage).await,
            _ => Ok(Vec::new()),
        }
    }
}
