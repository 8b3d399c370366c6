//! Converts the configuration of existing mirrors to a fleet file, and reports everything that it omits.
//!
//! Parsers read one host's sync commands, nginx locations and rsync modules. `layout` matches them by directory,
//! and `document` merges the hosts. Scripts are never executed, and reports never quote passwords.

mod audit;
mod command;
mod context;
mod cron;
mod document;
mod host;
mod host_vars;
mod inventory;
mod layout;
mod mqtt_exec;
mod names;
mod nginx;
mod nginx_syntax;
mod routes;
mod rsyncd;
mod script;
mod server;
mod shell;
mod template;
mod trees;
mod variables;

pub use context::Files;
pub use inventory::import_repository;
pub use server::{Server, import_server};

use crate::Error;
use serde::Serialize;
use std::collections::BTreeMap;
use std::fmt;

/// The upstream of a project whose source is unknown. The `.invalid` domain never resolves.
const PLACEHOLDER: &str = "rsync://upstream.invalid";

/// The files of an inventory.
#[derive(Clone, Debug, Default)]
pub struct Inventory {
    /// The YAML files of `host_vars`, by host name.
    pub hosts: BTreeMap<String, String>,
    /// The text of `templates/update-mirror.sh`, or empty. It is never executed.
    pub script: String,
    /// A base URL that replaces the script's `$UPSTREAM`, and serves projects that the script lacks.
    pub upstream: Option<String>,
}

/// A valid fleet file.
#[derive(Clone, Debug, Serialize)]
pub struct Imported {
    /// The file.
    pub text: String,
    /// The number of nodes.
    pub nodes: usize,
    /// The number of projects.
    pub projects: usize,
    /// Everything that could not be converted.
    pub warnings: Vec<String>,
}

/// A fleet file with the details of its conversion.
#[derive(Clone, Debug, Serialize)]
pub struct Migration {
    /// The file. Its warnings are [`Self::dropped`] as text.
    #[serde(flatten)]
    pub imported: Imported,
    /// Everything that was omitted, assumed or changed.
    pub dropped: Vec<Dropped>,
    /// The existing directory of each project.
    pub trees: Vec<Tree>,
}

impl Migration {
    /// Reports a whole file as dropped.
    pub fn report(&mut self, file: &str, message: &str) {
        let dropped = Dropped { file: file.into(), line: 1, message: message.into() };
        self.imported.warnings.push(dropped.to_string());
        self.dropped.push(dropped);
    }
}

/// A setting that the fleet file does not reproduce.
#[derive(Clone, Debug, PartialEq, Eq, PartialOrd, Ord, Serialize)]
pub struct Dropped {
    /// The path of the input file.
    pub file: String,
    /// The line, counted from 1.
    pub line: usize,
    /// The difference in behaviour.
    pub message: String,
}

impl fmt::Display for Dropped {
    fn fmt(&self, formatter: &mut fmt::Formatter) -> fmt::Result {
        write!(formatter, "{}:{}: {}", self.file, self.line, self.message)
    }
}

/// A directory to adopt.
#[derive(Clone, Debug, PartialEq, Eq, PartialOrd, Ord, Serialize)]
pub struct Tree {
    /// The project's name.
    pub project: String,
    /// The absolute path.
    pub directory: String,
    /// Patterns of files that were not public. Adopting the directory with them would publish them.
    pub private: Vec<String>,
    /// The positions (`FILE:LINE`) of unconverted rules that may restrict access to the directory.
    #[serde(skip_serializing_if = "Vec::is_empty")]
    pub restrictions: Vec<String>,
}

/// Converts an inventory. Projects keep their public paths: `epel-amd64`, which the script syncs to `/epel/`
/// with exclusions, becomes the variant `epel:amd64`. [`import_repository`] also reads the other templates.
pub fn import(inventory: &Inventory) -> Result<Imported, Error> {
    import_repository(inventory, &BTreeMap::new()).map(|migration| migration.imported)
}
