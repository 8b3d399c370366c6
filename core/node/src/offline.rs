//! A directory that is read without a node: the same API, in this process.
//!
//! Promises: nothing in the directory is written, and nothing in it need be writable. The two databases (views and
//! block index) cannot be read without being written where they were not closed: what is written then stays in
//! memory, over the file as it is (`stead_block::Overlay`), which costs no copy of the file; where one is missing
//! or damaged it is folded or built in memory. Only `view rebuild` writes, because that is what it is for.

use super::Ambient;
use super::state::NodeState;
use crate::config::Live;
use crate::directory::{Directory, binding, node_id};
use crate::settings::Settings;
use std::path::Path;
use std::sync::Arc;
use stead_auth::SecretBox;
use stead_block::BlockStore;
use stead_log::Tail;
use stead_module::Failure;
use stead_module::api::ApiContext;
use stead_module::codes;
use stead_runtime::blocking;
use stead_view::Views;

/// Opens the blocks, the views and the log of a directory that this process holds.
pub(super) async fn parts(
    data: &Path,
    settings: &Settings,
    ambient: &Ambient,
    registry: &stead_module::Registry,
) -> Result<(BlockStore, Views, Tail), Failure> {
    binding::check(data)?;
    crate::disks::migrate::check(data, &settings.storage.blocks)?;
    let store = super::opening::open_store(data, settings, ambient, true).await?;
    let (at, cache) = (data.to_owned(), settings.storage.cache_mib << 20);
    let schemas = crate::module_state::schemas(registry)?;
    let (views, tail) = blocking(move || Views::offline(&at, cache, schemas))
        .await
        .map_err(|e| Failure::new(codes::START, format!("the views cannot be read: {e}")))?;
    Ok((store, views, tail))
}

/// Opens a stopped directory for the API. The directory stays locked until the context is dropped.
pub async fn open(directory: Directory, registry: stead_module::Registry) -> Result<ApiContext, Failure> {
    let data = directory.path().to_owned();
    let live = Live::load(&data, &registry, &[])?;
    let settings = live.initial();
    let ambient = Ambient::new(&directory, settings);
    let key = directory.node_key(&ambient.rng)?;
    let secrets = SecretBox::new(directory.storage_key(&ambient.rng)?);
    let (store, views, tail) = parts(&data, settings, &ambient, &registry).await?;
    let read = ambient.context(node_id(&key), store, views, tail, secrets, (&registry, &data)).await?;
    let operations = Arc::new(
        NodeState::new(&data, &ambient, read, live.clone(), registry, None).with_directory(directory, key),
    );
    Ok(crate::api::context(operations))
}
