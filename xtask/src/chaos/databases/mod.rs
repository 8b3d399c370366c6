//! The database workloads: bank transfers through the SQL API, and registers through the Redis protocol.
//!
//! `bank` and `redis` are the clients. `ledger` checks the bank's history, and the register checker those of Redis.

mod bank;
mod ledger;
mod redis;
mod resp;
mod sql;

use super::history::{Kind, Operation, Outcome as Response};
use super::nodes::Nodes;
use super::report::Report;
use super::verdict;
use super::workload::{Field, Tally};
use crate::Outcome;
use crate::content::Random;
use bank::Bank;
use redis::Registers;
use serde_json::{Value, json};
pub use sql::Sql;
use std::path::Path;
use std::thread::Scope;
use std::time::{Duration, Instant};

/// Clients of each workload, for each node that has data.
const CLIENTS: usize = 2;
/// The longest pause between a client's operations. It keeps the workloads cheap in a debug build.
const PAUSE_MS: u64 = 250;
/// Time for a request to succeed in a healthy cluster, including retries.
const RETRY_TIMEOUT: Duration = Duration::from_secs(90);

/// The clients of both workloads.
pub struct Workloads<'a> {
    field: &'a Field,
    bank: Vec<Bank<'a>>,
    redis: Vec<Registers<'a>>,
}

impl<'a> Workloads<'a> {
    /// Creates the databases. Returns `None` for a release that has none.
    pub fn prepare(field: &'a Field, nodes: &Nodes) -> Outcome<Option<Self>> {
        let redis: Vec<_> = nodes.with_data().filter_map(|node| node.redis).collect();
        if redis.is_empty() && !sql::is_supported(field)? {
            return Ok(None);
        }
        let mut sql = Sql::new(field, 0, RETRY_TIMEOUT);
        sql.create(bank::DATABASE, None)?;
        retry(|| sql.query(bank::DATABASE, &bank::schema()))?;
        if !redis.is_empty() {
            sql.create(redis::DATABASE, None)?;
        }
        Ok(Some(Self {
            field,
            bank: (0..CLIENTS * field.apis.len()).map(|number| Bank::new(field, number)).collect(),
            redis: (0..CLIENTS * redis.len()).map(|number| Registers::new(field, &redis, number)).collect(),
        }))
    }

    /// Runs each client until the load ends.
    pub fn spawn<'scope>(&'scope mut self, scope: &'scope Scope<'scope, '_>) {
        for client in &mut self.bank {
            scope.spawn(|| client.work());
        }
        for client in &mut self.redis {
            scope.spawn(|| client.work());
        }
    }

    /// Checks the histories and the final state, after all faults have ended.
    pub fn check(mut self, work: &Path, report: &mut Report) {
        let started = Instant::now();
        let results = [
            ("bank", self.check_bank(work, report)),
            ("redis", self.check_redis(&work.join("redis"), report)),
            ("integrity", self.check_integrity(report)),
        ];
        println!("database checks took {:.1} s", started.elapsed().as_secs_f64());
        for (name, result) in results {
            report.wrong.extend(result.err().map(|error| format!("{name}: {error}")));
        }
    }

    fn check_bank(&mut self, work: &Path, report: &mut Report) -> Outcome {
        let (mut history, mut tally) = (ledger::History::default(), Tally::default());
        let mut collect = |client: &mut Bank<'_>, history: &mut ledger::History| {
            history.transfers.append(&mut client.history.transfers);
            history.reads.append(&mut client.history.reads);
            tally.add(std::mem::take(&mut client.tally));
        };
        self.bank.iter_mut().for_each(|client| collect(client, &mut history));
        report.wrong.extend(history.check_progress().err());
        for (node, client) in self.bank.iter_mut().enumerate().take(self.field.apis.len()) {
            for interactive in [false, true] {
                retry(|| client.transfer(node, interactive))?;
            }
            retry(|| client.read(node))?;
            collect(client, &mut history);
        }
        let mut sql = Sql::new(self.field, 0, RETRY_TIMEOUT);
        let ledger = retry(|| sql.query(bank::DATABASE, bank::LEDGER))?.integers()?;
        report.databases.push(("bank", history.summary(&tally.said)));
        history.check(&ledger).map_err(|violation| {
            let file = work.join("bank.txt");
            match std::fs::write(&file, history.describe(&ledger)) {
                Ok(()) => format!("{violation}\n  history: {}", file.display()).into(),
                Err(error) => format!("{violation}\n  cannot save the history: {error}").into(),
            }
        })
    }

    fn check_redis(&mut self, dir: &Path, report: &mut Report) -> Outcome {
        if self.redis.is_empty() {
            report.left_out.push("the Redis workload".to_owned());
            return Ok(());
        }
        let (mut operations, mut tally) = (Vec::new(), Tally::default());
        for client in &mut self.redis {
            operations.append(&mut client.operations);
            tally.add(std::mem::take(&mut client.tally));
        }
        report.wrong.extend(check_redis_progress(&operations).err());
        let keys: std::collections::BTreeSet<_> = operations.iter().map(|operation| operation.key).collect();
        for (node, client) in self.redis.iter_mut().enumerate().take(self.field.apis.len()) {
            for key in &keys {
                retry(|| client.perform(node, *key, Kind::Get))?;
            }
            operations.append(&mut client.operations);
        }
        std::fs::create_dir_all(dir)?;
        let mut judged = verdict::judge(&operations, dir, redis::name)?;
        report.wrong.append(&mut judged.violations);
        let undecided = judged.undecided.iter();
        report.wrong.extend(undecided.map(|key| format!("the check of {key} exceeded its budget")));
        let summary = json!({
            "completed": tally.done, "unknown": tally.unknown, "failed": tally.refused, "errors": tally.said,
            "linearizable_keys": judged.in_order, "planted_stale_reads_detected": judged.spoiled,
        });
        report.databases.push(("redis", summary));
        Ok(())
    }

    /// A node forwards queries to the primary, so each also checks a new branch, of which it becomes the primary.
    fn check_integrity(&self, report: &mut Report) -> Outcome {
        let databases = [Some(bank::DATABASE), self.redis.first().map(|_| redis::DATABASE)];
        let mut passed = 0;
        for node in 0..self.field.apis.len() {
            let mut sql = Sql::new(self.field, node, RETRY_TIMEOUT);
            for database in databases.into_iter().flatten() {
                let branch = format!("{database}-branch-{}", node + 1);
                sql.create(&branch, Some(database))?;
                for name in [database, &branch] {
                    let result = retry(|| sql.query(name, "PRAGMA integrity_check"))?.values;
                    if result != ["ok"] {
                        let result = Value::from(result);
                        return Err(format!("{name} through node {}: {result}", node + 1).into());
                    }
                    passed += 1;
                }
            }
        }
        report.databases.push(("integrity", json!({ "checks_passed": passed })));
        Ok(())
    }
}

