//! Binds a data directory to a custom block backend.
//!
//! Both record the same random token. The directory's copy is a file named `blocks`, in place of the pack directory,
//! so releases without backend support also refuse to start on it.

use crate::Builder;
use crate::directory::{Directory, write_private};
use crate::settings::Settings;
use std::path::Path;
use std::sync::Arc;
use stead_block::{Backend, BlockError};
use stead_event::NodeId;
use stead_module::{Failure, codes};
use stead_runtime::{Rng, blocking};

const MARKER: &str = "blocks";

/// Fails if the directory's blocks are in a custom backend.
pub(crate) fn require_packs(data: &Path) -> Result<(), Failure> {
    if !data.join(MARKER).is_file() {
        return Ok(());
    }
    let message = format!("{} stores its blocks in a custom backend", data.display());
    Err(Failure::new(codes::START, message).next("start it with the program that supplies that backend"))
}

/// Rejects options that conflict with the selected backend. Writes nothing.
pub(crate) fn validate(builder: &Builder, settings: &Settings) -> Result<(), Failure> {
    let Some(backend) = &builder.backend else {
        return require_packs(&builder.data);
    };
    if !settings.storage.blocks.is_empty() {
        return Err(Failure::new(codes::SETTINGS, "storage.blocks cannot be used with a custom backend")
            .next("remove the setting"));
    }
    // Pins are local to a node, so GC is not safe on storage that several members share.
    if backend.properties().redundant && builder.joining.is_some() {
        return Err(Failure::usage("a node whose backend provides its own redundancy cannot join a cluster")
            .next("run it as a single node"));
    }
    Ok(())
}

/// Checks that the backend holds this directory's blocks, or claims an unused backend for a new directory.
pub(crate) async fn bind(
    backend: Arc<dyn Backend>,
    directory: Arc<Directory>,
    node: NodeId,
    rng: Rng,
) -> Result<(), Failure> {
    blocking(move || {
        let (name, marker) = (backend.properties().name, directory.path().join(MARKER));
        let refuse = |reason: &str| {
            let data = directory.path().display();
            Failure::new(codes::START, format!("cannot use the {name} backend for {data}: {reason}"))
                .next("supply the original backend, or use a new directory with an empty backend")
        };
        let failed = |error: BlockError| refuse(&error.to_string()).next("check the backend and start again");
        let io_failed = |error| Failure::io(format_args!("cannot access {}", marker.display()), &error);
        if marker.is_file() {
            let token = std::fs::read_to_string(&marker).map_err(io_failed)?;
            let matches = backend.owner().map_err(failed)? == Some(token);
            return matches.then_some(()).ok_or_else(|| refuse("it does not hold this node's blocks"));
        }
        if marker.symlink_metadata().is_ok() {
            return Err(refuse("the directory stores its blocks in packs"));
        }
        if !directory.has_history() && backend.list(None, 1).map_err(failed)?.is_empty() {
            backend.claim(&format!("{}:{}", node.0, hex::encode(rng.bytes::<16>()))).map_err(failed)?;
        }
        // An earlier start may have claimed the backend and crashed before it wrote the marker.
        match backend.owner().map_err(failed)? {
            Some(token) if token.starts_with(&node.0) => {
                write_private(directory.mirror(), &marker, token.as_bytes()).map_err(io_failed)
            }
            Some(_) => Err(refuse("it belongs to another node")),
            None => Err(refuse("the backend or the directory already holds other data")),
        }
    })
    .await
}

#[cfg(test)]
mod tests;
