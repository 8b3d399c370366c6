//! Binds the grants of keys to kinds of resources, narrows keys, and reports those that reach several kinds.
//!
//! A key's stored scope never changes. A [`KeyGrants`] row replaces its grants. Like every new kind of event, the row is
//! written only once all members support it, so all nodes switch at the same position of the log.

use crate::errors::conflict;
use crate::{Accounts, Credential, Directory, KeyGrants, Result, Row, actor};
use std::collections::BTreeMap;
use std::sync::Arc;
use std::time::Duration;
use stead_event::Tenant;
use stead_event::body::Scope;
use stead_module::api::ApiError;
use stead_module::auth::identity::CredentialError;
use stead_module::auth::scope::{Grant, GrantKind, KeyScope};
use stead_module::auth::{Caller, ObjectError};
use stead_module::codes::{self, Code};
use stead_module::grants::Resolver;
use stead_module::health::{self, Check};
use stead_module::state::Position;

/// The shortest interval between two attempts to bind.
const POLL: Duration = Duration::from_millis(250);
/// The delay after a failure, and while a member is not upgraded.
const RETRY: Duration = Duration::from_secs(2);
const CHECK: &str = "keys.grants";

/// A valid key.
struct Key {
    access_key: String,
    tenant: Tenant,
    stored: Scope,
}

/// The keys that have a grant without a kind, by tenant.
#[derive(Default)]
struct Waiting {
    /// The position of the system log at which they were listed. Only events in that log change them.
    listed_at: Option<Position>,
    keys: BTreeMap<Tenant, Vec<Key>>,
}

/// A change to the grants of a key.
struct Binding<'a> {
    key: &'a Key,
    before: KeyScope,
    after: KeyScope,
    is_ambiguous: bool,
}

pub(crate) fn start(accounts: &Arc<Accounts>) {
    let this = accounts.clone();
    accounts.host.spawn_on_leader("grants", move || {
        let this = this.clone();
        async move {
            let mut waiting = Waiting::default();
            loop {
                if let Err(error) = this.bind_and_wait(&mut waiting).await {
                    tracing::warn!(%error, "cannot bind the grants of access keys");
                    tokio::time::sleep(RETRY).await;
                }
                tokio::time::sleep(POLL).await;
            }
        }
    });

    let this = accounts.clone();
    accounts.host.health_check(move || Vec::from_iter(this.check_grants()));
}

impl Accounts {
    /// The resources of a tenant that a grant can name, including all that any node has acknowledged.
    pub(crate) async fn resolver(&self, tenant: &Tenant) -> Result<Resolver> {
        let host = self.host.for_tenant(tenant).await?;
        host.context().caught_up().await?;
        Ok(Resolver::new(self.host.registry(), host.context().read_only()))
    }

    /// Removes all but some of a key's grants.
    pub async fn narrow_key(&self, caller: &Caller, access_key: &str, keep: Vec<String>) -> Result<()> {
        self.manage(caller, None)?;
        let keys = self.keys_with_grants(&self.rows()?)?;
        let is_managed = |key: &&Key| self.manage(caller, Some(&key.tenant)).is_ok();
        let Some(key) = keys.iter().filter(is_managed).find(|key| key.access_key == access_key) else {
            let error = ObjectError::NoSuchAccessKey(access_key.chars().take(128).collect());
            return Err(
                ApiError::from(error).next("choose an active key that has grants from `stead key list`")
            );
        };

        let keep = self.resolver(&key.tenant).await?.parse(&Scope { read_only: false, buckets: keep })?;
        if !keep.has_grants() || !keep.grants.iter().all(Grant::is_bound) {
            return Err(ApiError::invalid("name at least one grant to keep, and give each as KIND/NAME"));
        }

        let row = key.row(&keep, false);
        self.store
            .change(caller, |change| {
                let current = change.rows.key_scope(access_key, &key.stored)?;
                let is_new = |grant: &&Grant| !current.grants.iter().any(|own| own.includes(grant));
                if let Some(new) = keep.grants.iter().find(is_new) {
                    let grants = current.stored().buckets.join(", ");
                    return Err(conflict(format!("access key {access_key} does not reach {new}"))
                        .next(format!("choose among its grants ({grants}), or create a new key")));
                }
                change.put("key.narrowed", &describe(&row), &row)
            })
            .await
    }

