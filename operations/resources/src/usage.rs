//! The report of `stead du`. A large node serves its last measurement, and renews it in the background.

mod measure;

use crate::Resources;
use parking_lot::Mutex;
use schemars::JsonSchema;
use serde::{Deserialize, Serialize};
use std::collections::BTreeMap;
use std::sync::Arc;
use std::time::Duration;
use stead_event::{Tenant, Timestamp};
use stead_module::auth::Permission;
use stead_module::auth::directory::TenantRow;
use stead_module::auth::{Caller, Identity};
use stead_module::resources::{Result, Scope, Stage};
use tokio::time::Instant;

/// A node with more blocks or objects needs over half a second to measure.
const LARGE: u64 = 100_000;
/// A measurement is renewed after this multiple of its duration, which bounds the cost of polling.
const REST_FACTOR: u32 = 10;
const MIN_REST: Duration = Duration::from_secs(10);

/// The live, snapshot, history and trash fields are bytes on this node's disks.
#[derive(Clone, Default, Serialize, Deserialize, JsonSchema)]
pub struct ResourceUsage {
    pub tenant: String,
    /// `KIND/NAME`, or `module/NAME` for other data of a module.
    pub resource: String,
    /// Whether it exists now.
    pub exists: bool,
    /// The current data, wherever it is stored. Databases and volumes count as of their last checkpoint.
    pub size_bytes: u64,
    pub live_bytes: u64,
    pub snapshot_bytes: u64,
    /// Earlier states and noncurrent versions.
    pub history_bytes: u64,
    pub trash_bytes: u64,
    /// The number of unfinished multipart uploads. It is zero in an estimate.
    #[serde(default)]
    pub uploads: u64,
    /// The size of their parts, wherever they are stored. Those on this node also count as live.
    #[serde(default)]
    pub upload_bytes: u64,
}

impl ResourceUsage {
    pub fn stored_bytes(&self) -> u64 {
        self.live_bytes + self.snapshot_bytes + self.history_bytes + self.trash_bytes
    }
}

#[derive(Clone, Default, Serialize, Deserialize, JsonSchema)]
pub struct DiskUsage {
    /// Null for an estimate, which knows only the sizes of current data and of the trash.
    #[schemars(with = "Option<String>")]
    pub measured: Option<Timestamp>,
    /// Largest first.
    pub resources: Vec<ResourceUsage>,
    /// Space in packs that no resource needs. It is zero for a tenant.
    pub garbage_bytes: u64,
    /// The other entries of the data directory, by name. It is empty for a tenant.
    pub files: BTreeMap<String, u64>,
    pub total_bytes: u64,
}

impl DiskUsage {
    /// Merges the rows of other tenants into one without names, unless the caller may see them. The total stays the same.
    pub(crate) fn visible_to(mut self, caller: &Caller, tenant: &Tenant) -> Self {
        if Permission::SeeOtherTenants.allows(&caller.identity) {
            return self;
        }
        let mut rows = Rows::default();
        for row in std::mem::take(&mut self.resources) {
            if row.tenant == tenant.as_str() {
                rows.0.insert((row.tenant.clone(), row.resource.clone()), row);
                continue;
            }
            let others = rows.of("*", "tenants/other".to_owned());
            others.size_bytes += row.size_bytes;
            others.live_bytes += row.live_bytes;
            others.snapshot_bytes += row.snapshot_bytes;
            others.history_bytes += row.history_bytes;
            others.trash_bytes += row.trash_bytes;
            others.uploads += row.uploads;
            others.upload_bytes += row.upload_bytes;
        }
        rows.finish(self)
    }
}

/// By tenant and resource.
#[derive(Default)]
struct Rows(BTreeMap<(String, String), ResourceUsage>);

impl Rows {
    fn of(&mut self, tenant: &str, resource: String) -> &mut ResourceUsage {
        let new = |(tenant, resource): &(String, String)| ResourceUsage {
            tenant: tenant.clone(),
            resource: resource.clone(),
            ..Default::default()
        };
        self.0.entry((tenant.to_owned(), resource)).or_insert_with_key(new)
    }

