//! The SQLite virtual table that serves every entry of the catalog.

use crate::catalog::TABLES;
use crate::client::{Client, sql_error};
use crate::filter::{Filter, Operator};
use crate::scan::Scan;
use crate::schema::{Index, Partitions, Table};
use serde_json::Value as Json;
use std::borrow::Cow;
use std::ffi::{CStr, CString, c_int};
use std::panic::AssertUnwindSafe;
use std::sync::Arc;
use stead_database::rusqlite::vtab::{
    Context, CreateVTab, Filters, IndexInfo, Module, VTab, VTabConnection, VTabCursor, VTabKind,
    sqlite3_vtab, sqlite3_vtab_cursor,
};
use stead_database::rusqlite::{Connection, Error, Result};
use stead_module::auth::Permission;

/// Creates the tables in the schema, so that clients can discover them.
pub fn create_tables(connection: &Connection, client: Client) -> Result<()> {
    const MODULE: Module<SystemTable> = Module::read_only_module();
    connection.create_module(c"stead_system", &MODULE, Some(AssertUnwindSafe(Arc::new(client))))?;
    TABLES.iter().try_for_each(|table| {
        connection.execute_batch(&format!("CREATE VIRTUAL TABLE {} USING stead_system", table.name))
    })
}

#[repr(C)]
struct SystemTable {
    base: sqlite3_vtab,
    client: Arc<Client>,
    table: &'static Table,
}

// SAFETY: only SQLite uses the pointers in `base`, and they move between threads with their connection.
#[allow(unsafe_code)]
unsafe impl Send for SystemTable {}

#[repr(C)]
struct Cursor<'a> {
    base: sqlite3_vtab_cursor,
    source: &'a SystemTable,
    scan: Option<Scan<'a>>,
    row: Option<Json>,
}

impl SystemTable {
    /// Whether a scan returns its rows in the order of the `ORDER BY` clause.
    fn is_sorted(&self, info: &IndexInfo, one_partition: bool) -> bool {
        let sorted = match self.table.partitions {
            Partitions::Buckets => &[0, 1][usize::from(one_partition)..],
            Partitions::Streams if !one_partition && !Permission::ReadLog.allows(&self.client.identity) => {
                &[]
            }
            _ if self.table.columns[0].index == Index::Position => &[0],
            _ => &[],
        };
        let order = info.order_bys();
        let order =
            Option::<Vec<_>>::from_iter(order.map(|by| (!by.is_order_by_desc()).then(|| by.column())));
        order.is_some_and(|order| sorted.starts_with(&order))
    }
}

// SAFETY: the struct is `repr(C)` and starts with `sqlite3_vtab`.
#[allow(unsafe_code)]
unsafe impl VTab for SystemTable {
    type Aux = AssertUnwindSafe<Arc<Client>>;
    type Cursor<'a> = Cursor<'a>;

    fn connect(
        _: &mut VTabConnection,
        client: Option<&Self::Aux>,
        _module: &str,
        _database: &str,
        name: &str,
        _arguments: &[&str],
    ) -> Result<(Cow<'static, CStr>, Self)> {
        let (client, table) = client
            .zip(TABLES.iter().find(|table| table.name == name))
            .ok_or_else(|| Error::ModuleError(format!("no such system table: {name}")))?;
        let (base, client) = (sqlite3_vtab::default(), client.0.clone());
        Ok((CString::new(table.declaration())?.into(), Self { base, client, table }))
    }

    /// The plan has two letters for each operand: the column and the operator.
    fn best_index(&self, info: &mut IndexInfo) -> Result<bool> {
        let mut usable = Vec::new();
        for (number, constraint) in info.constraints().enumerate() {
            if let Some(column) = self.table.columns.get(constraint.column() as usize)
                && let Some(operator) = Operator::new(column.index, &constraint.operator())
                && constraint.is_usable()
                && info.collation(number)?.eq_ignore_ascii_case("BINARY")
            {
                usable.push((number, constraint.column() as u8, column.index, operator));
            }
        }
        let indexed = self.table.columns.iter().any(|column| column.index != Index::None);
        let (mut plan, mut rows, mut one_partition) =
            (String::new(), if indexed { 1e6 } else { 100.0 }, false);
        for (argument, (number, column, index, operator)) in (1..).zip(usable) {
            info.constraint_usage(number).set_argv_index(argument);
            plan.extend([column, operator as u8].map(|code| char::from(b'a' + code)));
            one_partition |= index == Index::Partition;
            rows /= match (index, operator) {
                (Index::Key | Index::VersionKey | Index::Position, Operator::Equal) => 1e4,
                _ => 10.0,
            };
        }
        info.set_idx_str(&plan)?;
        info.set_estimated_rows(rows as i64 + 1);
        // Even a lookup costs a request.
        info.set_estimated_cost(rows + 100.0);
        info.set_order_by_consumed(self.is_sorted(info, one_partition));
        Ok(true)
    }

    fn open(&self) -> Result<Cursor<'_>> {
        Ok(Cursor { base: sqlite3_vtab_cursor::default(), source: self, scan: None, row: None })
    }
}

impl CreateVTab for SystemTable {
    const KIND: VTabKind = VTabKind::Default;
}

// SAFETY: the struct is `repr(C)` and starts with `sqlite3_vtab_cursor`.
#[allow(unsafe_code)]
unsafe impl VTabCursor for Cursor<'_> {
    fn filter(&mut self, _: c_int, plan: Option<&CStr>, operands: &Filters<'_>) -> Result<()> {
        let (SystemTable { client, table, .. }, mut filter) = (self.source, Filter::default());
        for (codes, operand) in plan.unwrap_or_default().to_bytes().chunks(2).zip(operands.iter()) {
            let [column, operator] = [codes[0], codes[1]].map(|letter| usize::from(letter - b'a'));
            filter.add(&table.columns[column], Operator::ALL[operator], operand.into());
        }
        self.scan = Some(Scan::new(client, table, filter).map_err(|error| sql_error(table.name, &error))?);
        self.next()
    }

    fn next(&mut self) -> Result<()> {
        let row = self.scan.as_mut().map_or(Ok(None), Scan::next_row);
        self.row = row.map_err(|error| sql_error(self.source.table.name, &error))?;
        Ok(())
    }

    fn eof(&self) -> bool {
        self.row.is_none()
    }

    fn column(&self, context: &mut Context, column: c_int) -> Result<()> {
        let (scan, row) = self.scan.as_ref().zip(self.row.as_ref()).ok_or(Error::QueryReturnedNoRows)?;
        context.set_result(self.source.table.columns[column as usize].value(&scan.partition, row))
    }

    fn rowid(&self) -> Result<i64> {
        Err(Error::ModuleError("system tables have no rowid".into()))
    }
}
