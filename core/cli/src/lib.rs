//! Support for commands: common options, the connection to a node, and escaped output.
//!
//! A module adds commands by declaring [`Commands`] in its manifest.

pub mod calendar;
pub mod client;
mod commands;
pub mod confirm;
pub mod context;
mod global;
mod input;
#[doc(hidden)]
pub mod internal;
pub mod output;
pub mod path;
pub mod progress;
mod secret;
pub mod signals;
pub mod when;

pub use commands::{Commands, Group};
pub use confirm::Confirmation;
pub use global::{Global, Secret};
pub use input::{pair, read_text};
