//! Parses settings and layers them: a node's own values override the shared document, which overrides the defaults.
//!
//! A rejected document changes nothing. A node that cannot read its copy of the document starts with its own file.

pub(crate) mod change;
mod document;
mod founder;
mod layers;
mod live;
mod reference;
pub(crate) mod repair_rate;
mod schema;
#[cfg(test)]
mod tests;

pub use document::DOCUMENT_BYTES;
pub(crate) use founder::FounderOptions;
pub(crate) use layers::{COPY, Revision};
pub use live::{Listening, Live, follow};
pub use reference::text;
pub use schema::Schema;

/// The one setting whose layers add up.
const ENABLE: &str = "modules.enable";
