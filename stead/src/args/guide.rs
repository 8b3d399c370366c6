//! Commands that teach.

use clap::Args;

/// `guide`
#[derive(Debug, Args)]
#[command(after_help = "\
Examples:
  stead guide                      list the guides
  stead guide first-node
  stead guide outage               troubleshoot with live cluster status
  stead guide --search battery
  stead guide --recommendations    recommended hardware and software

Guides are built in and work offline. Commands marked as tested are run by the
test suite.

Exit codes: 0 success, 2 unknown guide.")]
pub struct Guide {
    /// The guide to show; omit it to list all guides
    pub name: Option<String>,
    /// List guides that contain these words
    #[arg(long, value_name = "WORDS", conflicts_with_all = ["name", "markdown"])]
    pub search: Option<String>,
    /// List recommended hardware and software, with sources
    #[arg(long, conflicts_with_all = ["name", "search", "markdown"])]
    pub recommendations: bool,
    /// Print the guide's Markdown source
    #[arg(long, requires = "name")]
    pub markdown: bool,
}
