//! Checks that the bank's history is strictly serializable.
//!
//! The final ledger gives the commit order, so no search is needed. Each read must equal the state after some prefix
//! of the ledger, and that order must agree with real time.

use serde_json::{Value, json};
use std::collections::{BTreeMap, HashMap};
use std::fmt::Debug;

/// The number of accounts.
pub const ACCOUNTS: usize = 8;
/// Of each account. Balances may become negative.
pub const OPENING_BALANCE: i64 = 1000;
/// The index of the first balance in [`Read::state`].
const BALANCES: usize = 3;

/// A transfer's outcome, as the client saw it.
#[derive(Clone, Debug, PartialEq, Eq)]
pub enum Status {
    /// It committed.
    Acknowledged,
    /// It did not commit, with this error.
    Failed(String),
    /// It may commit at any later time, or never.
    Unknown(String),
}

/// One attempt to move money.
#[derive(Clone, Debug)]
pub struct Transfer {
    /// Unique in the run.
    pub id: i64,
    /// The number of the node that got the request.
    pub node: usize,
    /// The account that pays.
    pub source: usize,
    /// The account that receives.
    pub target: usize,
    /// At least 1.
    pub amount: i64,
    /// Whether it also replaces the attachment.
    pub large: bool,
    /// Whether it spans several requests.
    pub interactive: bool,
    /// Its outcome.
    pub status: Status,
    /// The time of its first request.
    pub invoked_ns: u64,
    /// The time of its last response or timeout.
    pub returned_ns: u64,
}

/// One successful read.
#[derive(Clone, Debug)]
pub struct Read {
    /// The number of the node that got the request.
    pub node: usize,
    /// The ledger's length, the sum of its ids, the id of the last large transfer or 0, and then the balances.
    pub state: Vec<i64>,
    /// The time of the request.
    pub invoked_ns: u64,
    /// The time of the response.
    pub returned_ns: u64,
}

/// The operations of one or more clients.
#[derive(Clone, Default)]
pub struct History {
    /// In any order.
    pub transfers: Vec<Transfer>,
    /// In any order.
    pub reads: Vec<Read>,
}

/// An operation at its place in the serial order.
struct Step<'a> {
    /// `2n` for the ledger's nth transfer, and `2n + 1` for a read of the state after it.
    rank: usize,
    invoked_ns: u64,
    returned_ns: u64,
    operation: &'a dyn Debug,
}

impl History {
    fn acknowledged(&self) -> impl Iterator<Item = &Transfer> {
        self.transfers.iter().filter(|transfer| transfer.status == Status::Acknowledged)
    }

    /// Fails for a history that is valid only because nothing succeeded.
    pub fn check_progress(&self) -> Result<(), String> {
        let progress = self.acknowledged().next().is_some() && !self.reads.is_empty();
        let error = "bank: no progress: a transfer and a read must each succeed under load";
        progress.then_some(()).ok_or_else(|| error.to_owned())
    }

    /// Returns the first violation. `ledger` has the id, source, target and amount of each transfer, in commit order.
    pub fn check(&self, ledger: &[i64]) -> Result<(), String> {
        let committed = self.committed(ledger)?;
        let mut states = vec![[&[0; BALANCES][..], &[OPENING_BALANCE; ACCOUNTS]].concat()];
        let mut steps = Vec::new();
        for transfer in committed {
            let acknowledged = transfer.status == Status::Acknowledged;
            steps.push(Step {
                rank: 2 * states.len(),
                invoked_ns: transfer.invoked_ns,
                returned_ns: if acknowledged { transfer.returned_ns } else { u64::MAX },
                operation: transfer,
            });
            states.push(apply(&states[states.len() - 1], transfer));
        }
        for read in &self.reads {
            if read.state.iter().skip(BALANCES).sum::<i64>() != OPENING_BALANCE * ACCOUNTS as i64 {
                return Err(format!("a read through node {} saw a wrong total: {read:?}", read.node));
            }
            let length = read.state[0] as usize;
            if states.get(length) != Some(&read.state) {
                let expected = states.get(length);
                return Err(format!("a read does not match the ledger, which gives {expected:?}: {read:?}"));
            }
            steps.push(Step {
                rank: 2 * length + 1,
                invoked_ns: read.invoked_ns,
                returned_ns: read.returned_ns,
                operation: read,
            });
        }
        check_real_time(steps)
    }

