//! Imports and exports raw disk images as streams.

use crate::admin::{SECTOR_BYTES, check_size};
use crate::disk;
use crate::overlay::{Extent, Overlay};
use crate::service::{Volumes, block_failure, invalid};
use crate::state::{Created, Image};
use bytes::{Bytes, BytesMut};
use futures::{Stream, StreamExt, stream};
use sha2::{Digest, Sha256};
use std::sync::Arc;
use stead_module::auth::{BodyError, Caller, ObjectError};
use stead_module::{Failure, codes};

const IMPORT_BATCH_BYTES: usize = 8 << 20;
const EXPORT_CHUNK_BYTES: u64 = 1 << 20;

impl Volumes {
    /// Creates a volume from `length` bytes, rounded up to a whole sector. It exists only once all have arrived.
    pub(crate) async fn import(
        &self,
        caller: &Caller,
        name: &str,
        (length, signed): (u64, Option<[u8; 32]>),
        body: &mut (impl Stream<Item = Result<Bytes, BodyError>> + Unpin),
    ) -> Result<(), Failure> {
        let size = length.checked_next_multiple_of(SECTOR_BYTES).unwrap_or(length);
        check_size(size)?;
        self.check_new(name).await?;
        let tree = self.tree();
        let mut writer = self.host.context().store.writer();
        let mut root = None;
        let mut offset = 0;
        let mut buffer = BytesMut::new();
        let mut hash = Sha256::new();
        let mut ended = false;
        while !ended {
            match body.next().await {
                Some(chunk) => buffer.extend_from_slice(&chunk.map_err(ObjectError::from)?),
                None => ended = true,
            }
            let end = offset + buffer.len() as u64;
            if end > length || (ended && end < length) {
                return Err(invalid(format!("the image does not have the announced {length} bytes")));
            }
            if buffer.len() >= IMPORT_BATCH_BYTES || (ended && !buffer.is_empty()) {
                let data = buffer.split_to(buffer.len().min(IMPORT_BATCH_BYTES)).freeze();
                let mut overlay = Overlay::default();
                if signed.is_some() {
                    hash.update(&data);
                }
                let range = offset..offset + data.len() as u64;
                offset = range.end;
                overlay.insert(Extent::new(range, Some(data)));
                (root, writer) = tree.clone().merge(root, overlay, writer).await.map_err(block_failure)?;
                ended &= buffer.is_empty();
            }
        }
        if signed.is_some_and(|signed| hash.finalize()[..] != signed) {
            return Err(Failure::new(codes::INVALID, "the request body does not match its signature"));
        }
        let _pins = writer.finish().await.map_err(block_failure)?;
        self.commit_new(caller, name, Created { image: Image { size, root }, write_back: false, rbd: None })
            .await
    }

    /// The size and content of a snapshot, or of the volume as of this call.
    pub(crate) async fn export(
        self: &Arc<Self>,
        name: &str,
        snapshot: Option<&str>,
    ) -> Result<(u64, impl Stream<Item = Result<Bytes, Failure>> + use<>), Failure> {
        self.current(name).await?.volume.require_blocks("export")?;
        if snapshot.is_none() {
            self.sync(name).await?;
        }
        let (Image { size, root }, tree) = (self.current(name).await?.image(snapshot)?, self.tree());
        let guard = tree.guard(root);
        let read = move |start: u64| {
            let _guard = &guard;
            disk::read(tree.clone(), root, start..size.min(start + EXPORT_CHUNK_BYTES), Vec::new())
        };
        Ok((size, stream::iter((0..size).step_by(EXPORT_CHUNK_BYTES as usize)).then(read)))
    }
}
