//! Streams as resources.

use crate::index;
use crate::model::Retention;
use crate::state::{Appended, BY_STREAM, STREAMS};
use crate::subscriptions::resource::Subscriptions;
use clap::ArgMatches;
use stead_cli::confirm::argument;
use stead_cli::{Confirmation, Global, Proposed, when};
use stead_module::api::ApiError;
use stead_module::loss::{Assessor, Losses, Part, Proposal};
use stead_module::resources::{Item, Kind, Resource, Restore, Result, Scope, Stage, View, decode, json};
use stead_module::retention::{Limit, delayed_loss};
use stead_module::{Host, Manifest, text};
use stead_objects::Usage;

#[rustfmt::skip]
pub fn declare(manifest: Manifest) -> Manifest {
    manifest
        .resource(Kind::new("stream", Stage::Consumer, StreamKind).for_tenants())
        .resource(Kind::new("subscription", Stage::Consumer, Subscriptions).for_tenants()
            .secrets(&["webhook", "signing_secret"]))
        .declare(Confirmation::destroys("subscription delete",
            "This permanently deletes subscription {name}, with its position and dead letters."))
        .declare(Confirmation::destroys("stream delete",
            "This permanently deletes stream {name} and its events."))
        .declare(Confirmation::destroys("stream retention --free_now",
            "This permanently removes the events of stream {name} that exceed the rule, now and later."))
        .declare(Confirmation::assessed("stream retention", propose_retention))
        .declare(Assessor(assess))
        .sentences("stream/{subject}", &[
            ("appended", "appended {type} to stream {subject}"),
            ("deleted", "deleted stream {subject}"),
            ("retention-held", "~changed the delay of a shorter retention rule of stream {subject}"),
            ("retention-set?retention", "set the retention rule of stream {subject}"),
            ("retention-set", "removed the retention rule of stream {subject}"),
        ])
        .sentences("stream/{stream}", &[
            ("trimmed", "~removed old events of stream {stream}, up to position {through}"),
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

fn propose_retention<'a>(_: &'a Global, arguments: &'a ArgMatches) -> Proposed<'a> {
    Box::pin(async move {
        let max_age = arguments.get_one::<String>("max_age").map(|age| when::duration(age)).transpose()?;
        let rule = Retention {
            max_events: arguments.get_one::<u64>("max_events").copied(),
            max_age_secs: max_age.map(|age| age.as_secs()),
        };

        let proposal = Proposal::Define {
            kind: "stream".to_owned(),
            name: argument(arguments, "name"),
            values: json!({ "retention": rule }),
        };
        Ok((rule != Retention::default()).then_some(proposal))
    })
}

fn assess<'a>(host: &'a Host, proposal: &'a Proposal) -> Losses<'a> {
    Box::pin(async move {
        let (name, rule) = match proposal {
            Proposal::Define { kind, name, values } if kind == "stream" => {
                (name, decode::<Retention>(&values["retention"])?)
            }
            _ => return Ok(Vec::new()),
        };

        let tables = host.context().views.module(host.name(), &host.context().tenant)?;
        let stream = tables.get(&STREAMS, name)?.filter(|stream| stream.exists());
        if stream.is_none_or(|stream| !rule.is_shorter_than(&stream.retention.unwrap_or_default())) {
            return Ok(Vec::new());
        }

        let count = rule.max_events.map(|count| format!("beyond the newest {count}"));
        let age = rule.max_age_secs.map(|secs| format!("older than {}", text::duration(secs)));
        let detail = format!("its events {}", Vec::from_iter(count.into_iter().chain(age)).join(" or "));
        Ok(vec![delayed_loss(host, format!("stream/{name}"), Part::Data, detail)?])
    })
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
            .filter(|(_, stream)| stream.exists())
            .map(|(name, _)| Item::named(name))
            .collect())
    }

    /// A tenant can have millions of streams, so this reads only those below the name.
    fn first_at_or_below(&self, view: &View, name: &str) -> Result<Option<Item>> {
        let tables = view.tables()?;
        if tables.get(&STREAMS, name)?.is_some_and(|stream| stream.exists()) {
            return Ok(Some(Item::named(name)));
        }

        let prefix = format!("{name}/");
        let mut after: Option<Vec<u8>> = None;
        loop {
            let page = tables.scan(&STREAMS, prefix.as_bytes(), after.as_deref(), 100)?;
            if let Some((key, _)) = page.iter().find(|(_, stream)| stream.exists()) {
                return Ok(Some(Item::named(String::from_utf8_lossy(key))));
            }

            let Some((last, _)) = page.last() else {
                return Ok(None);
            };
            after = Some(last.to_vec());
        }
    }

    fn restores_in_steps(&self) -> bool {
        true
    }

    /// Appends the events again. An event's id and time come from its place in the log, so both change.
    async fn restore(&self, scope: &Scope, backup: &Restore, item: &Item, name: &str) -> Result {
        stead_types::check_stream_name(name, false)?;
        let (view, context) = (backup.view(scope), scope.host.context());
        let old = view.tables()?;
        let source = view.row(&STREAMS, &item.name)?;
        let oldest = index::next_entry(&old, &BY_STREAM, &item.name, source.deleted_position)?;
        let Some((_, first)) = oldest else {
            backup.note(format!("stream/{name} was not created, because all its events had expired"));
            return Ok(());
        };
        let (mut revision, target) = scope.view().tables().and_then(|tables| {
            Ok((tables.revision(name)?, tables.get(&STREAMS, name)?.unwrap_or_default()))
        })?;
        if first != target.deleted_version + 1 {
            backup.note(format!("the events of stream/{name} have new versions"));
        }
        // An interrupted restore has appended the target's events since its last deletion.
        let next = first + target.version - target.deleted_version;
        let mut position = index::position_of_version(&old, &item.name, next - 1)?;
        let mut versions = next..=source.version;
        while !versions.is_empty() {
            let (mut transaction, mut bytes) = (scope.transaction(), 0);
            while bytes < BATCH_BYTES && versions.next().is_some() {
                let stored = index::events(&old, &BY_STREAM, &item.name, position, 1)?.pop();
                let stored = stored.ok_or_else(|| ApiError::internal("the backup lacks an event"))?;
                position = stored.position;
                let mut event = stored.event;
                if event.is_sealed(view.context.is_main()) {
                    event.data = view.unseal(&item.name, &event.data)?;
                }
                (event.data, event.sealed) = crate::append::seal(&scope.host, name, event.data);
                bytes += event.size();
                transaction.append(name, &Appended { key: None, causation: None, ..event })?;
            }
            context.check_tenant_quota(Usage { bytes, ..Usage::default() })?;
            transaction.expect(name, revision);
            revision = transaction.commit().await?;
            backup.count(bytes);
        }
        if source.retention.is_some() {
            backup.note(format!("the retention rule of stream/{name} was not restored"));
        }
        backup.note("restored events have new ids and times, and no causes or idempotency keys".to_owned());
        Ok(())
    }
}
