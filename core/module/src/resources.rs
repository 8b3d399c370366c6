//! The contract for resources: everything that users name, such as `bucket/photos` or `db/shop`.
//!
//! A module declares a [`Kind`] for each, and implements the parts of [`Resource`] that apply. The trash, `du`, `dump`,
//! `apply` and the restore of one resource are built on these declarations. They also work while the module is off.

mod definition;
mod document;
mod restore;
mod schedule;
mod scope;
pub mod trash;

pub use definition::{Change, Plan, decode, normalize, without_nulls};
pub use document::BucketDocument;
pub use restore::Restore;
pub use schedule::ScheduleDefinition;
pub use scope::{Scope, View};
pub use serde_json::{Value, json};

use crate::api::{ApiError, StatusCode};
use crate::codes::{self, Code};
use crate::{Manifest, Registry};
use std::sync::Arc;
use stead_event::{Position, Timestamp};

/// The result of an operation on a resource.
pub type Result<T = ()> = std::result::Result<T, ApiError>;

/// No resource, trash entry or backup item has the name.
pub const NOT_FOUND: Code = Code(880);

/// The error for a missing resource.
pub fn not_found(message: impl Into<String>) -> ApiError {
    ApiError::new(StatusCode::NOT_FOUND, NOT_FOUND, message)
}

/// The error for a change that the current state rules out.
pub fn conflict(message: impl Into<String>, next: impl Into<String>) -> ApiError {
    ApiError::new(StatusCode::CONFLICT, codes::CONFLICT, message).next(next)
}

/// The error for a restore under a name that is in use.
pub fn name_taken(kind: &str, name: &str) -> ApiError {
    conflict(format!("{kind}/{name} already exists"), "choose another name with --as, or delete it first")
}

/// The order of creation. Deletion uses the reverse. Kinds of one stage follow the order of their declarations.
#[derive(Clone, Copy, Debug, PartialEq, Eq, PartialOrd, Ord)]
#[non_exhaustive]
pub enum Stage {
    /// Settings, which may enable modules.
    Settings,
    /// Users, secrets, stores and schemas, which data refers to.
    Foundation,
    /// Buckets, databases and volumes.
    Data,
    /// Apps and other users of data.
    Consumer,
}

/// The reason why a block is kept. A shared block counts for the first.
#[derive(Clone, Copy, Debug, PartialEq, Eq, PartialOrd, Ord)]
#[non_exhaustive]
pub enum Retained {
    /// Current data.
    Live,
    /// A snapshot.
    Snapshot,
    /// An earlier state or version.
    History,
    /// A deleted resource.
    Trash,
}

/// A kind of resource. Pass it to [`Manifest::resource`].
#[derive(Clone)]
#[non_exhaustive]
pub struct Kind {
    /// The `KIND` of `KIND/NAME`. `PARENT.KEY` declares a *part*: one key in the definitions of another kind.
    pub name: &'static str,
    /// The declaring module.
    pub module: &'static str,
    /// Its place in the order of creation.
    pub stage: Stage,
    /// Whether tenants other than `main` have it.
    pub for_tenants: bool,
    /// Whether a deletion can be undone, so that `apply --prune` may delete it.
    pub reversible: bool,
    /// The prefix of the `:Read` and `:Write` actions that open its history and trash to a role.
    pub actions: Option<&'static str>,
    /// The tables that hold its blocks. Their keys are `NAME` or `KIND/NAME`, optionally followed by `@` and more.
    pub tables: &'static [(&'static str, Retained)],
    /// The paths of secret strings in its definition, such as `environment.*`.
    pub secrets: &'static [&'static str],
    /// The keys that keep their value if a file omits them, even with `apply --prune`.
    pub kept: &'static [&'static str],
    /// Its operations.
    pub resource: Arc<dyn Resource>,
}

impl Kind {
    /// A kind that only administrators manage.
    pub fn new(name: &'static str, stage: Stage, resource: impl Resource + 'static) -> Self {
        Self {
            name,
            module: "",
            stage,
            for_tenants: false,
            reversible: false,
            actions: None,
            tables: &[],
            secrets: &[],
            kept: &[],
            resource: Arc::new(resource),
        }
    }

    /// Sets [`Self::for_tenants`].
    #[must_use]
    pub fn for_tenants(self) -> Self {
        Self { for_tenants: true, ..self }
    }

    /// Sets [`Self::reversible`].
    #[must_use]
    pub fn reversible(self) -> Self {
        Self { reversible: true, ..self }
    }

    /// Sets [`Self::actions`].
    #[must_use]
    pub fn actions(self, prefix: &'static str) -> Self {
        Self { actions: Some(prefix), ..self }
    }

