//! Copies the views to a new node, which then stores the log without folding it.
//!
//! A page is a table's name and some of its rows. Every name, key and value is preceded by its length in four bytes.

use super::{Core, rebuild};
use crate::database::{self, Progress};
use crate::error::ViewError;
use crate::tables::{AnyTable, Read, Snapshot, Tables};
use bytes::{Buf, BufMut, Bytes};
use redb::{Database, Durability};
use std::io;
use std::sync::Arc;
use stead_block::CheckedFile;
use stead_log::StatePages;
use stead_log::archive;

const PAGE_BYTES: usize = 4 << 20;

fn put_field(page: &mut Vec<u8>, field: &[u8]) {
    page.put_u32(field.len() as u32);
    page.put_slice(field);
}

fn take_field<'a>(page: &mut &'a [u8]) -> Result<&'a [u8], ViewError> {
    let field = page.try_get_u32().ok().and_then(|length| page.split_off(..length as usize));
    field.ok_or_else(|| ViewError::Diverged("a page of the view snapshot is truncated".into()))
}

pub(super) struct Export {
    snapshot: Snapshot,
    /// The tables that are left, and the first key to send of the last one.
    tables: Vec<AnyTable>,
    from: Vec<u8>,
}

impl Export {
    fn new(snapshot: Snapshot) -> Self {
        Self { snapshot, tables: AnyTable::all().collect(), from: Vec::new() }
    }

    /// Omits the tables that say how far this node has applied the log.
    pub(super) fn projected(snapshot: Snapshot) -> Self {
        let mut export = Self::new(snapshot);
        export.tables.retain(|table| !matches!(table, AnyTable::BuiltIn(id) if !id.is_projected()));
        export
    }

    pub(super) fn next_page(&mut self) -> Result<Bytes, ViewError> {
        let Some(&table) = self.tables.last() else {
            return Ok(Bytes::new());
        };
        let mut page = Vec::new();
        put_field(&mut page, table.name().as_bytes());
        for row in self.snapshot.rows(table, &std::mem::take(&mut self.from), None)? {
            let row = row?;
            if page.len() >= PAGE_BYTES {
                self.from = row.key().to_vec();
                return Ok(page.into());
            }
            put_field(&mut page, row.key());
            put_field(&mut page, row.bytes());
        }
        self.tables.pop();
        Ok(page.into())
    }
}

fn other_release() -> ViewError {
    ViewError::Diverged("the views are of another release".into())
}

/// Writes the rows of a page, and returns their table.
pub(super) fn store_page(database: &Database, mut page: &[u8]) -> Result<AnyTable, ViewError> {
    let name = take_field(&mut page)?;
    let table = AnyTable::all().find(|table| table.name().as_bytes() == name).ok_or_else(other_release)?;
    let mut transaction = database.begin_write()?;
    transaction.set_durability(Durability::None)?;
    let mut tables = Tables::new(&transaction);
    while !page.is_empty() {
        tables.put(table, take_field(&mut page)?, take_field(&mut page)?)?;
    }
    drop(tables);
    transaction.commit()?;
    Ok(table)
}

/// Copies every row of a snapshot into an empty database.
pub(super) fn copy_rows(snapshot: Snapshot, database: &Database) -> Result<(), ViewError> {
    let mut export = Export::new(snapshot);
    loop {
        let page = export.next_page()?;
        if page.is_empty() {
            return Ok(());
        }
        store_page(database, &page)?;
    }
}

impl Core {
    pub(super) fn export(&self) -> Result<StatePages, ViewError> {
        let mut export = Export::new(Snapshot::latest(&self.shared, None)?);
        Ok(Box::new(move || export.next_page().map_err(io::Error::other)))
    }

    /// Writes the pages into a new database. Nothing else changes, so after a failure the log can still be folded.
    pub(super) fn stage(&mut self, pages: StatePages) -> Result<(), ViewError> {
        self.staged = None;
        let staged = self.receive(pages);
        if staged.is_err() {
            let _ = CheckedFile::remove(&self.paths.fresh);
        }
        self.staged = Some(staged?);
        Ok(())
    }

    fn receive(&self, mut pages: StatePages) -> Result<Arc<Database>, ViewError> {
        let database = Arc::new(rebuild::begin(&self.paths, self.options.cache_bytes)?);
        let mut missing = Vec::from_iter(AnyTable::all());
        loop {
            let page = pages().map_err(ViewError::io("receive", &self.paths.fresh))?;
            if page.is_empty() {
                break;
            }
            let table = store_page(&database, &page)?;
            missing.retain(|other| *other != table);
        }
        let usable = missing.is_empty()
            && database::progress(database.clone())?.is_some()
            && !self.shared.modules.need_rebuild(database.clone())?;
        usable.then_some(database).ok_or_else(other_release)
    }

    /// Replaces the views with staged ones, once the log has reached them.
    pub(super) fn install(&mut self, database: Arc<Database>) -> Result<(), ViewError> {
        let snapshot = Snapshot::begin(database.clone())?;
        self.forget(crate::purge::list(&snapshot)?);
        let progress = self.progress();
        let heads = |points: &database::Points| {
            let heads = points.iter().filter(|(_, point)| point.head.seq > 0);
            Vec::from_iter(heads.map(|(tenant, point)| (tenant.clone(), point.head)))
        };
        if heads(&database::points(&snapshot)?) != heads(&progress.points) {
            return Err(ViewError::Diverged("the view snapshot does not match the log".into()));
        }
        if !self.shared.modules.status(&snapshot)?.is_empty() {
            self.shared.modules.prepare()?;
        }
        drop(snapshot);
        self.sync_log_and_blocks()?;
        database::commit_durably(&database, &progress)?;
        rebuild::swap_in(&self.paths)?;
        let database = Arc::into_inner(database).expect("the snapshots that shared it are gone");
        self.put_in_service(database, progress)
    }

    /// Serves durable views that include lines which the readers have not seen yet.
    pub(super) fn put_in_service(&mut self, database: Database, progress: Progress) -> Result<(), ViewError> {
        let tail = self.shared.tail.clone();
        let publication = tail.begin_publication();
        self.shared.replace(database);
        for (tenant, point) in &progress.points {
            tail.publish(tenant, point.head);
        }
        drop(publication);
        archive::reload(&tail).map_err(ViewError::log(&crate::DATA_TENANT))?;
        self.record_durable(progress)?;
        if let Err(error) = archive::remove_archived(&tail, &self.options.mirror) {
            tracing::warn!(%error, "cannot remove archived segments; the next start tries again");
        }
        Ok(())
    }
}
