//! An embeddable Stead node: the log, the block store, consensus and maintenance, extended by modules.
//!
//! Start with [`Node::builder`]. The library never exits the process, handles signals or prints.

mod address;
mod admin;
mod ambient;
mod api;
mod archive;
mod backend;
mod background;
pub mod backup;
mod ballast;
mod builder;
mod clock;
mod cluster_handle;
pub mod cluster_record;
mod collect;
pub mod config;
pub mod directory;
pub mod disks;
mod doctor;
mod drill;
mod due;
mod heal;
mod health;
mod history_size;
pub mod inventory;
mod jobs;
mod join_target;
mod journals;
mod key_files;
mod last_backup;
mod links;
mod listen;
mod losses;
pub mod machine;
pub mod members;
mod module_state;
mod modules;
mod name;
mod node;
pub mod offline;
mod opening;
mod overview;
mod probe;
mod quarantine;
mod reach;
mod reclaim;
pub mod recovery;
mod removal;
mod replication_policy;
pub mod restore;
mod roles;
mod root;
mod scrub;
mod seal;
pub mod settings;
mod shutdown;
mod startup;
mod state;
mod state_file;
mod tenants;
pub mod testing;
mod wal;

pub use builder::Builder;
pub use cluster_handle::ClusterHandle;
pub use join_target::JoinTarget;
pub use node::Node;
pub use root::Root;
pub use stead_client::wire;
pub use stead_module as module;
pub use stead_module::Failure;
pub use stead_module::selector;

use ambient::Ambient;

#[cfg(doctest)]
#[doc = include_str!("../../../docs/reference/library.md")]
struct LibraryGuide;

/// The owner of the node's own entries in the module registry.
const CORE: &str = "core";
/// How long a task other than a request may take to end.
const CORE_DRAIN: std::time::Duration = std::time::Duration::from_secs(5);
