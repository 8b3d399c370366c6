//! The inputs and results of Dockerfile builds.

use crate::build::as_oci_layer;
use crate::invalid;
use crate::manifest::{Descriptor, Document};
use crate::reference::{check_repository, is_digest, split, split_host};
use crate::store::{Images, contents};
use futures::future::BoxFuture;
use serde::{Deserialize, Serialize};
use stead_module::Failure;
use stead_module::auth::Caller;

/// The manifest's annotation with the hash of a build's inputs.
pub const BUILD_KEY: &str = "stead.build.key";
/// How many of a repository's newest images a build can reuse.
const REUSED_IMAGES: usize = 50;

/// The blobs of a base image.
#[derive(Clone, Serialize, Deserialize)]
pub struct BaseImage {
    /// The repository that has them.
    pub repository: String,
    /// The digest of its configuration.
    pub configuration: String,
    /// Its layers, lowest first.
    pub layers: Vec<Descriptor>,
}

/// The cluster's repository and tag for `[HOST/]NAME[:TAG]`.
pub fn local_name(reference: &str) -> Result<(&str, &str), Failure> {
    let (name, tag) = split(reference)?;
    if is_digest(tag) {
        return Err(invalid(format!("{reference:.255} must have a tag, not a digest")));
    }
    let repository = split_host(name).1;
    check_repository(repository).map(|()| (repository, tag))
}

impl Images {
    /// Looks up a base image. It downloads no layers.
    pub fn base_image<'a>(
        &'a self,
        caller: &'a Caller,
        reference: &'a str,
        architecture: &'a str,
    ) -> BoxFuture<'a, Result<BaseImage, Failure>> {
        Box::pin(async move {
            let found = self.variants(caller, reference, &[architecture.to_owned()].into()).await?.pop();
            let found = found.filter(|found| found.configuration["architecture"] == architecture);
            let found =
                found.ok_or_else(|| invalid(format!("{reference} is not an image for {architecture}")))?;
            Ok(BaseImage {
                repository: found.repository,
                configuration: found.manifest.config.unwrap_or_default().digest,
                layers: found.manifest.layers.into_iter().flatten().map(as_oci_layer).collect(),
            })
        })
    }

    /// The digest of a repository's newest image whose [`BUILD_KEY`] is `key`. If `tag` is given, it moves to that image.
    pub fn find_built<'a>(
        &'a self,
        caller: &'a Caller,
        repository: &'a str,
        key: &'a str,
        tag: Option<&'a str>,
    ) -> BoxFuture<'a, Result<Option<String>, Failure>> {
        Box::pin(async move {
            self.authorize_read(caller, repository)?;
            let mut all = contents(&self.tables().await?, repository)?;
            all.retain(|(_, content)| content.manifest.is_some() && content.condemned.is_none());
            all.sort_by_key(|(_, content)| std::cmp::Reverse(content.at));
            for (digest, content) in all.into_iter().take(REUSED_IMAGES) {
                let bytes = self.read_small(content.blob).await?;
                if Document::parse(&bytes)?.annotations[BUILD_KEY] != key {
                    continue;
                }
                if let Some(tag) = tag
                    && self.find(repository, tag).await?.is_none_or(|(current, _)| current != digest)
                {
                    self.put_manifest(caller, repository, tag, &bytes).await?;
                }
                return Ok(Some(digest));
            }
            Ok(None)
        })
    }
}
