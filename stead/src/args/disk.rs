//! Arguments of `disk`.

use clap::Subcommand;

/// `disk`
#[derive(Debug, Subcommand)]
pub enum DiskCommand {
    /// List the block directories
    #[command(after_help = "\
Examples:
  stead disk list
  stead disk list --json | jq -r '.[] | select(.state == \"away\").path'

Add directories in stead.toml, one per disk:
  [storage]
  blocks = [\"/mnt/disk1\", \"/mnt/disk2\"]")]
    List,
    /// Move all blocks off a disk so that it can be removed
    #[command(after_help = "\
Example:
  stead disk empty /mnt/disk2

The node stays online during the move. Afterwards, remove the directory from
storage.blocks.")]
    Empty {
        /// A directory from `stead disk list`
        path: String,
    },
    /// Take over the disks of a node whose data directory is lost
    #[command(after_help = "\
Example:
  stead disk claim --data /var/lib/stead

Run it on a stopped copy of the data directory, and only if the original is
gone. Garbage collection then deletes the blocks of all objects that were
written after the copy was made.")]
    Claim,
}
