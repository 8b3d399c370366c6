//! Serves `stead-plan` over the API. The module has no state and no workers.

mod analysis;
mod live;
mod routes;

pub use live::state;

use stead_module::{Manifest, Module};

/// Capacity planning and failure forecasts.
pub struct PlannerModule;

impl Module for PlannerModule {
    fn manifest(&self) -> Manifest {
        Manifest::new("planner", "Capacity planning and failure forecasts").always_on().routes(routes::all())
    }
}
