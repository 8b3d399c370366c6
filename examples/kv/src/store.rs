//! The service: events, their fold, and authorized reads and writes.

use serde::{Deserialize, Serialize};
use stead_node::module::auth::Caller;
use stead_node::module::auth::access::Operation;
use stead_node::module::state::{Blob, EventKind, Position, Schema, Table};
use stead_node::module::{Failure, Host, codes};

const MAX_KEY_BYTES: usize = 256;

/// The link in each row keeps the value's blocks alive.
const VALUES: Table<Blob> = Table::new("values");

#[derive(Serialize, Deserialize)]
struct Set {
    value: Blob,
}

impl EventKind for Set {
    const KIND: &'static str = "set";
}

#[derive(Serialize, Deserialize)]
struct Delete {}

impl EventKind for Delete {
    const KIND: &'static str = "delete";
    const DELETES: bool = true;
}

/// The subject of each event is its key.
pub(crate) fn schema() -> Schema {
    Schema::new(1)
        .on::<Set>(|tables, event| tables.put(&VALUES, event.subject, &event.data.value))
        .on::<Delete>(|tables, event| tables.remove(&VALUES, event.subject))
}

pub(crate) struct Store {
    pub host: Host,
    pub max_value_bytes: usize,
}

impl Store {
    /// Returns the key's revision and value.
    pub async fn get(&self, caller: &Caller, key: &str) -> Result<Option<(Position, Vec<u8>)>, Failure> {
        let state = self.host.state();
        let tables = state.read(caller).await?;
        self.host.context().authorize(caller, Operation::read("kv:Get", key))?;
        let Some(value) = tables.get(&VALUES, key)? else {
            return Ok(None);
        };
        Ok(Some((tables.revision(key)?, state.read_blob(value, None).await?)))
    }

    /// Stores a value and returns its revision. Fails if the key's revision is not the `expected` one.
    pub async fn set(
        &self,
        caller: &Caller,
        key: &str,
        value: &[u8],
        expected: Option<Position>,
    ) -> Result<Position, Failure> {
        self.host.context().authorize(caller, Operation::write("kv:Set", key))?;
        check_size("key", key.len(), MAX_KEY_BYTES)?;
        check_size("value", value.len(), self.max_value_bytes)?;
        let mut transaction = self.host.state().transaction(caller);
        if let Some(revision) = expected {
            transaction.expect(key, revision);
        }
        let value = transaction.put_blob(value).await?;
        transaction.append(key, &Set { value })?;
        Ok(transaction.commit().await?)
    }

    pub async fn delete(&self, caller: &Caller, key: &str) -> Result<(), Failure> {
        self.host.context().authorize(caller, Operation::write("kv:Delete", key))?;
        check_size("key", key.len(), MAX_KEY_BYTES)?;
        let mut transaction = self.host.state().transaction(caller);
        transaction.append(key, &Delete {})?;
        transaction.commit().await?;
        Ok(())
    }
}

pub(crate) fn check_size(name: &str, size: usize, limit: usize) -> Result<(), Failure> {
    match size <= limit {
        true => Ok(()),
        false => Err(Failure::new(codes::TOO_LARGE, format!("the {name} exceeds {limit} bytes"))),
    }
}
