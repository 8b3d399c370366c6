//! Builds appends, and converts their rejections into errors.

use super::ingest::Attached;
use super::{ObjectError, Objects, conflicts};
use crate::Fence;
use crate::file_protocols::Changes;
use crate::key_stamp::add_stamp;
use bytes::Bytes;
use futures::future::BoxFuture;
use stead_auth::Identity;
use stead_event::{Body, Cid, Tenant, Timestamp};
use stead_log::{Append, Appended, Draft, LogError, Precondition, Rejection};

impl Objects {
    pub(super) fn draft(&self, who: &Identity, body: impl Into<Body>) -> Draft {
        let context = self.context();
        let micros = context.clock.now_micros();
        let millis = u64::try_from(micros / 1000).unwrap_or(0);

        let mut body = body.into();
        match &mut body {
            Body::ObjectPut(put) => add_stamp(&mut put.via, who),
            Body::ObjectDeleted(deleted) => add_stamp(&mut deleted.via, who),
            _ => {}
        }

        Draft {
            actor: who.principal.clone(),
            at: Timestamp::from_micros(micros),
            body,
            cause: None,
            id: stead_event::EventId::new(millis, context.rng.bytes()),
        }
    }

    /// Use [`Self::append_changes`] for events that put, delete or rename objects.
    pub(super) async fn append(
        &self,
        mut require: Vec<Precondition>,
        events: Vec<Draft>,
        blocks: Vec<(Cid, Bytes)>,
    ) -> Result<Appended, ObjectError> {
        require.extend(self.fence.as_ref().map(Fence::precondition));
        self.append_to(self.context().tenant.clone(), require, events, blocks).await
    }

    /// Appends puts, deletes and renames, unless they conflict with an open file, a lock or a name.
    pub(super) async fn append_changes(
        &self,
        who: &Identity,
        mut require: Vec<Precondition>,
        events: Vec<Draft>,
        blocks: Vec<(Cid, Bytes)>,
    ) -> Result<Appended, ObjectError> {
        let free_names = self.admit(&Changes::of(who, &events)).await?;
        require.extend(self.fence.as_ref().map(Fence::precondition));
        self.submit(self.context().tenant.clone(), require, free_names, events, blocks).await
    }

    /// Appends `draft` as the last event, after what is attached to it.
    pub(super) async fn append_attached(
        &self,
        who: &Identity,
        require: Vec<Precondition>,
        draft: Draft,
        attached: Attached,
    ) -> Result<Appended, ObjectError> {
        let mut events = attached.events;
        let (record, _upload) = attached.external.unzip();
        events.extend(record.map(|record| Draft { at: draft.at, ..self.draft(who, record) }));
        events.push(draft);
        self.append_changes(who, require, events, attached.blocks).await
    }

    /// An append to another tenant's log: the system's, which has the keys.
    pub(super) fn append_to(
        &self,
        tenant: Tenant,
        require: Vec<Precondition>,
        events: Vec<Draft>,
        blocks: Vec<(Cid, Bytes)>,
    ) -> BoxFuture<'_, Result<Appended, ObjectError>> {
        self.submit(tenant, require, Vec::new(), events, blocks)
    }

    /// `free_names` are further preconditions, whose failure is a conflict between a file and a folder.
    fn submit(
        &self,
        tenant: Tenant,
        mut require: Vec<Precondition>,
        free_names: Vec<Precondition>,
        events: Vec<Draft>,
        blocks: Vec<(Cid, Bytes)>,
    ) -> BoxFuture<'_, Result<Appended, ObjectError>> {
        Box::pin(async move {
            let context = self.context();
            require.extend_from_slice(&free_names);
            let has_packs = matches!(&events[..], [Draft { body: Body::Ext(_), .. }, _]);
            let append = Append { node: None, tenant, require, events, blocks };
            super::quota::check_log_quota(context, &append)?;
            let appended = match context.log().append(append).await {
                Err(LogError::Rejected(Rejection(Precondition::LogAt(_)))) if has_packs => {
                    let why = "the external store was removed or collected during the upload; try again";
                    return Err(ObjectError::Behind(why.into()));
                }
                Err(LogError::Rejected(Rejection(failed))) if free_names.contains(&failed) => {
                    return Err(conflicts::conflict_of(failed));
                }
                appended => appended?,
            };
            context.metrics.appended(appended.last + 1 - appended.first);
            Ok(appended)
        })
    }

    /// An append of one event without blocks, for services that have authorized it themselves.
    pub async fn append_one(
        &self,
        who: &Identity,
        require: Vec<Precondition>,
        body: impl Into<Body>,
    ) -> Result<Appended, ObjectError> {
        let draft = self.draft(who, body);
        self.append(require, vec![draft], Vec::new()).await
    }
}