    /// The ledger's transfers. They must include every acknowledged one, and no failed one.
    fn committed(&self, ledger: &[i64]) -> Result<Vec<&Transfer>, String> {
        let mut absent: HashMap<_, _> =
            self.transfers.iter().map(|transfer| (transfer.id, transfer)).collect();
        let mut committed = Vec::new();
        for row in ledger.chunks(4) {
            let matches = |one: &&Transfer| row == [one.id, one.source as i64, one.target as i64, one.amount];
            let transfer = absent.remove(&row[0]).filter(matches);
            let transfer =
                transfer.ok_or_else(|| format!("a ledger row is repeated or was never sent: {row:?}"))?;
            if let Status::Failed(_) = transfer.status {
                return Err(format!("a failed transfer is in the ledger: {transfer:?}"));
            }
            committed.push(transfer);
        }
        match self.acknowledged().find(|transfer| absent.contains_key(&transfer.id)) {
            Some(transfer) => {
                Err(format!("an acknowledged transfer is lost (node {}): {transfer:?}", transfer.node))
            }
            None => Ok(committed),
        }
    }

    /// Counts for the report.
    pub fn summary(&self, errors: &BTreeMap<String, u64>) -> Value {
        let count =
            |wanted: fn(&Status) -> bool| self.transfers.iter().filter(|one| wanted(&one.status)).count();
        json!({
            "acknowledged": self.acknowledged().count(),
            "acknowledged_interactive": self.acknowledged().filter(|transfer| transfer.interactive).count(),
            "acknowledged_large": self.acknowledged().filter(|transfer| transfer.large).count(),
            "failed": count(|status| matches!(status, Status::Failed(_))),
            "unknown": count(|status| matches!(status, Status::Unknown(_))),
            "reads": self.reads.len(),
            "errors": errors,
        })
    }

    /// One line for each operation, by start time, and then the ledger.
    pub fn describe(&self, ledger: &[i64]) -> String {
        let transfers = self.transfers.iter().map(|one| (one.invoked_ns, format!("{one:?}\n")));
        let reads = self.reads.iter().map(|one| (one.invoked_ns, format!("{one:?}\n")));
        let mut lines: Vec<_> = transfers.chain(reads).collect();
        lines.sort();
        let rows = ledger.chunks(4).zip(1..).map(|(row, position)| format!("ledger {position}: {row:?}\n"));
        lines.into_iter().map(|(_, line)| line).chain(rows).collect()
    }
}

fn apply(state: &[i64], transfer: &Transfer) -> Vec<i64> {
    let mut state = state.to_vec();
    state[0] += 1;
    state[1] += transfer.id;
    if transfer.large {
        state[2] = transfer.id;
    }
    state[BALANCES + transfer.source] -= transfer.amount;
    state[BALANCES + transfer.target] += transfer.amount;
    state
}

/// An operation must not be ordered before one that had returned when it started.
fn check_real_time(mut steps: Vec<Step<'_>>) -> Result<(), String> {
    // Reads of the same state are sorted by start time, so they never conflict with each other.
    steps.sort_by_key(|step| (step.rank, step.invoked_ns));
    let mut last_started: Option<&Step<'_>> = None;
    for step in &steps {
        match last_started {
            Some(earlier) if earlier.invoked_ns > step.returned_ns => {
                let (first, second) = (step.operation, earlier.operation);
                return Err(format!(
                    "an operation missed one that had already returned:\n  {second:?}\n  missed {first:?}"
                ));
            }
            Some(earlier) if earlier.invoked_ns >= step.invoked_ns => {}
            _ => last_started = Some(step),
        }
    }
    Ok(())
}
