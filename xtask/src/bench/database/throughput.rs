//! The rows that compare Stead's throughput with a peer's.

use super::peers::{Postgres, Redis};
use super::sql::Database;
use super::{Bench, port, stead};
use crate::bench::page::Section;
use crate::bench::storage::compare;
use crate::bench::summary;
use crate::content::Random;
use crate::{Outcome, process};
use std::fmt::Write;
use std::process::Command;
use std::time::Instant;

/// The table for [`INSERT`]. Both servers get the same SQL.
pub const EVENTS: &str = "CREATE TABLE events(id serial PRIMARY KEY, account integer, note text);";
/// A single-row insert.
pub const INSERT: &str =
    "INSERT INTO events(account, note) VALUES (:id, 'A note of about the length of a typical short row')";
/// The inserts of one pipeline, which is one transaction.
const PIPELINE: usize = 8;
/// A point select from [`accounts`].
const SELECT: &str = "SELECT balance, name FROM accounts WHERE id = :id";
/// The series of the ingest row. Each has one point for each timestamp.
const SERIES: u64 = 100;
/// The batch size that InfluxDB recommends.
const BATCH_POINTS: u64 = 5000;

/// Creates and fills a table whose ids start at 1.
pub fn accounts(rows: u64) -> String {
    format!(
        "CREATE TABLE accounts(id integer PRIMARY KEY, balance integer, name text);
         INSERT INTO accounts SELECT value, 0, 'The holder of account number ' || value FROM generate_series(1, {rows}) AS value;"
    )
}

impl Bench {
    /// Runs a statement from 8 clients for the duration of one measurement.
    pub(super) fn pgbench(&self, database: &Database, rows: u64, statement: &str) -> Outcome<f64> {
        database.pgbench(&format!("--client=8 --time={}", self.seconds), rows, statement)
    }
}

/// Point selects and inserts on one node.
pub fn single_node(bench: &Bench, section: &mut Section) -> Outcome {
    let ((node, server), postgres) = (bench.node("postgres")?, Postgres::start(&bench.dir)?);
    let databases = [&Database::create(&node, &server.key, "bench")?, &postgres.database];
    for database in databases {
        database.psql(&format!("{EVENTS} {} ANALYZE;", accounts(bench.rows)))?;
    }
    for (headline, statement) in [(summary::SELECTS, SELECT), (summary::INSERTS, INSERT)] {
        bench.compare(section, (headline, "PostgreSQL"), (&server, databases), |database| {
            bench.pgbench(database, bench.rows, statement)
        })?;
    }
    let pipeline = format!("\\startpipeline\n{}\\endpipeline", format!("{INSERT};\n").repeat(PIPELINE));
    let mut rates = databases.map(|_| Vec::new());
    for _ in 0..bench.rounds {
        for (database, rates) in databases.iter().zip(&mut rates) {
            rustix::fs::sync();
            rates.push(bench.pgbench(database, bench.rows, &pipeline)? * PIPELINE as f64);
        }
    }
    let what = format!("Inserts in pipelines of {PIPELINE}, 8 clients, per second");
    compare(section, &what, ("PostgreSQL", Some(0.8)), &rates[0], &rates[1]);
    Ok(())
}

/// Replicated inserts, through the primary and through another node.
pub fn three_nodes(bench: &Bench, section: &mut Section) -> Outcome {
    let (cluster, mut postgres) = (bench.cluster()?, Postgres::start(&bench.dir)?);
    postgres.add_synchronous_standby()?;
    let primary = Database::create(&cluster.settings[0], &cluster.server(0)?.key, "bench")?;
    let databases = [&primary, &postgres.database, &primary.through(&cluster.settings[1])?];
    primary.psql(EVENTS)?;
    postgres.database.psql(EVENTS)?;
    let mut rates = databases.map(|_| Vec::new());
    for _ in 0..bench.rounds {
        for (database, rates) in databases.iter().zip(&mut rates) {
            rustix::fs::sync();
            rates.push(bench.pgbench(database, bench.rows, INSERT)?);
        }
    }
    let ([direct, theirs, forwarded], peer) = (&rates, "PostgreSQL with a synchronous standby");
    compare(
        section,
        "Inserts on three nodes, 8 clients on the primary, per second",
        (peer, Some(0.8)),
        direct,
        theirs,
    );
    compare(
        section,
        "Inserts on three nodes, 8 clients on another node, per second",
        (peer, None),
        forwarded,
        theirs,
    );
    Ok(())
}

