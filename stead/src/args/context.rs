//! The arguments of `context`.

/// `context`
#[derive(Debug, clap::Subcommand)]
pub enum ContextCommand {
    /// Test a connection and save its --server, --ca-cert and access key
    #[command(after_help = "\
Example:
  export STEAD_ACCESS_KEY=... STEAD_SECRET_KEY=...
  stead context add prod --server https://10.0.0.1:7301 --ca-cert ca.pem

The secret is saved in ~/.config/stead/contexts, readable only by you.")]
    Add {
        /// A name for the cluster
        name: String,
        /// Replace an existing context
        #[arg(long)]
        force: bool,
    },
    /// Set the default context for commands without --data or --server
    #[command(after_help = "Examples:\n  stead context use prod\n  stead context use local")]
    Use {
        /// A saved context, or `local` for the node on this machine
        name: String,
    },
    /// List the contexts
    #[command(after_help = "Example:\n  stead context list")]
    List,
    /// Delete a saved context; its access key stays valid
    #[command(visible_alias = "rm", after_help = "Example:\n  stead context remove prod")]
    Remove {
        /// A saved context
        name: String,
    },
}
