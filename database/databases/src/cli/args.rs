//! The arguments of `stead db`.

use clap::{Args, Subcommand, ValueEnum};
use std::path::PathBuf;

#[derive(Subcommand)]
pub enum Command {
    /// Manage and query SQL databases
    #[command(
        subcommand,
        after_help = "Examples:
  stead db create shop
  stead db sql shop 'create table items (id integer primary key, name text)'
  stead db sql system 'select bucket, sum(size) from objects group by 1'

The SQL dialect is SQLite's. For other clients, start nodes with
`--enable postgres,redis,rest,timeseries`."
    )]
    Db(Action),
}

#[derive(Args)]
pub struct At {
    /// Use the state at a past time: 2026-11-20T09:00:00Z, or an age such as 90m
    #[arg(long, value_name = "TIME")]
    pub at: Option<String>,
}

#[derive(Args)]
pub struct Query {
    /// The database, or `system`
    pub name: String,
    /// The statements [default: standard input, or a shell on a terminal]
    pub query: Option<String>,
    #[command(flatten)]
    pub at: At,
    /// The value of the next `$N`; a number, or else text
    #[arg(long = "param", value_name = "VALUE", allow_hyphen_values = true)]
    pub parameters: Vec<String>,
    /// The time limit of each statement, up to 1h
    #[arg(long, value_name = "DURATION")]
    pub timeout: Option<String>,
}

#[derive(Clone, Copy, PartialEq, ValueEnum)]
pub enum FileFormat {
    Sqlite,
    Csv,
    Jsonl,
}

#[derive(Args)]
pub struct Transfer {
    /// The database
    pub name: String,
    /// A SQLite, CSV or JSON Lines file
    pub file: PathBuf,
    /// The table of a CSV or JSON Lines file [default: the file's name]
    #[arg(long)]
    pub table: Option<String>,
    /// The file's format [default: from its extension]
    #[arg(long)]
    pub format: Option<FileFormat>,
    /// Don't add or remove the apostrophe before CSV text that a spreadsheet would run as a formula
    #[arg(long)]
    pub raw: bool,
}

#[derive(Subcommand)]
pub enum Action {
    /// Create an empty database
    #[command(after_help = "Example:\n  stead db create shop")]
    Create {
        /// The name
        name: String,
    },
    /// List the databases
    #[command(visible_alias = "ls", after_help = "Example:\n  stead db list")]
    List,
    /// Show a database's size, history and primary
    #[command(after_help = "Example:\n  stead db show shop")]
    Show {
        /// The database
        name: String,
    },
    /// Run SQL statements as one transaction, or start a shell
    #[command(
        visible_alias = "shell",
        after_help = "Examples:
  stead db sql shop 'select * from items where id = $1' --param 7
  stead db sql shop 'select count(*) from items' --at 90m
  stead db sql shop < schema.sql
  stead db shell shop"
    )]
    Sql(Query),
    /// Create a writable copy that shares its data with the original
    #[command(after_help = "Example:\n  stead db branch shop shop-test --at 1h")]
    Branch {
        /// The original
        source: String,
        /// The new database
        name: String,
        #[command(flatten)]
        at: At,
    },
    /// Create a database from a SQLite file, or add rows from CSV or JSON Lines
    #[command(
        after_help = "Examples:\n  stead db import shop shop.sqlite\n  stead db import shop prices.csv --table items"
    )]
    Import(Transfer),
    /// Write a database as a SQLite file, or a table as CSV or JSON Lines
    #[command(after_help = "Examples:\n  stead db export shop shop.sqlite\n  stead db export shop items.csv")]
    Export {
        #[command(flatten)]
        transfer: Transfer,
        #[command(flatten)]
        at: At,
    },
    /// Set how long past states are kept, and how much space they may take
    #[command(
        after_help = "Examples:\n  stead db set shop --history 7d\n  stead db set shop --history-size 10GiB"
    )]
    Set {
        /// The database
        name: String,
        /// A duration such as 12h or 7d
        #[arg(long, value_name = "DURATION", required_unless_present = "history_size")]
        history: Option<String>,
        /// A size such as 10GiB, or `auto`: the database's size plus 64 MiB, for each day of history
        #[arg(long, value_name = "SIZE", value_parser = budget)]
        history_size: Option<u64>,
    },
    /// Move a database's journal into a checkpoint
    #[command(after_help = "Example:\n  stead db recover shop --force")]
    Recover {
        /// The database
        name: String,
        /// Discard the transactions whose journal replicas are lost
        #[arg(long)]
        force: bool,
        /// The tenant that owns the database; needs the cluster's administrator
        #[arg(long, value_name = "NAME")]
        tenant: Option<String>,
    },
    /// Return a database to an earlier state; the replaced state stays in its history
    #[command(
        after_help = "Examples:\n  stead db rewind shop --at 10m\n  stead db rewind shop --at '2026-11-20 09:00'"
    )]
    Rewind {
        /// The database
        name: String,
        /// A UTC time, or an age such as 90m
        #[arg(long, value_name = "TIME", visible_alias = "to")]
        at: String,
    },
    /// Move a database and its history to the trash
    #[command(visible_alias = "rm", after_help = "Example:\n  stead db delete shop-test")]
    Delete {
        /// The database
        name: String,
    },
}

/// The API takes zero for the default.
fn budget(text: &str) -> Result<u64, String> {
    match text {
        "auto" => Ok(0),
        _ => text.parse().map(|size: stead_units::Size| size.0.max(1)),
    }
}