/// SET and GET on one node.
pub fn redis(bench: &Bench, section: &mut Section) -> Outcome {
    let ((node, server), (valkey, _daemon)) = (bench.node("redis")?, Redis::valkey(&bench.dir)?);
    let login = [server.key.access.clone(), server.key.secret.clone()];
    let servers = [&Redis { port: port(&node, "redis")?, login }, &valkey];
    let common = format!("-c 50 -d 64 -r {}", bench.rows);
    for server in servers {
        // Fills 95% of the keys, so that GET finds values on both servers.
        server.benchmark(&format!("{common} -t set -P 20 -n {}", 3 * bench.rows))?;
    }
    for (command, headline) in [("SET", summary::SET), ("GET", summary::GET)] {
        bench.compare(section, (headline, "Valkey"), (&server, servers), |server| {
            server.benchmark(&format!("{common} -t {command} --duration {}", bench.seconds))
        })?;
    }
    Ok(())
}

/// A batch as line protocol and as COPY text. Both have times in seconds.
fn batch(number: u64) -> Outcome<[String; 2]> {
    let (mut lines, mut rows, mut random) = (String::new(), String::new(), Random::new(number));
    for point in number * BATCH_POINTS..(number + 1) * BATCH_POINTS {
        let (host, time, value) = (point % SERIES, 1_700_000_000 + point / SERIES, random.below(10_000));
        writeln!(lines, "cpu,host=host-{host} usage={value}.5 {time}")?;
        writeln!(rows, "host-{host}\t{time}\t{value}.5")?;
    }
    Ok([lines, rows])
}

/// Line protocol against COPY. Each server gets one batch at a time over one connection, and commits each.
pub fn series(bench: &Bench, section: &mut Section) -> Outcome {
    let ((node, server), postgres) = (bench.node("timeseries")?, Postgres::start(&bench.dir)?);
    stead(&node, &["db", "create", "bench"])?;
    postgres
        .database
        .psql("CREATE TABLE cpu(host text, time bigint, usage float8, PRIMARY KEY (host, time))")?;
    let url = format!("http://127.0.0.1:{}/write?db=bench&precision=s", port(&node, "timeseries")?);
    let login = format!("{}:{}", server.key.access, server.key.secret);
    let batches = (5 * bench.rows).div_ceil(BATCH_POINTS);
    let (points, mut ours, mut theirs) = (batches * BATCH_POINTS, Vec::new(), Vec::new());
    let rate = |load: &mut dyn FnMut() -> Outcome<String>| {
        rustix::fs::sync();
        let started = Instant::now();
        load().map(|_| points as f64 / started.elapsed().as_secs_f64())
    };
    for round in 0..bench.rounds {
        let (mut curl, mut copy) = (Command::new("curl"), String::new());
        curl.args(["--disable", "--fail-early", "--no-progress-meter"]).current_dir(&bench.dir);
        for number in 0..batches {
            let ([lines, rows], file) = (batch(round * batches + number)?, format!("batch-{number}"));
            std::fs::write(bench.dir.join(&file), lines)?;
            std::fs::write(bench.dir.join(&file).with_extension("tsv"), rows)?;
            curl.args((number > 0).then_some("--next"));
            curl.args([
                "--fail-with-body",
                "--noproxy",
                "*",
                "--user",
                &login,
                "--data-binary",
                &format!("@{file}"),
                &url,
            ]);
            writeln!(copy, "\\copy cpu FROM '{}/{file}.tsv'", bench.dir.display())?;
        }
        ours.push(rate(&mut || process::output(&mut curl))?);
        theirs.push(rate(&mut || postgres.database.psql(&copy))?);
    }
    postgres.database.expect("SELECT count(*) FROM cpu", points * bench.rounds)?;
    let stored = stead(&node, &["db", "sql", "bench", "SELECT count(*) FROM stead_points"])?;
    if stored["results"][0]["rows"][0][0] != points * bench.rounds {
        return Err(format!("expected {} points, got {stored}", points * bench.rounds).into());
    }
    let what = format!("Time-series ingest, {SERIES} series, batches of {BATCH_POINTS}, points per second");
    compare(section, &what, ("indexed COPY", Some(1.0)), &ours, &theirs);
    Ok(())
}
