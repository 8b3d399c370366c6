//! `stead mount`: a bucket as a FUSE file system. It is a client of a node's API, so it also runs outside the cluster.

mod attributes;
mod buffer;
mod cache;
mod cli;
mod connection;
mod content;
mod described;
mod dispatch;
mod listing;
mod locks;
mod mount;
mod namespace;
mod open;
mod scan;
mod shared;
mod write_back;

use stead_module::{Manifest, Module};

/// Adds the `mount` command. It runs nothing on the node.
pub struct FuseModule;

impl Module for FuseModule {
    fn manifest(&self) -> Manifest {
        Manifest::new("fuse", "The mount command")
            .always_on()
            .declare(stead_cli::Commands::new(cli::run).group(stead_cli::Group::Data))
    }
}
