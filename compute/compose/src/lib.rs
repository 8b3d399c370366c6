//! Parses Compose files, app templates and pipeline files. The caller supplies all other files and variables.

mod assemble;
mod build;
mod document;
mod environment;
mod files;
mod merge;
mod mounts;
mod network;
pub mod pipeline;
mod project;
mod runtime;
mod service;
mod tags;
pub mod template;
#[cfg(test)]
mod tests;
mod verbatim;

pub use files::Source;
pub use mounts::{NO_ENGINE_SOCKET, is_engine_socket};
pub use network::{DEFAULT_ADDRESS, parse_ports};
pub use project::load_edited;
pub use project::{Application, load};
pub use runtime::add_devices;

/// The size limit of each file.
pub const MAX_FILE_BYTES: usize = 512 << 10;

/// Runs every parser on `input`. No input may panic.
pub fn fuzz(input: &[u8]) {
    let text = String::from_utf8_lossy(input);
    let read = |_: &std::path::Path| Ok(Some(text.to_string()));
    let source = Source {
        directory: "/project".as_ref(),
        overrides: &[],
        name: None,
        variables: Default::default(),
        read: &read,
    };
    let _ = load(&text, &source);
    let _ = load(
        &text,
        &Source {
            overrides: &["override.yaml".into()],
            read: &|path| Ok((!path.ends_with(".env")).then(|| text.to_string())),
            ..source
        },
    );
    let _ = (
        pipeline::parse(&text, &Default::default()),
        parse_ports(&text),
        environment::interpolate(&text, &mut |_| None),
    );
    let _ = (stead_workload::units::parse_millis(&text), stead_workload::units::parse_bytes(&text));
    let _ = environment::parse_raw_file(&text, &Default::default());
    pipeline::fuzz(&text);
}
