//! Subscriptions as resources. A new one starts at the end of the log.

use super::api::check_definition;
use super::webhook::{DEFAULT_ATTEMPTS, SECRET_PREFIX};
use super::{MAX_SUBSCRIPTIONS, subject};
use crate::Streams;
use crate::state::{self, SUBSCRIPTIONS, Subscribed, Unsubscribed, Webhook};
use base64::prelude::{BASE64_STANDARD, Engine};
use serde::{Deserialize, Serialize};
use stead_module::api::ApiError;
use stead_module::auth::Permission;
use stead_module::resources::{Change, Item, Plan, Resource, Result, Scope, Value, View, normalize};

#[derive(Serialize, Deserialize)]
#[serde(deny_unknown_fields)]
struct Definition {
    source: String,
    #[serde(default)]
    types: Vec<String>,
    webhook: Option<String>,
    signing_secret: Option<String>,
    attempts: Option<u32>,
}

fn prepare(scope: &Scope, change: &Change) -> Result<state::Definition> {
    let (streams, Definition { source, types, webhook, signing_secret, attempts }) =
        (scope.host.require::<Streams>()?, change.wanted()?);
    check_definition(&change.name, &types)?;
    let old = streams.tables()?.get(&SUBSCRIPTIONS, &change.name)?.map(|own| own.definition);
    if old.is_none() && streams.subscriptions()?.len() >= MAX_SUBSCRIPTIONS {
        return Err(ApiError::invalid(format!("limit exceeded: at most {MAX_SUBSCRIPTIONS} subscriptions")));
    }
    let is_valid = |secret: &str| {
        secret
            .strip_prefix(SECRET_PREFIX)
            .and_then(|key| BASE64_STANDARD.decode(key).ok())
            .is_some_and(|key| key.len() >= 24)
    };
    let context = scope.host.context();
    let webhook = match (webhook, signing_secret) {
        (None, None) if attempts.is_none() => None,
        (Some(url), Some(secret)) if is_valid(&secret) => Some(Webhook {
            sealed_secret: context.secrets.seal(&change.name, &secret, &context.rng),
            // The cluster's administrator may be applying a URL that a tenant chose.
            allow_private: context.is_main(),
            ..streams.webhook(&scope.caller, &change.name, &url, attempts, None)?.0
        }),
        _ => {
            return Err(ApiError::invalid(
                "a `webhook` needs a `signing_secret`: whsec_ and at least 24 bytes in base64",
            ));
        }
    };
    let owner = old.map_or_else(|| scope.caller.identity.principal.0.clone(), |old| old.owner);
    Ok(state::Definition { source, types, webhook, owner })
}

pub struct Subscriptions;

#[stead_module::async_trait]
impl Resource for Subscriptions {
    /// A webhook with the rights of a user's key has no definition: applying one would give it the administrator's.
    fn list(&self, view: &View) -> Result<Vec<Item>> {
        let credentials = view.context.credentials();
        let is_limited = |key: &String| {
            !credentials
                .find(&credentials.successor(key))
                .is_ok_and(|who| Permission::AdministerTenant.allows(&who))
        };
        let items = view.rows(&SUBSCRIPTIONS)?.into_iter().map(|(name, own)| {
            let state::Definition { source, types, webhook, .. } = own.definition;
            if webhook.iter().flat_map(|own| &own.access_key).any(is_limited) {
                return Ok(Item::named(name));
            }
            let attempts = webhook
                .as_ref()
                .filter(|own| own.explicit_attempts || own.attempts != DEFAULT_ATTEMPTS)
                .map(|own| own.attempts);
            let signing_secret =
                webhook.as_ref().map(|own| view.unseal(&name, &own.sealed_secret)).transpose()?;
            let webhook = webhook.map(|own| view.unseal(&name, &own.sealed_url)).transpose()?;
            Ok(Item::defined(name, Definition { source, types, webhook, signing_secret, attempts }))
        });
        items.collect()
    }

    fn normalize(&self, definition: Value) -> Result<Value> {
        normalize::<Definition>(definition)
    }

    async fn check(&self, scope: &Scope, change: &Change, plan: &Plan) -> Result {
        let definition = prepare(scope, change)?;
        match definition.source.strip_prefix("bucket/") {
            Some(_)
                if !definition
                    .types
                    .iter()
                    .all(|own| ["object.put", "object.deleted"].contains(&own.as_str())) =>
            {
                return Err(ApiError::invalid(
                    "the event types of a bucket are object.put and object.deleted",
                ));
            }
            Some(path) => drop(plan.require("bucket", path.split('/').next().unwrap_or_default())?),
            None => stead_types::check_stream_name(&definition.source, true)?,
        }
        change.require_unchanged(&["source"])
    }

    async fn apply(&self, scope: &Scope, change: &Change) -> Result {
        let (definition, from) =
            (prepare(scope, change)?, scope.host.context().views.position(scope.tenant()));
        scope.append(&subject(&change.name), &Subscribed { definition, from }).await
    }

    /// Only offboarding calls this: the kind is not reversible, so `apply --prune` does not.
    async fn delete(&self, scope: &Scope, name: &str) -> Result {
        scope.append(&subject(name), &Unsubscribed {}).await
    }
}
