//! Attachments: stored content that `OBJECT` columns reference by CID.
//!
//! The module's state protects the content from GC. A row in a database's `stead_attachments` lets its readers read
//! the content. The row is signed with a cluster secret, so a branch inherits it but SQL cannot forge it.

mod catalog;
mod sweep;

pub use catalog::{Catalog, PAGE, add_checks};
pub use sweep::AttachmentSweep;

use crate::Models;
use crate::state::{CONTENTS, ContentStored};
use crate::store::not_found;
use bytes::Bytes;
use catalog::Entry;
use futures::{Stream, StreamExt, stream};
use schemars::JsonSchema;
use serde::{Deserialize, Serialize};
use sha2::{Digest, Sha256};
use std::io;
use stead_database::{Error, Session};
use stead_module::Failure;
use stead_module::auth::Caller;
use stead_module::state::Blob;
use subtle::ConstantTimeEq;
use tokio_util::io::StreamReader;

const MAX_BYTES: u64 = 5 << 30;
const READ_BYTES: u64 = 1 << 20;

#[derive(Serialize, Deserialize, JsonSchema)]
pub struct Attachment {
    pub cid: String,
    /// Null for a value of an `OBJECT` column that is not an attachment of the database.
    pub size: Option<u64>,
    /// The number of values in `OBJECT` columns. Only listings have it.
    #[serde(skip_serializing_if = "Option::is_none")]
    pub references: Option<i64>,
}

impl Models {
    pub(crate) fn signature(&self, cid: &str) -> String {
        Self::signature_with(&self.host.context().secrets, cid)
    }

    pub(crate) fn signature_with(key: &stead_module::auth::SecretBox, cid: &str) -> String {
        hex::encode(&key.sign("database attachment", cid.as_bytes())[..16])
    }

    /// The content of an entry, if its signature is valid. The caller has connected, so local state is current.
    fn content(&self, entry: &Entry) -> Result<Option<Blob>, Failure> {
        let signature = entry.signature.as_deref().unwrap_or_default();
        if !bool::from(signature.as_bytes().ct_eq(self.signature(&entry.cid).as_bytes())) {
            return Ok(None);
        }
        let content = self.host.state().read_local(&self.system)?.get(&CONTENTS, &entry.cid)?;
        Ok(content.map(|content| content.blob))
    }

    /// Stores content, and adds it to a database. `sha256` is the hash that the request signed.
    pub(crate) async fn attach(
        &self,
        caller: &Caller,
        database: &str,
        content: impl Stream<Item = io::Result<Bytes>> + Unpin,
        sha256: Option<[u8; 32]>,
    ) -> Result<Attachment, Error> {
        self.connect(caller, database, None).await?.authorize(true)?;
        let (mut size, mut hash, mut failure) = (0, Sha256::new(), None);
        let content = content.map(|chunk| {
            let chunk = chunk.inspect_err(|error| failure = Some(error.to_string()))?;
            size += chunk.len() as u64;
            if sha256.is_some() {
                hash.update(&chunk);
            }
            match size <= MAX_BYTES {
                true => Ok(chunk),
                false => Err(io::Error::from(io::ErrorKind::FileTooLarge)),
            }
        });
        let mut transaction = self.host.state().transaction(caller);
        transaction.keep_blocks_off_witnesses();
        let blob = match (transaction.put_blob(StreamReader::new(content)).await, failure) {
            _ if size > MAX_BYTES => {
                return Err(Error::new("54000", "limit exceeded: an attachment has at most 5 GiB"));
            }
            (_, Some(failure)) => return Err(Error::invalid(format!("cannot read the content: {failure}"))),
            (blob, None) => blob?,
        };
        if sha256.is_some_and(|signed| hash.finalize()[..] != signed) {
            return Err(Error::invalid("the request body does not match its signature"));
        }
        let cid = blob.cid.to_string();
        transaction.append(&cid, &ContentStored { blob })?;
        transaction.commit().await?;
        let add = Catalog::Add { cid: cid.clone(), size: blob.size as i64, signature: self.signature(&cid) };
        self.connect(caller, database, None).await?.call(add).await?;
        Ok(Attachment { cid, size: Some(blob.size), references: None })
    }

    /// The size and content of an attachment of the session's database.
    pub(crate) async fn open_attachment(
        &self,
        mut session: Session,
        cid: String,
    ) -> Result<(u64, impl Stream<Item = Result<Vec<u8>, Failure>> + use<>), Error> {
        let entry = session.call(Catalog::Get { cid: cid.clone() }).await?.pop();
        let blob = entry.map(|entry| self.content(&entry)).transpose()?.flatten();
        let blob = blob.ok_or_else(|| not_found(format_args!("attachment {cid:?}")))?;
        let state = self.host.state();
        let chunks = stream::iter((0..blob.size).step_by(READ_BYTES as usize)).then(move |start| {
            let (state, range) = (state.clone(), start..blob.size.min(start + READ_BYTES));
            async move { Ok(state.read_blob(blob, Some(range)).await?) }
        });
        Ok((blob.size, chunks))
    }

    /// One page of attachments and other values of `OBJECT` columns, in the order of their CIDs, and whether more follow.
    pub(crate) async fn attachments(
        &self,
        mut session: Session,
        after: String,
    ) -> Result<(Vec<Attachment>, bool), Error> {
        let describe = |entry: Entry| {
            let size = self.content(&entry)?.map(|blob| blob.size);
            Ok(Attachment { cid: entry.cid, size, references: Some(entry.references) })
        };

        let page = session.call(Catalog::List { after }).await?;
        let is_truncated = match page.get(PAGE - 1) {
            Some(last) => !session.call(Catalog::List { after: last.cid.clone() }).await?.is_empty(),
            None => false,
        };

        Ok((page.into_iter().map(describe).collect::<Result<_, Error>>()?, is_truncated))
    }
}
