//! One tenant's resources: a read-only view of them, and the handle that changes them.

use super::{Item, Kind, Result};
use crate::Host;
use crate::api::{ApiContext, ApiError};
use crate::state::{EventKind, Reader, Table, Transaction};
use serde::de::DeserializeOwned;
use stead_auth::Permission;
use stead_auth::directory::{Account, Directory};
use stead_auth::{Caller, Identity};
use stead_event::Tenant;
use stead_objects::ReadContext;

/// A tenant in the running cluster or in a backup, as one module sees it.
#[derive(Clone)]
#[non_exhaustive]
pub struct View {
    /// The tenant's names, blocks and keys.
    pub context: ReadContext,
    /// The same for `main`, whose key seals the directory of all tenants.
    pub main: ReadContext,
    /// The external stores. Those of a backup only tell where its data was.
    pub stores: Option<std::sync::Arc<dyn stead_objects::stores::Stores>>,
    module: &'static str,
}

impl View {
    /// A view for no module in particular.
    pub fn new(context: ReadContext, main: ReadContext) -> Self {
        Self { stores: context.stores().cloned(), context, main, module: "" }
    }

    /// The same view for another module.
    #[must_use]
    pub fn of_module(&self, module: &'static str) -> Self {
        Self { module, ..self.clone() }
    }

    /// The module's tables.
    pub fn tables(&self) -> Result<Reader> {
        Ok(self.context.views.module(self.module, &self.context.tenant)?)
    }

    /// All rows of a table whose keys are text.
    pub fn rows<V: DeserializeOwned>(&self, table: &Table<V>) -> Result<Vec<(String, V)>> {
        let rows = self.tables()?.scan(table, b"", None, usize::MAX)?.into_iter();
        Ok(rows.map(|(key, row)| (String::from_utf8_lossy(&key).into_owned(), row)).collect())
    }

    /// [`super::Resource::first_at_or_below`] for a table whose keys are the names. It reads at most one row.
    pub fn first_at_or_below<V: DeserializeOwned>(
        &self,
        table: &Table<V>,
        name: &str,
    ) -> Result<Option<Item>> {
        let tables = self.tables()?;
        if tables.get(table, name)?.is_some() {
            return Ok(Some(Item::named(name)));
        }

        let below = tables.scan(table, format!("{name}/").as_bytes(), None, 1)?;
        Ok(below.first().map(|(key, _)| Item::named(String::from_utf8_lossy(key))))
    }

    /// A row that must exist.
    pub fn row<V: DeserializeOwned>(&self, table: &Table<V>, key: &str) -> Result<V> {
        self.tables()?.get(table, key)?.ok_or_else(|| super::not_found(format!("{key} does not exist")))
    }

    /// The users, groups, roles and tenants.
    pub fn directory(&self) -> Result<Directory> {
        Ok(Directory::open(&self.main.views)?)
    }

    /// The name of the user with a canonical id.
    pub fn user_name(&self, id: &str) -> Result<Option<String>> {
        let account = self.directory()?.of_tenant::<Account>(&self.context.tenant, id)?;
        Ok(account.filter(|account| !account.deleted && !account.keys_only).map(|account| account.name))
    }

    /// The canonical id of a user.
    pub fn user_id(&self, name: &str) -> Result<String> {
        let account = self.directory()?.account_named(&self.context.tenant, name)?;
        Ok(account.ok_or_else(|| super::not_found(format!("user/{name} does not exist")))?.id)
    }

    /// Reads a small blob. Blocking.
    pub fn read_blob(&self, blob: crate::state::Blob) -> Result<Vec<u8>> {
        let read = |cid: &stead_event::Cid| self.context.store.read(cid);
        let leaves =
            stead_block::unixfs::Leaves::new(read, blob.cid, blob.size, None).map(|leaf| read(&leaf?.cid));
        Ok(leaves
            .collect::<std::result::Result<Vec<_>, _>>()
            .map_err(crate::state::StateError::from)?
            .concat())
    }

    /// Decrypts text with the tenant's key.
    pub fn unseal(&self, label: &str, sealed: &str) -> Result<String> {
        self.context.secrets.unseal(label, sealed).map_err(|error| ApiError::internal(error.to_string()))
    }

