//! The schemas of a program's modules, and whether each module's tables are complete for a tenant.

use super::layout::{Scope, Section};
use super::{ReleasedRoots, Schema, StateError};
use crate::error::ViewError;
use crate::tables::{AnyTable, Read, Snapshot};
use parking_lot::Mutex;
use redb::Database;
use serde::{Deserialize, Serialize};
use std::collections::{BTreeMap, BTreeSet};
use std::io;
use std::sync::Arc;
use stead_event::Tenant;
use stead_event::body::Ext;

/// The schemas of a program's modules. Cheap to clone.
#[derive(Clone, Default)]
pub struct Modules {
    pub(super) schemas: Arc<BTreeMap<&'static str, Schema>>,
    pub(crate) released: Arc<ReleasedRoots>,
    on_first_event: Option<Arc<dyn Fn() -> io::Result<()> + Send + Sync>>,
}

/// The condition of a module's tables for one tenant.
#[derive(Clone, Debug)]
#[non_exhaustive]
pub struct ModuleStatus {
    /// The module's name.
    pub module: String,
    /// The tenant whose log has the events.
    pub tenant: Tenant,
    /// The event kinds in that log.
    pub kinds: BTreeSet<String>,
    /// Why the tables are unavailable on this node, if they are.
    pub problem: Option<String>,
}

#[derive(Clone, PartialEq, Serialize, Deserialize)]
pub(super) struct StoredStatus {
    pub module: String,
    pub tenant: Tenant,
    pub kinds: BTreeSet<String>,
    /// The schema version that folded every event. `None` once an event was skipped.
    pub version: Option<u32>,
    pub failure: Option<String>,
}
first_version!(StoredStatus, "module status");

/// The statuses that the readers of one commit have decoded.
#[derive(Default)]
pub(crate) struct StatusCache(Mutex<BTreeMap<Scope, Option<Arc<ModuleStatus>>>>);

impl Modules {
    /// Collects schemas by module name. Rejects reserved names and duplicate declarations.
    pub fn new(schemas: impl IntoIterator<Item = (&'static str, Schema)>) -> Result<Self, StateError> {
        let mut modules = BTreeMap::new();
        for (name, schema) in schemas {
            let problem = if Ext::CORE_OWNERS.contains(&name) {
                "has a name that is reserved for core events"
            } else if BTreeSet::from_iter(schema.kinds()).len() != schema.kinds().count() {
                "declares an event kind twice"
            } else if modules.insert(name, schema).is_some() {
                "declares more than one schema"
            } else {
                continue;
            };
            return Err(StateError::Invalid(format!("module {name} {problem}")));
        }
        Ok(Self { schemas: Arc::new(modules), ..Self::default() })
    }

    /// Runs `prepare` before the first event of each module is folded. If it fails, the event is not applied.
    #[must_use]
    pub fn on_first_event(mut self, prepare: impl Fn() -> io::Result<()> + Send + Sync + 'static) -> Self {
        self.on_first_event = Some(Arc::new(prepare));
        self
    }

    /// A module's schema version, if this program has the module.
    pub(crate) fn version(&self, module: &str) -> Option<u32> {
        self.schemas.get(module).map(|schema| schema.version)
    }

    pub(crate) fn prepare(&self) -> Result<(), ViewError> {
        let prepared = self.on_first_event.as_ref().map_or(Ok(()), |prepare| prepare());
        prepared.map_err(|source| ViewError::Io { what: "prepare for module state".into(), source })
    }

    /// Sorted by module and tenant, like the rows of every section.
    pub(crate) fn status(&self, read: &impl Read) -> Result<Vec<ModuleStatus>, ViewError> {
        let rows = read.prefixed(AnyTable::Modules, &[Section::Status as u8])?;
        rows.map(|row| Ok(self.describe(row?.value()?))).collect()
    }

    pub(super) fn status_of(
        &self,
        snapshot: &Snapshot,
        scope: &Scope,
    ) -> Result<Option<Arc<ModuleStatus>>, ViewError> {
        let StatusCache(cache) = snapshot.statuses();
        if let Some(status) = cache.lock().get(scope) {
            return Ok(status.clone());
        }
        let stored = snapshot.value(AnyTable::Modules, &scope.key(Section::Status, &[]))?;
        let status = stored.map(|stored| Arc::new(self.describe(stored)));
        cache.lock().insert(scope.clone(), status.clone());
        Ok(status)
    }

    /// Whether this program has a module whose tables are incomplete or have another version.
    pub(crate) fn need_rebuild(&self, database: Arc<Database>) -> Result<bool, ViewError> {
        let status = self.status(&Snapshot::begin(database)?)?;
        Ok(status.iter().any(|status| status.problem.is_some() && self.schemas.contains_key(&*status.module)))
    }

    fn describe(&self, stored: StoredStatus) -> ModuleStatus {
        let StoredStatus { module, tenant, kinds, version, failure } = stored;
        let problem = match self.schemas.get(&*module) {
            None => {
                Some(format!("module {module} has state in the log, but this program does not include it"))
            }
            Some(schema)
                if version == Some(schema.version)
                    && kinds.iter().all(|kind| schema.kinds().any(|known| known == kind)) =>
            {
                None
            }
            Some(_) => {
                Some(failure.unwrap_or_else(|| format!("the tables of module {module} are out of date")))
            }
        };
        ModuleStatus { module, tenant, kinds, problem }
    }
}
