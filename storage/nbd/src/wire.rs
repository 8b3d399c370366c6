//! The constants and message layouts of the protocol. Integers are big-endian.

use bytes::Buf;

pub const GREETING: &[u8] = b"NBDMAGICIHAVEOPT";
pub const OPTION_MAGIC: u64 = u64::from_be_bytes(*b"IHAVEOPT");
pub const OPTION_REPLY_MAGIC: u64 = 0x0003_e889_0455_65a9;
const REQUEST_MAGIC: u32 = 0x2560_9513;
pub const REPLY_MAGIC: u32 = 0x6744_6698;

pub const FIXED_NEWSTYLE: u16 = 1;
pub const NO_ZEROES: u16 = 2;

pub const OPT_EXPORT_NAME: u32 = 1;
pub const OPT_ABORT: u32 = 2;
pub const OPT_LIST: u32 = 3;
pub const OPT_STARTTLS: u32 = 5;
pub const OPT_INFO: u32 = 6;
pub const OPT_GO: u32 = 7;

pub const REP_ACK: u32 = 1;
pub const REP_SERVER: u32 = 2;
pub const REP_INFO: u32 = 3;
const REP_ERROR: u32 = 1 << 31;
pub const REP_ERR_UNSUP: u32 = REP_ERROR | 1;
pub const REP_ERR_POLICY: u32 = REP_ERROR | 2;
pub const REP_ERR_INVALID: u32 = REP_ERROR | 3;
pub const REP_ERR_TLS_REQD: u32 = REP_ERROR | 5;
pub const REP_ERR_UNKNOWN: u32 = REP_ERROR | 6;

pub const INFO_EXPORT: u16 = 0;
pub const INFO_BLOCK_SIZE: u16 = 3;

pub const FLAG_HAS_FLAGS: u16 = 1;
pub const FLAG_READ_ONLY: u16 = 1 << 1;
pub const FLAG_SEND_FLUSH: u16 = 1 << 2;
pub const FLAG_SEND_FUA: u16 = 1 << 3;
pub const FLAG_SEND_TRIM: u16 = 1 << 5;
pub const FLAG_SEND_WRITE_ZEROES: u16 = 1 << 6;
pub const FLAG_CAN_MULTI_CONN: u16 = 1 << 8;
pub const FLAG_SEND_FAST_ZERO: u16 = 1 << 11;

pub const CMD_READ: u16 = 0;
pub const CMD_WRITE: u16 = 1;
pub const CMD_DISC: u16 = 2;
pub const CMD_FLUSH: u16 = 3;
pub const CMD_TRIM: u16 = 4;
pub const CMD_WRITE_ZEROES: u16 = 6;

pub const CMD_FLAG_FUA: u16 = 1;
pub const CMD_FLAG_NO_HOLE: u16 = 1 << 1;
pub const CMD_FLAG_FAST_ZERO: u16 = 1 << 4;

pub const EPERM: u32 = 1;
pub const EIO: u32 = 5;
pub const EINVAL: u32 = 22;
pub const ENOSPC: u32 = 28;

/// The size limit of a read or write. Clients assume it unless they negotiate another.
pub const MAX_PAYLOAD_BYTES: u32 = 32 << 20;
pub const REQUEST_BYTES: usize = 28;

#[derive(Clone, Copy, Debug, PartialEq)]
pub struct Request {
    pub flags: u16,
    pub command: u16,
    pub cookie: u64,
    pub offset: u64,
    pub length: u32,
}

impl Request {
    pub fn parse(header: &[u8; REQUEST_BYTES]) -> Option<Self> {
        let mut header = &header[..];
        (header.get_u32() == REQUEST_MAGIC).then(|| Self {
            flags: header.get_u16(),
            command: header.get_u16(),
            cookie: header.get_u64(),
            offset: header.get_u64(),
            length: header.get_u32(),
        })
    }
}

/// The export name in the data of `OPT_INFO` or `OPT_GO`. The information requests after it are only validated.
pub fn export_name(data: &[u8]) -> Option<&str> {
    let (length, rest) = data.split_first_chunk()?;
    let (name, rest) = rest.split_at_checked(u32::from_be_bytes(*length) as usize)?;
    let (count, requests) = rest.split_first_chunk()?;
    (requests.len() == 2 * usize::from(u16::from_be_bytes(*count))).then_some(str::from_utf8(name).ok()?)
}

/// Runs the parsers, and panics if an accepted name is not in the input.
#[doc(hidden)]
pub fn fuzz_messages(input: &[u8]) {
    input.first_chunk().and_then(Request::parse);
    if let Some(name) = export_name(input) {
        assert!(input[4..].starts_with(name.as_bytes()));
        assert!(name.starts_with(stead_volumes::ExportName::parse(name).volume));
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn only_an_exact_option_is_accepted_and_mutations_never_panic() {
        let option = b"\0\0\0\x09vm1@a:k:t\0\x01\0\x03";
        assert_eq!(export_name(option), Some("vm1@a:k:t"));
        assert!((0..option.len()).all(|length| export_name(&option[..length]).is_none()));
        let rng = stead_runtime::Rng::seeded(1);
        for _ in 0..10_000 {
            let mut input = option.repeat(1 + rng.below(2) as usize);
            input[rng.below(option.len() as u64) as usize] = rng.below(256) as u8;
            fuzz_messages(&input);
        }
    }
}
