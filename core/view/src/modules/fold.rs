//! Folds module events, and records for each module and tenant whether its tables are complete.

use super::layout::{Revision, Scope, Section};
use super::{ReleasedRoots, Schema, StateError, Writer};
use crate::error::ViewError;
use crate::projection::Projection;
use crate::tables::{AnyTable, Read, Snapshot, TableId, Tables};
use redb::Database;
use serde::{Deserialize, Serialize};
use std::collections::{BTreeMap, BTreeSet};
use std::io;
use std::sync::Arc;
use stead_event::body::{Envelope, Ext};
use stead_event::{Body, Event, Tenant};
use stead_log::Append;

/// The schemas of a program's modules. Cheap to clone.
#[derive(Clone, Default)]
pub struct Modules {
    schemas: Arc<BTreeMap<&'static str, Schema>>,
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
struct StoredStatus {
    module: String,
    tenant: Tenant,
    kinds: BTreeSet<String>,
    /// The schema version that folded every event. `None` once an event was skipped.
    version: Option<u32>,
    failure: Option<String>,
}
first_version!(StoredStatus, "module status");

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
        Ok(Self {
            schemas: Arc::new(modules),
            ..Self::default()
        })
    }

    /// Runs `prepare` before the first event of each module is folded. If it fails, the event is not applied.
    #[must_use]
    pub fn on_first_event(mut self, prepare: impl Fn() -> io::Result<()> + Send + Sync + 'static) -> Self {
        self.on_first_event = Some(Arc::new(prepare));
        self
    }

    pub(crate) fn prepare(&self) -> Result<(), ViewError> {
        let prepared = self.on_first_event.as_ref().map_or(Ok(()), |prepare| prepare());
        prepared.map_err(|source| ViewError::Io {
            what: "prepare for module state".into(),
            source,
        })
    }

    /// Sorted by module and tenant, like the rows of every section.
    pub(crate) fn status(&self, read: &impl Read) -> Result<Vec<ModuleStatus>, ViewError> {
        let rows = read.prefixed(AnyTable::Modules, &[Section::Status as u8])?;
        rows.map(|row| Ok(self.describe(row?.value()?))).collect()
    }

    pub(super) fn status_of(
        &self,
        read: &impl Read,
        scope: &Scope,
    ) -> Result<Option<ModuleStatus>, ViewError> {
        let stored = read.value(AnyTable::Modules, &scope.key(Section::Status, &[]))?;
        Ok(stored.map(|stored| self.describe(stored)))
    }

    /// Whether this program has a module whose tables are incomplete or have another version.
    pub(crate) fn need_rebuild(&self, database: Arc<Database>) -> Result<bool, ViewError> {
        let status = self.status(&Snapshot::begin(database, None)?)?;
        Ok(status
            .iter()
            .any(|status| status.problem.is_some() && self.schemas.contains_key(&*status.module)))
    }

    fn describe(&self, stored: StoredStatus) -> ModuleStatus {
        let StoredStatus {
            module,
            tenant,
            kinds,
            version,
            failure,
        } = stored;
        let problem = match self.schemas.get(&*module) {
            None => Some(format!(
                "module {module} has state in the log, but this program does not include it"
            )),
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
        ModuleStatus {
            module,
            tenant,
            kinds,
            problem,
        }
    }
}

impl Projection for Modules {
    const NAME: &'static str = "modules";
    const TABLES: &'static [TableId] = &[];

    fn fold(&mut self, tables: &mut Tables<'_>, tenant: &Tenant, event: &Event) -> Result<(), ViewError> {
        let ext = match &event.body {
            Body::Ext(ext) if ext.is_module() => ext,
            _ => return Ok(()),
        };
        let (scope, schema) = (Scope::new(&ext.owner, tenant), self.schemas.get(&*ext.owner));
        let key = scope.key(Section::Status, &[]);
        let before = tables.value::<StoredStatus>(AnyTable::Modules, &key)?;
        if before.is_none() {
            self.prepare()?;
        }
        let mut status = before.clone().unwrap_or_else(|| StoredStatus {
            module: ext.owner.clone(),
            tenant: tenant.clone(),
            kinds: BTreeSet::new(),
            version: schema.map(|schema| schema.version),
            failure: None,
        });
        let envelope = ext.envelope();
        if let Some(envelope) = &envelope {
            status.kinds.insert(envelope.kind.clone());
            record_revision(tables, &scope, event, envelope)?;
        }
        let folded_with = status.version.take();
        if let Some(schema) = schema.filter(|schema| folded_with == Some(schema.version)) {
            let mut writer = Writer::new(tables, &scope, &self.released);
            let envelope = envelope.ok_or_else(|| "unknown event format".to_owned());
            let result = envelope.and_then(|envelope| schema.fold(&mut writer, event, envelope));
            writer.finish()?;
            match result {
                Ok(()) => status.version = folded_with,
                Err(cause) => {
                    let failure = format!(
                        "module {} failed on event {} of tenant {tenant}: {cause}",
                        ext.owner, event.seq
                    );
                    tracing::error!("{failure}");
                    status.failure = Some(failure);
                }
            }
        }
        if before.as_ref() != Some(&status) {
            tables.set(AnyTable::Modules, &key, &status)?;
        }
        Ok(())
    }
}

fn record_revision(
    tables: &mut Tables<'_>,
    scope: &Scope,
    event: &Event,
    envelope: &Envelope,
) -> Result<(), ViewError> {
    let key = scope.key(Section::Revisions, envelope.subject.as_bytes());
    match envelope.deletes {
        true => tables.remove(AnyTable::Modules, &key).map(drop),
        false => tables.set(AnyTable::Modules, &key, &Revision(event.seq)),
    }
}

/// Whether all subjects have the revisions that the append's module events expect.
pub(crate) fn revisions_match(read: &impl Read, append: &Append) -> Result<bool, ViewError> {
    for draft in &append.events {
        let Body::Ext(ext) = &draft.body else { continue };
        for (subject, expected) in ext.expected_revisions() {
            if Scope::new(&ext.owner, &append.tenant).revision(read, &subject)? != expected {
                return Ok(false);
            }
        }
    }
    Ok(true)
}
