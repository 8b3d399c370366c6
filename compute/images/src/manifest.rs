//! The OCI and Docker manifest formats.

use crate::reference::check_digest;
use crate::{invalid, state};
use serde::{Deserialize, Serialize};
use serde_json::Value;
use stead_module::Failure;

/// The size limit of a manifest or an image configuration.
pub const MAX_MANIFEST_BYTES: usize = 4 << 20;
const MAX_REFERENCES: usize = 1000;
/// The media type of an OCI index.
pub const INDEX: &str = "application/vnd.oci.image.index.v1+json";
pub const IMAGE: &str = "application/vnd.oci.image.manifest.v1+json";
pub const MEDIA_TYPES: [&str; 4] = [
    INDEX,
    IMAGE,
    "application/vnd.docker.distribution.manifest.list.v2+json",
    "application/vnd.docker.distribution.manifest.v2+json",
];

/// A link to content.
#[derive(Clone, Default, Serialize, Deserialize)]
#[serde(default, rename_all = "camelCase")]
pub struct Descriptor {
    /// The content's media type.
    pub media_type: String,
    /// Its digest.
    pub digest: String,
    /// Its length.
    pub size: u64,
    /// The kind of artifact that a manifest describes.
    #[serde(skip_serializing_if = "Option::is_none")]
    pub artifact_type: Option<String>,
    /// A manifest's annotations.
    #[serde(skip_serializing_if = "Value::is_null")]
    pub annotations: Value,
    #[serde(skip_serializing)]
    pub(crate) platform: Value,
    /// Set for a layer that registries do not store.
    #[serde(skip_serializing)]
    pub(crate) urls: Option<Vec<String>>,
}

/// An image manifest or an index.
#[derive(Default, Deserialize)]
#[serde(default, rename_all = "camelCase")]
pub struct Document {
    schema_version: u32,
    media_type: Option<String>,
    pub artifact_type: Option<String>,
    pub config: Option<Descriptor>,
    pub layers: Option<Vec<Descriptor>>,
    pub manifests: Option<Vec<Descriptor>>,
    subject: Option<Descriptor>,
    pub annotations: Value,
}

impl Document {
    pub fn parse(bytes: &[u8]) -> Result<Self, Failure> {
        let document: Self =
            serde_json::from_slice(bytes).map_err(|error| invalid(format!("invalid manifest: {error}")))?;
        if document.schema_version != 2
            || document.config.is_some() == document.manifests.is_some()
            || document.references().count() > MAX_REFERENCES
        {
            return Err(invalid(format!(
                "invalid manifest: it needs schemaVersion 2, either config or manifests, and at most {MAX_REFERENCES} references"
            )));
        }
        document.references().chain(&document.subject).try_for_each(|link| check_digest(&link.digest))?;
        Ok(document)
    }

    pub fn references(&self) -> impl Iterator<Item = &Descriptor> {
        self.config.iter().chain(self.layers.iter().chain(&self.manifests).flatten())
    }

    pub fn links(&self) -> Result<state::Manifest, Failure> {
        let media_type =
            self.media_type.as_deref().unwrap_or(if self.config.is_some() { IMAGE } else { INDEX });
        if !MEDIA_TYPES.contains(&media_type) {
            return Err(invalid(format!("unsupported manifest type {media_type:.100}")));
        }
        Ok(state::Manifest {
            media_type: media_type.to_owned(),
            references: self.references().map(|link| link.digest.clone()).collect(),
            subject: self.subject.as_ref().map(|subject| subject.digest.clone()),
        })
    }
}
