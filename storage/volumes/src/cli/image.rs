//! Moves raw images between local files and the API.

use crate::api::VolumeInfo;
use crate::service::invalid;
use crate::tree::PAGE_BYTES;
use futures::TryStreamExt;
use http::Method;
use http_body_util::BodyExt;
use std::io::{Seek, SeekFrom};
use std::os::unix::fs::FileExt;
use std::path::Path;
use stead_cli::client::{self, Client, Url};
use stead_cli::{Global, progress};
use stead_module::{Failure, codes};
use tokio_util::io::ReaderStream;

/// The signatures of image formats that a guest cannot boot as raw bytes.
const FORMATS: [(&[u8], &str); 3] = [(b"QFI\xfb", "qcow2"), (b"KDMV", "VMDK"), (b"vhdxfile", "VHDX")];

pub async fn import(
    global: &Global,
    client: &Client,
    volume: Url,
    path: &Path,
) -> Result<VolumeInfo, Failure> {
    let failed = |error| Failure::io(format_args!("cannot read {}", path.display()), &error);
    let (mut file, mut start) = (std::fs::File::open(path).map_err(failed)?, [0; 8]);
    file.read_at(&mut start, 0).map_err(failed)?;
    if let Some((_, format)) = FORMATS.iter().find(|(signature, _)| start.starts_with(signature)) {
        return Err(invalid(format!("{} is a {format} image, not a raw one", path.display()))
            .next("convert it first: qemu-img convert -O raw IMAGE IMAGE.raw"));
    }
    // A block device has no length in its metadata.
    let length = file.seek(SeekFrom::End(0)).map_err(failed)?;
    file.rewind().map_err(failed)?;
    let bar = progress::bytes("importing", length, global.json);
    let counter = bar.clone();
    let content = ReaderStream::with_capacity(tokio::fs::File::from_std(file), 1 << 20);
    let body = client::streamed(content.inspect_ok(move |chunk| counter.inc(chunk.len() as u64)));
    let url = volume.segment("data").with("length", &length.to_string());
    let response = client.send(client::request(Method::PUT, url, body)?).await;
    bar.finish_and_clear();
    client::read(response?).await
}

/// Returns the size. The file appears only when it is complete.
pub async fn export(global: &Global, client: &Client, data: Url, path: &Path) -> Result<u64, Failure> {
    let failed = |error| Failure::io(format_args!("cannot write {}", path.display()), &error);
    if path.symlink_metadata().is_ok() {
        return Err(Failure::new(codes::LOCAL_FILE, format!("{} already exists", path.display()))
            .next("choose another file"));
    }
    let directory = path.parent().filter(|parent| !parent.as_os_str().is_empty());
    let file = tempfile::NamedTempFile::new_in(directory.unwrap_or(Path::new("."))).map_err(failed)?;
    let response = client.send(client::request(Method::GET, data, client::empty())?).await?;
    let length = response.headers().get("content-length").and_then(|value| value.to_str().ok()?.parse().ok());
    let bar = progress::bytes("exporting", length.unwrap_or(0), global.json);
    let mut offset = 0;
    let mut content = response.into_body().into_data_stream();
    while let Some(chunk) = content.try_next().await.map_err(|error| client::interrupted(&error))? {
        for part in chunk.chunks(16 * PAGE_BYTES) {
            if part != &[0; 16 * PAGE_BYTES][..part.len()] {
                file.as_file().write_all_at(part, offset).map_err(failed)?;
            }
            offset += part.len() as u64;
        }
        bar.set_position(offset);
    }
    bar.finish_and_clear();
    file.as_file().set_len(offset).and_then(|()| file.as_file().sync_all()).map_err(failed)?;
    file.persist_noclobber(path).map_err(|error| failed(error.error))?;
    // The export is complete, and a write-only directory cannot be synced.
    if let Err(error) = stead_runtime::durable::sync_parent(path) {
        stead_cli::output::notice(format_args!("warning: cannot sync the directory: {error}"));
    }
    Ok(offset)
}

/// Creates a volume from a raw image, for the commands of other modules.
pub async fn upload(global: &Global, client: &Client, name: &str, path: &Path) -> Result<(), Failure> {
    import(global, client, super::url(name), path).await.map(drop)
}
