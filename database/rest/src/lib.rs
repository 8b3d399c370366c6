//! Serves databases over REST, with PostgREST's URL conventions, and over GraphQL.
//!
//! Both protocols parse a request into a [`query::Query`]. The gateway compiles it to SQL against a cached catalog, and
//! the database's primary runs the whole plan in one call and one transaction, provided that the schema is unchanged.
//! The engine's translator gives that SQL its typed meaning.

mod catalog;
mod compile;
mod connection;
mod execute;
mod feed;
mod fuzz;
mod graphql;
mod json;
mod message;
mod query;
mod rest;
mod search;
mod server;

pub use fuzz::fuzz_request;

use std::sync::Arc;
use stead_module::{Failure, Host, Manifest, Module, async_trait};

const NAME: &str = "rest";

type Result<T, E = stead_database::Error> = std::result::Result<T, E>;

/// Serves databases over REST and GraphQL.
pub struct RestModule;

#[async_trait]
impl Module for RestModule {
    fn manifest(&self) -> Manifest {
        Manifest::new(NAME, "Databases over REST and GraphQL")
            .listen("http", 3000)
            .declare(stead_database::procedure::<execute::Plan>())
    }

    async fn start(&self, host: &Host) -> Result<(), Failure> {
        let server = server::Server {
            host: host.clone(),
            databases: host.require()?,
            schemas: Arc::default(),
            streams: Arc::new(tokio::sync::Semaphore::new(feed::MAX_STREAMS)),
        };
        let (listener, options) = (host.listener()?, host.listen_options());
        host.serve(NAME, stead_module::net::serve(listener, server, options, host.runtime()));
        Ok(())
    }
}
