//! The gateway's own routes. The node and its modules declare the others.

mod access;
mod data;
mod guards;
mod log;
mod node;

use crate::gateway::Shared;
use std::sync::Arc;
use stead_module::api::{Access, Endpoint};

/// A route whose handler can take `State<Arc<Shared>>`.
pub(crate) type Route = Endpoint<Arc<Shared>>;

pub(crate) fn all() -> impl Iterator<Item = Route> {
    [
        node::public(),
        node::overview(),
        node::settings(),
        data::buckets(),
        data::objects(),
        data::archives(),
        data::uploads(),
        log::log(),
        log::history(),
        crate::backup::routes(),
    ]
    .into_iter()
    .flatten()
    // These handlers see only the caller's tenant.
    .map(|route| if route.access_rule() == Access::Authenticated { route.for_tenants() } else { route })
    .chain(access::keys().into_iter().map(Route::for_tenants))
}
