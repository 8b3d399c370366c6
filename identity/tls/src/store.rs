//! Certificates and sealed keys in replicated state, and their local cache.
//!
//! After a crash, views can lack recent events until there is a quorum. The cache lets the node serve TLS meanwhile.

use crate::health::CERTIFICATE;
use serde::{Deserialize, Serialize};
use std::collections::BTreeMap;
use stead_auth::{Caller, Identity};
use stead_event::{Principal, Via};
use stead_module::files::{TLS_CACHE, write_private};
use stead_module::state::{EventKind, Position, Reader, Schema, StateError, Table, Transaction, Writer};
use stead_module::{Failure, Host};

/// The record ids of the cluster CA, its prepared replacement, the ACME account and the ACME certificate. All others
/// are certificate files.
pub(crate) const CA: &str = "ca";
pub(crate) const NEXT_CA: &str = "next-ca";
pub(crate) const ACCOUNT: &str = "acme-account";
pub(crate) const ACME: &str = "acme";

/// The only subject, and the only row of each table, so that one revision orders all changes.
const SUBJECT: &str = "certificates";
const RECORDS: Table<BTreeMap<String, Record>> = Table::new("records");
const OPTIONAL: Table<bool> = Table::new("optional");
const SEAL_CONTEXT: &str = "tls/key";
const CA_FILE: &str = "tls-ca.pem";

#[derive(Clone, PartialEq, Serialize, Deserialize)]
pub(crate) struct Record {
    /// The PEM chain. Empty for an account.
    pub chain: String,
    sealed_key: String,
    /// The ACME directory that it came from, if any.
    pub directory: Option<String>,
}

#[derive(Serialize, Deserialize)]
struct Changed {
    id: String,
    /// `None` removes the record.
    record: Option<Record>,
}

impl EventKind for Changed {
    const KIND: &'static str = "changed";
}

/// Sets a CA with name constraints. Earlier releases stored a CA without them as [`Changed`].
#[derive(Serialize, Deserialize)]
struct CaIssued {
    record: Record,
}

impl EventKind for CaIssued {
    const KIND: &'static str = "ca-issued";
}

/// Sets the CA that will replace the current one. Earlier releases would serve it if it were stored as [`Changed`].
#[derive(Serialize, Deserialize)]
struct CaPrepared {
    record: Record,
}

impl EventKind for CaPrepared {
    const KIND: &'static str = "ca-prepared";
}

/// Sets [`Snapshot::is_optional`].
#[derive(Serialize, Deserialize)]
struct OptionalSet {
    optional: bool,
}

impl EventKind for OptionalSet {
    const KIND: &'static str = "optional-set";
}

pub(crate) fn schema() -> Schema {
    Schema::new(1)
        .on::<Changed>(|tables, event| set_record(tables, event.data.id, event.data.record))
        .on::<CaIssued>(|tables, event| set_record(tables, CA.to_owned(), Some(event.data.record)))
        .on::<CaPrepared>(|tables, event| set_record(tables, NEXT_CA.to_owned(), Some(event.data.record)))
        .on::<OptionalSet>(|tables, event| tables.put(&OPTIONAL, SUBJECT, &event.data.optional))
}

fn set_record(tables: &mut Writer<'_, '_>, id: String, record: Option<Record>) -> Result<(), StateError> {
    let mut records = tables.get(&RECORDS, SUBJECT)?.unwrap_or_default();
    match record {
        Some(record) => records.insert(id, record),
        None => records.remove(&id),
    };

    tables.put(&RECORDS, SUBJECT, &records)
}

/// All records at one revision.
#[derive(Clone, Default, PartialEq, Serialize, Deserialize)]
pub(crate) struct Snapshot {
    pub revision: Position,
    pub records: BTreeMap<String, Record>,
    /// Whether the CA exists only because a new node joined a cluster without TLS. The other members keep their
    /// transport.
    #[serde(default)]
    pub is_optional: bool,
}

impl Snapshot {
    fn read(reader: Reader) -> Result<Self, Failure> {
        Ok(Self {
            revision: reader.revision(SUBJECT)?,
            records: reader.get(&RECORDS, SUBJECT)?.unwrap_or_default(),
            is_optional: reader.get(&OPTIONAL, SUBJECT)?.unwrap_or_default(),
        })
    }

    /// The PEM certificates that clients should trust: the cluster CA, followed by its replacement if one is prepared.
    pub fn trusted(&self) -> Option<String> {
        let next = self.records.get(NEXT_CA).map_or("", |next| &next.chain);
        Some(format!("{}{next}", self.records.get(CA)?.chain))
    }

    /// The records that are server certificates.
    pub fn certificates(&self) -> impl Iterator<Item = (&String, &Record)> {
        self.records.iter().filter(|(id, _)| ![CA, NEXT_CA, ACCOUNT].contains(&id.as_str()))
    }
}

/// An atomic change to the records.
pub(crate) struct Change(Transaction);

