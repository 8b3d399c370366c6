//! Streams as resources.

use crate::state::{Appended, EVENTS, STREAMS, VERSIONS, numbered};
use crate::subscriptions::resource::Subscriptions;
use stead_cli::Confirmation;
use stead_module::Manifest;
use stead_module::api::ApiError;
use stead_module::resources::{Item, Kind, Resource, Restore, Result, Scope, Stage, View};
use stead_objects::Usage;

#[rustfmt::skip]
pub fn declare(manifest: Manifest) -> Manifest {
    manifest
        .resource(Kind::new("stream", Stage::Consumer, StreamKind).for_tenants())
        .resource(Kind::new("subscription", Stage::Consumer, Subscriptions).for_tenants()
            .secrets(&["webhook", "signing_secret"]))
        .declare(Confirmation::destroys("subscription delete",
            "This permanently deletes subscription {name}, with its position and dead letters."))
        .sentences("stream/{subject}", &[
            ("appended", "appended {type} to stream {subject}"),
        ])
        .sentences("subscription{subject}", &[
            ("subscribed", "subscribed {subject:name} to {definition.source}"),
            ("acknowledged?error", "gave up on event {position} for subscription {subject:name}"),
            ("acknowledged", "~delivered the events up to position {position} to subscription {subject:name}"),
            ("replayed", "moved subscription {subject:name} to position {after}"),
            ("retried", "retried the dead letters of subscription {subject:name}"),
            ("unsubscribed", "deleted subscription {subject:name}"),
        ])
}

/// A transaction ends after this many bytes, which leaves room for one event of the largest size.
const BATCH_BYTES: u64 = 32 << 10;

struct StreamKind;

#[stead_module::async_trait]
impl Resource for StreamKind {
    fn list(&self, view: &View) -> Result<Vec<Item>> {
        Ok(view
            .rows(&STREAMS)?
            .into_iter()
            .map(|(name, _)| Item::named(name))
            .collect())
    }

    fn restores_in_steps(&self) -> bool {
        true
    }

    /// Appends the events again. An event's id and time come from its place in the log, so both change.
    async fn restore(&self, scope: &Scope, backup: &Restore, item: &Item, name: &str) -> Result {
        stead_types::check_stream_name(name, false)?;
        let (view, context) = (backup.view(scope), scope.host.context());
        let (old, (last, _)) = (view.tables()?, view.row(&STREAMS, &item.name)?);
        let (mut revision, stored) = scope
            .view()
            .tables()
            .and_then(|tables| Ok((tables.revision(name)?, tables.get(&STREAMS, name)?)))?;
        let mut versions = stored.map_or(0, |(version, _)| version) + 1..=last;
        while !versions.is_empty() {
            let (mut transaction, mut bytes) = (scope.transaction(), 0);
            while bytes < BATCH_BYTES
                && let Some(version) = versions.next()
            {
                let position = old.get(&VERSIONS, numbered(&item.name, version))?.unwrap_or(0);
                let mut event = old
                    .get(&EVENTS, position.to_be_bytes())?
                    .ok_or_else(|| ApiError::internal("the backup lacks an event"))?
                    .event;
                if !context.is_main() {
                    event.data =
                        context
                            .secrets
                            .seal(name, &view.unseal(&item.name, &event.data)?, &context.rng);
                }
                bytes += event.size();
                transaction.append(
                    name,
                    &Appended {
                        key: None,
                        causation: None,
                        ..event
                    },
                )?;
            }
            context.check_tenant_quota(Usage {
                bytes,
                ..Usage::default()
            })?;
            transaction.expect(name, revision);
            revision = transaction.commit().await?;
            backup.count(bytes);
        }
        backup.note("restored events have new ids and times, and no causes or idempotency keys".to_owned());
        Ok(())
    }
}
