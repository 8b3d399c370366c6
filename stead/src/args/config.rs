//! Arguments of `config`.

use clap::{Args, Subcommand};
use std::path::PathBuf;

/// `config`
#[derive(Debug, Subcommand)]
pub enum ConfigCommand {
    /// Show this node's settings and the source of each value
    #[command(after_help = "\
Examples:
  stead config show
  stead config show gc                     settings with this prefix
  stead config show --document > shared.toml
  stead config show --revision 3

A node's stead.toml overrides the shared settings.")]
    Show(ConfigShow),
    /// Describe every setting, as a Markdown table or JSON
    #[command(after_help = "Examples:\n  stead config reference\n  stead config reference --json")]
    Reference,
    /// Edit the shared settings in a text editor
    #[command(after_help = "\
Example:
  EDITOR=nano stead config edit

If the settings are invalid, the editor reopens with the error at the top. Save
the file unchanged to cancel.")]
    Edit(ConfigMessage),
    /// Replace the shared settings with a file
    #[command(after_help = "\
Examples:
  stead config apply shared.toml --message \"a week is enough\"
  stead config apply - --dry-run < shared.toml")]
    Apply(ConfigApply),
    /// Change a shared setting
    #[command(after_help = "\
Examples:
  stead config set gc.retention_days 7
  stead config set s3.domains '[\"s3.example.org\"]'")]
    Set(ConfigSet),
    /// Remove a shared setting, restoring its default or local value
    #[command(after_help = "Example:\n  stead config unset gc.retention_days")]
    Unset(ConfigUnset),
    /// Compare the shared settings with a file or revision
    #[command(after_help = "\
Examples:
  stead config diff shared.toml            preview the changes in a file
  stead config diff 3                      changes since revision 3
  stead config diff 3 5

Exit codes: 0 no differences, 1 differences found.")]
    Diff(ConfigDiff),
    /// List the revisions of the shared settings
    #[command(after_help = "Example:\n  stead config history")]
    History,
    /// Restore an earlier revision of the shared settings
    #[command(after_help = "Example:\n  stead config rollback 3")]
    Rollback(ConfigRollback),
}

/// `config show`
#[derive(Debug, Args)]
pub struct ConfigShow {
    /// Show only settings with this prefix
    #[arg(value_name = "NAME")]
    pub name: Option<String>,
    /// Print the shared settings as TOML
    #[arg(long)]
    pub document: bool,
    /// Print this revision of the shared settings
    #[arg(long, value_name = "N")]
    pub revision: Option<u64>,
}

/// Options for commands that record a message.
#[derive(Debug, Args)]
pub struct ConfigMessage {
    /// Reason for the change, recorded in the history
    #[arg(short, long, value_name = "TEXT", default_value = "")]
    pub message: String,
}

/// `config apply`
#[derive(Debug, Args)]
pub struct ConfigApply {
    /// A TOML file, or - for standard input
    #[arg(value_name = "FILE")]
    pub file: PathBuf,
    /// Show the changes without applying them
    #[arg(long)]
    pub dry_run: bool,
    /// Apply only if this is still the current revision
    #[arg(long, value_name = "N")]
    pub over: Option<u64>,
    /// Reason for the change, recorded in the history
    #[arg(short, long, value_name = "TEXT", default_value = "")]
    pub message: String,
}

/// `config set`
#[derive(Debug, Args)]
pub struct ConfigSet {
    /// The setting's full name
    #[arg(value_name = "NAME")]
    pub name: String,
    /// A TOML value; quotes around strings are optional
    #[arg(value_name = "VALUE")]
    pub value: String,
    /// Reason for the change, recorded in the history
    #[arg(short, long, value_name = "TEXT", default_value = "")]
    pub message: String,
}

/// `config unset`
#[derive(Debug, Args)]
pub struct ConfigUnset {
    /// The setting's full name
    #[arg(value_name = "NAME")]
    pub name: String,
    /// Reason for the change, recorded in the history
    #[arg(short, long, value_name = "TEXT", default_value = "")]
    pub message: String,
}

/// `config diff`
#[derive(Debug, Args)]
pub struct ConfigDiff {
    /// A file or a revision number
    #[arg(value_name = "FILE|N")]
    pub from: String,
    /// The revision to compare with [default: the current one]
    #[arg(value_name = "N")]
    pub to: Option<u64>,
}

/// `config rollback`
#[derive(Debug, Args)]
pub struct ConfigRollback {
    /// The revision
    #[arg(value_name = "N")]
    pub revision: u64,
}
