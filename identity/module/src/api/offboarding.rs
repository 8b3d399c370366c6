//! Offboarding of users.

use super::{Directory, TAG};
use crate::offboarding::{Offboarder, Report, Request};
use stead_accounts::Result;
use stead_module::api::queries::TenantQuery;
use stead_module::api::{Endpoint, Json, JsonBody, Path, Query, Service, get, post};
use stead_module::auth::Caller;

pub fn routes() -> [Endpoint; 2] {
    const PATH: &str = "/api/v1/users/{user}/offboarding";
    [
        get(PATH, TAG, "Lists all that a user has set up", list),
        post(PATH, TAG, "Disables a user, and ends the access that it has set up", offboard)
            .takes::<Request>(),
    ]
    .map(|route| route.query::<TenantQuery>().json::<Report>().for_tenants())
}

async fn list(
    accounts: Directory,
    caller: Caller,
    name: Path<String>,
    query: Query<TenantQuery>,
) -> Result<Json<Report>> {
    let request = Request { dry_run: true, ..Request::default() };
    offboard(accounts, caller, name, query, JsonBody(request)).await
}

async fn offboard(
    Service(accounts): Directory,
    caller: Caller,
    Path(name): Path<String>,
    Query(query): Query<TenantQuery>,
    JsonBody(request): JsonBody<Request>,
) -> Result<Json<Report>> {
    let offboarder = Offboarder::new(accounts, caller, query.tenant.as_ref(), &name).await?;
    offboarder.run(&request).await.map(Json)
}
