//! Several tables of states, read as one in order of keys.

use super::locations::Layout;
use super::scan::{Scan, Start};
use super::stored::StoredObject;
use crate::error::ViewError;
use crate::tables::{Row, Snapshot, TableId};

struct Source<'a> {
    table: TableId,
    scan: Scan<'a, Snapshot>,
    head: Option<(String, Row<'a>)>,
}

impl<'a> Source<'a> {
    fn advance(&mut self) -> Result<Option<(String, Row<'a>)>, ViewError> {
        Ok(std::mem::replace(&mut self.head, self.scan.next()?))
    }
}

/// States by key; those of one key in the order of the tables, and within one newest first.
#[derive(Default)]
pub(super) struct Merge<'a> {
    sources: Vec<Source<'a>>,
}

impl<'a> Merge<'a> {
    /// The states of the keys with a prefix.
    pub(super) fn begin(
        layout: Layout<'a, Snapshot>,
        tables: &[TableId],
        prefix: &str,
        start: &Start,
    ) -> Result<Self, ViewError> {
        let mut merge = Self::default();
        for table in tables {
            let source = merge.add(*table, Scan::new(layout, *table, prefix, start)?)?;
            // An older version becomes current once all newer ones are deleted.
            if let (TableId::Current, Start::Within(key, seq)) = (table, start)
                && let Some(source) = source.map(|index| &mut merge.sources[index])
                && let Some((found, row)) = &source.head
                && found == key
                && row.value::<StoredObject>()?.seq >= *seq
            {
                source.advance()?;
            }
        }
        Ok(merge)
    }

    /// Adds a scan, and returns its index unless it is empty.
    pub(super) fn add(
        &mut self,
        table: TableId,
        mut scan: Scan<'a, Snapshot>,
    ) -> Result<Option<usize>, ViewError> {
        let Some(head) = scan.next()? else { return Ok(None) };
        self.sources.push(Source { table, scan, head: Some(head) });
        Ok(Some(self.sources.len() - 1))
    }

    fn first(&self) -> Option<usize> {
        let heads = self.sources.iter().enumerate();
        let heads = heads.filter_map(|(index, source)| Some((&source.head.as_ref()?.0, index)));
        heads.min().map(|(_, index)| index)
    }

    /// The key of the next state.
    pub(super) fn peek(&self) -> Option<&str> {
        let source = &self.sources[self.first()?];
        source.head.as_ref().map(|(key, _)| key.as_str())
    }

    /// The next state: its key, the table that it is in, and its value.
    pub(super) fn next(&mut self) -> Result<Option<(String, TableId, StoredObject)>, ViewError> {
        self.next_row()?.map(|(key, table, row)| Ok((key, table, row.value()?))).transpose()
    }

    /// Like [`Self::next`], without decoding the value.
    pub(super) fn next_row(&mut self) -> Result<Option<(String, TableId, Row<'a>)>, ViewError> {
        let Some(first) = self.first() else {
            return Ok(None);
        };
        let source = &mut self.sources[first];
        Ok(source.advance()?.map(|(key, row)| (key, source.table, row)))
    }
}
