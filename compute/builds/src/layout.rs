//! Moves images between the cluster and buildah's `dir:` format: `manifest.json`, and blobs named by their hashes.

use crate::plan::Plan;
use crate::{digest_of, failed};
use futures::TryStreamExt;
use serde::Deserialize;
use serde_json::{Value, json};
use std::collections::BTreeMap;
use std::fs::{self, File};
use std::io::{self, Write};
use std::path::{Path, PathBuf};
use stead_cli::client::Client;
use stead_engine::archive;
use stead_images::client::{link_blob, read_blob, store_blob, store_manifest};
use stead_images::{BUILD_KEY, BaseImage, Descriptor, MAX_MANIFEST_BYTES, check_digest};
use stead_module::Failure;

const MAX_LAYERS: usize = 120;

/// The repository and the link of each base layer, by the digest of its uncompressed content.
pub type BaseLayers = BTreeMap<String, (String, Descriptor)>;

#[derive(Deserialize)]
struct Manifest {
    config: Descriptor,
    layers: Vec<Descriptor>,
}

fn file_name(digest: &str) -> Result<&str, Failure> {
    check_digest(digest).map(|()| digest.trim_start_matches("sha256:"))
}

fn unwritable(error: io::Error) -> Failure {
    match error.kind() {
        io::ErrorKind::StorageFull => failed("the context and the base images exceed the build's disk limit"),
        _ => Failure::io("cannot fetch the build's inputs", &error),
    }
}

pub async fn download(client: &Client, repository: &str, digest: &str, path: &Path) -> Result<(), Failure> {
    let (mut content, mut file) =
        (read_blob(client, repository, digest).await?, File::create(path).map_err(unwritable)?);
    while let Some(bytes) = content.try_next().await.map_err(unwritable)? {
        file.write_all(&bytes).map_err(unwritable)?;
    }
    Ok(())
}

/// Buildah cannot extend an image whose history lacks a layer.
fn complete_history(configuration: &mut Value, layers: usize) {
    let mut history = configuration["history"].as_array().cloned().unwrap_or_default();
    if history.iter().filter(|entry| entry["empty_layer"] != true).count() != layers {
        history = vec![json!({}); layers];
    }
    if let Some(fields) = configuration.as_object_mut() {
        fields.insert("history".into(), history.into());
    }
}

/// Writes a base image. Docker's media types make buildah keep its health check, shell and triggers.
pub async fn export(
    client: &Client,
    base: &BaseImage,
    directory: &Path,
    known: &mut BaseLayers,
) -> Result<(), Failure> {
    fs::create_dir_all(directory).map_err(unwritable)?;
    let content = read_blob(client, &base.repository, &base.configuration).await?;
    let parts: Vec<_> = content.try_collect().await.map_err(unwritable)?;
    let mut configuration: Value = serde_json::from_slice(&parts.concat()).unwrap_or_default();
    let mut layers = Vec::new();
    for (index, link) in base.layers.iter().enumerate() {
        download(client, &base.repository, &link.digest, &directory.join(file_name(&link.digest)?)).await?;
        layers.push(json!({ "mediaType": "application/vnd.docker.image.rootfs.diff.tar.gzip", "digest": link.digest, "size": link.size }));
        if let Some(plain) = configuration["rootfs"]["diff_ids"][index].as_str() {
            known.insert(plain.to_owned(), (base.repository.clone(), link.clone()));
        }
    }
    complete_history(&mut configuration, layers.len());
    let text = configuration.to_string();
    let digest = digest_of(text.as_bytes()).map_err(unwritable)?;
    let config = json!({ "mediaType": "application/vnd.docker.container.image.v1+json", "digest": digest, "size": text.len() });
    let manifest = json!({ "schemaVersion": 2, "mediaType": "application/vnd.docker.distribution.manifest.v2+json", "config": config, "layers": layers });
    fs::write(directory.join(file_name(&digest)?), text).map_err(unwritable)?;
    fs::write(directory.join("manifest.json"), manifest.to_string()).map_err(unwritable)
}

/// Stores the uncompressed image in `directory` below `root`, moves the tag, and returns the digest. The build has had
/// access to these files, so no link is followed out of `root`.
pub async fn import(
    client: &Client,
    plan: &Plan,
    root: &Path,
    directory: &str,
    known: &BaseLayers,
) -> Result<String, Failure> {
    let unreadable = |error| Failure::io("cannot read the built image", &error);
    let path = |name: &str| PathBuf::from_iter([directory, name]);
    let text =
        archive::read_text(root, &path("manifest.json"), MAX_MANIFEST_BYTES as u64).map_err(unreadable)?;
    let Manifest { config, layers } =
        serde_json::from_str(&text).map_err(|error| unreadable(error.into()))?;
    if layers.len() > MAX_LAYERS {
        return Err(failed(format!("the image exceeds the limit of {MAX_LAYERS} layers")));
    }
    let store = async |link: &Descriptor, media_type: &str| {
        // Keeping a base layer's digest lets the store and the nodes share it.
        if let Some((from, base)) = known.get(&link.digest) {
            return link_blob(client, &plan.repository, &base.digest, from).await.map(|()| json!(base));
        }
        let found = archive::locate(root, &path(file_name(&link.digest)?)).map_err(unreadable)?;
        if !found.metadata().map_err(unreadable)?.is_file() {
            return Err(failed("a blob of the built image is not a regular file"));
        }
        let file = File::open(archive::proc_path(&found)).map_err(unreadable)?;
        store_blob(client, &plan.repository, &link.digest, file).await?;
        Ok(json!({ "mediaType": media_type, "digest": link.digest, "size": link.size }))
    };
    let mut stored = Vec::new();
    for layer in &layers {
        stored.push(store(layer, "application/vnd.oci.image.layer.v1.tar").await?);
    }
    let manifest = json!({
        "schemaVersion": 2,
        "mediaType": "application/vnd.oci.image.manifest.v1+json",
        "config": store(&config, "application/vnd.oci.image.config.v1+json").await?,
        "layers": stored,
        "annotations": { BUILD_KEY: plan.key },
    });
    store_manifest(client, &plan.request.tag, &manifest).await
}
