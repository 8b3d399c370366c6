//! Backup targets as resources. A new target gets a new key, and so needs its own recovery kit.

use crate::kit::{Destination, Kit};
use crate::service::Backups;
use crate::state::{Job, Schedule, TARGETS};
use clap::ArgMatches;
use serde::{Deserialize, Serialize};
use stead_cli::confirm::argument;
use stead_cli::{Confirmation, Global, Proposed, calendar};
use stead_location::Location;
use stead_module::Manifest;
use stead_module::backup::LastBackup;
use stead_module::loss::{Assessor, Proposal};
use stead_module::resources::{
    Change, Item, Kind, Plan, Resource, Result, ScheduleDefinition, Scope, Stage, Value, View, json,
    normalize,
};
use stead_units::Period;

#[rustfmt::skip]
pub fn declare(manifest: Manifest) -> Manifest {
    manifest
        .resource(Kind::new("backup-target", Stage::Consumer, Targets).secrets(stead_location::SECRETS))
        .declare(LastBackup(last_backup))
        .declare(Assessor(crate::retention::assess))
        .declare(Confirmation::destroys("backup target set --free_now",
            "The next backup permanently deletes the snapshots in {name} that its schedule does not keep."))
        .declare(Confirmation::assessed("backup target set", |_, arguments| {
            calendar::propose(arguments, "backup-target", argument(arguments, "name"), "schedule")
        }))
        .declare(Confirmation::assessed("friend set", friend_retention))
        .declare(Confirmation::destroys("backup target remove",
            "Afterwards, only the kit that `stead backup kit {name}` prints can read the backups in {name}."))
        .declare(Confirmation::destroys("backup restore-files --replace",
            "This replaces the changed files in {path}, which --dry-run lists. \
             Their current content stays only while the bucket's history keeps it."))
        .declare(Confirmation::destroys("backup replace-kit",
            "Every target gets a new kit, which you must save, and its next backup uploads everything again. \
             If a kit has leaked, run `stead key rotate` first."))
        .declare(Confirmation::destroys("backup revoke-kit",
            "This permanently deletes the snapshots in {name} that are older than its current kit."))
        .declare(Confirmation::destroys("friend remove",
            "This permanently deletes the backups that {name} stores here."))
        .sentences("backup-target/{subject:name}", &[
            ("target-set?paused", "paused backup target {subject:name}"),
            ("target-set", "configured backup target {subject:name}"),
            ("retention-held", "~changed the delay of a shorter schedule of target {subject:name}"),
            ("kit-printed", "printed the recovery kit of target {subject:name}"),
            ("kit-replaced", "replaced the recovery kit of target {subject:name}"),
            ("old-kit-printed", "printed an old recovery kit of target {subject:name}"),
            ("old-kits-revoked", "deleted the snapshots of the old kits of target {subject:name}"),
            ("job?outcome.error", "failed the {job} job of target {subject:name}"),
            ("job?outcome", "finished the {job} job of target {subject:name}"),
            ("job", "~started the {job} job of target {subject:name}"),
            ("removed?subject=target/*", "removed backup target {subject:name}"),
            ("removed?subject=job/*", "~stopped the jobs of target {subject:name}"),
        ])
        .sentences("", &[
            ("friend-set", "set the backup space of friend {subject:name}"),
            ("friend-held", "~delayed a shorter retention for friend {subject:name}"),
            ("removed", "removed friend {subject:name}"),
        ])
}

fn friend_retention<'a>(_: &'a Global, arguments: &'a ArgMatches) -> Proposed<'a> {
    let proposal = arguments.get_one::<Period>("retention").map(|period| Proposal::Define {
        kind: "friend".to_owned(),
        name: argument(arguments, "name"),
        values: json!({ "retention": period }),
    });
    Box::pin(async move { Ok(proposal) })
}

fn last_backup(context: &stead_objects::ReadContext) -> Option<stead_event::Timestamp> {
    let targets = context
        .views
        .module(crate::NAME, &context.tenant)
        .ok()?
        .scan(&TARGETS, b"", None, usize::MAX)
        .ok()?;
    targets.iter().filter_map(|(_, target)| target.jobs.get(&Job::Backup)?.succeeded).max()
}

#[derive(Serialize, Deserialize)]
#[serde(deny_unknown_fields)]
struct Definition {
    location: Location,
    schedule: ScheduleDefinition,
    test_every: Option<Period>,
}

fn wanted(change: &Change) -> Result<(Location, Schedule)> {
    let Definition { location, schedule, test_every } = change.wanted()?;
    let (every_secs, keep, calendar) = schedule.request();
    Ok((
        location,
        Schedule {
            every_secs: Some(every_secs).filter(|secs| *secs > 0),
            test_every_secs: test_every.map(|period| period.0),
            keep,
            calendar,
        },
    ))
}

struct Targets;

#[stead_module::async_trait]
impl Resource for Targets {
    /// A friend's target needs an invitation, so it has no definition.
    fn list(&self, view: &View) -> Result<Vec<Item>> {
        let items = view.rows(&TARGETS)?.into_iter().map(|(name, target)| {
            let kit = crate::kit::unwrap(
                &hex::decode(view.unseal(crate::NAME, &target.sealed)?).unwrap_or_default(),
            );
            let Ok(Kit(_, Destination::Storage(location))) = kit else {
                return Ok(Item::named(name));
            };
            let Schedule { every_secs, test_every_secs, keep, calendar } = target.schedule.explicit();
            let schedule = ScheduleDefinition::new(every_secs.unwrap_or(0), keep, calendar);
            Ok(Item::defined(
                name,
                Definition { location, schedule, test_every: test_every_secs.map(Period) },
            ))
        });
        items.collect()
    }

    fn normalize(&self, mut definition: Value) -> Result<Value> {
        if let Some(schedule) = definition.get_mut("schedule") {
            *schedule = ScheduleDefinition::normalize(schedule.take())?;
            if ["keep_daily", "keep_weekly", "keep_monthly"].iter().all(|rule| schedule[rule].is_null()) {
                schedule["keep_monthly"] = crate::state::DEFAULT_MONTHS.into();
            }
        }
        normalize::<Definition>(definition)
    }

    async fn check(&self, scope: &Scope, change: &Change, _: &Plan) -> Result {
        stead_location::require_local(&scope.caller)?;
        let (backups, (location, schedule)) = (scope.host.require::<Backups>()?, wanted(change)?);
        if change.is_new() {
            backups.check_new_target(&change.name)?;
        }
        backups.resolve(&change.name, schedule)?;

        // The directory may be on another node, which a change of the schedule does not need.
        if let Location::Dir { path } = &location
            && path.is_absolute()
        {
            let is_kept =
                !change.is_new() && backups.target(&change.name)?.1.directory() == Some(path.as_path());
            if is_kept || backups.choose_owner(path).await != scope.host.context().node {
                return Ok(());
            }
        }
        location.check_directory()
    }

    async fn apply(&self, scope: &Scope, change: &Change) -> Result {
        let (backups, (location, schedule), name) =
            (scope.host.require::<Backups>()?, wanted(change)?, &change.name);
        let destination = Destination::Storage(location);
        if change.is_new() {
            return Ok(backups.add_target(&scope.caller, name, destination, schedule).await?);
        }
        let kit = Kit(backups.target(name)?.1.0, destination);
        Ok(backups.save_target(&scope.caller, name, &kit, schedule, false).await?)
    }
}
