//! Image operations for commands, through the API.

use bytes::Bytes;
use futures::stream::BoxStream;
use futures::{StreamExt, TryStreamExt};
use http::Method;
use http_body_util::BodyExt;
use std::io::{self, Seek};
use std::path::{Path, PathBuf};
use stead_cli::client::{self, Body, Client, Url};
use stead_engine::{Engine, archive};
use stead_module::Failure;
use stead_runtime::blocking;
use stead_workload::Image;
use tokio_util::io::ReaderStream;

pub(crate) fn url(action: &str) -> Url {
    Url::new("/api/v1/images").segment(action)
}

/// Packs files below `root` into a request body. See [`archive::pack`].
pub async fn pack(root: &Path, paths: Vec<(PathBuf, PathBuf)>, times: bool) -> Result<(Body, u64), Failure> {
    let root = root.to_owned();
    let pack = move || {
        let mut file = tempfile::tempfile()?;
        archive::pack(&root, &paths, &file, times)?;
        let length = file.stream_position()?;
        file.rewind().map(|()| (file, length))
    };
    let (file, length) =
        blocking(pack).await.map_err(|error| Failure::io("cannot pack the files", &error))?;
    Ok((file_body(file), length))
}

fn file_body(file: std::fs::File) -> Body {
    client::streamed(ReaderStream::with_capacity(tokio::fs::File::from_std(file), 1 << 20))
}

fn blob_url(repository: &str, digest: &str) -> Url {
    url("blob").with("reference", &format!("{repository}@{digest}"))
}

/// Downloads a blob.
pub async fn read_blob(
    client: &Client,
    repository: &str,
    digest: &str,
) -> Result<BoxStream<'static, io::Result<Bytes>>, Failure> {
    let request = client::request(Method::GET, blob_url(repository, digest), client::empty())?;
    let content = client.send(request).await?.into_body().into_data_stream();
    Ok(content.map_err(|error| io::Error::other(error.to_string())).boxed())
}

/// Uploads the rest of a file as a blob. The node verifies the digest.
pub async fn store_blob(
    client: &Client,
    repository: &str,
    digest: &str,
    file: std::fs::File,
) -> Result<(), Failure> {
    let request = client::request(Method::PUT, blob_url(repository, digest), file_body(file))?;
    client.send(request).await.map(drop)
}

/// Adds a blob of the repository `from` to another one, without copying it.
pub async fn link_blob(client: &Client, repository: &str, digest: &str, from: &str) -> Result<(), Failure> {
    client.call(Method::PUT, blob_url(repository, digest).with("from", from)).await
}

/// Stores a manifest as `NAME:TAG`, and returns its digest.
pub async fn store_manifest(
    client: &Client,
    tag: &str,
    manifest: &serde_json::Value,
) -> Result<String, Failure> {
    let request = client::json_request(Method::PUT, url("manifest").with("reference", tag), manifest)?;
    client::read(client.send(request).await?).await
}

/// Builds `tag` from a base image and `SOURCE:DESTINATION` copies below `root`. Returns the digest.
pub async fn build(
    client: &Client,
    root: &Path,
    from: &str,
    copies: &[String],
    tag: &str,
) -> Result<String, Failure> {
    let split = |copy: &String| {
        copy.rsplit_once(':').filter(|(_, to)| to.starts_with('/')).map(|(from, to)| (from.into(), to.into()))
    };
    let paths = copies
        .iter()
        .map(split)
        .collect::<Option<_>>()
        .ok_or_else(|| Failure::usage("a copy must be SOURCE:/DESTINATION"))?;
    let url =
        url("build").with("from", from).with("tag", tag).with("architecture", stead_engine::architecture());
    client::read(client.send(client::request(Method::POST, url, pack(root, paths, false).await?.0)?).await?)
        .await
}

/// Unpacks an image for this machine.
pub async fn pull(client: &Client, engine: &Engine, reference: &str) -> Result<Image, Failure> {
    let image: Image = client
        .get(url("resolve").with("reference", reference).with("architecture", stead_engine::architecture()))
        .await?;
    for (index, layer) in image.layers.iter().enumerate() {
        let lower = &image.layers[..index];
        if engine.has_layer(lower, layer) {
            continue;
        }
        let content = read_blob(client, &image.repository, &layer.digest).await?;
        engine.add_layer(lower, layer, content).await.map_err(|error| Failure::io(reference, &error))?;
    }
    Ok(image)
}
