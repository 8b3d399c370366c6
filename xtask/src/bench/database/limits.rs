//! The rows with absolute targets: failover time, memory and log growth.

use super::sql::Database;
use super::throughput::{EVENTS, INSERT, accounts};
use super::{Bench, stead};
use crate::Outcome;
use crate::bench::nbd::wait_for;
use crate::bench::page::{Row, Section};
use crate::bench::table::{Figure, number};
use crate::client::Client;
use crate::server::Server;
use serde_json::json;
use std::path::Path;
use std::time::{Duration, Instant};

const MIB: f64 = (1 << 20) as f64;
/// The rows of each transaction that fills the large database. Four rows fill a 4 KiB page.
const LOAD_ROWS: u64 = 64 << 10;
const UPDATE_CLIENTS: u64 = 50;

fn at_most(what: String, limit: f64, unit: &str, value: f64, figure: String) -> Row {
    Row {
        what, bar: format!("≤ {limit} {unit}"), figure: format!("**{figure}**"), met: Some(value <= limit)
    }
}

/// Kills the node that is both the leader and the primary, and times the next write through another node.
pub fn failover(bench: &Bench, section: &mut Section) -> Outcome {
    let (mut cluster, mut pauses) = (bench.cluster()?, Figure::default());
    let key = cluster.server(0)?.key.clone();
    for round in 0..bench.rounds {
        let (leader, name) = (cluster.leader()?, format!("bench-{round}"));
        let node = cluster.settings[leader].clone();
        let database = Database::create(&node, &key, &name)?;
        database.psql(EVENTS)?;
        // The next primary must replay a journal of realistic size.
        bench.pgbench(&database, bench.rows, INSERT)?;
        let (status, primary) =
            (cluster.status(leader)?, stead(&node, &["db", "show", &name])?["node"].take());
        let mut members = status["nodes"].as_array().into_iter().flatten();
        if !members.any(|member| member["id"] == status["node"] && member["name"] == primary)
            || cluster.leader()? != leader
        {
            return Err(format!("the primary, {primary}, is not the leader").into());
        }
        let api = cluster.server((leader + 1) % 3)?.api.as_deref().ok_or("the node has no API")?;
        let mut client = Client::api(api.trim_start_matches("http://").parse()?, &key);
        let (path, body) =
            (format!("/api/v1/databases/{name}/sql"), json!({"sql": INSERT.replace(":id", "0")}).to_string());
        let mut insert = || Ok(client.send("POST", &path, "", &[], body.as_bytes())?.head.status == 200);
        wait_for("a write", &mut insert)?;
        let started = Instant::now();
        cluster.servers[leader].take().ok_or("the leader is not running")?.kill()?;
        wait_for("a write after the failover", insert)?;
        pauses.push(started.elapsed().as_secs_f64());
        cluster.servers[leader] = Some(Server::start(&node, Some(&key))?);
        cluster.settle()?;
    }
    let what = "Write pause after SIGKILL of the node that is leader and primary, seconds".to_owned();
    section.row(&at_most(what, 3.0, "s", pauses.most(), pauses.spread()));
    Ok(())
}

fn peak_resident_mib(server: &Server) -> Outcome<f64> {
    Ok(crate::process::peak_resident(server.pid())? as f64 / f64::from(1 << 20))
}

/// Fills a database with incompressible rows, scans it, and then reads and updates random rows.
pub fn memory(bench: &Bench, section: &mut Section) -> Outcome {
    let (node, server) = bench.node("postgres")?;
    let (database, rows) = (Database::create(&node, &server.key, "bench")?, bench.memory_mib << 10);
    let mut load = "SET statement_timeout = '1h'; CREATE TABLE items(id integer PRIMARY KEY, version integer, content blob);".to_owned();
    for first in (1..=rows).step_by(LOAD_ROWS as usize) {
        let last = rows.min(first + LOAD_ROWS - 1);
        load += &format!(
            "INSERT INTO items SELECT value, 1, randomblob(1000) FROM generate_series({first}, {last});"
        );
    }
    database.psql(&load)?;
    let loaded = peak_resident_mib(&server)?;
    database.expect("SET statement_timeout = '1h'; SELECT sum(version) FROM items", rows)?;
    bench.pgbench(&database, rows, "SELECT content FROM items WHERE id = :id")?;
    bench.pgbench(&database, rows, "UPDATE items SET version = version + 1 WHERE id = :id")?;
    let size =
        stead(&node, &["db", "show", "bench"])?["size_bytes"].as_f64().ok_or("the database has no size")?;
    let what = format!(
        "Peak resident memory to load, scan, read and update {} GiB, MiB",
        number(size / MIB / 1024.0)
    );
    let peak = peak_resident_mib(&server)?;
    println!("  peak resident memory after loading: {} MiB", number(loaded));
    section.row(&at_most(what, 256.0, "MiB", peak, number(peak)));
    Ok(())
}

fn bytes_below(path: &Path) -> Outcome<u64> {
    match path.is_dir() {
        true => std::fs::read_dir(path)?.map(|entry| bytes_below(&entry?.path())).sum(),
        false => Ok(path.metadata()?.len()),
    }
}

/// Updates random rows, one in each transaction. The figure includes the checkpoint of a clean shutdown.
pub fn log_growth(bench: &Bench, section: &mut Section) -> Outcome {
    let (node, server) = bench.node("postgres")?;
    let (database, log) = (Database::create(&node, &server.key, "bench")?, node.data.join("log"));
    database.psql(&accounts(bench.rows))?;
    let (before, each) = (bytes_below(&log)?, bench.updates.div_ceil(UPDATE_CLIENTS));
    let options = format!("--client={UPDATE_CLIENTS} --transactions={each}");
    database.pgbench(&options, bench.rows, "UPDATE accounts SET balance = balance + 1 WHERE id = :id")?;
    database.expect("SELECT sum(balance) FROM accounts", each * UPDATE_CLIENTS)?;
    server.stop(Duration::from_secs(120))?;
    let growth = (bytes_below(&log)? as f64 - before as f64) / MIB;
    let what = format!(
        "Permanent log growth after {} single-row updates, MiB",
        number((each * UPDATE_CLIENTS) as f64)
    );
    section.row(&at_most(what, 1.0, "MiB", growth, format!("{growth:.3}")));
    Ok(())
}
