//! The interface between the identity modules and the others.

use crate::api::{ApiError, wire};
use async_trait::async_trait;
use bytes::Bytes;
use http::Response;
use stead_auth::Caller;
use stead_event::{Tenant, Via};

/// Declares the actions of a module's `Operation`s, so that the policy of a role may name them.
pub struct PolicyActions(pub &'static [&'static str]);

/// The access keys that are not `key.created` events: those of other tenants, and those that users create themselves.
/// Provided as a `Box<dyn AccountKeys>`. Each method requires an administrator of the tenant or of the cluster.
#[async_trait]
pub trait AccountKeys: Send + Sync {
    /// Creates a key in a tenant other than `main`.
    async fn create(
        &self,
        caller: &Caller,
        tenant: &Tenant,
        key: wire::CreateKey,
    ) -> Result<wire::NewKey, ApiError>;

    /// Lists a tenant's keys.
    fn list(&self, caller: &Caller, tenant: &Tenant) -> Result<Vec<wire::Key>, ApiError>;

    /// Revokes a key or a session.
    async fn revoke(&self, caller: &Caller, access_key: &str) -> Result<(), ApiError>;
}

/// The AWS Security Token Service, which clients expect at the S3 endpoint. Provided as a `Box<dyn SecurityTokens>`.
#[async_trait]
pub trait SecurityTokens: Send + Sync {
    /// Handles the URL-encoded parameters of a request.
    async fn call(&self, via: Via, parameters: &[u8]) -> Response<Bytes>;
}
