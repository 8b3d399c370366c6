//! The S3 gateway, which translates between the S3 protocol and the object service.
//!
//! A request enters at [`service`], is validated by [`gate`] and [`presigned`], and is authenticated by `s3s`. It then
//! goes to the data plane ([`data`]) or to an operation on documents ([`ops`]).
//!
//! A rejected request stores nothing. Every response has a request id, and the object's CID and log position where they
//! apply. The gateway's only own state is undelivered access logs and cached MD5s. The object service defines the
//! semantics of keys and versions.

mod acl;
mod actions;
mod auth;
mod body;
mod claims;
mod conditions;
mod content_md5;
mod cors;
mod data;
mod dates;
mod details;
mod download;
mod elements;
mod errors;
mod facts;
mod framing;
mod gate;
mod headers;
mod host;
pub mod lifecycle;
mod lock;
pub mod logging;
mod module;
mod normalize;
pub mod notify;
mod ops;
mod owners;
mod payer;
mod post;
mod presigned;
mod redispatch;
mod resource;
mod rfc2047;
mod route;
mod service;
mod settings;
mod short_paths;
mod signed_date;
mod sse;
mod tags;
mod target;
mod tenants;
mod token;
mod website;
mod xml;

pub use module::S3Module;
pub use service::Service;

use std::sync::Arc;
use stead_net::listen::{ListenOptions, Runtime};
use stead_net::{Gateway, Listener, listen};
use stead_objects::WriteContext;

/// The default region.
pub(crate) const REGION: &str = "us-east-1";

/// Settings of the gateway.
#[derive(Clone, Debug)]
pub struct S3Options {
    /// The region that buckets report. Signatures may name any region.
    pub region: String,
    /// The domains of virtual-hosted buckets, such as `s3.localhost` for `photos.s3.localhost`.
    pub domains: Vec<String>,
    /// The webhooks that buckets may notify.
    pub webhooks: notify::Webhooks,
    /// The length of a day in lifecycle rules.
    pub lifecycle_day: lifecycle::Day,
    /// The buffer of server access logs.
    pub access_logs: logging::AccessLogs,
}

impl Default for S3Options {
    fn default() -> Self {
        Self {
            region: REGION.into(),
            domains: vec!["s3.localhost".into(), "localhost".into()],
            webhooks: notify::Webhooks::default(),
            lifecycle_day: lifecycle::Day::default(),
            access_logs: logging::AccessLogs::default(),
        }
    }
}

/// The S3 protocol over a context, for [`listen::serve`].
pub fn service(context: WriteContext, options: S3Options) -> Service {
    Service::new(context, options)
}

/// The gateway with its listener's limits, for the binary's composition.
pub struct S3 {
    service: Service,
    limits: ListenOptions,
    runtime: Runtime,
}

impl S3 {
    /// Creates the gateway.
    pub fn new(context: WriteContext, options: S3Options, limits: ListenOptions) -> Self {
        let runtime = Runtime {
            clock: context.clock.clone(),
            tasks: context.tasks.clone(),
            metrics: context.metrics.clone(),
        };
        Self { service: service(context, options), limits, runtime }
    }
}

#[async_trait::async_trait]
impl Gateway for S3 {
    fn name(&self) -> &'static str {
        service::NAME
    }

    fn describe(&self) -> &'static str {
        "Amazon S3's REST API, path and virtual-host style, signed with Signature Version 4 (presigned URLs also with 2)"
    }

    async fn serve(self: Arc<Self>, listener: Listener) {
        listen::serve(listener, self.service.clone(), self.limits.clone(), self.runtime.clone()).await;
    }
}
