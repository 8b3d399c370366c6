//! Ends one item through the module that owns it.

use super::Offboarder;
use http::{Method, Request, header};
use serde_json::Value;
use stead_accounts::{Account, Credential, Result, UserChange};
use stead_client::Url;
use stead_module::api::{ApiError, Body, HeaderMap, InProcessApi, body, wire};
use stead_module::net::Peer;
use stead_module::offboarding::Arrangement;
use stead_objects::Objects;

/// The name of the bucket document that holds the notifications.
pub const NOTIFICATION: &str = "notification";

pub enum Ending {
    Disable,
    /// Revokes an access key.
    Key(String),
    Invitation(Box<Account>),
    /// Removes one target from a bucket's notifications.
    Notification {
        bucket: String,
        id: String,
    },
    /// Deletes a resource of this kind and name.
    Resource(&'static str, String),
    /// Calls a route of the main tenant with the administrator's own rights.
    Route {
        method: Method,
        url: Url,
        body: Value,
    },
    /// Calls the part at this index of `Host::offboarding`.
    Module(usize, Arrangement),
}

impl Ending {
    pub fn delete(url: Url) -> Self {
        Self::Route { method: Method::DELETE, url, body: Value::Null }
    }
}

impl Offboarder {
    pub(super) async fn end(&self, ending: &Ending) -> Result<()> {
        let Self { accounts, caller, scope, account } = self;
        match ending {
            Ending::Disable => {
                let change = UserChange { disabled: Some(true), ..UserChange::default() };
                let changed = accounts.change_user(caller, Some(&account.tenant), &account.name, &change);
                changed.await.map(drop)
            }
            Ending::Key(id) => {
                let is_credential = accounts.rows()?.get::<Credential>(id)?.is_some();
                match is_credential {
                    true => accounts.revoke(caller, id).await,
                    false => {
                        Ok(Objects::new(accounts.context().clone()).revoke_key(id, caller.clone()).await?)
                    }
                }
            }
            Ending::Invitation(invited) => accounts.cancel_invitation(caller, invited).await,
            Ending::Notification { bucket, id } => self.remove_notification(bucket, id).await,
            Ending::Resource(kind, name) => {
                let kind = scope.kind(kind)?;
                kind.resource.delete(&scope.of(&kind), name).await
            }
            Ending::Route { method, url, body } => self.call(method, url, body).await,
            Ending::Module(index, item) => match scope.host.offboarding().get(*index) {
                Some((host, part)) => part.end(host, &scope.caller, account, item).await,
                None => Err(ApiError::internal("the module no longer takes part in offboarding")),
            },
        }
    }

    async fn remove_notification(&self, bucket: &str, id: &str) -> Result<()> {
        let context = self.scope.host.context();
        let stored = context.views.names()?.config(bucket, NOTIFICATION)?;
        let mut document: Value = serde_json::from_str(&stored.unwrap_or_default()).unwrap_or_default();
        let Some(targets) = document.get_mut("targets").and_then(Value::as_array_mut) else {
            return Ok(());
        };
        targets.retain(|target| target["id"] != id);
        let rest = (!targets.is_empty()).then(|| document.to_string());
        let objects = Objects::new(context.clone());
        Ok(objects.configure_bucket(bucket, NOTIFICATION, rest, self.scope.caller.clone()).await?)
    }

    async fn call(&self, method: &Method, url: &Url, json: &Value) -> Result<()> {
        let api = self.accounts.host().require::<Box<dyn InProcessApi>>()?;
        let request = Request::builder()
            .method(method)
            .uri(url.to_string())
            .header(header::CONTENT_TYPE, "application/json")
            .body(if json.is_null() { Body::empty() } else { Body::from(json.to_string()) })
            .map_err(|error| ApiError::internal(error.to_string()))?;
        let remote = self.caller.via.remote.as_ref().and_then(|remote| remote.parse().ok());
        let response = api.call(self.caller.identity.clone(), Peer { remote }, request).await;
        let status = response.status();
        if status.is_success() {
            return Ok(());
        }
        let problem: wire::Problem = body::json(&HeaderMap::new(), response.into_body()).await?;
        Err(ApiError { status, body: Box::new(problem) })
    }
}
