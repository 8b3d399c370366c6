//! Creates the bucket and the folders of members.

use crate::errors::conflict;
use crate::{Account, Accounts, Result};
use stead_event::Via;
use stead_module::auth::access::{Folder, HOME_BUCKET};
use stead_objects::{Expect, ObjectError, Objects, PutRequest, Verify, WriteContext};
use stead_view::ListQuery;

impl Accounts {
    /// Creates the missing homes of those accounts that are members.
    pub async fn create_homes(&self, accounts: &[Account]) -> Result<()> {
        for account in accounts {
            let folder = {
                let rows = self.rows()?;
                if !rows.is_member(account)? || !rows.is_active(account)? {
                    continue;
                }
                Folder::home(&rows, account)?
            };
            let host = self.host.for_tenant(&account.tenant).await?;
            Box::pin(self.create_home(host.context(), folder)).await?;
        }
        Ok(())
    }

    async fn create_home(&self, context: &WriteContext, folder: Folder) -> Result<()> {
        let (objects, caller) = (Objects::new(context.clone()), crate::actor("node", &Via::default()));
        if context.access().bucket(HOME_BUCKET)?.is_none()
            && let Err(error) = objects.create_bucket(HOME_BUCKET, Default::default(), caller.clone()).await
            && context.access().bucket(HOME_BUCKET)?.is_none()
        {
            return Err(error.into());
        }

        // Even a home with files needs its marker, or it would vanish with the last of them.
        let current = context.views.names()?.object(HOME_BUCKET, &folder.prefix)?;
        if current.is_none_or(|current| current.marker) {
            let first_key = ListQuery { prefix: folder.prefix.clone(), max: 1, ..ListQuery::default() };
            let has_files = !context.views.names()?.list(HOME_BUCKET, &first_key)?.objects.is_empty();
            let request = PutRequest {
                bucket: folder.bucket,
                key: folder.prefix,
                headers: Default::default(),
                metadata: Default::default(),
                tags: Default::default(),
                lock: Default::default(),
                acl: Default::default(),
                encryption: Default::default(),
                expect: Some(Expect::Absent),
                caller,
            };
            match objects.put(request, futures::stream::empty(), Verify::default()).await {
                Ok(_) | Err(ObjectError::Precondition(_)) => {}
                Err(error) if has_files => tracing::warn!(%error, "cannot add the marker of a home"),
                Err(error) => return Err(error.into()),
            }
        }
        self.check_home_owner(context)
    }

    /// The owner of the bucket can read every home.
    fn check_home_owner(&self, context: &WriteContext) -> Result<()> {
        let (rows, users) = (self.rows()?, context.access().users()?);
        let owner = &context.access().existing(HOME_BUCKET)?.owner;
        let account = rows.of_tenant::<Account>(&context.tenant, owner)?;
        let roles = account.as_ref().map(|account| rows.roles(account)).transpose()?;
        if owner == users.administrator()
            || account.is_some_and(|account| account.deleted)
            || roles.is_some_and(|roles| roles.contains("admin"))
        {
            return Ok(());
        }
        let name = users.name_of(owner).unwrap_or(owner);
        Err(conflict(format!("bucket {HOME_BUCKET} belongs to {name}, who can therefore read all homes"))
            .next("move that user's data to another bucket, and delete the bucket"))
    }
}
