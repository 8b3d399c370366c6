//! A client that transfers money between accounts, records each transfer in a ledger, and reads all balances.

use super::ledger::{ACCOUNTS, History, OPENING_BALANCE, Read, Status, Transfer};
use super::sql::Sql;
use super::{Failure, next_node};
use crate::chaos::workload::{Field, PATIENCE as TIMEOUT, Tally};
use crate::content::Random;
use serde_json::Value;

/// The database's name.
pub const DATABASE: &str = "bank";
/// The transfers in commit order.
pub const LEDGER: &str = "SELECT id, source, target, amount FROM ledger ORDER BY position";
/// Each writer replaces the attachment this often. The writers take turns.
const LARGE_INTERVAL_NS: u64 = 30_000_000_000;
/// A transaction of more than 2 MiB bypasses the journal.
const ATTACHMENT_BYTES: usize = 2304 << 10;
/// The queries of a [`Read`].
const STATE: [&str; 4] = [
    "SELECT count(*) FROM ledger",
    "SELECT coalesce(sum(id), 0) FROM ledger",
    "SELECT coalesce(sum(transfer), 0) FROM attachments",
    "SELECT * FROM (SELECT balance FROM accounts ORDER BY id)",
];

/// May be repeated. The padding spreads the accounts over several pages, so that a partial commit is visible.
pub fn schema() -> String {
    format!(
        "CREATE TABLE IF NOT EXISTS accounts(id INTEGER PRIMARY KEY, balance INTEGER, padding BLOB);
         CREATE TABLE IF NOT EXISTS ledger(position INTEGER PRIMARY KEY, id INTEGER UNIQUE, source, target, amount);
         CREATE TABLE IF NOT EXISTS attachments(transfer INTEGER PRIMARY KEY, content BLOB);
         REPLACE INTO accounts SELECT value - 1, {OPENING_BALANCE}, randomblob(1500) FROM generate_series(1, {ACCOUNTS})"
    )
}

/// One client.
pub struct Bank<'a> {
    field: &'a Field,
    number: usize,
    random: Random,
    nodes: Vec<Sql<'a>>,
    last_id: i64,
    next_large_ns: u64,
    /// Its transfers and reads.
    pub history: History,
    /// Its failures.
    pub tally: Tally,
}

impl<'a> Bank<'a> {
    /// Clients are numbered from 0.
    pub fn new(field: &'a Field, number: usize) -> Self {
        Self {
            field,
            number,
            random: Random::new(field.seed ^ (0xBA2C + ((number as u64) << 32))),
            nodes: (0..field.apis.len()).map(|node| Sql::new(field, node, TIMEOUT)).collect(),
            last_id: (number as i64 + 1) * 10_000_000,
            next_large_ns: LARGE_INTERVAL_NS * number as u64 / field.apis.len() as u64,
            history: History::default(),
            tally: Tally::default(),
        }
    }

    /// Runs until the load ends. The first client of each node writes. The others only read, so they never wait for
    /// the write lock.
    pub fn work(&mut self) {
        while self.field.goes_on() {
            let node = next_node(&mut self.random, self.number, self.nodes.len());
            let result = match (self.number < self.nodes.len(), self.random.below(5)) {
                (true, kind @ 0..4) => self.transfer(node, kind < 2),
                _ => self.read(node),
            };
            result.unwrap_or_else(|failure| failure.count(&mut self.tally));
        }
    }

    /// Reads the state with one statement, or with several in one transaction.
    pub fn read(&mut self, node: usize) -> Result<(), Failure> {
        let sql = STATE.join([" UNION ALL ", "; "][self.random.below(2) as usize]);
        let invoked_ns = self.field.clock.now_ns();
        let rows = self.nodes[node].query(DATABASE, &sql).map_err(Failure::definite)?;
        self.history.reads.push(Read {
            node: node + 1,
            // The checker rejects an empty state.
            state: rows.integers().unwrap_or_default(),
            invoked_ns,
            returned_ns: self.field.clock.now_ns(),
        });
        Ok(())
    }

    /// Attempts a new transfer.
    pub fn transfer(&mut self, node: usize, interactive: bool) -> Result<(), Failure> {
        let invoked_ns = self.field.clock.now_ns();
        let large = invoked_ns >= self.next_large_ns;
        if large {
            self.next_large_ns = invoked_ns + LARGE_INTERVAL_NS;
        }
        self.last_id += 1;
        let source = self.random.below(ACCOUNTS as u64) as usize;
        let mut transfer = Transfer {
            id: self.last_id,
            node: node + 1,
            source,
            target: (source + 1 + self.random.below(ACCOUNTS as u64 - 1) as usize) % ACCOUNTS,
            amount: 1 + self.random.below(100) as i64,
            large,
            interactive,
            status: Status::Acknowledged,
            invoked_ns,
            returned_ns: 0,
        };
        let result = match transfer.interactive {
            true => self.transfer_interactively(node, &transfer),
            false => self.nodes[node].query(DATABASE, &script(&transfer, ["balance"; 2])).map(drop),
        };
        transfer.returned_ns = self.field.clock.now_ns();
        if let Err(failure) = &result {
            let status = if failure.unknown { Status::Unknown } else { Status::Failed };
            transfer.status = status(format!("{}: {}", failure.code, failure.message));
        }
        self.history.transfers.push(transfer);
        result
    }

    /// Writes balances that an earlier request has read, so that a lost update changes the total.
    fn transfer_interactively(&mut self, node: usize, transfer: &Transfer) -> Result<(), Failure> {
        let begin = ["BEGIN", "BEGIN IMMEDIATE"][self.random.below(2) as usize];
        let balance = |account| format!("SELECT balance FROM accounts WHERE id = {account}");
        let read = format!("{begin}; {}; {}", balance(transfer.source), balance(transfer.target));
        let sql = &mut self.nodes[node];
        let rows = sql.step(DATABASE, &Value::Null, &read).map_err(Failure::definite)?;
        let (transaction, [source, target]) = (&rows.transaction, [0, 1].map(|at| rows.values.get(at)));
        let balances = [source, target].map(|balance| balance.unwrap_or(&Value::Null).to_string());
        let failure = match sql.step(DATABASE, transaction, &script(transfer, [&balances[0], &balances[1]])) {
            Ok(_) if self.random.below(10) > 0 => return sql.step(DATABASE, transaction, "COMMIT").map(drop),
            Ok(_) => Failure::new("rollback", "the client rolled back", false),
            Err(failure) => failure.definite(),
        };
        // If this fails too, the transaction expires.
        let _ = sql.step(DATABASE, transaction, "ROLLBACK");
        Err(failure)
    }
}

/// The statements of a transfer, given expressions for the old balances of its source and its target.
fn script(transfer: &Transfer, [source_balance, target_balance]: [&str; 2]) -> String {
    let Transfer { id, source, target, amount, .. } = transfer;
    let mut script = format!(
        "UPDATE accounts SET balance = {source_balance} - {amount} WHERE id = {source};
         INSERT INTO ledger(id, source, target, amount) VALUES ({id}, {source}, {target}, {amount});
         UPDATE accounts SET balance = {target_balance} + {amount} WHERE id = {target}"
    );
    if transfer.large {
        script += &format!(
            "; DELETE FROM attachments; INSERT INTO attachments VALUES ({id}, randomblob({ATTACHMENT_BYTES}))"
        );
    }
    script
}
