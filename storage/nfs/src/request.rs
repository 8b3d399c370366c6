//! Parses RPC calls (RFC 5531) to the NFS, mount, lock, status and portmapper programs.

use crate::nlm::{self, LockCall};
use crate::permissions::User;
use crate::portmapper::{self, GET_PORT, NOTIFY, STATUS_PROGRAM, STATUS_VERSION};
use crate::xdr::Reader;
use bytes::Bytes;
use stead_files::{Change, Kind, NewFile, Time};

pub const NFS: u32 = 100_003;
pub const MOUNT: u32 = 100_005;
const AUTH_SYS: u32 = 1;
pub const PROGRAM_UNAVAILABLE: &[u32] = &[0, 0, 0, 1];

/// Each NFS procedure's name, and the number of absent attributes in its error reply.
pub const PROCEDURES: [(&str, usize); 22] = [
    ("NULL", 0),
    ("GETATTR", 0),
    ("SETATTR", 2),
    ("LOOKUP", 1),
    ("ACCESS", 1),
    ("READLINK", 1),
    ("READ", 1),
    ("WRITE", 2),
    ("CREATE", 2),
    ("MKDIR", 2),
    ("SYMLINK", 2),
    ("MKNOD", 2),
    ("REMOVE", 2),
    ("RMDIR", 2),
    ("RENAME", 4),
    ("LINK", 3),
    ("READDIR", 1),
    ("READDIRPLUS", 1),
    ("FSSTAT", 1),
    ("FSINFO", 1),
    ("PATHCONF", 1),
    ("COMMIT", 2),
];

