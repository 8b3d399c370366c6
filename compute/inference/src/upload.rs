//! Checks a model file while it streams, and stores it.

use crate::gguf::{self, Error, Header};
use crate::state::ModelFile;
use crate::{INVALID_FILE, invalid};
use bytes::Bytes;
use futures::stream::{self, BoxStream};
use futures::{StreamExt, TryStreamExt};
use schemars::JsonSchema;
use serde::Deserialize;
use sha2::{Digest, Sha256};
use std::io;
use stead_module::Failure;
use stead_module::state::Transaction;
use stead_module::text::size;
use tokio_util::io::StreamReader;

/// The largest vocabularies take about 15 MiB.
const MAX_HEADER_BYTES: usize = 64 << 20;
const MAX_ORIGIN_BYTES: usize = 512;

pub type Content = BoxStream<'static, io::Result<Bytes>>;

/// The client's description of the file that it sends.
#[derive(Deserialize, JsonSchema)]
pub struct UploadQuery {
    /// The file's name or address, for display.
    pub origin: Option<String>,
    /// The model is stored only if it has this many bytes.
    pub size: Option<u64>,
    /// The model is stored only if it has this SHA-256, in hexadecimal.
    pub sha256: Option<String>,
    /// Replaces a model of the same name, which moves to the trash.
    #[serde(default)]
    pub replace: bool,
    /// The `ModelChanges` to the default settings, as JSON.
    pub settings: Option<String>,
}

fn refuse(origin: &str, reason: &str) -> Failure {
    Failure::new(INVALID_FILE, format!("{origin} {reason}"))
}

/// Fails if a file is shorter than its header says.
pub fn check_size(origin: &str, header: &Header, actual: u64) -> Result<(), Failure> {
    let expected = header.file_bytes;
    if actual >= expected {
        return Ok(());
    }
    let reason = format!("is truncated: it has {actual} of {expected} bytes ({})", size(expected));
    Err(refuse(origin, &reason).next("download or copy the file again"))
}

/// Reads the header of a file, and returns it with the whole content.
pub async fn read_header(origin: &str, mut content: Content) -> Result<(Header, Content), Failure> {
    let (mut start, mut wanted, mut has_ended) = (Vec::new(), 4096, false);
    loop {
        while !has_ended && start.len() < wanted {
            match content.try_next().await.map_err(|error| Failure::io(origin, &error))? {
                Some(chunk) => start.extend_from_slice(&chunk),
                None => has_ended = true,
            }
        }
        match gguf::parse(&start) {
            Ok(header) => {
                let rest = content.take(if has_ended { 0 } else { usize::MAX });
                return Ok((header, stream::iter([Ok(start.into())]).chain(rest).boxed()));
            }
            Err(_) if start.is_empty() => return Err(refuse(origin, "is empty")),
            Err(Error::Invalid(reason)) => return Err(refuse(origin, &reason)),
            Err(Error::Incomplete) if has_ended => {
                return Err(refuse(origin, "is truncated within its header"));
            }
            Err(Error::Incomplete) if start.len() >= MAX_HEADER_BYTES => {
                return Err(refuse(origin, "has a header that exceeds 64 MiB"));
            }
            Err(Error::Incomplete) => wanted = (start.len() * 2).min(MAX_HEADER_BYTES),
        }
    }
}

impl UploadQuery {
    pub fn origin(&self) -> Result<&str, Failure> {
        Some(self.origin.as_deref().unwrap_or("the file"))
            .filter(|origin| origin.len() <= MAX_ORIGIN_BYTES)
            .ok_or_else(|| invalid(format!("the origin exceeds {MAX_ORIGIN_BYTES} bytes")))
    }

    /// Stores the content in a transaction, and checks its size, and its digest also against a `signed` one.
    pub async fn store(
        &self,
        transaction: &mut Transaction,
        (header, content): (Header, Content),
        signed: Option<[u8; 32]>,
    ) -> Result<ModelFile, Failure> {
        let (origin, mut hash) = (self.origin()?, Sha256::new());
        transaction.keep_blocks_off_witnesses();
        let hashed = StreamReader::new(content.inspect_ok(|chunk| hash.update(chunk)));
        let blob = transaction.put_blob(hashed).await?;
        let sha256 = hex::encode(hash.finalize());
        check_size(origin, &header, blob.size)?;
        let damaged = |reason: String| Err(refuse(origin, &reason).next("repeat the command"));
        if let Some(expected) = self.size.filter(|expected| *expected != blob.size) {
            return damaged(format!("has {} bytes instead of {expected}", blob.size));
        }
        let mut digests = self.sha256.clone().into_iter().chain(signed.map(hex::encode));
        if let Some(expected) = digests.find(|expected| !expected.eq_ignore_ascii_case(&sha256)) {
            return damaged(format!("has the SHA-256 {sha256} instead of {expected:.64}"));
        }
        Ok(ModelFile {
            blob,
            sha256,
            origin: self.origin.clone().unwrap_or_default(),
            summary: header.summary,
        })
    }
}
