//! Copies of model files on this node. llama.cpp maps its model into memory, so it cannot read blocks.

use crate::service::Models;
use futures::TryStreamExt;
use std::fs::{self, DirBuilder, Permissions};
use std::io;
use std::os::unix::fs::{DirBuilderExt, PermissionsExt};
use std::path::PathBuf;
use std::sync::Arc;
use std::time::Duration;
use stead_module::Host;
use stead_module::state::Blob;
use stead_module::text::size;
use stead_runtime::blocking;
use tokio::io::AsyncWriteExt;
use tokio::sync::Notify;

const PRUNE_INTERVAL: Duration = Duration::from_secs(5);
/// A copy must leave this much of the disk to the node.
const RESERVED_BYTES: u64 = 1 << 30;
const PARTIAL: &str = "partial-";

pub struct Cache {
    directory: PathBuf,
    added: Notify,
}

fn file_name(blob: Blob) -> String {
    format!("{}.gguf", blob.cid)
}

impl Cache {
    pub fn new(host: &Host) -> Self {
        let data = std::path::absolute(host.data()).unwrap_or_else(|_| host.data().to_owned());
        Self { directory: data.join("inference"), added: Notify::new() }
    }

    /// The path of a complete copy, which is made if necessary.
    pub async fn fetch(&self, host: &Host, blob: Blob) -> io::Result<PathBuf> {
        let path = self.directory.join(file_name(blob));
        if path.metadata().is_ok_and(|file| file.len() == blob.size) {
            return Ok(path);
        }
        DirBuilder::new().recursive(true).mode(0o700).create(&self.directory)?;
        let needed = blob.size + RESERVED_BYTES;
        if stead_runtime::free_bytes(&self.directory)? < needed {
            let message = format!("this node needs {} of free disk space for the model", size(needed));
            return Err(io::Error::other(message));
        }
        let (file, partial) = tempfile::NamedTempFile::with_prefix_in(PARTIAL, &self.directory)?.into_parts();
        let (state, mut file) = (host.state(), tokio::fs::File::from_std(file));
        let mut content = state.stream_blob(blob, None).await.map_err(io::Error::other)?;
        while let Some(chunk) = content.try_next().await.map_err(io::Error::other)? {
            file.write_all(&chunk).await?;
        }
        file.flush().await?;
        file.set_permissions(Permissions::from_mode(0o444)).await?;
        file.sync_all().await?;
        partial.persist(&path)?;
        self.added.notify_one();
        Ok(path)
    }

    /// Deletes the matching files, and returns whether any other is left.
    fn remove(&self, matches: impl Fn(&str) -> bool) -> bool {
        let names = match stead_engine::try_list(&self.directory) {
            Ok(names) => names.into_iter(),
            Err(error) => {
                tracing::warn!(%error, "cannot list the copies of models");
                // Files may be left, so pruning must run again.
                return true;
            }
        };
        let (unused, kept): (Vec<_>, Vec<_>) = names.partition(|name| matches(name));
        for name in unused {
            if let Err(error) = fs::remove_file(self.directory.join(name)) {
                tracing::warn!(%error, "cannot delete the copy of a model");
            }
        }
        !kept.is_empty()
    }
}

/// Deletes the copies of deleted models. Returns whether any file is left.
fn prune(models: &Models) -> bool {
    let Ok(all) = models.list() else {
        return true;
    };
    let used = Vec::from_iter(all.iter().filter_map(|(_, model)| Some(file_name(model.file()?.blob))));
    let is_unused = |name: &str| !name.starts_with(PARTIAL) && !used.iter().any(|other| other == name);
    models.cache.remove(is_unused)
}

pub fn start(models: &Arc<Models>) {
    let (this, mut has_files) = (models.clone(), models.cache.remove(|name| name.starts_with(PARTIAL)));
    models.host.spawn("model cache", async move {
        loop {
            if !has_files {
                this.cache.added.notified().await;
            }
            tokio::time::sleep(PRUNE_INTERVAL).await;
            let this = this.clone();
            has_files = blocking(move || prune(&this)).await;
        }
    });
}
