//! The description of a build, before and after a node has authorized it.

use crate::encryption::EncryptedContext;
use schemars::JsonSchema;
use serde::{Deserialize, Serialize};
use std::collections::BTreeMap;
use stead_images::BaseImage;
use stead_workload::BuildLimits;

/// The label that plans are sealed under.
pub const SEAL: &str = "image build";
const DEFAULT_TIMEOUT_MILLIS: u64 = 3_600_000;

/// The inputs of a build.
#[derive(Default, Serialize, Deserialize, JsonSchema)]
#[serde(default)]
#[schemars(rename = "ImageBuildRequest")]
pub struct Request {
    /// The new image, as `NAME:TAG`.
    pub tag: String,
    /// The digest of the context, a tar archive. Store it in the repository `NAME/build-context` before the job starts.
    pub context: String,
    /// The encrypted form of that archive. If the response has `is_encrypted`, store this one instead.
    pub encrypted_context: Option<EncryptedContext>,
    /// The Dockerfile's text.
    pub dockerfile: String,
    /// The values of `ARG` instructions.
    pub args: BTreeMap<String, String>,
    /// The stage to build. Defaults to the last one.
    pub target: String,
    /// Labels for the image.
    pub labels: BTreeMap<String, String>,
    /// The contents for `RUN --mount=type=secret`, by id.
    pub secrets: BTreeMap<String, String>,
    /// Builds even if an image has the same inputs.
    pub no_cache: bool,
    /// Defaults to the node's.
    pub architecture: Option<String>,
    /// The resources that it may use.
    pub limits: BuildLimits,
}

/// An authorized build.
#[derive(Serialize, Deserialize)]
pub struct Plan {
    /// Its Dockerfile refers to `bases`, and ends with the target.
    pub request: Request,
    pub repository: String,
    /// The base images, by their names in the Dockerfile.
    pub bases: BTreeMap<String, BaseImage>,
    /// The hash of everything that the image depends on.
    pub key: String,
    /// The job must start before this time, in microseconds since the Unix epoch.
    pub expires_micros: i64,
}

/// The repository for the contexts of an image's builds. Image GC removes them.
pub fn context_repository(repository: &str) -> String {
    format!("{repository}/build-context")
}

pub fn timeout(limits: &BuildLimits) -> std::time::Duration {
    std::time::Duration::from_millis(limits.timeout_millis.unwrap_or(DEFAULT_TIMEOUT_MILLIS))
}