impl Change {
    pub fn put(self, id: &str, record: Record) -> Result<Self, Failure> {
        match id {
            CA => self.append(&CaIssued { record }),
            NEXT_CA => self.append(&CaPrepared { record }),
            _ => self.append(&Changed { id: id.into(), record: Some(record) }),
        }
    }

    pub fn remove(self, id: &str) -> Result<Self, Failure> {
        self.append(&Changed { id: id.into(), record: None })
    }

    pub fn set_optional(self, optional: bool) -> Result<Self, Failure> {
        self.append(&OptionalSet { optional })
    }

    pub async fn commit(self) -> Result<(), Failure> {
        self.0.commit().await?;
        Ok(())
    }

    fn append(mut self, event: &impl EventKind) -> Result<Self, Failure> {
        self.0.append(SUBJECT, event)?;
        Ok(self)
    }
}

pub(crate) struct Store {
    host: Host,
    /// The caller for the changes that the node makes on its own.
    pub node: Caller,
}

impl Store {
    pub fn new(host: Host) -> Self {
        let via = Via { protocol: "tls".into(), ..Via::default() };
        Self { host, node: Caller::new(Identity::local(&Principal::node().0), via) }
    }

    /// Whether this node has used TLS, or its cluster has turned TLS on.
    pub fn is_in_use(&self) -> bool {
        self.host.data().join(TLS_CACHE).exists() || self.is_on_in_cluster()
    }

    /// Like [`Self::is_in_use`], but false for the empty cache with which a new node chooses TLS.
    pub fn has_certificates(&self) -> bool {
        let cache = std::fs::metadata(self.host.data().join(TLS_CACHE));
        cache.is_ok_and(|cache| cache.len() > 0) || self.is_on_in_cluster()
    }

    fn is_on_in_cluster(&self) -> bool {
        self.read_local().is_ok_and(|snapshot| snapshot.revision > 0 && !snapshot.is_optional)
    }

    /// Whether every member understands [`Snapshot::is_optional`].
    pub async fn supports_optional(&self) -> bool {
        self.host.state().is_supported(OptionalSet::KIND).await
    }

    /// Requires a quorum.
    pub async fn read(&self) -> Result<Snapshot, Failure> {
        Snapshot::read(self.host.state().read(&self.node).await?)
    }

    pub fn read_local(&self) -> Result<Snapshot, Failure> {
        Snapshot::read(self.host.state().read_local(&self.node)?)
    }

    /// Stores a record, if the state still has the `expected` revision.
    pub async fn put(&self, id: &str, record: Record, expected: Option<Position>) -> Result<(), Failure> {
        self.change(&self.node, expected).put(id, record)?.commit().await
    }

    pub async fn remove(&self, caller: &Caller, id: &str) -> Result<(), Failure> {
        self.change(caller, None).remove(id)?.commit().await
    }

    /// Starts a change that commits only if the state still has the `expected` revision.
    pub fn change(&self, caller: &Caller, expected: Option<Position>) -> Change {
        let mut transaction = self.host.state().transaction(caller);
        if let Some(revision) = expected {
            transaction.expect(SUBJECT, revision);
        }

        Change(transaction)
    }

    pub fn seal(&self, chain: String, key: &str, directory: Option<String>) -> Record {
        let context = self.host.context();
        Record { chain, sealed_key: context.secrets.seal(SEAL_CONTEXT, key, &context.rng), directory }
    }

    pub fn unseal(&self, record: &Record) -> Result<String, Failure> {
        let key = self.host.context().secrets.unseal(SEAL_CONTEXT, &record.sealed_key);
        key.map_err(|_| Failure::new(CERTIFICATE, "secret.key cannot decrypt a stored TLS key"))
    }

    /// A missing or damaged cache is empty, and is rewritten from the replicated state.
    pub fn read_cache(&self) -> Snapshot {
        let bytes = std::fs::read(self.host.data().join(TLS_CACHE)).unwrap_or_default();
        serde_json::from_slice(&bytes).unwrap_or_default()
    }

    /// Writes the cache, and the CA certificate for local clients.
    pub fn write_cache(&self, snapshot: &Snapshot) -> Result<(), Failure> {
        let data = self.host.data();
        let write = || {
            write_private(self.host.mirror(), &data.join(TLS_CACHE), &serde_json::to_vec(snapshot)?)?;
            snapshot.trusted().map_or(Ok(()), |trusted| {
                write_private(self.host.mirror(), &data.join(CA_FILE), trusted.as_bytes())
            })
        };
        write().map_err(|error| Failure::io("cannot cache the TLS certificates", &error))
    }

    pub fn delete_cache(&self) {
        for name in [TLS_CACHE, CA_FILE] {
            // A leftover only turns TLS on if `tls.mode` is unset, as the replicated state would.
            let _ =
                stead_runtime::durable::remove_if_present(self.host.mirror(), &self.host.data().join(name));
        }
    }
}
