//! Stores the installer image as blocks, so that every member can serve it.

use crate::Netboot;
use crate::state::{IMAGE, Image, ImageRemoved};
use futures::TryStreamExt;
use schemars::JsonSchema;
use serde::Deserialize;
use sha2::{Digest, Sha256};
use std::io;
use stead_module::Failure;
use stead_module::api::{ApiError, Body, Query, Service, StatusCode};
use stead_module::auth::Caller;
use tokio::io::AsyncReadExt;
use tokio_util::io::StreamReader;

/// A BIOS machine loads the image below 2 GiB.
const MAX_IMAGE_BYTES: u64 = 1536 << 20;

/// The body is four files in a row: iPXE for BIOS, iPXE for UEFI, the kernel and the initramfs.
#[derive(Deserialize, JsonSchema)]
pub struct NetbootImage {
    /// The sizes of the files in bytes, separated by commas.
    sizes: String,
    /// The SHA-256 digest of the body, in lowercase hexadecimal.
    sha256: String,
}

pub async fn store(
    Service(netboot): Service<Netboot>,
    caller: Caller,
    Query(request): Query<NetbootImage>,
    body: Body,
) -> Result<StatusCode, ApiError> {
    let sizes: Option<Vec<u32>> = request.sizes.split(',').map(|size| size.parse().ok()).collect();
    let sizes = sizes
        .and_then(|sizes| <[u32; 4]>::try_from(sizes).ok())
        .map(|sizes| sizes.map(u64::from))
        .filter(|sizes| !sizes.contains(&0) && sizes.iter().sum::<u64>() <= MAX_IMAGE_BYTES)
        .ok_or_else(|| ApiError::invalid("an image has four files, and at most 1.5 GiB"))?;
    let (mut transaction, mut digest, mut files) =
        (netboot.host.state().transaction(&caller), Sha256::new(), Vec::new());
    transaction.keep_blocks_off_witnesses();
    let chunks = body.into_data_stream().inspect_ok(|bytes| digest.update(bytes));
    let mut content = StreamReader::new(chunks.map_err(io::Error::other));
    for size in sizes {
        let file = transaction.put_blob((&mut content).take(size)).await;
        files.push(file.map_err(Failure::from)?);
    }
    let is_complete =
        files.iter().map(|file| file.size).eq(sizes) && matches!(content.read(&mut [0]).await, Ok(0));
    drop(content);
    let (true, Ok(files)) =
        (is_complete && hex::encode(digest.finalize()) == request.sha256, files.try_into())
    else {
        return Err(ApiError::invalid("the image does not match its sizes or its digest"));
    };
    transaction.append(IMAGE, &Image { files }).map_err(Failure::from)?;
    transaction.commit().await.map_err(Failure::from)?;
    Ok(StatusCode::NO_CONTENT)
}

pub async fn remove(Service(netboot): Service<Netboot>, caller: Caller) -> Result<StatusCode, ApiError> {
    if super::read(&netboot).await?.image.is_some() {
        let mut transaction = netboot.host.state().transaction(&caller);
        transaction.append(IMAGE, &ImageRemoved {}).map_err(Failure::from)?;
        transaction.commit().await.map_err(Failure::from)?;
    }
    Ok(StatusCode::NO_CONTENT)
}
