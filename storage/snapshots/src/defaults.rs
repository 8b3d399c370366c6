//! Gives the homes and every shared bucket a snapshot schedule, once the set-up has turned that on.

use crate::schedule::{SCHEDULES, STOPPED, Scheduled, SnapshotSchedule, scheduler};
use crate::service::{Result, Snapshots};
use schemars::JsonSchema;
use serde::{Deserialize, Serialize};
use std::collections::BTreeSet;
use std::sync::Arc;
use std::time::Duration;
use stead_event::Tenant;
use stead_module::api::{Access, Endpoint, Json, JsonBody, Service, StatusCode, get, put};
use stead_module::auth::access::HOME_BUCKET;
use stead_module::auth::directory::{Directory, FolderShare, SHARING_MODULE};
use stead_module::auth::{Caller, Permission};
use stead_module::bucket_history::Policy;
use stead_module::resources::Scope;
use stead_module::state::{EventKind, Recorded, StateError, Table, Writer};

const PATH: &str = "/api/v1/snapshot-defaults";
/// Has one row, once the set-up or an administrator has decided.
const DEFAULTS: Table<bool> = Table::new("defaults");
const SUBJECT: &str = "/defaults";
const EVERY_SECS: u64 = 86_400;
const KEEP: usize = 30;
/// The pause before each check, which lets `stead apply` set a new share's own schedule first.
const PAUSE: Duration = Duration::from_secs(5);

#[derive(Serialize, Deserialize, JsonSchema)]
#[serde(deny_unknown_fields)]
pub struct SnapshotDefaults {
    /// Whether the homes and shared buckets that have never had a schedule get daily snapshots.
    enabled: bool,
}

impl EventKind for SnapshotDefaults {
    const KIND: &'static str = "defaults-set";
}

#[derive(Serialize, JsonSchema)]
struct SnapshotDefaultsStatus {
    /// Null until the set-up or an administrator decides.
    enabled: Option<bool>,
    /// False while a member runs a release without this setting.
    supported: bool,
}

pub fn fold(
    tables: &mut Writer<'_, '_>,
    event: Recorded<SnapshotDefaults>,
) -> std::result::Result<(), StateError> {
    tables.put(&DEFAULTS, SUBJECT, &event.data.enabled)
}

pub fn routes() -> [Endpoint; 2] {
    [
        get(PATH, "snapshots", "Shows whether homes and shares get a snapshot schedule", show)
            .access(Access::Monitor)
            .json::<SnapshotDefaultsStatus>(),
        put(PATH, "snapshots", "Sets whether homes and shares get a snapshot schedule", set)
            .takes::<SnapshotDefaults>()
            .status(204),
    ]
}

async fn show(Service(service): Service<Snapshots>) -> Result<Json<SnapshotDefaultsStatus>> {
    let supported = service.host.state().is_supported(SnapshotDefaults::KIND).await;
    Ok(Json(SnapshotDefaultsStatus { enabled: service.defaults()?, supported }))
}

async fn set(
    Service(service): Service<Snapshots>,
    caller: Caller,
    JsonBody(defaults): JsonBody<SnapshotDefaults>,
) -> Result<StatusCode> {
    service.host.context().check_caller(&caller.identity)?;
    Permission::ManageSnapshots.require(&caller.identity)?;

    let mut transaction = service.host.state().transaction(&caller);
    transaction.append(SUBJECT, &defaults)?;
    transaction.commit().await?;

    service.apply_defaults().await?;
    Ok(StatusCode::NO_CONTENT)
}

impl Snapshots {
    fn defaults(&self) -> Result<Option<bool>> {
        Ok(self.host.state().read_local(&scheduler())?.get(&DEFAULTS, SUBJECT)?)
    }

    /// The buckets that are shared with users, or through SMB. Time Machine keeps its own versions.
    async fn shared_buckets(&self) -> Result<BTreeSet<String>> {
        let context = self.host.context();
        let scope = Scope::new(&self.host, &scheduler());
        let mut buckets = BTreeSet::new();

        if self.host.registry().manifests().iter().any(|module| module.name == SHARING_MODULE) {
            let directory = Directory::of_module(&context.views, SHARING_MODULE)?;
            let shares = directory.list::<FolderShare>(&format!("{}/", context.tenant))?;
            buckets.extend(shares.into_iter().map(|share| share.bucket));
        }

        if let Some(kind) = scope.kinds().into_iter().find(|kind| kind.name == "bucket.smb") {
            let mut shares = scope.view().list(&kind).await?;
            shares.retain(|share| {
                share.definition.as_ref().is_none_or(|options| options["time_machine"] != true)
            });
            buckets.extend(shares.into_iter().map(|share| share.name));
        }
        Ok(buckets)
    }

    /// Schedules the buckets that have never had a schedule.
    async fn apply_defaults(&self) -> Result<()> {
        if self.defaults()? != Some(true) {
            return Ok(());
        }

        // The revisions of this state keep a default from replacing a schedule that is set meanwhile.
        let tables = self.host.state().read_local(&scheduler())?;
        let mut buckets = self.shared_buckets().await?;
        buckets.insert(HOME_BUCKET.to_owned());
        for table in [&SCHEDULES, &STOPPED] {
            for (bucket, _) in self.schedules(table)? {
                buckets.remove(&bucket);
            }
        }

        for bucket in buckets {
            let names = self.host.context().views.names()?;
            let policy = Policy::read(&names, &bucket)?;

            // Snapshots would keep more than the chosen history limits, such as those of a camera's bucket.
            let is_limited = policy.limits.period.is_some() || policy.chosen_size().is_some();
            if names.bucket(&bucket)?.is_none() || (is_limited && bucket != HOME_BUCKET) {
                continue;
            }

            let schedule = SnapshotSchedule { every_secs: EVERY_SECS, keep: KEEP, calendar: None };
            let event = Scheduled { bucket_id: self.bucket_id(&bucket)?, schedule: Some(schedule) };
            let mut transaction = self.host.state().transaction(&scheduler());
            transaction.expect(&bucket, tables.revision(&bucket)?);
            transaction.append(&bucket, &event)?;
            match transaction.commit().await {
                Ok(_) | Err(StateError::Conflict) => {}
                Err(error) => return Err(error.into()),
            }
        }
        Ok(())
    }

    /// Applies the defaults to later homes and shares.
    pub async fn follow_shares(self: Arc<Self>) {
        let context = self.host.context();
        // Folder shares are in the system log.
        let system = Tenant::system();
        loop {
            let own_position = context.views.position(&context.tenant);
            let system_position = context.views.position(&system);
            match self.apply_defaults().await {
                Ok(()) => tokio::select! {
                    () = context.views.at(&context.tenant, own_position + 1) => {}
                    () = context.views.at(&system, system_position + 1) => {}
                },
                Err(error) => {
                    tracing::warn!(error = %error.body.detail, "cannot schedule the default snapshots")
                }
            }
            tokio::time::sleep(PAUSE).await;
        }
    }
}
