//! The cache of unpacked image layers.

use crate::stack::Stack;
use crate::{Engine, archive, context, if_present, list};
use bytes::Bytes;
use futures::{Stream, TryStreamExt};
use sha2::{Digest, Sha256};
use std::fs::{self, File};
use std::io::{self, BufRead, BufReader, Read};
use std::path::{Path, PathBuf};
use std::time::{Duration, SystemTime};
use stead_runtime::blocking;
use stead_workload::Layer;

/// How long an unused layer stays.
const RETENTION: Duration = Duration::from_secs(48 * 3600);

/// Short, because all layers must fit into one page of mount options.
pub(crate) fn relative_path(layer: &Layer) -> io::Result<String> {
    let name = layer
        .digest
        .strip_prefix("sha256:")
        .and_then(|hex| hex.get(..24))
        .filter(|hex| hex.bytes().all(|c| c.is_ascii_hexdigit()));
    name.map(|name| format!("layers/{name}")).ok_or_else(|| io::Error::other("invalid layer digest"))
}

/// The cache key of a layer whose files depend on the lower ones, and so would be wrong on another base.
fn chained(lower: &[Layer], layer: &Layer) -> Layer {
    let mut key = layer.clone();
    if !lower.is_empty() {
        let digests = String::from_iter(lower.iter().chain([layer]).map(|one| one.digest.as_str()));
        key.digest = format!("sha256:{}", hex::encode(Sha256::digest(digests)));
    }
    key
}

/// The cache keys of an image's unpacked layers.
pub(crate) fn cached(root: &Path, layers: &[Layer]) -> Vec<Layer> {
    let mut keys = layers.to_vec();
    for (index, key) in keys.iter_mut().enumerate() {
        let specific = chained(&layers[..index], key);
        if relative_path(&specific).is_ok_and(|path| root.join(path).exists()) {
            *key = specific;
        }
    }
    keys
}

/// Reads a stream on a blocking thread.
pub(crate) struct Blocking<S>(tokio::runtime::Handle, S, Bytes);

impl<S> Blocking<S> {
    pub(crate) fn new(runtime: tokio::runtime::Handle, stream: S) -> Self {
        Self(runtime, stream, Bytes::new())
    }
}

/// Reads a layer that is plain, gzip or zstd.
pub(crate) fn decompress<'a>(input: impl Read + 'a) -> io::Result<Box<dyn Read + 'a>> {
    let mut input = BufReader::with_capacity(64 << 10, input);
    Ok(match input.fill_buf()? {
        [0x1f, 0x8b, ..] => Box::new(flate2::bufread::MultiGzDecoder::new(input)),
        [0x28, 0xb5, 0x2f, 0xfd, ..] => Box::new(zstd::Decoder::with_buffer(input)?),
        _ => Box::new(input),
    })
}

impl<S: Stream<Item = io::Result<Bytes>> + Unpin> Read for Blocking<S> {
    fn read(&mut self, buffer: &mut [u8]) -> io::Result<usize> {
        while self.2.is_empty() {
            match self.0.block_on(self.1.try_next())? {
                Some(bytes) => self.2 = bytes,
                None => return Ok(0),
            }
        }
        let part = self.2.split_to(buffer.len().min(self.2.len()));
        buffer[..part.len()].copy_from_slice(&part);
        Ok(part.len())
    }
}

impl Engine {
    /// Whether a layer that follows `lower` in its image is unpacked. This counts as a use.
    pub fn has_layer(&self, lower: &[Layer], layer: &Layer) -> bool {
        let touch =
            |layer: &Layer| File::open(self.root.join(relative_path(layer)?))?.set_modified(self.now());
        touch(&chained(lower, layer)).is_ok() || touch(layer).is_ok()
    }

    /// Verifies and unpacks a layer, which is plain, gzip or zstd. After an error, nothing of it remains.
    /// Links may lead into the `lower` layers, which must be unpacked.
    pub async fn add_layer(
        &self,
        lower: &[Layer],
        layer: &Layer,
        content: impl Stream<Item = io::Result<Bytes>> + Send + Unpin + 'static,
    ) -> io::Result<()> {
        let shared = self.root.join(relative_path(layer)?);
        let specific = self.root.join(relative_path(&chained(lower, layer))?);
        let directory = self.root.join("layers");
        let digest = layer.digest.clone();
        let mut below = Vec::new();
        for layer in cached(&self.root, lower).iter().rev() {
            below.push(self.root.join(relative_path(layer)?));
        }
        let runtime = tokio::runtime::Handle::current();
        let unpack = move || {
            fs::create_dir_all(&directory)?;
            let (scratch, mut hash) = (tempfile::tempdir_in(&directory)?, Sha256::new());
            archive::create_public(scratch.path())?;
            let content = content.inspect_ok(|bytes| hash.update(bytes));
            let mut plain = decompress(Blocking::new(runtime, content))?;
            let mut stack = Stack::new(scratch.path());
            stack.lower = Some(below);
            archive::unpack_onto(&mut plain, &mut stack, true)?;
            let target = if stack.used_lower { specific } else { shared };
            io::copy(&mut plain.take(16 << 20), &mut io::sink())?;
            if digest != format!("sha256:{}", hex::encode(hash.finalize())) {
                return Err(io::Error::other("the content does not match the digest"));
            }
            // After a power cut, a layer that has its name must be complete.
            rustix::fs::syncfs(File::open(&directory)?)?;
            fs::rename(scratch.path(), &target)
                .or_else(|error| if target.exists() { Ok(()) } else { Err(error) })
        };
        blocking(unpack).await.map_err(context(format!("cannot unpack layer {:.19}", layer.digest)))
    }

    /// Deletes the layers that no container has and that were not used for two days. Blocks.
    pub fn prune_layers(&self) -> io::Result<()> {
        let mut references: Vec<String> = Vec::new();
        for id in self.containers()? {
            let file = self.container(&id).directory.join("layers");
            references.extend(if_present(fs::read_to_string(file))?);
        }
        let used = references.join(":");
        let directory = self.root.join("layers");
        for name in list(&directory).into_iter().filter(|name| !used.contains(name)) {
            let path: PathBuf = directory.join(name);
            if path.metadata()?.modified()? + RETENTION < self.now() {
                // Renamed first, so that an interruption leaves no partial layer.
                let scratch = tempfile::tempdir_in(&directory)?;
                fs::rename(path, scratch.path().join("old"))?;
            }
        }
        Ok(())
    }

    fn now(&self) -> SystemTime {
        SystemTime::UNIX_EPOCH
            + Duration::from_micros(stead_runtime::Clock::system().system_micros().max(0) as u64)
    }
}
