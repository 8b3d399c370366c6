//! Keeps the metadata in which S3 clients describe an object's bytes from outliving those bytes.

use crate::MAX_IO_BYTES;
use base64::Engine;
use base64::prelude::BASE64_STANDARD;
use md5::{Digest, Md5};
use stead_event::Timestamp;
use stead_objects::{Editor, Version};
use stead_view::ObjectRecord;

/// rclone stores the MD5 of a multipart upload here.
const RCLONE_MD5: &str = "md5chksum";
/// s3cmd stores `NAME:VALUE` fields here, separated by slashes.
const S3CMD_ATTRIBUTES: &str = "s3cmd-attrs";
/// Hashing reads the whole file, so a file that is larger, or changes more often, loses its checksum instead.
const MAX_HASHED_BYTES: u64 = 512 << 20;
const MIN_HASH_INTERVAL_SECS: i64 = 60;

/// The MD5 of an edited file whose previous version had one from rclone.
pub async fn recompute(editor: &Editor, previous: &ObjectRecord, now: Timestamp) -> Option<[u8; 16]> {
    let is_busy = Editor::wrote(previous) && now < previous.at.plus_secs(MIN_HASH_INTERVAL_SECS);
    if !previous.metadata.contains_key(RCLONE_MD5) || is_busy || editor.size() > MAX_HASHED_BYTES {
        return None;
    }
    let mut md5 = Md5::new();
    for offset in (0..editor.size()).step_by(MAX_IO_BYTES) {
        md5.update(editor.read(offset, MAX_IO_BYTES).await.ok()?);
    }
    Some(md5.finalize().into())
}

/// Updates or removes every description of a version's previous content.
pub fn replace(version: &mut Version, md5: Option<[u8; 16]>) {
    version.headers.remove("content-encoding");
    version.metadata.remove(RCLONE_MD5);
    version
        .metadata
        .extend(md5.map(|md5| (RCLONE_MD5.to_owned(), BASE64_STANDARD.encode(md5))));
    if let Some(fields) = version.metadata.remove(S3CMD_ATTRIBUTES) {
        let kept: Vec<_> = fields
            .split('/')
            .filter(|field| !field.starts_with("md5:"))
            .collect();
        if !kept.is_empty() {
            version
                .metadata
                .insert(S3CMD_ATTRIBUTES.to_owned(), kept.join("/"));
        }
    }
}