#[derive(Debug)]
pub enum Call {
    /// Null procedures and unmounts, which have nothing to do.
    Empty,
    Mount(Bytes),
    ListMounts,
    ListExports,
    Nfs {
        procedure: usize,
        user: User,
        handle: Bytes,
        operation: Box<Operation>,
    },
    Lock(Box<LockCall>),
    /// A program, its version and a transport protocol.
    GetPort([u32; 3]),
    /// A client's status monitor reports its new boot counter.
    Rebooted {
        host: Bytes,
        state: u32,
    },
    /// The words of the reply that refuses the call, after the message type.
    Refused(&'static [u32]),
}

/// The arguments after the first file handle.
#[derive(Debug)]
pub enum Operation {
    GetAttributes,
    /// The guard is the expected ctime.
    SetAttributes {
        change: Change,
        guard: Option<i64>,
    },
    Lookup(Bytes),
    Access(u32),
    ReadLink,
    Read {
        offset: u64,
        count: u32,
    },
    Write {
        offset: u64,
        count: u32,
        stable: bool,
        data: Bytes,
    },
    /// An unchecked create succeeds for an existing file.
    Create {
        name: Bytes,
        new: NewFile,
        unchecked: bool,
    },
    BadType,
    Remove {
        name: Bytes,
        is_directory: bool,
    },
    Rename {
        name: Bytes,
        to: Bytes,
        to_name: Bytes,
    },
    Link {
        directory: Bytes,
        name: Bytes,
    },
    ReadDirectory {
        cookie: u64,
        max_bytes: u32,
        plus: bool,
    },
    Statistics,
    Information,
    Limits,
    Commit,
}

/// Returns the transaction id and the call, or `None` if the record is not a call.
pub fn parse(record: Bytes) -> Option<(u32, Call)> {
    let input = &mut Reader(record);
    let (id, message_type, rpc_version) = (input.u32()?, input.u32()?, input.u32()?);
    match (message_type, rpc_version) {
        (0, 2) => Some((id, call(input).unwrap_or(Call::Refused(&[0, 0, 0, 4])))), // GARBAGE_ARGS
        (0, _) => Some((id, Call::Refused(&[1, 0, 2, 2]))),                        // RPC_MISMATCH
        _ => None,
    }
}

fn call(input: &mut Reader) -> Option<Call> {
    let (program, version, procedure) = (input.u32()?, input.u32()?, input.u32()?);
    let (flavor, credentials, _, _verifier) = (input.u32()?, input.opaque()?, input.u32()?, input.opaque()?);
    let caller = || match flavor {
        AUTH_SYS => user(&mut Reader(credentials)),
        _ => Some(User::nobody()),
    };
    // The served version, and the PROG_MISMATCH reply that names it.
    let (served, mismatch): (u32, &'static [u32]) = match program {
        _ if flavor > AUTH_SYS => return Some(Call::Refused(&[1, 1, 2])), // AUTH_REJECTEDCRED
        NFS | MOUNT => (3, &[0, 0, 0, 2, 3, 3]),
        nlm::PROGRAM => (nlm::VERSION, &[0, 0, 0, 2, 4, 4]),
        portmapper::PROGRAM => (portmapper::VERSION, &[0, 0, 0, 2, 2, 2]),
        STATUS_PROGRAM => (STATUS_VERSION, &[0, 0, 0, 2, 1, 1]),
        _ => return Some(Call::Refused(PROGRAM_UNAVAILABLE)),
    };
    Some(match (program, procedure) {
        _ if version != served => Call::Refused(mismatch),
        (_, 0) | (MOUNT, 3 | 4) => Call::Empty,
        (NFS, 1..=21) => Call::Nfs {
            procedure: procedure as usize,
            user: caller()?,
            handle: input.opaque()?,
            operation: Box::new(operation(procedure as usize, input)?),
        },
        (MOUNT, 1) => Call::Mount(input.opaque()?),
        (MOUNT, 2) => Call::ListMounts,
        (MOUNT, 5) => Call::ListExports,
        (nlm::PROGRAM, 1..=4 | 6..=9) => Call::Lock(Box::new(nlm::parse(procedure, caller()?, input)?)),
        (portmapper::PROGRAM, GET_PORT) => Call::GetPort([input.u32()?, input.u32()?, input.u32()?]),
        (STATUS_PROGRAM, NOTIFY) => Call::Rebooted { host: input.opaque()?, state: input.u32()? },
        _ => Call::Refused(&[0, 0, 0, 3]), // PROC_UNAVAIL
    })
}

fn user(input: &mut Reader) -> Option<User> {
    let (_stamp, _machine, uid, gid) = (input.u32()?, input.opaque()?, input.u32()?, input.u32()?);
    let count = input.u32().filter(|count| *count <= 16)?;
    Some(User { uid, gid, groups: (0..count).map(|_| input.u32()).collect::<Option<_>>()? })
}

fn operation(procedure: usize, input: &mut Reader) -> Option<Operation> {
    Some(match procedure {
        1 => Operation::GetAttributes,
        2 => Operation::SetAttributes { change: change(input)?, guard: input.optional(time)? },
        3 => Operation::Lookup(input.opaque()?),
        4 => Operation::Access(input.u32()?),
        5 => Operation::ReadLink,
        6 => Operation::Read { offset: input.u64()?, count: input.u32()? },
        7 => Operation::Write {
            offset: input.u64()?,
            count: input.u32()?,
            stable: input.u32()? != 0,
            data: input.opaque()?,
        },
        8..=11 => create(procedure, input)?,
        12 | 13 => Operation::Remove { name: input.opaque()?, is_directory: procedure == 13 },
        14 => Operation::Rename { name: input.opaque()?, to: input.opaque()?, to_name: input.opaque()? },
        15 => Operation::Link { directory: input.opaque()?, name: input.opaque()? },
        16 | 17 => {
            let (cookie, _verifier, plus) = (input.u64()?, input.u64()?, procedure == 17);
            let count = input.u32()?;
            Operation::ReadDirectory { cookie, max_bytes: if plus { input.u32()? } else { count }, plus }
        }
        18 => Operation::Statistics,
        19 => Operation::Information,
        20 => Operation::Limits,
        _ => Operation::Commit,
    })
}

fn create(procedure: usize, input: &mut Reader) -> Option<Operation> {
    let (name, mut new) = (input.opaque()?, NewFile::default());
    let variant = if matches!(procedure, 8 | 11) { input.u32()? } else { 0 };
    new.kind = match (procedure, variant) {
        (8, 0..=2) => Kind::File,
        (9, _) => Kind::Directory,
        (10, _) => Kind::Symlink,
        (11, 3) => Kind::Block,
        (11, 4) => Kind::Character,
        (11, 6) => Kind::Socket,
        (11, 7) => Kind::Fifo,
        (11, _) => return Some(Operation::BadType),
        _ => return None,
    };
    match (new.kind, variant) {
        (Kind::File, 2) => new.token = Some(input.u64()?),
        _ => new.attributes = change(input)?,
    }
    match new.kind {
        Kind::Symlink => new.target = input.opaque()?,
        Kind::Block | Kind::Character => new.device = (input.u32()?, input.u32()?),
        _ => {}
    }
    Some(Operation::Create { name, unchecked: (procedure, variant) == (8, 0), new })
}

fn change(input: &mut Reader) -> Option<Change> {
    let set_time = |input: &mut Reader| match input.u32()? {
        0 => Some(None),
        1 => Some(Some(Time::Now)),
        2 => Some(Some(Time::At(time(input)?))),
        _ => None,
    };
    Some(Change {
        mode: input.optional(Reader::u32)?,
        uid: input.optional(Reader::u32)?,
        gid: input.optional(Reader::u32)?,
        size: input.optional(Reader::u64)?,
        atime: set_time(input)?,
        mtime: set_time(input)?,
        xattrs: Vec::new(),
    })
}

fn time(input: &mut Reader) -> Option<i64> {
    Some(i64::from(input.u32()?) * 1_000_000_000 + i64::from(input.u32()?))
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::xdr::Writer;
    use proptest::prelude::*;

    fn header(procedure: u32) -> Writer {
        let mut record = Writer::default();
        record.words(&[7, 0, 2, NFS, 3, procedure, 0, 0, 0, 0]);
        record
    }

    proptest! {
        #![proptest_config(ProptestConfig { rng_seed: proptest::test_runner::RngSeed::Fixed(1), ..Default::default() })]

        #[test]
        fn every_call_gets_a_reply(procedure in 0..24_u32, words in prop::collection::vec(prop_oneof![0..8_u32, any::<u32>()], 0..30)) {
            let record = header(procedure).words(&words).0.clone();
            prop_assert!(matches!(parse(record.into()), Some((7, _))));
        }

        #[test]
        fn a_write_round_trips_and_a_truncated_one_is_garbage(offset: u64, data: Vec<u8>, cut in 1..24_usize) {
            let record = Bytes::from(header(7).opaque(b"fh").u64(offset).words(&[data.len() as u32, 2]).opaque(&data).0.clone());
            let Some((7, Call::Nfs { operation, .. })) = parse(record.clone()) else { panic!("not a call") };
            let is_same = matches!(*operation, Operation::Write { offset: at, data: read, stable: true, .. } if at == offset && read == data);
            prop_assert!(is_same);
            prop_assert!(matches!(parse(record.slice(..record.len() - cut)), Some((7, Call::Refused([0, 0, 0, 4])))));
        }
    }
}
