//! Certificates and sealed keys in replicated state, and their local cache.
//!
//! After a crash, views can lack recent events until there is a quorum. The cache lets the node serve TLS meanwhile.

use crate::health::CERTIFICATE;
use serde::{Deserialize, Serialize};
use std::collections::BTreeMap;
use stead_auth::{Caller, Identity};
use stead_event::{Principal, Via};
use stead_module::files::{TLS_CACHE, write_private};
use stead_module::state::{EventKind, Position, Reader, Schema, Table};
use stead_module::{Failure, Host};

/// The record ids of the cluster CA, the ACME account and the ACME certificate. All others are certificate files.
pub(crate) const CA: &str = "ca";
pub(crate) const ACCOUNT: &str = "acme-account";
pub(crate) const ACME: &str = "acme";

/// The only subject and row, so that one revision orders all changes.
const SUBJECT: &str = "certificates";
const RECORDS: Table<BTreeMap<String, Record>> = Table::new("records");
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

pub(crate) fn schema() -> Schema {
    Schema::new(1)
        .on::<Changed>(|tables, event| {
            let mut records = tables.get(&RECORDS, SUBJECT)?.unwrap_or_default();
            match event.data.record {
                Some(record) => records.insert(event.data.id, record),
                None => records.remove(&event.data.id),
            };
            tables.put(&RECORDS, SUBJECT, &records)
        })
        .on::<CaIssued>(|tables, event| {
            let mut records = tables.get(&RECORDS, SUBJECT)?.unwrap_or_default();
            records.insert(CA.to_owned(), event.data.record);
            tables.put(&RECORDS, SUBJECT, &records)
        })
}

/// All records at one revision.
#[derive(Clone, Default, PartialEq, Serialize, Deserialize)]
pub(crate) struct Snapshot {
    pub revision: Position,
    pub records: BTreeMap<String, Record>,
}

impl Snapshot {
    fn read(reader: Reader) -> Result<Self, Failure> {
        Ok(Self {
            revision: reader.revision(SUBJECT)?,
            records: reader.get(&RECORDS, SUBJECT)?.unwrap_or_default(),
        })
    }

    /// The records that are server certificates.
    pub fn certificates(&self) -> impl Iterator<Item = (&String, &Record)> {
        self.records.iter().filter(|(id, _)| *id != CA && *id != ACCOUNT)
    }
}

pub(crate) struct Store {
    host: Host,
    node: Caller,
}

impl Store {
    pub fn new(host: Host) -> Self {
        let via = Via { protocol: "tls".into(), ..Via::default() };
        Self { host, node: Caller::new(Identity::local(&Principal::node().0), via) }
    }

    /// Whether this node or its cluster has used TLS.
    pub fn is_in_use(&self) -> bool {
        self.host.data().join(TLS_CACHE).exists()
            || self.read_local().is_ok_and(|snapshot| snapshot.revision > 0)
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
        self.commit(&self.node, Changed { id: id.into(), record: Some(record) }, expected).await
    }

    /// Stores a CA with name constraints, if the state still has the `expected` revision.
    pub async fn put_ca(&self, record: Record, expected: Position) -> Result<(), Failure> {
        self.commit(&self.node, CaIssued { record }, Some(expected)).await
    }

    pub async fn remove(&self, caller: &Caller, id: String) -> Result<(), Failure> {
        self.commit(caller, Changed { id, record: None }, None).await
    }

    async fn commit(
        &self,
        caller: &Caller,
        event: impl EventKind,
        expected: Option<Position>,
    ) -> Result<(), Failure> {
        let mut transaction = self.host.state().transaction(caller);
        if let Some(revision) = expected {
            transaction.expect(SUBJECT, revision);
        }
        transaction.append(SUBJECT, &event)?;
        transaction.commit().await?;
        Ok(())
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
            snapshot.records.get(CA).map_or(Ok(()), |ca| {
                write_private(self.host.mirror(), &data.join(CA_FILE), ca.chain.as_bytes())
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
