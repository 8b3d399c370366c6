//! Tells restores who reads a path through a share or a link, and since when.

use crate::Sharing;
use crate::grants::{Grant, Item};
use crate::links::Link;
use crate::target::is_folder;
use std::sync::Arc;
use stead_accounts::{Account, Result, SHARING_MODULE};
use stead_event::Timestamp;
use stead_module::auth::access::Folder;
use stead_module::auth::access::files::{is_withheld, parent};
use stead_module::auth::directory::{Directory, Recipient};
use stead_module::auth::{Identity, ObjectError};
use stead_objects::ReadContext;
use stead_objects::restore::Audience;

impl Sharing {
    /// The identity with which a link's visitors read. A link to a file overrides the file's permissions, unless a
    /// restore has closed it.
    pub(crate) async fn visitor(&self, link: &Link, owner: &Arc<Identity>) -> Result<Arc<Identity>> {
        if is_folder(&link.key) {
            return Ok(Arc::new(owner.visiting(&link.key)));
        }

        let host = self.host.for_tenant(&link.tenant).await?;
        let file = host.context().views.names()?.object(&link.bucket, &link.key)?;
        Ok(match file.is_some_and(|file| is_withheld(&file.metadata)) {
            true => Arc::new(owner.visiting(parent(&link.key))),
            false => owner.clone(),
        })
    }
}

pub fn list(context: &ReadContext) -> std::result::Result<Vec<Audience>, ObjectError> {
    read(context)
        .map_err(|error| ObjectError::Behind(format!("cannot read the shares: {}", error.body.detail)))
}

fn read(context: &ReadContext) -> Result<Vec<Audience>> {
    let rows = Directory::of_module(&context.views, SHARING_MODULE)?;
    let directory = Directory::open(&context.views)?;

    let mut audiences = Vec::new();
    for grant in Grant::list(&rows, &format!("{}/", context.tenant), context.now())? {
        audiences.push(match grant.item {
            Item::Share(share) => Audience {
                readers: share.recipient.index_prefix(&share.tenant),
                home: home_of(context, &directory, &share.recipient)?,
                bucket: share.bucket,
                path: share.prefix,
                created: Timestamp::default(),
                since: share.history_start,
            },
            Item::Link(link) => Audience {
                readers: format!("link/{}", link.id),
                home: None,
                bucket: link.bucket,
                path: link.key,
                created: link.created,
                since: 0,
            },
        });
    }
    Ok(audiences)
}

fn home_of(context: &ReadContext, directory: &Directory, recipient: &Recipient) -> Result<Option<String>> {
    let Recipient::User(id) = recipient else {
        return Ok(None);
    };

    match directory.of_tenant::<Account>(&context.tenant, id)? {
        Some(account) if directory.is_member(&account)? => {
            Ok(Some(Folder::home(directory, &account)?.prefix))
        }
        _ => Ok(None),
    }
}
