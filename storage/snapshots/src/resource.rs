//! The snapshot schedule in a bucket's definition.

use crate::schedule::{SCHEDULES, SnapshotSchedule};
use crate::service::Snapshots;
use stead_cli::confirm::argument;
use stead_cli::{Confirmation, calendar};
use stead_module::loss::{Assessor, Losses, Proposal};
use stead_module::resources::{
    Change, Item, Kind, Plan, Resource, Result, ScheduleDefinition, Scope, Stage, Value, View,
};
use stead_module::{Host, Manifest};

#[rustfmt::skip]
pub fn declare(manifest: Manifest) -> Manifest {
    manifest
        .resource(Kind::new("bucket.snapshots", Stage::Data, Schedules).for_tenants())
        .declare(Confirmation::destroys("snapshot delete",
            "This permanently deletes snapshot {name} of bucket {bucket}."))
        .declare(Confirmation::assessed("snapshot schedule", |_, arguments| {
            calendar::propose(arguments, "bucket", argument(arguments, "bucket"), "snapshots")
        }))
        .declare(Assessor(assess))
        .sentences("", &[
            ("retention-held", "~delayed a shorter snapshot schedule"),
            ("created", "~reserved the snapshot name {subject:name}"),
            ("deleted", "~released the snapshot name {subject:name}"),
            ("defaults-set?enabled", "turned on the snapshots of new homes and shares"),
            ("defaults-set", "turned off the snapshots of new homes and shares"),
            ("incident-set?incident.closed", "ended the alert about the mass change after position {position}"),
            ("incident-set?incident", "recorded a mass change after position {position}"),
            ("incident-set", "~removed the record of the mass change after position {position}"),
        ])
        .sentences("bucket/{into}", &[
            ("restored", "restored objects of snapshot {subject:name} into bucket {into}"),
        ])
        .sentences("bucket/{subject}", &[
            ("scheduled?schedule", "scheduled snapshots of bucket {subject}"),
            ("scheduled", "stopped the scheduled snapshots of bucket {subject}"),
        ])
}

fn assess<'a>(host: &'a Host, proposal: &'a Proposal) -> Losses<'a> {
    Box::pin(async move {
        match proposal {
            Proposal::Define { kind, name, values } if kind == "bucket" => {
                let snapshots = Snapshots { host: host.clone() };
                Ok(Vec::from_iter(snapshots.schedule_loss(name, &values["snapshots"])?))
            }
            _ => Ok(Vec::new()),
        }
    })
}

fn wanted(change: &Change) -> Result<SnapshotSchedule> {
    let (every_secs, keep, calendar) = change.wanted::<ScheduleDefinition>()?.request();
    Ok(SnapshotSchedule { every_secs, keep: keep as usize, calendar })
}

struct Schedules;

#[stead_module::async_trait]
impl Resource for Schedules {
    fn list(&self, view: &View) -> Result<Vec<Item>> {
        let (names, mut items) = (view.context.views.names()?, Vec::new());
        for (bucket, row) in view.rows(&SCHEDULES)? {
            if let Some(own) = row.schedule
                && names.bucket(&bucket)?.is_some_and(|record| record.id == row.bucket_id)
            {
                items.push(Item::defined(
                    bucket,
                    ScheduleDefinition::new(own.every_secs, own.keep as u32, own.calendar),
                ));
            }
        }
        Ok(items)
    }

    fn normalize(&self, definition: Value) -> Result<Value> {
        ScheduleDefinition::normalize(definition)
    }

    async fn check(&self, scope: &Scope, change: &Change, _: &Plan) -> Result {
        wanted(change)?.resolve(None, scope.host.context().now())
    }

    async fn apply(&self, scope: &Scope, change: &Change) -> Result {
        Snapshots { host: scope.host.clone() }
            .set_schedule(&scope.caller, &change.name, Some(wanted(change)?))
            .await
    }

    async fn delete(&self, scope: &Scope, name: &str) -> Result {
        Snapshots { host: scope.host.clone() }.set_schedule(&scope.caller, name, None).await
    }
}
