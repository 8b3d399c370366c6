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

  stead db create wiki --engine postgres

The SQL dialect of the embedded engine is SQLite's. For other clients, start
nodes with `--enable postgres,redis,rest,timeseries`."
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
    Json,
}

#[derive(Args)]
pub struct Transfer {
    /// The database
    pub name: String,
    /// A SQLite, CSV, JSON Lines or JSON file
    pub file: PathBuf,
    /// The table of a CSV or JSON file [default: the file's name]
    #[arg(long)]
    pub table: Option<String>,
    /// The file's format [default: from its extension]
    #[arg(long)]
    pub format: Option<FileFormat>,
    /// Don't add or remove the apostrophe before CSV text that a spreadsheet would run as a formula
    #[arg(long)]
    pub raw: bool,
    /// The decimal mark of the numbers in an imported file [default: detected]
    #[arg(long, value_name = "MARK", value_parser = ["point", "comma"])]
    pub decimal: Option<String>,
}

#[derive(Args)]
pub struct Import {
    #[command(flatten)]
    pub transfer: Transfer,
    /// The file's encoding, such as windows-1252 [default: UTF-8, or its byte order mark]
    #[arg(long, value_name = "NAME")]
    pub encoding: Option<String>,
    /// The order of day and month in dates such as 01/02/2030 [default: detected]
    #[arg(long, value_name = "ORDER", value_parser = ["dmy", "mdy"])]
    pub dates: Option<String>,
    /// The line of a CSV file's header, or 0 if it has none [default: detected]
    #[arg(long, value_name = "LINE")]
    pub header_line: Option<usize>,
}

#[derive(Clone, Copy, PartialEq, ValueEnum)]
pub enum Engine {
    /// Embedded in the nodes, with SQLite's dialect
    Sqlite,
    /// The PostgreSQL server, on nodes with `--enable apps,postgres`
    Postgres,
}

#[derive(Args)]
pub struct NewDatabase {
    /// The name
    pub name: String,
    /// The database engine
    #[arg(long, default_value = "sqlite")]
    pub engine: Engine,
    /// Run PostgreSQL from this image instead of the nodes' package
    #[arg(long)]
    pub image: Option<String>,
    /// The major version of that package [default: what the most nodes have]
    #[arg(long, value_name = "VERSION", conflicts_with = "image")]
    pub major: Option<u32>,
    /// PostgreSQL's memory limit; a quarter of it is its buffer cache
    #[arg(long, value_name = "SIZE", value_parser = memory)]
    pub memory: Option<u64>,
}

#[derive(Args)]
pub struct Location {
    /// The database
    pub name: String,
    /// Use this host, such as a floating address [default: this node]
    #[arg(long)]
    pub host: Option<String>,
    /// List every online node, for clients that try several hosts
    #[arg(long, conflicts_with = "host")]
    pub all_nodes: bool,
    /// Verify the node's certificate with this file, from `stead tls ca`
    #[arg(long, value_name = "FILE")]
    pub root_cert: Option<PathBuf>,
}

#[derive(Subcommand)]
pub enum Action {
    /// Create an empty database
    #[command(after_help = "Examples:
  stead db create shop
  stead db create wiki --engine postgres
  stead db create photos --engine postgres --image postgres:17 --memory 2G")]
    Create(NewDatabase),
    /// Print the address and password of a PostgreSQL database
    #[command(after_help = "Examples:\n  psql \"$(stead db url wiki)\"\n  stead db url wiki --all-nodes")]
    Url(Location),
    /// Restart a PostgreSQL database with a newer minor version
    #[command(
        after_help = "Examples:\n  stead db upgrade wiki\n  stead db upgrade photos --image postgres:17.2"
    )]
    Upgrade {
        /// The database
        name: String,
        /// Another image of the same major version
        #[arg(long)]
        image: Option<String>,
    },
    /// List the databases
    #[command(after_help = "Example:\n  stead db list")]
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
    /// Create a database from a SQLite file, or add rows from CSV or JSON
    #[command(
        after_help = "Examples:\n  stead db import shop shop.sqlite\n  stead db import shop prices.csv --table items\n  stead db import shop orders.csv --encoding windows-1252 --dates dmy"
    )]
    Import(Import),
    /// Write a database as a SQLite file, or a table as CSV or JSON
    #[command(after_help = "Examples:\n  stead db export shop shop.sqlite\n  stead db export shop items.csv")]
    Export {
        #[command(flatten)]
        transfer: Transfer,
        #[command(flatten)]
        at: At,
    },
    /// Change a database's history, or PostgreSQL's memory, password or settings
    #[command(
        after_help = "Examples:\n  stead db set shop --history 7d\n  stead db set shop --history-size 10GiB"
    )]
    Set {
        /// The database
        name: String,
        /// A duration such as 12h or 7d
        #[arg(long, value_name = "DURATION", required_unless_present_any = ["history_size", "memory", "new_password", "reset_settings"])]
        history: Option<String>,
        /// A size such as 10GiB, or `auto`: the database's size plus 64 MiB, for each day of history
        #[arg(long, value_name = "SIZE", value_parser = budget)]
        history_size: Option<u64>,
        /// Restart PostgreSQL with this memory limit, or with `none`
        #[arg(long, value_name = "SIZE", value_parser = memory)]
        memory: Option<u64>,
        /// Restart PostgreSQL with a new password
        #[arg(long)]
        new_password: bool,
        /// Restart PostgreSQL without the settings of ALTER SYSTEM
        #[arg(long)]
        reset_settings: bool,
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

impl Action {
    /// The existing database that it acts on, unless only PostgreSQL has the command.
    pub fn database(&self) -> Option<&str> {
        match self {
            Self::Create(_) | Self::Url(_) | Self::Upgrade { .. } | Self::List => None,
            Self::Sql(Query { name, .. })
            | Self::Import(Import { transfer: Transfer { name, .. }, .. })
            | Self::Export { transfer: Transfer { name, .. }, .. }
            | Self::Show { name }
            | Self::Branch { source: name, .. }
            | Self::Set { name, .. }
            | Self::Recover { name, tenant: None, .. }
            | Self::Rewind { name, .. }
            | Self::Delete { name } => Some(name),
            Self::Recover { .. } => None,
        }
    }
}

/// The API takes zero for no limit.
fn memory(text: &str) -> Result<u64, String> {
    match text {
        "none" => Ok(0),
        _ => text.parse().map(|size: stead_units::Size| size.0.max(1)),
    }
}

/// The API takes zero for the default.
fn budget(text: &str) -> Result<u64, String> {
    match text {
        "auto" => Ok(0),
        _ => text.parse().map(|size: stead_units::Size| size.0.max(1)),
    }
}