    /// Lists the resources of a kind.
    pub async fn list(&self, kind: &Kind) -> Result<Vec<Item>> {
        let (view, resource) = (self.of_module(kind.module), kind.resource.clone());
        stead_runtime::blocking(move || resource.list(&view)).await
    }

    /// Looks up one resource.
    pub async fn find(&self, kind: &Kind, name: &str) -> Result<Option<Item>> {
        Ok(self.list(kind).await?.into_iter().find(|item| item.name == name))
    }
}

/// A caller in one tenant of the running cluster.
#[derive(Clone)]
#[non_exhaustive]
pub struct Scope {
    /// The handle of the module that declared the kind.
    pub host: Host,
    /// The actor of the changes.
    pub caller: Caller,
}

impl Scope {
    /// The tenant of `host`.
    pub fn new(host: &Host, caller: &Caller) -> Self {
        Self { host: host.clone(), caller: caller.clone() }
    }

    /// Switches to a tenant. Only the cluster's administrator may name another than its own.
    pub async fn in_tenant(self, tenant: Option<&Tenant>) -> Result<Self> {
        let Some(tenant) = tenant.filter(|tenant| *tenant != self.tenant()) else {
            return Ok(self);
        };
        let Caller { identity, via } = self.caller.clone();
        self.host.context().check_caller(&identity)?;
        Permission::ManageOtherTenants.require(&identity)?;
        Ok(Self {
            host: self.host.for_tenant(tenant).await?,
            caller: Caller::new(Identity::local(&identity.principal.0), via),
        })
    }

    /// The tenant.
    pub fn tenant(&self) -> &Tenant {
        &self.host.context().tenant
    }

    /// The same caller, with the handle of a kind's module.
    #[must_use]
    pub fn of(&self, kind: &Kind) -> Self {
        Self::new(&self.host.as_module(kind.module), &self.caller)
    }

    /// The state that this node has applied.
    pub fn view(&self) -> View {
        let context = self.host.context().read_only();
        let main = self.host.registry().of_main().service::<ApiContext>();
        let main = main.as_ref().map_or(context, |main| main.read());
        View::new(context.clone(), main.clone()).of_module(self.host.name())
    }

    /// The kinds and parts that the tenant has, in the order of creation.
    pub fn kinds(&self) -> Vec<Kind> {
        let mut kinds = self.host.registry().resource_kinds();
        kinds.retain(|kind| kind.for_tenants || self.host.context().is_main());
        kinds
    }

    /// Looks up a kind.
    pub fn kind(&self, name: &str) -> Result<Kind> {
        let mut kinds = self.kinds();
        kinds.retain(|kind| kind.part().is_none());
        kinds.iter().find(|kind| kind.name == name).cloned().ok_or_else(|| {
            let known = Vec::from_iter(kinds.iter().map(|kind| kind.name)).join(", ");
            ApiError::invalid(format!("unknown kind of resource: {name:.64}"))
                .next(format!("use one of {known}"))
        })
    }

    /// Starts a change to the module's state.
    pub fn transaction(&self) -> Transaction {
        self.host.state().transaction(&self.caller)
    }

    /// Appends one event without conditions.
    pub async fn append(&self, subject: &str, event: &(impl EventKind + Sync)) -> Result {
        let mut transaction = self.transaction();
        transaction.append(subject, event)?;
        Ok(transaction.commit().await.map(drop)?)
    }

    /// A core event by the caller.
    pub fn draft(&self, body: impl Into<stead_event::Body>) -> stead_log::Draft {
        let context = self.host.context();
        stead_log::Draft {
            actor: self.caller.identity.principal.clone(),
            at: context.now(),
            body: body.into(),
            cause: None,
            id: context.event_id(),
        }
    }

    /// Appends events to the tenant's log atomically, and returns the position of the first.
    pub async fn commit(
        &self,
        require: Vec<stead_log::Precondition>,
        events: Vec<stead_log::Draft>,
    ) -> Result<u64> {
        let append = stead_log::Append {
            node: None,
            tenant: self.tenant().clone(),
            require,
            events,
            blocks: Vec::new(),
        };
        stead_objects::check_log_quota(self.host.context(), &append)?;
        Ok(self.host.context().log().append(append).await.map_err(stead_objects::ObjectError::from)?.first)
    }
}
