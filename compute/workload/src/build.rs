//! Image builds from a Dockerfile.

use crate::sparse_record;
use std::collections::BTreeMap;

sparse_record! {
    /// A build as a user describes it, such as a service's `build`.
    #[schemars(rename = "ImageBuild")]
    pub struct Build {
        /// The absolute path of the build context, on the client.
        context: String,
        /// The Dockerfile's path, absolute or relative to the context. Defaults to `Dockerfile`, or else `Containerfile`.
        dockerfile: Option<String>,
        /// The Dockerfile's text, instead of a file.
        dockerfile_inline: Option<String>,
        /// The values of `ARG` instructions.
        args: BTreeMap<String, String>,
        /// The stage to build. Defaults to the last one.
        target: Option<String>,
        /// Labels for the image.
        labels: BTreeMap<String, String>,
        /// Builds even if nothing has changed.
        no_cache: bool,
        /// The contents for `RUN --mount=type=secret`, by id.
        secrets: BTreeMap<String, String>,
        /// The image's architecture. Defaults to that of the node that receives the request.
        architecture: Option<String>,
        /// Its resource limits.
        limits: BuildLimits,
        /// An absolute directory that contains the context and the Dockerfile, and that no link may leave. Set it if
        /// the files are not trusted, as in a pipeline's workspace.
        root: Option<String>,
    }

    /// The resources that a build may use. The node chooses those that are not set.
    pub struct BuildLimits {
        /// Thousandths of a core.
        cpu_millis: Option<u64>,
        /// Memory.
        memory_bytes: Option<u64>,
        /// Disk space for the context, the base images and the result.
        disk_bytes: Option<u64>,
        /// Time.
        timeout_millis: Option<u64>,
    }

    /// A build as a job runs it.
    pub struct BuildJob {
        /// The new image, as `NAME:TAG`.
        tag: String,
        /// The build's plan, which a node has authorized and sealed.
        ticket: String,
    }
}

impl BuildJob {
    /// The program that a node needs for builds.
    pub const PROGRAM: &str = "/usr/bin/buildah";
}
