//! Parses Compose files and pipeline files. The caller supplies all other files and variables.

mod document;
mod environment;
mod mounts;
mod network;
pub mod pipeline;
mod project;
mod service;
#[cfg(test)]
mod tests;

pub use network::parse_ports;
pub use project::{Project, Source, load};

/// The size limit of each file.
pub const MAX_FILE_BYTES: usize = 512 << 10;

/// Runs every parser on `input`. No input may panic.
#[doc(hidden)]
pub fn fuzz(input: &[u8]) {
    let text = String::from_utf8_lossy(input);
    let read = |_: &std::path::Path| Ok(Some(text.to_string()));
    let source = Source {
        directory: "/project".as_ref(),
        name: None,
        variables: Default::default(),
        read: &read,
    };
    let _ = load(&text, &source);
    let _ = load(
        &text,
        &Source {
            read: &|_| Ok(None),
            ..source
        },
    );
    let _ = (
        pipeline::parse(&text, &Default::default()),
        parse_ports(&text),
        environment::interpolate(&text, &mut |_| None),
    );
    let _ = (
        stead_workload::units::parse_millis(&text),
        stead_workload::units::parse_bytes(&text),
    );
}
