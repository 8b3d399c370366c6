//! The routes and the definition of a bucket's history limits.

use crate::Resources;
use stead_module::api::queries::TenantQuery;
use stead_module::api::{ApiError, Endpoint, Json, JsonBody, Path, Query, Service, StatusCode, get, put};
use stead_module::auth::Caller;
use stead_module::bucket_history::{Limits, OVERVIEW_PATH, Overview, Policy, Status, require_support};
use stead_module::resources::{
    Change, Item, Plan, Resource, Restore, Result, Scope, Value, View, decode, normalize,
};
use stead_module::retention::periods;
use stead_objects::ReadContext;

pub fn routes() -> [Endpoint; 2] {
    [
        get(OVERVIEW_PATH, "resources", "Lists the history limits of buckets", list)
            .reserved()
            .query::<TenantQuery>()
            .json::<Overview>(),
        put("/api/v1/buckets/{bucket}/history", "resources", "Replaces a bucket's history limits", replace)
            .reserved()
            .takes::<Limits>()
            .status(204),
    ]
}

async fn list(
    Service(this): Service<Resources>,
    caller: Caller,
    Query(query): Query<TenantQuery>,
) -> Result<Json<Overview>> {
    let scope = Scope::new(&this.host, &caller).in_tenant(query.tenant.as_ref()).await?;
    overview(scope.host.context()).map(Json)
}

async fn replace(
    Service(this): Service<Resources>,
    caller: Caller,
    Path(bucket): Path<String>,
    JsonBody(limits): JsonBody<Limits>,
) -> Result<StatusCode> {
    let scope = Scope::new(&this.host, &caller);
    validate(&scope, &bucket, limits, None)?;
    set(&scope, &bucket, limits).await?;
    Ok(StatusCode::NO_CONTENT)
}

fn overview(context: &ReadContext) -> Result<Overview> {
    let names = context.views.names()?;
    let mut overview = Overview::new();
    for (bucket, _) in names.buckets()? {
        let Policy { limits, exempt, holds, .. } = Policy::read(&names, &bucket)?;
        if limits != Limits::default() {
            overview
                .insert(bucket, Status { limits, from_quota: exempt > 0, period_from: holds.until(context) });
        }
    }
    Ok(overview)
}

/// `planned_days` is the global period that the same file of definitions sets.
fn validate(scope: &Scope, bucket: &str, limits: Limits, planned_days: Option<u64>) -> Result {
    if limits == Limits::default() {
        return Ok(());
    }
    let old = Policy::read(&scope.host.context().views.names()?, bucket)?.limits;
    let days = planned_days.unwrap_or(periods(&scope.host)?.history.configured_secs / 86_400);
    if let Some(period) = limits.period
        && limits.period != old.period
        && period.0 > days.saturating_mul(86_400)
    {
        let message = format!("a history of {period} is longer than gc.retention_days, which is {days}");
        return Err(ApiError::invalid(message)
            .next("raise gc.retention_days, or keep older states with `stead snapshot schedule`"));
    }
    require_support(&scope.host)
}

async fn set(scope: &Scope, bucket: &str, limits: Limits) -> Result {
    let context = scope.host.context();
    let mut policy = Policy::read(&context.views.names()?, bucket)?;
    if limits.shortens(&policy.limits) {
        policy.holds.add(policy.limits.period, &periods(&scope.host)?, context);
    }
    if limits.size != policy.limits.size {
        policy.exempt = 0;
        // Without a chosen size the budgets of folders apply again, and must spare what that size has kept.
        if policy.folders_from > 0 {
            policy.folders_from = context.views.position(&context.tenant);
        }
    }
    policy.limits = limits;
    policy.save(context, bucket, scope.caller.clone()).await
}

pub struct History;

#[stead_module::async_trait]
impl Resource for History {
    fn list(&self, view: &View) -> Result<Vec<Item>> {
        let buckets = overview(&view.context)?.into_iter();
        Ok(buckets.map(|(name, status)| Item::defined(name, status.limits)).collect())
    }

    fn normalize(&self, definition: Value) -> Result<Value> {
        if decode::<Limits>(&definition)? == Limits::default() {
            return Ok(Value::Null);
        }
        normalize::<Limits>(definition)
    }

    async fn check(&self, scope: &Scope, change: &Change, plan: &Plan) -> Result {
        let settings = plan.find("settings", "gc")?.unwrap_or_default();
        validate(scope, &change.name, change.wanted()?, settings["retention_days"].as_u64())
    }

    async fn apply(&self, scope: &Scope, change: &Change) -> Result {
        set(scope, &change.name, change.wanted()?).await
    }

    async fn delete(&self, scope: &Scope, name: &str) -> Result {
        set(scope, name, Limits::default()).await
    }

    /// The bucket is created with its documents, so this only reports a missing one.
    async fn restore(&self, scope: &Scope, backup: &Restore, item: &Item, name: &str) -> Result {
        if !overview(scope.host.context())?.contains_key(name) {
            backup.note(format!("the history limits of bucket/{} were not restored", item.name));
        }
        Ok(())
    }
}