fn check_redis_progress(operations: &[Operation]) -> Result<(), String> {
    let completed = |wanted: fn(Kind) -> bool| {
        let matches = |one: &Operation| wanted(one.kind) && matches!(one.outcome, Response::Done(_));
        operations.iter().any(matches)
    };
    let progress = completed(|kind| kind == Kind::Get)
        && completed(|kind| matches!(kind, Kind::Put(_)))
        && completed(|kind| matches!(kind, Kind::Swap { .. }));
    let error = "redis: no progress: GET, SET and compare-and-set must each succeed under load";
    progress.then_some(()).ok_or_else(|| error.to_owned())
}

/// Pauses, and picks the node for a client's next operation. Most go to its own, so that an isolated node gets requests.
fn next_node(random: &mut Random, client: usize, nodes: usize) -> usize {
    std::thread::sleep(Duration::from_millis(random.below(PAUSE_MS)));
    match random.below(3) {
        0 => random.below(nodes as u64) as usize,
        _ => client % nodes,
    }
}

/// Why an operation did not succeed.
#[derive(Debug)]
struct Failure {
    /// A short label to count it by.
    code: String,
    message: String,
    /// Whether a write may still have taken effect.
    unknown: bool,
}

impl Failure {
    fn new(code: &str, message: impl ToString, unknown: bool) -> Self {
        Self { code: code.to_owned(), message: message.to_string(), unknown }
    }

    /// The same failure, of a request that cannot have committed anything.
    fn definite(self) -> Self {
        Self { unknown: false, ..self }
    }

    fn count(&self, tally: &mut Tally) {
        tally.unknown += u64::from(self.unknown);
        tally.refused += u64::from(!self.unknown);
        *tally.said.entry(self.code.clone()).or_default() += 1;
    }
}

fn retry<T>(mut attempt: impl FnMut() -> Result<T, Failure>) -> Outcome<T> {
    let deadline = Instant::now() + RETRY_TIMEOUT;
    loop {
        match attempt() {
            Ok(value) => return Ok(value),
            Err(Failure { code, message, .. }) if Instant::now() > deadline => {
                return Err(format!("still failing after {RETRY_TIMEOUT:?}: {code}: {message}").into());
            }
            Err(_) => std::thread::sleep(Duration::from_millis(200)),
        }
    }
}

#[cfg(test)]
mod tests;
