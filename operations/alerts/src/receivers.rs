//! The replicated list of receivers.

use crate::destination::Destination;
use serde::{Deserialize, Serialize};
use stead_auth::Caller;
use stead_module::state::{EventKind, Position, Reader, Schema, StateError, Table};
use stead_module::{Failure, Host, codes};

const MAX_RECEIVERS: usize = 32;
const RECEIVERS: Table<Receiver> = Table::new("receivers");

#[derive(Clone, Debug, PartialEq, Serialize, Deserialize)]
pub(crate) struct Receiver {
    /// The log position that first added the name. Replacing the destination keeps it, and thus the pending notices.
    pub id: Position,
    pub name: String,
    /// The encrypted [`Destination`]. Even the path of a URL can be a credential.
    pub sealed: String,
}

impl Receiver {
    pub fn destination(&self, host: &Host) -> Result<Destination, String> {
        let json = host.context().secrets.unseal(&purpose(&self.name), &self.sealed);
        json.ok()
            .and_then(|json| serde_json::from_str(&json).ok())
            .ok_or_else(|| "cannot decrypt the receiver with this node's secret.key".to_owned())
    }
}

pub(crate) fn purpose(name: &str) -> String {
    format!("alerts/{name}")
}

#[derive(Serialize, Deserialize)]
struct Set {
    sealed: String,
}

impl EventKind for Set {
    const KIND: &'static str = "receiver-set";
}

#[derive(Serialize, Deserialize)]
struct Removed {}

impl EventKind for Removed {
    const KIND: &'static str = "receiver-removed";
    const DELETES: bool = true;
}

/// The subject of each event is the receiver's name.
pub(crate) fn schema() -> Schema {
    Schema::new(1)
        .on::<Set>(|tables, event| {
            let previous = tables.get(&RECEIVERS, &event.subject)?;
            let receiver = Receiver {
                id: previous.map_or(event.position, |previous| previous.id),
                name: event.subject,
                sealed: event.data.sealed,
            };
            tables.put(&RECEIVERS, &receiver.name, &receiver)
        })
        .on::<Removed>(|tables, event| tables.remove(&RECEIVERS, event.subject))
}

pub(crate) fn list(tables: &Reader) -> Result<Vec<Receiver>, StateError> {
    // Concurrent additions can exceed the limit slightly.
    let rows = tables.scan(&RECEIVERS, b"", None, MAX_RECEIVERS * 4)?;
    Ok(rows.into_iter().map(|(_, receiver)| receiver).collect())
}

pub(crate) async fn check(
    host: &Host,
    caller: &Caller,
    name: &str,
    destination: &Destination,
) -> Result<(), Failure> {
    let invalid =
        |message: String| Failure::new(codes::INVALID, message).next("see `stead alert add --help`");
    let is_allowed = |byte: u8| byte.is_ascii_alphanumeric() || b"-_".contains(&byte);
    if !(1..=64).contains(&name.len()) || !name.bytes().all(is_allowed) {
        return Err(invalid("a receiver's name has 1 to 64 letters, digits, hyphens or underscores".into()));
    }
    destination.validate().map_err(invalid)?;
    let existing = list(&host.state().read(caller).await?)?;
    if existing.iter().filter(|other| other.name != name).count() >= MAX_RECEIVERS {
        return Err(invalid(format!("the limit of {MAX_RECEIVERS} receivers is reached")));
    }
    Ok(())
}

/// Adds or replaces a receiver.
pub(crate) async fn set(
    host: &Host,
    caller: &Caller,
    name: &str,
    destination: &Destination,
) -> Result<(), Failure> {
    check(host, caller, name, destination).await?;
    let json = serde_json::to_string(destination).map_err(StateError::invalid)?;
    let sealed = host.context().secrets.seal(&purpose(name), &json, &host.context().rng);
    let mut transaction = host.state().transaction(caller);
    transaction.append(name, &Set { sealed })?;
    transaction.commit().await?;
    Ok(())
}

/// Returns whether the receiver existed.
pub(crate) async fn remove(host: &Host, caller: &Caller, name: &str) -> Result<bool, Failure> {
    if host.state().read(caller).await?.get(&RECEIVERS, name)?.is_none() {
        return Ok(false);
    }
    let mut transaction = host.state().transaction(caller);
    transaction.append(name, &Removed {})?;
    transaction.commit().await?;
    Ok(true)
}
