//! The longest common subsequence of two strings.

use super::{Command, read, strings};
use crate::args::{Args, SYNTAX};
use crate::reply::{Fault, Reply, Result, fail, replies};
use crate::store::Store;

pub const COMMANDS: &[Command] = &[read("lcs", -3, lcs)];

/// Limits the product of the lengths. It also keeps the result's length within 16 bits.
const MAX_CELLS: usize = 1 << 27;

/// Consecutive bytes that both strings contain.
struct Run {
    left: usize,
    right: usize,
    length: usize,
}

/// The runs of the subsequence, last first.
fn runs(store: &Store, left: &[u8], right: &[u8]) -> Result<Vec<Run>> {
    let cells = left.len().saturating_mul(right.len());
    if cells > MAX_CELLS {
        return fail("the strings are too long for LCS: the product of their lengths exceeds 2^27");
    }
    // One row of lengths is enough. For each cell, one bit records whether to skip a byte of the left string.
    let (mut lengths, mut skips_left) = (vec![0_u16; right.len()], vec![0_u8; cells.div_ceil(8)]);
    for (row, byte) in left.iter().enumerate() {
        store.db.check()?;
        let (mut diagonal, mut beside) = (0, 0);
        for ((length, other), cell) in lengths.iter_mut().zip(right).zip(row * right.len()..) {
            let above = *length;
            skips_left[cell / 8] |= u8::from(above > beside) << (cell % 8);
            *length = if byte == other { diagonal + 1 } else { above.max(beside) };
            (diagonal, beside) = (above, *length);
        }
    }
    let (mut rows, mut columns, mut runs) = (left.len(), right.len(), Vec::new());
    while rows > 0 && columns > 0 {
        let pairs = left[..rows].iter().rev().zip(right[..columns].iter().rev());
        let cell = (rows - 1) * right.len() + columns - 1;
        match pairs.take_while(|(left, right)| left == right).count() {
            0 if (skips_left[cell / 8] >> (cell % 8)) & 1 == 1 => rows -= 1,
            0 => columns -= 1,
            length => {
                (rows, columns) = (rows - length, columns - length);
                runs.push(Run { left: rows, right: columns, length });
            }
        }
    }
    Ok(runs)
}

fn lcs(store: &Store, args: &mut Args) -> Result {
    let load = |name: &[u8]| match strings::get(store, name) {
        Err(Fault::Reply(_)) => fail("The specified keys must contain string values"),
        value => value.map(Option::unwrap_or_default),
    };
    let (left, right) = (load(args.bytes()?)?, load(args.bytes()?)?);
    let (mut only_length, mut indexes, mut with_lengths, mut minimum) = (false, false, false, 0);
    while let Some(option) = args.option() {
        match option.as_str() {
            "len" => only_length = true,
            "idx" => indexes = true,
            "withmatchlen" => with_lengths = true,
            "minmatchlen" => minimum = args.integer()?,
            _ => return fail(SYNTAX),
        }
    }
    if only_length && indexes {
        return fail("LEN and IDX cannot be combined; the reply of IDX includes the length");
    }
    let runs = runs(store, &left, &right)?;
    let common: Vec<u8> =
        runs.iter().rev().flat_map(|run| &left[run.left..][..run.length]).copied().collect();
    if !indexes {
        return Ok(if only_length { common.len().into() } else { common.into() });
    }
    let describe = |run: &Run| {
        let ranges = [run.left, run.right].map(|start| Reply::from_iter([start, start + run.length - 1]));
        Reply::from_iter(ranges.into_iter().chain(with_lengths.then(|| run.length.into())))
    };
    let matches: Reply = runs.iter().filter(|run| run.length as i64 >= minimum).map(describe).collect();
    Ok(Reply::Map(replies!["matches", matches, "len", common.len()]))
}
