//! The checks must reject planted violations, and histories without progress.

use super::ledger::{ACCOUNTS, History, OPENING_BALANCE, Read, Status, Transfer};
use super::*;
use crate::chaos::checker::Verdict;
use crate::chaos::register;
use crate::http::{Answer, Head};

/// Transfers 1, 2 and 3 each move 10 from account 0 to account 1, and start at 100, 200 and 300 ns.
fn transfer(id: i64, status: Status) -> Transfer {
    Transfer {
        id,
        node: 1,
        source: 0,
        target: 1,
        amount: 10,
        large: id == 2,
        interactive: id == 2,
        status,
        invoked_ns: 100 * id as u64,
        returned_ns: 100 * id as u64 + 10,
    }
}

/// A read of the state after the first `length` transfers.
fn read(length: i64, invoked_ns: u64) -> Read {
    let mut balances = [OPENING_BALANCE; ACCOUNTS];
    balances[0] -= 10 * length;
    balances[1] += 10 * length;
    let ledger = [length, (1..=length).sum(), if length < 2 { 0 } else { 2 }];
    Read { node: 1, state: [&ledger[..], &balances].concat(), invoked_ns, returned_ns: invoked_ns + 10 }
}

/// The third transfer times out, and commits much later.
fn history() -> History {
    let statuses = [
        Status::Acknowledged,
        Status::Acknowledged,
        Status::Unknown(String::new()),
        Status::Failed(String::new()),
    ];
    let reads = [(0, 50), (0, 105), (1, 150), (2, 250), (2, 500), (3, 600), (3, 700)];
    History {
        transfers: (1..).zip(statuses).map(|(id, status)| transfer(id, status)).collect(),
        reads: reads.map(|(length, at)| read(length, at)).into(),
    }
}

fn ledger(ids: &[i64]) -> Vec<i64> {
    ids.iter().flat_map(|id| [*id, 0, 1, 10]).collect()
}

#[test]
fn an_unknown_transfer_may_commit_late_or_never() {
    let mut history = history();
    assert_eq!(history.check(&ledger(&[1, 2, 3])), Ok(()));
    history.reads.truncate(5);
    assert_eq!(history.check(&ledger(&[1, 2])), Ok(()));
}

#[test]
fn a_wrong_ledger_is_detected() {
    for (ids, expected) in [
        (&[1, 3][..], "acknowledged transfer is lost"),
        (&[1, 2, 3, 4], "failed transfer is in the ledger"),
        (&[1, 2, 3, 3], "repeated or was never sent"),
        (&[1, 2, 3, 9], "repeated or was never sent"),
        (&[1, 2], "does not match the ledger"),
        (&[2, 1, 3], "does not match the ledger"),
    ] {
        let violation = history().check(&ledger(ids)).unwrap_err();
        assert!(violation.contains(expected), "{ids:?}: {violation}");
    }
    let without_reads = History { reads: Vec::new(), ..history() };
    assert!(without_reads.check(&ledger(&[2, 1])).unwrap_err().contains("missed"));
}

#[test]
fn a_wrong_read_is_detected() {
    let changed = |changes: &[(usize, i64)]| {
        let mut read = read(2, 260);
        changes.iter().for_each(|(at, change)| read.state[*at] += change);
        read
    };
    for (planted, expected) in [
        (changed(&[(3, 10)]), "wrong total"),
        (Read { state: Vec::new(), ..read(0, 0) }, "wrong total"),
        (changed(&[(3, 10), (4, -10)]), "does not match the ledger"),
        (changed(&[(2, -2)]), "does not match the ledger"),
        // It lacks an acknowledged transfer.
        (read(1, 220), "missed"),
        // It lacks an unknown transfer that an earlier read saw.
        (read(2, 650), "missed"),
        // It has a transfer that has not started.
        (read(1, 70), "missed"),
    ] {
        let mut history = history();
        history.reads.push(planted.clone());
        let violation = history.check(&ledger(&[1, 2, 3])).unwrap_err();
        assert!(violation.contains(expected), "{planted:?}: {violation}");
    }
}

fn registers(steps: &[(Kind, Response)]) -> Vec<Operation> {
    let operation = |(&(kind, outcome), at): (&(Kind, Response), u64)| Operation {
        key: 0,
        client: 0,
        node: 1,
        kind,
        outcome,
        invoked_ns: 10 * at,
        returned_ns: 10 * at + 5,
    };
    steps.iter().zip(0..).map(operation).collect()
}

const REGISTER: [(Kind, Response); 3] = [
    (Kind::Put(1), Response::Done(0)),
    (Kind::Swap { expected: 1, new: 2 }, Response::Done(0)),
    (Kind::Get, Response::Done(2)),
];

#[test]
fn a_wrong_redis_reply_is_detected() {
    assert_eq!(register::judge(&registers(&REGISTER)), Verdict::Linearizable);
    for planted in [
        (Kind::Get, Response::Done(1)),
        // The value of a write that failed, and so was not recorded.
        (Kind::Get, Response::Done(7)),
        (Kind::Swap { expected: 1, new: 3 }, Response::Done(0)),
        (Kind::Swap { expected: 2, new: 3 }, Response::Unmet),
    ] {
        let history = registers(&[&REGISTER[..], &[planted]].concat());
        assert_eq!(register::judge(&history), Verdict::Violated, "{planted:?}");
    }
}

#[test]
fn a_workload_without_progress_fails() {
    assert_eq!(history().check_progress(), Ok(()));
    assert!(History { reads: Vec::new(), ..history() }.check_progress().is_err());
    let mut unacknowledged = history();
    unacknowledged.transfers.drain(..2);
    assert!(unacknowledged.check_progress().is_err());
    assert_eq!(check_redis_progress(&registers(&REGISTER)), Ok(()));
    for at in 0..REGISTER.len() {
        let mut steps = REGISTER;
        steps[at].1 = Response::Unknown;
        assert!(check_redis_progress(&registers(&steps)).is_err());
    }
}

#[test]
fn only_ambiguous_responses_are_unknown() {
    for (status, sqlstate, body, unknown) in [
        (200, None, r#"{"results": []}"#, None),
        (200, None, r#"{"error": "conflict", "sqlstate": "40001"}"#, Some(false)),
        (200, None, r#"{"error": "no quorum", "sqlstate": "08007"}"#, Some(true)),
        (502, Some("08007"), "{}", Some(true)),
        (503, Some("57P03"), "{}", Some(false)),
        (503, None, "{}", Some(true)),
        (403, None, "{}", Some(false)),
    ] {
        let headers =
            Vec::from_iter(sqlstate.map(|code: &str| ("x-stead-sqlstate".to_owned(), code.to_owned())));
        let response = Answer { head: Head { status, headers, length: 0 }, body: body.into() };
        assert_eq!(sql::classify(&response).err().map(|failure| failure.unknown), unknown, "{status} {body}");
    }
    for (reply, expected) in [
        ("*3\r\n+OK\r\n$2\r\n42\r\n:1\r\n", Ok(json!(["OK", "42", 1]))),
        ("*-1\r\n", Ok(Value::Null)),
        ("-TRYAGAIN no primary\r\n", Err(false)),
        ("-OUTCOMEUNKNOWN no quorum\r\n", Err(true)),
        ("$2\r\n4", Err(true)),
    ] {
        assert_eq!(
            resp::read(&mut reply.as_bytes()).map_err(|failure| failure.unknown),
            expected,
            "{reply:?}"
        );
    }
}
