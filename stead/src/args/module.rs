//! Arguments of `module`.

/// `module`
#[derive(Debug, clap::Subcommand)]
pub enum ModuleCommand {
    /// List this node's modules and their endpoints
    #[command(after_help = "Example:\n  stead module list")]
    List,
    /// Start an optional module on all nodes
    #[command(after_help = "Example:\n  stead module enable bitswap")]
    Enable {
        /// The module's name, or several with commas
        name: String,
    },
    /// Stop an optional module on all nodes; its data is kept
    #[command(
        after_help = "Example:\n  stead module disable bitswap\n\nIt keeps running on nodes that enable it with --enable or in stead.toml."
    )]
    Disable {
        /// The module's name, or several with commas
        name: String,
    },
}
