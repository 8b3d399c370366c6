//! Stores the cluster's shared settings in the system log, as an opaque document.

use super::{ObjectError, Objects};
use stead_auth::Caller;
use stead_auth::Permission;
use stead_event::Tenant;
use stead_event::body::ConfigSet;
use stead_log::Precondition;

impl Objects {
    /// Replaces the document if its revision is still `over`, where 0 means none. Returns the new revision.
    ///
    /// # Errors
    /// [`ObjectError::ConfigChanged`] after a concurrent change.
    pub async fn set_config(
        &self,
        over: u64,
        (document, message): (String, String),
        caller: Caller,
    ) -> Result<u64, ObjectError> {
        let Caller { identity, via } = caller;
        self.context.check_caller(&identity)?;
        Permission::AdministerCluster.require(&identity)?;
        let revision = over + 1;
        let set = ConfigSet { document, message, revision, via };
        let require = vec![Precondition::ConfigAt(over)];
        let draft = self.draft(&identity, set);
        self.append_to(Tenant::system(), require, vec![draft], Vec::new()).await?;
        Ok(revision)
    }
}
