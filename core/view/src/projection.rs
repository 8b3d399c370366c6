//! The [`Projection`] trait, and the list of all projections.

use crate::error::ViewError;
use crate::modules::{Modules, ModulesFold};
use crate::tables::{TableId, Tables};
use crate::{archive, config, keys, locks, names, published, purge, segments, times};
use stead_event::{Event, Tenant};

/// Folds events into tables.
///
/// Its writes may depend only on the ordered events of *one* tenant and on its own earlier writes for them, because a
/// rebuild folds the logs in any order. An event that does not fit the current state is skipped, and is never an error.
pub trait Projection {
    /// Its name; its tables' names begin with it.
    const NAME: &'static str;
    /// The tables that it alone writes.
    const TABLES: &'static [TableId];

    /// Folds one event.
    fn fold(&mut self, tables: &mut Tables<'_>, tenant: &Tenant, event: &Event) -> Result<(), ViewError>;

    /// Writes the changes that it has cached during the transaction.
    fn finish(&mut self, tables: &mut Tables<'_>) -> Result<(), ViewError> {
        let _ = tables;
        Ok(())
    }
}

/// The object-safe part of [`Projection`].
trait DynProjection {
    fn apply(&mut self, tables: &mut Tables<'_>, tenant: &Tenant, event: &Event) -> Result<(), ViewError>;
    fn flush(&mut self, tables: &mut Tables<'_>) -> Result<(), ViewError>;
}

impl<P: Projection> DynProjection for P {
    fn apply(&mut self, tables: &mut Tables<'_>, tenant: &Tenant, event: &Event) -> Result<(), ViewError> {
        self.fold(tables, tenant, event)
    }

    fn flush(&mut self, tables: &mut Tables<'_>) -> Result<(), ViewError> {
        self.finish(tables)
    }
}

/// The built-in projections and those of the modules, for one write transaction.
pub(crate) struct Projections(Vec<Box<dyn DynProjection>>);

impl Projections {
    pub(crate) fn new(modules: &Modules) -> Self {
        Self(vec![
            Box::new(names::NamesFold::new(modules.released.clone())),
            Box::<keys::KeysFold>::default(),
            Box::<locks::LocksFold>::default(),
            Box::<config::ConfigFold>::default(),
            Box::<segments::SegmentsFold>::default(),
            Box::<times::TimesFold>::default(),
            Box::new(published::PublishedFold { released: modules.released.clone() }),
            Box::new(ModulesFold::new(modules.clone())),
            Box::new(purge::PurgeFold),
            Box::new(archive::ArchiveFold),
        ])
    }

    /// Directs reads and writes to the rows of a tenant. Projections first write what they have cached of another.
    pub(crate) fn select(&mut self, tables: &mut Tables<'_>, tenant: &Tenant) -> Result<(), ViewError> {
        if !tables.is_of(tenant) {
            self.finish(tables)?;
            tables.select(tenant);
        }
        Ok(())
    }

    pub(crate) fn fold(
        &mut self,
        tables: &mut Tables<'_>,
        tenant: &Tenant,
        event: &Event,
    ) -> Result<(), ViewError> {
        self.select(tables, tenant)?;
        self.0.iter_mut().try_for_each(|projection| projection.apply(tables, tenant, event))
    }

    pub(crate) fn finish(&mut self, tables: &mut Tables<'_>) -> Result<(), ViewError> {
        self.0.iter_mut().try_for_each(|projection| projection.flush(tables))
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn every_projected_table_has_one_owner_whose_name_it_bears() {
        let mut owned = Vec::new();
        for (name, tables) in [
            (names::NamesFold::NAME, names::NamesFold::TABLES),
            (keys::KeysFold::NAME, keys::KeysFold::TABLES),
            (locks::LocksFold::NAME, locks::LocksFold::TABLES),
            (config::ConfigFold::NAME, config::ConfigFold::TABLES),
            (segments::SegmentsFold::NAME, segments::SegmentsFold::TABLES),
            (times::TimesFold::NAME, times::TimesFold::TABLES),
            (published::PublishedFold::NAME, published::PublishedFold::TABLES),
        ] {
            for table in tables {
                assert!(table.name().starts_with(&format!("{name}.")), "{} is not of {name}", table.name());
                owned.push(*table);
            }
        }
        owned.sort();
        let projected: Vec<TableId> = TableId::ALL.iter().copied().filter(|t| t.is_projected()).collect();
        assert_eq!(owned, projected);
    }
}
