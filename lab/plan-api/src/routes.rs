//! The routes under `/api/v1/plan`. They change nothing, but cost CPU time and reveal the cluster layout.

use crate::analysis;
use stead_auth::Caller;
use stead_module::api::queries::visible_buckets;
use stead_module::api::{Access, ApiContext, ApiError, Endpoint, Json, JsonBody, get, post, wire};
use stead_plan::live::Live;
use stead_runtime::blocking;

pub(super) fn all() -> Vec<Endpoint> {
    let routes = [
        get("/api/v1/plan/cluster", "plan", "The running cluster as an inventory", cluster)
            .json::<wire::PlanInventory>(),
        post("/api/v1/plan/check", "plan", "An inventory's power, cost, capacity and fault tolerance", check)
            .takes::<wire::PlanCheck>()
            .json::<wire::PlanChecked>(),
        post("/api/v1/plan/what-if", "plan", "Forecasts the effect of failures", what_if)
            .takes::<wire::PlanWhatIf>()
            .json::<wire::PlanForecast>(),
        post("/api/v1/plan/draw", "plan", "Draws racks, power or network as SVG", draw)
            .takes::<wire::PlanDraw>()
            .json::<wire::PlanPicture>(),
    ];
    routes.map(|route| route.access(Access::Monitor).allow_stale().label("Plan")).into()
}

async fn state(context: &ApiContext, caller: &Caller) -> Result<Live, ApiError> {
    let buckets = visible_buckets(context.read(), &caller.identity, usize::MAX)?;
    Ok(crate::state(&context.node().cluster().await?, &buckets))
}

async fn state_if(live: bool, context: &ApiContext, caller: &Caller) -> Result<Option<Live>, ApiError> {
    match live {
        true => state(context, caller).await.map(Some),
        false => Ok(None),
    }
}

async fn cluster(context: ApiContext, caller: Caller) -> Result<Json<wire::PlanInventory>, ApiError> {
    analysis::cluster(&state(&context, &caller).await?).map(Json)
}

async fn check(
    context: ApiContext,
    caller: Caller,
    JsonBody(request): JsonBody<wire::PlanCheck>,
) -> Result<Json<wire::PlanChecked>, ApiError> {
    let live = state_if(request.live, &context, &caller).await?;
    blocking(move || analysis::check(&request.inventory, live)).await.map(Json)
}

async fn what_if(
    context: ApiContext,
    caller: Caller,
    JsonBody(request): JsonBody<wire::PlanWhatIf>,
) -> Result<Json<wire::PlanForecast>, ApiError> {
    let live = state_if(request.live, &context, &caller).await?;
    blocking(move || analysis::what_if(&request, live)).await.map(Json)
}

async fn draw(
    context: ApiContext,
    caller: Caller,
    JsonBody(request): JsonBody<wire::PlanDraw>,
) -> Result<Json<wire::PlanPicture>, ApiError> {
    let live = state_if(request.live, &context, &caller).await?;
    blocking(move || analysis::draw(&request, live)).await.map(Json)
}
