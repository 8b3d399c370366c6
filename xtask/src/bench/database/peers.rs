//! Starts PostgreSQL and Valkey on loopback ports.

use super::sql::{Database, program};
use crate::bench::nbd::{free_port, wait_for};
use crate::content::Random;
use crate::suite::tools;
use crate::{Outcome, process};
use rustix::process::Signal;
use std::fs::File;
use std::path::{Path, PathBuf};
use std::process::{Child, Command};

/// A server, which is stopped when dropped.
pub struct Daemon(Child);

impl Daemon {
    fn start(command: &mut Command, log: &Path, mut is_ready: impl FnMut() -> bool) -> Outcome<Self> {
        let output = File::create(log)?;
        let mut daemon = Self(command.stdout(output.try_clone()?).stderr(output).spawn()?);
        wait_for("a peer to start", || match daemon.0.try_wait()? {
            Some(status) => Err(format!("a peer exited with {status}:\n{}", process::tail(log, 15)).into()),
            None => Ok(is_ready()),
        })?;
        Ok(daemon)
    }
}

impl Drop for Daemon {
    fn drop(&mut self) {
        // Both servers end their child processes on this signal.
        process::signal(&self.0, Signal::INT);
        let _ = self.0.wait();
    }
}

fn password() -> String {
    format!("{:016x}", Random::new(Random::fresh_seed()).next())
}

/// A command for PostgreSQL's files. The server refuses to run as root.
fn unprivileged(name: &str, dir: &Path) -> Command {
    let mut command = Command::new("setpriv");
    if rustix::process::geteuid().is_root() {
        command.args(["--reuid=postgres", "--regid=postgres", "--clear-groups"]);
    }
    command.args(["--pdeathsig=INT", &program(name)]).current_dir(dir);
    command
}

/// A PostgreSQL server with default settings.
pub struct Postgres {
    /// Its `postgres` database.
    pub database: Database,
    dir: PathBuf,
    servers: Vec<Daemon>,
}

impl Postgres {
    /// Creates a cluster below `dir`, and starts it.
    pub fn start(dir: &Path) -> Outcome<Self> {
        let database = Database {
            port: free_port()?,
            name: "postgres".to_owned(),
            login: ["bench".to_owned(), password()],
            script: dir.join("postgres.sql"),
        };
        let dir = dir.join("postgres");
        std::fs::create_dir(&dir)?;
        std::fs::write(dir.join("password"), &database.login[1])?;
        if rustix::process::geteuid().is_root() {
            process::output(Command::new("chown").args(["-R", "postgres:"]).arg(&dir))?;
        }
        let options =
            "--pgdata=primary --username=bench --pwfile=password --auth=scram-sha-256 --locale=C --no-sync";
        process::output(unprivileged("initdb", &dir).args(options.split(' ')))?;
        let mut postgres = Self { database, dir, servers: Vec::new() };
        postgres.serve("primary", postgres.database.port)?;
        Ok(postgres)
    }

    fn serve(&mut self, data: &str, port: u16) -> Outcome {
        let mut command = unprivileged("postgres", &self.dir);
        command.args(["-D", data, "-h", "127.0.0.1", "-k", "", "-p", &port.to_string()]);
        let database = Database { port, ..self.database.clone() };
        let is_ready = || database.psql("SELECT 1").is_ok();
        self.servers.push(Daemon::start(&mut command, &self.dir.join(format!("{data}.log")), is_ready)?);
        Ok(())
    }

    /// Afterwards, each commit waits until a standby has synced it.
    pub fn add_synchronous_standby(&mut self) -> Outcome {
        let mut backup = unprivileged("pg_basebackup", &self.dir);
        let options = ["--pgdata=standby", "--write-recovery-conf", "--checkpoint=fast", "--no-sync"];
        process::output(self.database.connect(&mut backup).args(options))?;
        self.serve("standby", free_port()?)?;
        self.database.psql("ALTER SYSTEM SET synchronous_standby_names = '*'; SELECT pg_reload_conf()")?;
        wait_for("the standby", || {
            Ok(self.database.psql("SELECT sync_state FROM pg_stat_replication")? == "sync")
        })
    }
}

/// A server of the Redis protocol on a loopback port.
pub struct Redis {
    /// The server's port.
    pub port: u16,
    /// The user and the password.
    pub login: [String; 2],
}

impl Redis {
    /// Starts Valkey, which syncs each write before its reply.
    pub fn valkey(dir: &Path) -> Outcome<(Self, Daemon)> {
        let (port, password) = (free_port()?, password());
        let options = format!(
            "--bind 127.0.0.1 --port {port} --requirepass {password} --appendonly yes --appendfsync always"
        );
        let mut command = Command::new("valkey-server");
        command.env("PATH", tools::search_path()).current_dir(dir);
        command.args(options.split(' ')).args(["--save", ""]);
        let is_ready = || std::net::TcpStream::connect(("127.0.0.1", port)).is_ok();
        let daemon = Daemon::start(&mut command, &dir.join("valkey.log"), is_ready)?;
        Ok((Self { port, login: ["default".to_owned(), password] }, daemon))
    }

    /// Runs valkey-benchmark, which fails on any error reply. Returns the requests per second.
    pub fn benchmark(&self, options: &str) -> Outcome<f64> {
        let mut command = Command::new("valkey-benchmark");
        command.env("PATH", tools::search_path()).args([
            "--csv",
            "-h",
            "127.0.0.1",
            "-p",
            &self.port.to_string(),
        ]);
        command.args(["--user", &self.login[0], "-a", &self.login[1]]).args(options.split(' '));
        let report = process::output(&mut command)?;
        let rate = report.lines().last().and_then(|line| line.split("\",\"").nth(1)?.parse().ok());
        rate.ok_or_else(|| format!("valkey-benchmark printed no rate:\n{report}").into())
    }
}