    /// Binds every grant that can be bound, and returns once that may be worth repeating.
    ///
    /// While a grant is pending, this follows the writes of its tenant, so it must not list keys or resources each time.
    async fn bind_and_wait(&self, waiting: &mut Waiting) -> Result<()> {
        let context = self.context();
        context.caught_up().await?;

        let position = context.views.position(&Tenant::system());
        if waiting.listed_at != Some(position) {
            waiting.keys = tokio::task::block_in_place(|| self.unbound_keys())?;
            waiting.listed_at = Some(position);
        }
        if !waiting.keys.is_empty() && !self.host.system_state().is_supported(KeyGrants::NAME).await {
            tokio::time::sleep(RETRY).await;
            return Ok(());
        }

        // One tenant's failure must not keep the keys of the others unbound.
        let mut watched = vec![(Tenant::system(), position)];
        let mut result = Ok(());
        for (tenant, keys) in &waiting.keys {
            watched.push((tenant.clone(), context.views.position(tenant)));
            result = result.and(self.bind(tenant, keys).await);
        }
        result?;

        let mut changes = Vec::new();
        for (tenant, position) in &watched {
            changes.push(Box::pin(context.tail.wait_past(tenant, *position)));
        }
        futures::future::select_all(changes).await;
        Ok(())
    }

    fn unbound_keys(&self) -> Result<BTreeMap<Tenant, Vec<Key>>> {
        let rows = self.rows()?;

        let mut unbound = BTreeMap::<Tenant, Vec<Key>>::new();
        for key in self.keys_with_grants(&rows)? {
            if !rows.key_scope(&key.access_key, &key.stored)?.grants.iter().all(Grant::is_bound) {
                unbound.entry(key.tenant.clone()).or_default().push(key);
            }
        }
        Ok(unbound)
    }

    /// The valid keys of all tenants that are limited to resources.
    fn keys_with_grants(&self, rows: &Directory) -> Result<Vec<Key>> {
        let context = self.context();

        let mut keys = Vec::new();
        for record in context.views.keys()?.keys()?.into_iter().filter(|record| record.revoked.is_none()) {
            keys.push(Key { access_key: record.access_key, tenant: Tenant::main(), stored: record.scope });
        }
        for row in rows.list::<Credential>("")? {
            if row.is_valid(context.now()) && self.require_tenant(&row.tenant).is_ok() {
                keys.push(Key { access_key: row.id, tenant: row.tenant, stored: row.scope });
            }
        }

        keys.retain(|key| !key.stored.buckets.is_empty());
        Ok(keys)
    }

    async fn bind(&self, tenant: &Tenant, keys: &[Key]) -> Result<()> {
        let resolver = self.resolver(tenant).await?;
        let bindings: Vec<_> = tokio::task::block_in_place(|| {
            keys.iter().filter_map(|key| self.binding(&resolver, key).transpose()).collect()
        });

        let mut result = Ok(());
        for binding in bindings {
            let stored = async { self.store_binding(binding?).await }.await;
            result = result.and(stored);
        }
        result
    }

