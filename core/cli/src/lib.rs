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
pub mod output;
pub mod path;
pub mod progress;
mod risks;
mod secret;
pub mod signals;
pub mod when;

pub use commands::{Commands, Group};
pub use confirm::losses::{Mode, describe_losses, fetch_losses, review_losses};
pub use confirm::{Confirmation, Proposed};
pub use global::{Global, Secret};
pub use input::{pair, read_text};
pub use output::note_log_start;
pub use risks::{RISKS_PATH, workload_risks};
