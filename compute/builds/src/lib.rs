//! Builds images from Dockerfiles, with buildah in a job.
//!
//! 1. The client packs the context, and sends its digest and the Dockerfile to a node.
//! 2. The node authorizes the build and pins its base images. It returns an earlier image with the same inputs, or else
//!    a *ticket*: the sealed plan of the build.
//! 3. The client uploads the encrypted context, and submits a job with the ticket.
//! 4. The job's *runner* fetches the inputs, runs buildah in a container, and stores the image. The tag moves last.
//!
//! The runner has the node's authority, so it does only what the ticket says. The container has no credentials.

mod api;
pub mod cli;
mod client;
mod context;
mod driver;
mod encryption;
mod layout;
mod plan;
mod runner;
mod sandbox;

pub use api::routes;
pub use client::{build, image_name};
pub use driver::command;
pub use tokio::process::Command;

use stead_module::Failure;

fn invalid(message: impl Into<String>) -> Failure {
    Failure::new(stead_module::codes::INVALID, message).next("correct it, and repeat the command")
}

fn failed(message: impl Into<String>) -> Failure {
    Failure::new(stead_scheduler::FAILED, message).next("see the build's output above")
}

fn digest_of(mut content: impl std::io::Read) -> std::io::Result<String> {
    use sha2::Digest;
    let (mut hash, mut buffer) = (sha2::Sha256::new(), vec![0; 64 << 10]);
    loop {
        match content.read(&mut buffer)? {
            0 => return Ok(format!("sha256:{}", hex::encode(hash.finalize()))),
            length => hash.update(&buffer[..length]),
        }
    }
}
