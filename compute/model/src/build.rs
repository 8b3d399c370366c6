//! Image builds from a Dockerfile.

use crate::extensible;

extensible! {
    /// A build as a user describes it, such as a service's `build`.
    #[schemars(rename = "ImageBuild")]
    pub struct Build {
        /// The absolute path of the build context, on the client.
        context: String,
    }

    /// A build as a job runs it.
    pub struct BuildJob {
        /// The new image, as `NAME:TAG`.
        tag: String,
    }
}
