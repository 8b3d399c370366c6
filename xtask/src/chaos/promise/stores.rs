//! Objects, volumes and SQL tables behind one interface.

use super::nbd::Connection;
use crate::chaos::databases::Sql;
use crate::chaos::hand::PROBES;
use crate::chaos::nodes::Nodes;
use crate::chaos::workload::Field;
use crate::client::Client;
use crate::{Outcome, content};
use std::net::SocketAddr;
use std::time::Duration;

/// Long enough for a request that waits for a takeover.
const REQUEST_TIMEOUT: Duration = Duration::from_secs(20);
/// Too large for the log, so it is replicated as blocks.
const OBJECT_BYTES: usize = 200_000;
const PAGE_BYTES: usize = 4096;

/// Numbered records whose content follows from their number. `node` is an index into the storage nodes.
pub trait Store: Send {
    /// Writes a record durably. Retrying is safe.
    fn write(&mut self, node: usize, record: usize) -> Outcome;
    /// Whether the first `count` records are present and correct.
    fn contains(&mut self, node: usize, count: usize) -> Outcome<bool>;
}

/// One object per record.
pub struct Objects {
    clients: Vec<Client>,
    /// Differs between checks, so that no block is already stored.
    seed: u64,
}

impl Objects {
    /// `check` must be unique within the run.
    pub fn new(field: &Field, check: u64) -> Self {
        Self { clients: field.clients(), seed: check << 32 }
    }

    fn object(&self, record: usize) -> (String, Vec<u8>) {
        (format!("can-lose-{record}"), content::bytes(self.seed + record as u64, OBJECT_BYTES))
    }
}

impl Store for Objects {
    fn write(&mut self, node: usize, record: usize) -> Outcome {
        let (key, body) = self.object(record);
        self.clients[node].put(PROBES, &key, &body)?;
        Ok(())
    }

    fn contains(&mut self, node: usize, count: usize) -> Outcome<bool> {
        for record in 0..count {
            let (key, body) = self.object(record);
            if self.clients[node].get(PROBES, &key)?.is_none_or(|response| response.body != body) {
                return Ok(false);
            }
        }
        Ok(true)
    }
}

/// One page per record.
pub struct Volume {
    addresses: Vec<SocketAddr>,
    export: String,
    /// Stays open during the kill: detaching would checkpoint the writes, and leave the journal untested.
    attachment: Option<(usize, Connection)>,
}

impl Volume {
    /// Creates an empty volume.
    pub fn create(nodes: &Nodes, name: &str) -> Outcome<Self> {
        let node = &nodes.all[0];
        node.ask_patiently(&["volume", "create", name, "--size=1M"])?;
        let export = node.ask_patiently(&["volume", "token", name, "--key", &nodes.key.access])?;
        let addresses: Option<_> = nodes.with_data().map(|node| node.nbd).collect();
        Ok(Self {
            addresses: addresses.ok_or("NBD is not enabled")?,
            export: export.trim().to_owned(),
            attachment: None,
        })
    }

    fn through<T>(&mut self, node: usize, request: impl FnOnce(&mut Connection) -> Outcome<T>) -> Outcome<T> {
        let mut connection = match self.attachment.take().filter(|(attached, _)| *attached == node) {
            Some((_, connection)) => connection,
            None => Connection::open(self.addresses[node], &self.export, REQUEST_TIMEOUT)?,
        };
        let response = request(&mut connection)?;
        self.attachment = Some((node, connection));
        Ok(response)
    }
}

fn page(record: usize) -> Vec<u8> {
    content::bytes(record as u64, PAGE_BYTES)
}

impl Store for Volume {
    fn write(&mut self, node: usize, record: usize) -> Outcome {
        self.through(node, |nbd| nbd.write_and_flush(record * PAGE_BYTES, &page(record)))
    }

    fn contains(&mut self, node: usize, count: usize) -> Outcome<bool> {
        let found = self.through(node, |nbd| nbd.read(count * PAGE_BYTES))?;
        Ok(found.into_iter().eq((0..count).flat_map(page)))
    }
}

/// One row per record.
pub struct Table<'a> {
    field: &'a Field,
    database: String,
}

impl<'a> Table<'a> {
    /// Creates a database. `node` uses it first, and so becomes its primary.
    pub fn create(field: &'a Field, name: &str, node: usize) -> Outcome<Self> {
        Sql::new(field, node, REQUEST_TIMEOUT).create(name, None)?;
        let table = Self { field, database: name.to_owned() };
        table.query(node, "CREATE TABLE records (id INTEGER PRIMARY KEY)")?;
        Ok(table)
    }

    fn query(&self, node: usize, sql: &str) -> Outcome<Vec<i64>> {
        Sql::new(self.field, node, REQUEST_TIMEOUT).integers(&self.database, sql)
    }
}

impl Store for Table<'_> {
    fn write(&mut self, node: usize, record: usize) -> Outcome {
        self.query(node, &format!("REPLACE INTO records VALUES ({record})")).map(drop)
    }

    fn contains(&mut self, node: usize, count: usize) -> Outcome<bool> {
        let found = self.query(node, "SELECT id FROM records ORDER BY id")?;
        Ok(found.into_iter().eq(0..count as i64))
    }
}
