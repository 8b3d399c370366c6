//! Explains whether a user may perform an action.

use crate::errors::not_found;
use crate::{Accounts, Credential, Directory, Result};
use serde::{Deserialize, Serialize};
use serde_json::Value;
use std::collections::BTreeSet;
use std::sync::Arc;
use stead_event::Tenant;
use stead_module::accounts::PolicyActions;
use stead_module::api::{ApiError, Endpoint};
use stead_module::auth::access::{AccessRequest, Action, Operation, ResourceType};
use stead_module::auth::{Caller, Identity};
use stead_module::auth::{Permission, has_roles, role_decision};
use stead_module::{Host, codes, owners};
use stead_objects::file_protocols::{Changes, Effect};
use stead_objects::{ObjectError, Objects};

/// The actions of this module and of the node's own routes.
pub const ACTIONS: &[&str] = &[
    "audit:Read",
    "secrets:Read",
    "secrets:Write",
    "node:Read",
    "node:Write",
    "cluster:Read",
    "cluster:Write",
    "upkeep:Read",
    "upkeep:Write",
    "log:Read",
    "log:Write",
];

/// The services that tenants other than `main` have, besides S3.
const TENANT_SERVICES: [&str; 10] = [
    "audit",
    "databases",
    "directory",
    "files",
    "quotas",
    "schedules",
    "schemas",
    "secrets",
    "snapshots",
    "streams",
];

/// The actions that a key without roles gets from its scope.
const SCOPED_ACTIONS: [&str; 6] =
    ["functions:Invoke", "images:Read", "images:Write", "schemas:Read", "streams:Read", "streams:Write"];

/// A decision and its reason.
#[derive(Serialize, Deserialize, schemars::JsonSchema)]
#[schemars(rename = "AccessDecision")]
pub struct Decision {
    /// Whether the action is allowed.
    pub allowed: bool,
    /// The rule that decides it.
    pub reason: String,
}

type Decide = dyn Fn(&Arc<Identity>, &str, &str) -> Option<String> + Send + Sync;

/// A module that allows an action without a role provides this service, so that explanations agree with it.
pub struct ModuleGrant {
    decide: Box<Decide>,
}

impl ModuleGrant {
    /// `decide` takes an identity, an action and a resource. It returns the reason if the module allows them.
    pub fn new(
        decide: impl Fn(&Arc<Identity>, &str, &str) -> Option<String> + Send + Sync + 'static,
    ) -> Self {
        Self { decide: Box::new(decide) }
    }
}

impl Accounts {
    /// The actions that a role can name, besides those of S3.
    pub fn known_actions(&self) -> Vec<String> {
        let registry = self.host.registry();
        let declared = registry
            .declared::<PolicyActions>()
            .flat_map(|(_, actions)| actions.0)
            .map(|action| (*action).to_owned());
        let of_routes = registry.declared::<Endpoint>().filter_map(|(_, route)| route.action());
        BTreeSet::from_iter(declared.chain(of_routes)).into_iter().collect()
    }

    pub(crate) fn unknown_action(&self, action: &str) -> ApiError {
        ApiError::invalid(format!("unknown action {action:?}")).next(format!(
            "use an action of S3, such as s3:GetObject, or one of: {}",
            self.known_actions().join(", ")
        ))
    }

    /// Refuses a policy whose resources name an unknown service, because a Deny would then have no effect.
    pub(crate) fn check_services(policy: &str, actions: &[String]) -> Result<()> {
        fn list(value: &Value) -> &[Value] {
            value.as_array().map_or(std::slice::from_ref(value), Vec::as_slice)
        }
        let policy = policy.parse::<Value>().unwrap_or_default();
        let known = BTreeSet::from_iter(actions.iter().filter_map(|action| action.split(':').next()));
        let unknown = list(&policy["Statement"])
            .iter()
            .flat_map(|statement| [&statement["Resource"], &statement["NotResource"]])
            .flat_map(list)
            .filter_map(|resource| resource.as_str()?.strip_prefix("arn:stead:")?.split(':').next())
            .find(|service| !service.contains(['*', '?', '$']) && !known.contains(service));
        unknown.map_or(Ok(()), |service| {
            let advice = format!("use arn:aws:s3:::BUCKET, or one of: {}", Vec::from_iter(known).join(", "));
            Err(ApiError::invalid(format!("unknown service {service:?} in a resource")).next(advice))
        })
    }

