//! The options that all commands share.

use crate::client::ConnectLocal;
use clap::Args;
use std::path::PathBuf;

/// Options that every command takes.
#[derive(Clone, Debug, Args)]
#[command(next_help_heading = "Common options")]
pub struct Global {
    /// The data directory [default: $XDG_DATA_HOME/stead, or /var/lib/stead for root]
    #[arg(long, global = true, value_name = "DIR", env = "STEAD_DATA", hide_env_values = true)]
    pub data: Option<PathBuf>,
    /// A node's API, instead of a data directory: https://HOST:PORT or http://HOST:PORT
    #[arg(long, global = true, value_name = "URL", env = "STEAD_SERVER", hide_env_values = true)]
    pub server: Option<String>,
    /// CA certificates to trust for --server, instead of the system's
    #[arg(long, global = true, value_name = "FILE", env = "STEAD_CA_CERT", hide_env_values = true)]
    pub ca_cert: Option<PathBuf>,
    /// A remote cluster saved with `stead context add`
    #[arg(long, global = true, value_name = "NAME", env = "STEAD_CONTEXT", hide_env_values = true)]
    pub context: Option<String>,
    /// Access key for --server
    #[arg(long, global = true, value_name = "KEY", env = "STEAD_ACCESS_KEY", hide_env_values = true)]
    pub access_key: Option<String>,
    /// Secret key for --server; prefer the environment variable, which other users cannot see
    #[arg(long, global = true, value_name = "SECRET", env = "STEAD_SECRET_KEY", hide_env_values = true)]
    pub secret_key: Option<Secret>,
    /// Print machine-readable JSON
    #[arg(long, global = true)]
    pub json: bool,
    /// Log filter in RUST_LOG syntax: info, debug, stead_cluster=trace, …
    #[arg(long = "log", global = true, value_name = "FILTER", id = "log_filter")]
    pub log: Option<String>,
    /// Set by the program, because opening a data directory requires its module list.
    #[arg(skip)]
    pub connect_local: Option<ConnectLocal>,
}

/// A string that `Debug` redacts.
#[derive(Clone)]
pub struct Secret(pub String);

impl std::fmt::Debug for Secret {
    fn fmt(&self, f: &mut std::fmt::Formatter<'_>) -> std::fmt::Result {
        f.write_str("(secret)")
    }
}

impl std::str::FromStr for Secret {
    type Err = std::convert::Infallible;

    fn from_str(text: &str) -> Result<Self, Self::Err> {
        Ok(Self(text.to_owned()))
    }
}
