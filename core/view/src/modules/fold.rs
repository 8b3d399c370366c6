//! Folds the events of modules.

use super::layout::{Revision, Scope, Section};
use super::status::StoredStatus;
use super::{Modules, Writer};
use crate::error::ViewError;
use crate::projection::Projection;
use crate::tables::{AnyTable, Read, TableId, Tables};
use std::collections::BTreeSet;
use stead_event::body::Envelope;
use stead_event::{Body, Event, Migrate, Tenant};
use stead_log::Append;

/// The fold of one write transaction.
pub(crate) struct ModulesFold {
    modules: Modules,
    open: Vec<OpenModule>,
}

/// The state of one module and tenant that a transaction reads once.
struct OpenModule {
    scope: Scope,
    stored: Option<StoredStatus>,
    status: StoredStatus,
    /// Whether any of its rows has links.
    has_roots: bool,
}

impl ModulesFold {
    pub(crate) fn new(modules: Modules) -> Self {
        Self { modules, open: Vec::new() }
    }

    /// Returns the module's index in `open`.
    fn open(&mut self, tables: &mut Tables<'_>, module: &str, tenant: &Tenant) -> Result<usize, ViewError> {
        let is_same = |open: &OpenModule| open.status.module == module && open.status.tenant == *tenant;
        if let Some(index) = self.open.iter().position(is_same) {
            return Ok(index);
        }
        let scope = Scope::new(module, tenant);
        let stored = tables.value::<StoredStatus>(AnyTable::Modules, &scope.key(Section::Status, &[]))?;
        if stored.is_none() {
            self.modules.prepare()?;
        }
        let status = stored.clone().unwrap_or_else(|| StoredStatus {
            module: module.to_owned(),
            tenant: tenant.clone(),
            kinds: BTreeSet::new(),
            version: self.modules.schemas.get(module).map(|schema| schema.version),
            failure: None,
        });
        tables.flush()?;
        let roots = tables.keys(AnyTable::Modules, &scope.key(Section::Roots, &[]), 1)?;
        self.open.push(OpenModule { scope, stored, status, has_roots: !roots.is_empty() });
        Ok(self.open.len() - 1)
    }
}

impl Projection for ModulesFold {
    const NAME: &'static str = "modules";
    const TABLES: &'static [TableId] = &[];

    fn fold(&mut self, tables: &mut Tables<'_>, tenant: &Tenant, event: &Event) -> Result<(), ViewError> {
        let ext = match &event.body {
            Body::Ext(ext) if ext.is_module() => ext,
            _ => return Ok(()),
        };
        let index = self.open(tables, &ext.owner, tenant)?;
        let OpenModule { scope, status, has_roots, .. } = &mut self.open[index];
        let envelope = ext.envelope();
        if let Some(envelope) = &envelope {
            if !status.kinds.contains(&envelope.kind) {
                status.kinds.insert(envelope.kind.clone());
            }
            record_revision(tables, scope, event, envelope)?;
        }
        let (schema, folded_with) = (self.modules.schemas.get(&*ext.owner), status.version.take());
        if let Some(schema) = schema.filter(|schema| folded_with == Some(schema.version)) {
            let mut writer = Writer::new(tables, scope, &self.modules.released, has_roots);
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
        Ok(())
    }

    fn finish(&mut self, tables: &mut Tables<'_>) -> Result<(), ViewError> {
        for open in self.open.drain(..) {
            if open.stored.as_ref() != Some(&open.status) {
                let key = open.scope.key(Section::Status, &[]);
                tables.buffer(key, Some(open.status.to_stored()?))?;
            }
        }
        tables.flush()
    }
}

fn record_revision(
    tables: &mut Tables<'_>,
    scope: &Scope,
    event: &Event,
    envelope: &Envelope,
) -> Result<(), ViewError> {
    let revision = (!envelope.deletes).then(|| Revision(event.seq).to_stored());
    let key = scope.key(Section::Revisions, envelope.subject.as_bytes());
    tables.buffer(key, revision.transpose()?)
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
