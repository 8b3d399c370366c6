//! What a person wants to see first, and the figures over time.

use crate::gateway::Shared;
use crate::series::FIGURES;
use crate::{ApiError, wire};
use axum::extract::{Query, State};
use axum::response::{IntoResponse, Response};
use axum::{Extension, Json};
use schemars::JsonSchema;
use serde::Deserialize;
use std::sync::Arc;
use stead_auth::Caller;
use stead_module::api::queries::visible_buckets;

/// Buckets in an overview at most.
const BUCKETS: usize = 1000;

/// `GET /api/v1/overview`
pub(crate) async fn overview(
    State(shared): State<Arc<Shared>>,
    Extension(caller): Extension<Caller>,
) -> Result<Response, ApiError> {
    let context = shared.context();
    let (warnings, power) = if caller.identity.may_monitor() {
        (shared.node().warnings().await, shared.node().power())
    } else {
        (Vec::new(), None)
    };
    let (free, total) = context.store.space();

    let mut buckets = visible_buckets(context, &caller.identity, BUCKETS + 1)?;
    let headers = [(wire::TRUNCATED_HEADER, (buckets.len() > BUCKETS).to_string())];
    buckets.truncate(BUCKETS);

    let overview = wire::Overview {
        node: shared.node().facts(),
        space: wire::Space { total, free, used: context.store.stat().disk_bytes },
        buckets,
        position: context.views.position(shared.tenant()),
        health: caller.identity.may_monitor().then(|| wire::Health::of(&warnings)),
        warnings,
        power,
        rates: shared.figures.rates(context),
    };
    Ok((headers, Json(overview)).into_response())
}

#[derive(Deserialize, JsonSchema)]
pub(crate) struct Asked {
    /// Comma-separated series names. Defaults to all.
    names: Option<String>,
    /// Only points after this Unix time. A negative value selects the last N seconds.
    since: Option<i64>,
}

/// Behind which second points are wanted, at `now_s`.
fn behind(since: Option<i64>, now_s: i64) -> i64 {
    match since {
        None => i64::MIN,
        Some(back) if back < 0 => now_s.saturating_add(back),
        Some(since) => since,
    }
}

/// `GET /api/v1/series?names=&since=`
pub(crate) async fn series(
    State(shared): State<Arc<Shared>>,
    Query(asked): Query<Asked>,
) -> Result<Json<wire::SeriesSet>, ApiError> {
    let known = || FIGURES.iter().map(|figure| figure.name).collect::<Vec<_>>();
    let names: Vec<String> = match &asked.names {
        Some(names) => names.split(',').map(|name| name.trim().to_owned()).collect(),
        None => known().into_iter().map(str::to_owned).collect(),
    };
    if let Some(unknown) = names.iter().find(|name| !known().contains(&name.as_str())) {
        return Err(ApiError::invalid(format!("unknown series {unknown:?}"))
            .next(format!("choose from: {}", known().join(", "))));
    }
    let now_s = shared.context().now().as_micros() / 1_000_000;
    Ok(Json(shared.figures.series(&names, behind(asked.since, now_s))))
}

#[cfg(test)]
mod tests {
    use super::behind;

    #[test]
    fn points_are_wanted_since_a_moment_or_since_so_long() {
        assert_eq!(behind(None, 5_000), i64::MIN);
        assert_eq!(behind(Some(4_000), 5_000), 4_000);
        assert_eq!(behind(Some(-3_600), 5_000), 1_400);
        assert_eq!(behind(Some(i64::MIN), 0), i64::MIN);
    }
}