    fn finish(self, mut report: DiskUsage) -> DiskUsage {
        report.resources = self.0.into_values().filter(|row| row.exists || row.stored_bytes() > 0).collect();
        report.resources.sort_by_key(|row| std::cmp::Reverse((row.stored_bytes(), row.size_bytes)));
        report.total_bytes = report
            .resources
            .iter()
            .map(ResourceUsage::stored_bytes)
            .chain(report.files.values().copied())
            .sum::<u64>()
            + report.garbage_bytes;
        report
    }
}

#[derive(Default)]
pub struct Cache {
    /// With the time to renew it.
    last: Mutex<Option<(DiskUsage, Instant)>>,
    measuring: Arc<tokio::sync::Mutex<()>>,
}

/// A scope, followed by those of all other tenants if it is the main one. The `tenants` check reports any that do not run.
pub async fn with_tenants(scope: &Scope) -> Result<Vec<Scope>> {
    let (mut all, rows) = (vec![scope.clone()], scope.view().directory()?.list::<TenantRow>("")?);
    for row in rows.iter().filter(|row| scope.host.context().is_main() && row.number > 0 && !row.deleted) {
        all.extend(scope.clone().in_tenant(Some(&row.name)).await);
    }
    Ok(all)
}

impl Resources {
    async fn sizes(&self) -> Result<(Vec<Scope>, Rows)> {
        let own = Scope::new(&self.host, &Caller::new(Identity::local(self.host.name()), Default::default()));
        let (scopes, mut rows) = (with_tenants(&own).await?, Rows::default());
        for scope in &scopes {
            for kind in scope.kinds().iter().filter(|kind| kind.stage == Stage::Data && kind.part().is_none())
            {
                for item in scope.view().list(kind).await? {
                    let row = rows.of(scope.tenant().as_str(), format!("{}/{}", kind.name, item.name));
                    (row.exists, row.size_bytes) = (true, item.bytes);
                }
            }
        }
        Ok((scopes, rows))
    }

    /// Reads only counters.
    pub(crate) async fn estimate(&self) -> Result<DiskUsage> {
        let (scopes, mut rows) = self.sizes().await?;
        rows.0.values_mut().for_each(|row| row.live_bytes = row.size_bytes);
        for scope in scopes {
            for (_, entry) in crate::trash::visible(&scope)? {
                rows.of(scope.tenant().as_str(), entry.resource()).trash_bytes += entry.bytes;
            }
        }
        Ok(rows.finish(DiskUsage::default()))
    }

    async fn measure(self: Arc<Self>, turn: tokio::sync::OwnedMutexGuard<()>) -> Result<DiskUsage> {
        let ((scopes, rows), started) = (self.sizes().await?, Instant::now());
        stead_runtime::blocking(move || {
            let report = measure::run(&scopes, rows)?;
            *self.usage.last.lock() =
                Some((report.clone(), Instant::now() + MIN_REST.max(started.elapsed() * REST_FACTOR)));
            drop(turn);
            Ok(report)
        })
        .await
    }

    fn is_large(&self) -> Result<bool> {
        let mut objects = 0;
        for names in self.host.context().views.names()?.tenants()? {
            for (bucket, _) in names.buckets()? {
                objects += names.counts(&bucket).map(|counts| counts.objects + counts.versions)?;
            }
        }
        Ok(objects.max(self.host.context().store.stat().blocks) > LARGE)
    }

    /// With `exact`, even a large node measures first.
    pub(crate) async fn disk_usage(self: Arc<Self>, exact: bool) -> Result<DiskUsage> {
        let measuring = self.usage.measuring.clone();
        if exact || !self.is_large()? {
            return self.measure(measuring.lock_owned().await).await;
        }
        let last = self.usage.last.lock().clone();
        if last.as_ref().is_none_or(|(_, renewal)| *renewal <= Instant::now())
            && let Ok(turn) = measuring.try_lock_owned()
        {
            // A request with `exact` shows the error of a measurement that keeps failing.
            let measurement = self.clone().measure(turn);
            self.host.spawn("disk-usage", async move { drop(measurement.await) });
        }
        match last {
            Some((report, _)) => Ok(report),
            None => self.estimate().await,
        }
    }
}