    /// Sets [`Self::tables`].
    #[must_use]
    pub fn tables(self, tables: &'static [(&'static str, Retained)]) -> Self {
        Self { tables, ..self }
    }

    /// Sets [`Self::secrets`].
    #[must_use]
    pub fn secrets(self, secrets: &'static [&'static str]) -> Self {
        Self { secrets, ..self }
    }

    /// Sets [`Self::kept`].
    #[must_use]
    pub fn kept(self, kept: &'static [&'static str]) -> Self {
        Self { kept, ..self }
    }

    /// The parent kind and the key, if this is a part.
    pub fn part(&self) -> Option<(&'static str, &'static str)> {
        self.name.split_once('.')
    }

    /// Whether this is a part of the kind `parent`.
    pub fn is_part_of(&self, parent: &str) -> bool {
        self.part().is_some_and(|(own, _)| own == parent)
    }
}

/// One resource.
#[derive(Clone, Default)]
#[non_exhaustive]
pub struct Item {
    /// Its name.
    pub name: String,
    /// Its definition, including secrets. `None` if a file cannot declare it.
    pub definition: Option<Value>,
    /// The size of its current data, before replication and deduplication.
    pub bytes: u64,
    /// The position and time of its creation, if they are known.
    pub created: Option<(Position, Timestamp)>,
    /// The canonical id of the user who owns it.
    pub owner: Option<String>,
    /// The `KIND/NAME` of the resources that it creates for itself.
    pub manages: Vec<String>,
}

impl Item {
    /// A resource without a definition.
    pub fn named(name: impl Into<String>) -> Self {
        Self { name: name.into(), ..Self::default() }
    }

    /// A resource that a file can declare.
    pub fn defined(name: impl Into<String>, definition: impl serde::Serialize) -> Self {
        Self { definition: Some(without_nulls(json!(definition))), ..Self::named(name) }
    }
}

/// The operations of a [`Kind`]. Their callers have been authorized.
#[crate::async_trait]
pub trait Resource: Send + Sync {
    /// Lists the resources of a cluster or of a backup. It may block.
    fn list(&self, view: &View) -> Result<Vec<Item>>;

    /// A resource whose name is `name`, or continues it with a slash. It may block.
    fn first_at_or_below(&self, view: &View, name: &str) -> Result<Option<Item>> {
        Ok(self.list(view)?.into_iter().find(|item| stead_auth::scope::is_at_or_below(&item.name, name)))
    }

    /// Converts a definition from a file to the form that [`Self::list`] returns.
    fn normalize(&self, _definition: Value) -> Result<Value> {
        Err(ApiError::invalid("this kind has no definition").next("create it with its own command"))
    }

    /// Fails if [`Self::apply`] would, once the earlier changes of the plan are applied. It changes nothing.
    async fn check(&self, _scope: &Scope, _change: &Change, _plan: &Plan) -> Result {
        Ok(())
    }

    /// Creates or changes a resource.
    async fn apply(&self, _scope: &Scope, _change: &Change) -> Result {
        Err(ApiError::internal("this kind cannot be applied"))
    }

    /// Fails if [`Self::delete`] would.
    async fn check_delete(&self, _scope: &Scope, _name: &str, _plan: &Plan) -> Result {
        Ok(())
    }

    /// Deletes a [reversible](Kind::reversible) resource, or resets a part.
    async fn delete(&self, _scope: &Scope, _name: &str) -> Result {
        Err(ApiError::internal("this kind cannot be deleted"))
    }

    /// The module's deleted resources. Entries of other kinds are ignored.
    fn trashed(&self, view: &View) -> Result<Vec<trash::Entry>> {
        Ok(trash::entries(&view.tables()?)?)
    }

    /// Fails if [`Self::untrash`] would. It runs before the resources that the entry needs are restored.
    async fn check_untrash(&self, _scope: &Scope, _entry: &trash::Entry, _name: &str) -> Result {
        Ok(())
    }

    /// Brings an entry back under a name. Parts are called after their parent.
    async fn untrash(&self, _scope: &Scope, _entry: &trash::Entry, _name: &str) -> Result {
        Ok(())
    }

    /// Destroys an entry.
    async fn purge(&self, scope: &Scope, entry: &trash::Entry) -> Result {
        trash::purge(scope, entry, true).await
    }

    /// Whether [`Self::restore`] commits in steps, and continues where an interrupted call stopped.
    fn restores_in_steps(&self) -> bool {
        false
    }

    /// Creates `name` from an item of a backup. By default, it applies the definition.
    async fn restore(&self, scope: &Scope, _backup: &Restore, item: &Item, name: &str) -> Result {
        let unsupported = || ApiError::invalid("only a restore of the whole cluster includes this kind");
        let change = Change::new(name, None, item.definition.clone().ok_or_else(unsupported)?);
        self.check(scope, &change, &Plan::new(scope)).await?;
        self.apply(scope, &change).await
    }
}

impl Manifest {
    /// Declares a kind of resource.
    #[must_use]
    pub fn resource(self, kind: Kind) -> Self {
        let module = self.name;
        self.declare(Kind { module, ..kind })
    }
}

impl Registry {
    /// All kinds in the order of creation, each part after its parent.
    pub fn resource_kinds(&self) -> Vec<Kind> {
        let mut kinds = Vec::from_iter(self.declared::<Kind>().map(|(_, kind)| kind.clone()));
        kinds.sort_by_key(|kind| (kind.stage, kind.part().is_some()));
        kinds
    }
}
