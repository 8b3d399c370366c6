//! Parses and encodes the arguments of lock calls.

use crate::permissions::User;
use crate::xdr::{Reader, Writer};
use bytes::Bytes;
use stead_files::LockRange;

/// The protocol's limit on names and opaque ids.
const MAX_ID_BYTES: usize = 1024;
/// The distance from a procedure to its asynchronous form, and from that to its result.
const ASYNCHRONOUS: u32 = 5;

#[derive(Clone, Copy, Debug, PartialEq)]
pub enum Action {
    Test,
    /// `state` changes whenever the client reboots.
    Lock {
        block: bool,
        reclaim: bool,
        state: u32,
    },
    Cancel,
    Unlock,
}

/// An `nlm4_lock`.
#[derive(Clone, Debug, PartialEq)]
pub struct Lock {
    pub host: Bytes,
    pub handle: Bytes,
    pub owner: Bytes,
    pub process: u32,
    pub range: LockRange,
}

#[derive(Debug)]
pub struct LockCall {
    pub user: User,
    pub cookie: Bytes,
    pub action: Action,
    pub lock: Lock,
    /// The client's procedure that takes the result of an asynchronous call.
    pub result_procedure: Option<u32>,
}

/// Parses `TEST`, `LOCK`, `CANCEL` or `UNLOCK` (1 to 4), or their asynchronous forms (6 to 9).
pub fn parse(procedure: u32, user: User, input: &mut Reader) -> Option<LockCall> {
    let (cookie, basic) = (id(input)?, procedure % ASYNCHRONOUS);
    let block = matches!(basic, 2 | 3) && input.u32()? != 0;
    let exclusive = basic != 4 && input.u32()? != 0;
    let (host, handle, owner, process) = (id(input)?, id(input)?, id(input)?, input.u32()?);
    let (start, len) = (input.u64()?, input.u64()?);
    let end = len.checked_sub(1).map_or(Some(u64::MAX), |last| start.checked_add(last))?;
    let action = match basic {
        1 => Action::Test,
        2 => Action::Lock { block, reclaim: input.u32()? != 0, state: input.u32()? },
        3 => Action::Cancel,
        _ => Action::Unlock,
    };
    Some(LockCall {
        user,
        cookie,
        action,
        lock: Lock { host, handle, owner, process, range: LockRange { start, end, exclusive } },
        result_procedure: (procedure > ASYNCHRONOUS).then_some(procedure + ASYNCHRONOUS),
    })
}

fn id(input: &mut Reader) -> Option<Bytes> {
    input.opaque().filter(|id| id.len() <= MAX_ID_BYTES)
}

impl Writer {
    /// An offset and a length. A length of zero reaches the end of the file, which FUSE gives as `i64::MAX`.
    pub fn range(&mut self, range: LockRange) -> &mut Self {
        let is_open = range.end >= i64::MAX as u64;
        self.u64(range.start).u64(if is_open { 0 } else { range.end.saturating_sub(range.start) + 1 })
    }

    pub fn lock(&mut self, lock: &Lock) -> &mut Self {
        self.opaque(&lock.host).opaque(&lock.handle).opaque(&lock.owner);
        self.words(&[lock.process]).range(lock.range)
    }
}

#[cfg(test)]
mod tests {
    use super::*;
    use proptest::prelude::*;

    proptest! {
        #![proptest_config(ProptestConfig { rng_seed: proptest::test_runner::RngSeed::Fixed(1), ..Default::default() })]

        #[test]
        fn a_lock_round_trips_and_a_truncated_one_is_refused(owner: Vec<u8>, start: u32, last: u32, cut in 1..40_usize) {
            let range = LockRange { start: u64::from(start), end: u64::from(start) + u64::from(last), exclusive: true };
            let lock = Lock { host: "host".into(), handle: "handle".into(), owner: owner.into(), process: 1, range };
            let bytes = Bytes::from(Writer::default().opaque(b"cookie").words(&[1]).lock(&lock).0.clone());
            prop_assert!(parse(1, User::nobody(), &mut Reader(bytes.slice(..bytes.len() - cut))).is_none());
            prop_assert_eq!(parse(1, User::nobody(), &mut Reader(bytes)).map(|call| call.lock), Some(lock));
        }
    }
}
