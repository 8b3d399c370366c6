//! HTTP API routes.
//!
//! An [`Endpoint`] combines an axum handler with its access rule, metrics label and OpenAPI description. Besides axum's
//! extractors, a handler can take a `Caller`, an [`ApiContext`], a [`Service`] and, last, a [`JsonBody`].
//!
//! ```
//! use stead_module::Manifest;
//! use stead_module::api::{Access, Json, Service, get};
//!
//! struct Queue(Vec<String>);
//!
//! async fn length(Service(queue): Service<Queue>) -> Json<usize> {
//!     Json(queue.0.len())
//! }
//!
//! let route = get("/api/v1/queue/length", "queue", "The number of jobs", length)
//!     .access(Access::Monitor)
//!     .json::<usize>();
//! let manifest = Manifest::new("queue", "A job queue").routes([route]);
//! ```

mod authorizer;
pub mod body;
mod context;
mod endpoint;
mod error;
mod extract;
mod in_process;
mod openapi;
pub mod paging;
pub mod queries;
mod redaction;
pub(crate) mod roles;
pub mod steps;
mod table;

pub use authorizer::{Authorizer, ReadCheck, conditions, query_value};
pub use axum::body::Body;
pub use axum::extract::{Path, Query, State};
pub use axum::response::{IntoResponse, Response};
pub use axum::{Extension, Json};
pub use context::{ApiContext, NodeInfo};
pub use endpoint::{Access, Endpoint, delete, get, post, put};
pub use error::ApiError;
pub use extract::{JsonBody, Service, TokenExpiry};
pub use http::{HeaderMap, StatusCode};
pub use in_process::InProcessApi;
pub use paging::Paging;
pub use stead_client::wire;
pub use steps::Progress;
pub use table::RouteTable;

impl crate::Manifest {
    /// Declares API routes. They also exist while the module is disabled and on a stopped data directory;
    /// there, handlers that take a [`Service`] return an error.
    #[must_use]
    pub fn routes(self, routes: impl IntoIterator<Item = Endpoint>) -> Self {
        routes.into_iter().fold(self, Self::declare)
    }

    /// Declares the page of one of the module's own error codes, for `stead explain` and as the default next step.
    #[must_use]
    pub fn error_page(self, page: crate::codes::Page) -> Self {
        crate::codes::register(page);
        self.declare(page)
    }
}