    /// The change that a key needs, if any. Blocking.
    fn binding<'a>(&self, resolver: &Resolver, key: &'a Key) -> Result<Option<Binding<'a>>> {
        let before = self.rows()?.key_scope(&key.access_key, &key.stored)?;

        let mut after = KeyScope::default();
        let mut is_ambiguous = false;
        for grant in &before.grants {
            match grant.kind {
                GrantKind::Named(_) => after.grants.push(grant.clone()),
                GrantKind::Pending => {
                    // The key of a disabled user has no identity, and takes any kind.
                    let who = self.context().credentials().find_in_any_tenant(&key.access_key).ok();
                    let first = resolver.existing(who.as_deref(), grant)?.into_iter().next();
                    after.grants.push(first.unwrap_or_else(|| grant.clone()));
                }
                GrantKind::Unbound => {
                    let found = kinds_in_use(resolver, grant)?;
                    is_ambiguous |= found.len() > 1;

                    // Nothing shows whether the key uses these, so it keeps them.
                    let mut unlisted = resolver.unlisted(&grant.name);
                    unlisted.retain(|extra| !found.iter().any(|own| own.includes(extra)));
                    after.grants.extend(found.into_iter().chain(unlisted));
                }
            }
        }

        Ok((after.grants != before.grants).then_some(Binding { key, before, after, is_ambiguous }))
    }

    async fn store_binding(&self, binding: Binding<'_>) -> Result<()> {
        let key = binding.key;
        self.store
            .change(&actor("node", &Default::default()), |change| {
                // Another leader or an administrator was faster.
                if change.rows.key_scope(&key.access_key, &key.stored)? != binding.before {
                    return Ok(());
                }

                let earlier = change.rows.get::<KeyGrants>(&key.access_key)?;
                let is_ambiguous = binding.is_ambiguous || earlier.is_some_and(|row| row.is_ambiguous);
                let row = key.row(&binding.after, is_ambiguous);
                change.put("key.bound", &describe(&row), &row)
            })
            .await
    }

    fn check_grants(&self) -> Option<(Code, Check)> {
        let check = match self.ambiguous_keys() {
            Ok(keys) => {
                let first = keys.first()?;
                let listed = Vec::from_iter(keys.iter().take(5).map(describe)).join("; ");
                let more =
                    if keys.len() > 5 { format!("; and {} more", keys.len() - 5) } else { String::new() };
                health::warn(
                    CHECK,
                    format!("access keys reach several kinds of resources under one name: {listed}{more}"),
                    format!(
                        "name the grants that each key needs, as in `stead key narrow {} KIND/NAME...`",
                        first.access_key
                    ),
                )
            }
            Err(error) => {
                health::warn(CHECK, format!("cannot read the grants of keys: {error}"), "see the node's log")
            }
        };
        Some((codes::ACCESS_DENIED, check))
    }

    fn ambiguous_keys(&self) -> Result<Vec<KeyGrants>> {
        let credentials = self.context().credentials();
        let is_usable = |row: &KeyGrants| {
            !matches!(credentials.find_in_any_tenant(&row.access_key), Err(CredentialError::Unknown(_)))
        };

        let mut rows = self.rows()?.list::<KeyGrants>("")?;
        rows.retain(|row| row.is_ambiguous && is_usable(row));
        Ok(rows)
    }
}

impl Key {
    fn row(&self, scope: &KeyScope, is_ambiguous: bool) -> KeyGrants {
        KeyGrants {
            access_key: self.access_key.clone(),
            tenant: self.tenant.clone(),
            grants: scope.stored().buckets,
            is_ambiguous,
        }
    }
}

/// The grants that replace one of an earlier release: each kind that has the name, also in the trash.
///
/// The key reaches all of them already, and roles still apply to each request. Testing its rights here could only drop a
/// kind that it uses.
fn kinds_in_use(resolver: &Resolver, grant: &Grant) -> Result<Vec<Grant>> {
    let mut found = resolver.existing(None, grant)?;
    for trashed in resolver.trashed(&grant.name)? {
        if !found.contains(&trashed) {
            found.push(trashed);
        }
    }

    if found.is_empty() {
        found.push(Grant { kind: GrantKind::Pending, name: grant.name.clone() });
    }
    Ok(found)
}

fn describe(row: &KeyGrants) -> String {
    format!("{} ({})", row.access_key, row.grants.join(", "))
}
