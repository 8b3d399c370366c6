//! Runs psql and pgbench against Stead or PostgreSQL.

use super::{port, stead};
use crate::server::Settings;
use crate::sign::Key;
use crate::{Outcome, process};
use std::path::{Path, PathBuf};
use std::process::Command;

/// The path of one of Debian's PostgreSQL programs.
pub fn program(name: &str) -> String {
    format!("/usr/lib/postgresql/15/bin/{name}")
}

/// One database on a loopback port.
#[derive(Clone)]
pub struct Database {
    /// The server's port.
    pub port: u16,
    /// The database's name.
    pub name: String,
    /// The user and the password.
    pub login: [String; 2],
    /// The file that scripts are written to.
    pub script: PathBuf,
}

impl Database {
    /// Creates a database on a node. The first node to get a query becomes its primary.
    pub fn create(node: &Settings, key: &Key, name: &str) -> Outcome<Self> {
        stead(node, &["db", "create", name])?;
        Ok(Self {
            port: port(node, "postgres")?,
            name: name.to_owned(),
            login: [key.access.clone(), key.secret.clone()],
            script: node.data.with_extension("sql"),
        })
    }

    /// The same database through another node.
    pub fn through(&self, node: &Settings) -> Outcome<Self> {
        Ok(Self { port: port(node, "postgres")?, ..self.clone() })
    }

    /// Points a libpq program at this database.
    pub fn connect<'a>(&self, command: &'a mut Command) -> &'a mut Command {
        let [user, password] = &self.login;
        command.envs([("PGHOST", "127.0.0.1"), ("PGSSLMODE", "disable"), ("PGPORT", &self.port.to_string())]);
        command.envs([("PGDATABASE", &self.name), ("PGUSER", user), ("PGPASSWORD", password)])
    }

    fn run(&self, name: &str, options: &str, script: &str) -> Outcome<String> {
        std::fs::write(&self.script, script)?;
        let (mut command, file): (_, &Path) = (Command::new(program(name)), &self.script);
        process::output(self.connect(&mut command).args(options.split(' ')).arg("--file").arg(file))
    }

    /// Runs a script, with one transaction for each statement, and returns its output.
    pub fn psql(&self, script: &str) -> Outcome<String> {
        let output =
            self.run("psql", "--no-psqlrc --quiet --no-align --tuples-only --set=ON_ERROR_STOP=1", script)?;
        Ok(output.trim().to_owned())
    }

    /// Fails unless a query returns this number.
    pub fn expect(&self, query: &str, expected: u64) -> Outcome {
        match self.psql(query)? {
            found if found == expected.to_string() => Ok(()),
            found => Err(format!("{query}: expected {expected}, got {found}").into()),
        }
    }

    /// Repeats a statement, in which `:id` is random from 1 to `rows`. Returns the transactions per second.
    pub fn pgbench(&self, options: &str, rows: u64, statement: &str) -> Outcome<f64> {
        let options = format!("--no-vacuum --protocol=prepared {options}");
        // A command of pgbench itself takes no semicolon.
        let end = if statement.starts_with('\\') { "" } else { ";" };
        let report =
            self.run("pgbench", &options, &format!("\\set id random(1, {rows})\n{statement}{end}\n"))?;
        let figure = |label: &str| report.split_once(label)?.1.split(' ').next()?.parse::<f64>().ok();
        let rate = figure("tps = ").filter(|_| figure("number of failed transactions: ") == Some(0.0));
        rate.ok_or_else(|| format!("pgbench had failures:\n{report}").into())
    }
}