    /// Decides for a user name or an access key id, as if the request had no source address or other conditions.
    pub async fn explain(
        &self,
        caller: &Caller,
        tenant: Option<&Tenant>,
        user: &str,
        action: &str,
        resource: &str,
    ) -> Result<Decision> {
        let tenant = self.manage(caller, tenant)?;
        let (host, rows) = (self.host.for_tenant(&tenant).await?, self.rows()?);
        let account = rows.account_named(&tenant, user)?.filter(|account| !account.keys_only);
        let who = match &account {
            Some(account) if account.disabled => {
                return Ok(Decision { allowed: false, reason: "the account is disabled".into() });
            }
            Some(account) => Arc::new(self.context().credentials().of_account(&rows, account, None)?),
            None => self.key_of(&rows, &tenant, user)?,
        };
        let name = resource.rsplit(":::").next().unwrap_or_default().trim_start_matches("s3://");
        let real_key;
        let (allowed, reason, role) = match Action::ALL
            .iter()
            .find(|known| known.name().eq_ignore_ascii_case(action))
        {
            Some(action) => {
                let (bucket, key) =
                    name.split_once('/').map_or((name, None), |(bucket, key)| (bucket, Some(key)));
                if key.is_none() && action.resource_type() == ResourceType::Object {
                    return Err(ApiError::invalid(format!("{} applies to objects", action.name()))
                        .next("give the resource as BUCKET/KEY"));
                }

                real_key = key.map(|key| who.real_key(bucket, key));
                let key = real_key.as_deref();
                let by_rights = {
                    let request = AccessRequest { key, ..AccessRequest::bucket(&who, *action, bucket) };
                    host.context().access().explain(&request)?
                };
                if by_rights.0
                    && let Some(key) = key
                    && let Some(reason) = explain_conflict(&host, &who, *action, bucket, key).await?
                {
                    return Ok(Decision { allowed: false, reason });
                }
                by_rights
            }
            None => {
                let known = self.known_actions().into_iter().find(|known| known.eq_ignore_ascii_case(action));
                let action = known.ok_or_else(|| self.unknown_action(action))?;
                let (by_role, grants) =
                    (explain_module(&host, &who, &action, name), host.registry().services::<ModuleGrant>());
                match grants.iter().find_map(|grant| (grant.decide)(&who, &action, name)) {
                    Some(reason) if !by_role.0 => (true, reason, None),
                    _ if by_role.0 => match owners::authorize(host.registry(), &who, &action, name) {
                        Err(failure) if failure.is(codes::ACCESS_DENIED) => (false, failure.message, None),
                        result => result.map(|()| by_role)?,
                    },
                    _ => by_role,
                }
            }
        };
        let grants = account.map(|account| rows.grants(&account)).transpose()?.unwrap_or_default();
        let source = grants
            .into_iter()
            .find(|(name, _)| Some(&**name) == role)
            .map(|(_, source)| format!(" (granted {source})"));
        let mut reason = reason + &source.unwrap_or_default();
        if who.scope.has_grants() {
            reason = format!("{reason} (the key reaches {})", who.scope.stored().buckets.join(", "));
        }
        Ok(Decision { allowed, reason })
    }

    /// The access key of this id, or the only one of a user who has no account.
    fn key_of(&self, rows: &Directory, tenant: &Tenant, user: &str) -> Result<Arc<Identity>> {
        let mut ids: Vec<_> = self
            .context()
            .views
            .keys()?
            .keys()?
            .into_iter()
            .filter(|key| key.name == user)
            .map(|key| key.access_key)
            .collect();
        if let Some(holder) = rows.account_named(tenant, user)? {
            ids.extend(self.credentials(rows, &holder)?.into_iter().map(|Credential { id, .. }| id));
        }
        let credentials = self.context().credentials().limited_to(tenant.clone());
        let mut keys: Vec<_> =
            ids.iter().map(String::as_str).chain([user]).filter_map(|id| credentials.find(id).ok()).collect();
        keys.dedup_by(|a, b| a.scope == b.scope);
        match &keys[..] {
            [key] => Ok(key.clone()),
            [] => Err(not_found("user or access key", user)),
            _ => Err(ApiError::invalid(format!("the keys of {user} have different scopes"))
                .next("give an id from `stead key list` instead")),
        }
    }
}

/// The open file, lock or name that would refuse an authorized change through S3.
async fn explain_conflict(
    host: &Host,
    who: &Identity,
    action: Action,
    bucket: &str,
    key: &str,
) -> Result<Option<String>> {
    let effect = match action {
        Action::PutObject => Effect::Replace,
        Action::DeleteObject => Effect::Delete(None),
        _ => return Ok(None),
    };

    let objects = Objects::new(host.context().clone());
    match objects.check_conflicts(&Changes::one(who, "s3", bucket, key, effect)).await {
        Ok(()) => Ok(None),
        Err(error @ (ObjectError::InUse { .. } | ObjectError::NameConflict { .. })) => {
            Ok(Some(error.to_string()))
        }
        Err(error) => Err(error.into()),
    }
}

fn explain_module<'a>(
    host: &Host,
    who: &'a Arc<Identity>,
    action: &str,
    name: &str,
) -> (bool, String, Option<&'a str>) {
    let (service, reads) = (action.split(':').next().unwrap_or_default(), action.ends_with(":Read"));
    let operation = if reads { Operation::read(action, name) } else { Operation::write(action, name) };
    let (allowed, reason) = match has_roles(who).then(|| role_decision(who, action, name)) {
        _ if !who.is_in_main_tenant() && !TENANT_SERVICES.contains(&service) => {
            (false, "only the main tenant has this service")
        }
        Some(Some(ruling)) if !ruling.allows || operation.check(who).is_ok() => {
            return (ruling.allows, ruling.to_string(), Some(ruling.role));
        }
        None if who.is_restricted()
            && SCOPED_ACTIONS.contains(&action)
            && host
                .context()
                .authorize_granted(&Caller::new(who.clone(), Default::default()), operation)
                .is_ok() =>
        {
            (true, "the key's scope allows it")
        }
        Some(None) => (false, "no role allows it"),
        _ if operation.check(who).is_err() => (false, "it is outside the key's scope"),
        _ if Permission::AdministerTenant.allows(who) => (true, "the user is an administrator"),
        _ if service == "databases" => (
            true,
            "the key's scope allows it, provided that the database is its user's or named in its scope",
        ),
        _ if service == "locks" => (true, "the key's scope allows it"),
        _ => (false, "the key has no roles, and is not an administrator's"),
    };
    (allowed, reason.to_owned(), None)
}
