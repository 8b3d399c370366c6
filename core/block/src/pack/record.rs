//! The bytes of a pack: its header, records, and the entries of its list of dead records.
//!
//! A pack is `NNNNNN.pack`: [`PACK_HEADER_BYTES`] of header, then records without gaps. All numbers are
//! little-endian.
//!
//! ```text
//! pack header: three copies of 64 bytes, so that one flipped bit does not cost a gigabyte
//!    0  magic "STEADPAK"    8  version u32    12  number u32    16  salt u64
//!   24  zeros              60  crc32c of bytes 0..60
//! record: 64 bytes, then the data
//!    0  magic "sBlk"        4  version u16     6  synced u16     8  length of the data u32
//!   12  seconds since 1970 u32   16  crc32c of the data          20  length of the CID u8
//!   21  CID, zeros to 60   60  crc32c of salt, number u32, offset u64, bytes 0..60
//! synced: 0, or 1 and how far before this record everything had been synced when it was written, in 32 KiB
//! dead entry, in NNNNNN.dead: 16 bytes
//!    0  offset u32          4  first eight bytes of the digest   12  crc32c of salt, bytes 0..12
//! wipe progress, in place of a dead entry
//!    0  magic "wipe-end"    8  wiped bytes of the dead list u32  12  wiped bytes of the pack u32
//! ```
//!
//! The salt is random and the offset is part of the checksum, so a copy of a pack that somebody stores as
//! an object holds no bytes that could be taken for records of the pack it is stored in.

use crate::MAX_BLOCK_BYTES;
use crate::key::Key;
use stead_event::Cid;

/// Bytes before the first record.
pub const PACK_HEADER_BYTES: u64 = 192;
/// Bytes of a record before its data.
pub const RECORD_HEADER_BYTES: usize = 64;
/// Bytes of an entry in the list of dead records.
pub const DEAD_BYTES: usize = 16;
/// The pack format that this release writes, and the newest that it reads.
pub const PACK_VERSION: u32 = 1;

const PACK_MAGIC: &[u8; 8] = b"STEADPAK";
pub(crate) const RECORD_MAGIC: &[u8; 4] = b"sBlk";
const RECORD_VERSION: u16 = 1;
const CID_MAX: usize = 39;
/// The unit of the distance to the last synced byte. A pack of 2 GiB has 65,536 units.
const SYNCED_UNIT: u64 = 32 * 1024;

/// The header of a pack.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub struct PackHeader {
    /// The number in its file name.
    pub number: u32,
    /// Part of every record's checksum.
    pub salt: u64,
}

/// The reason why a header or record cannot be decoded.
#[derive(Clone, Copy, Debug, PartialEq, Eq, thiserror::Error)]
pub enum RecordError {
    /// The input is truncated.
    #[error("unexpected end of data")]
    Short,
    /// The header's checksum does not match.
    #[error("the record's header is damaged")]
    Header,
    /// The data's checksum does not match.
    #[error("the record's data is damaged")]
    Data,
    /// Written by a newer release.
    #[error("the format is newer than this release supports")]
    TooNew,
}

/// The header of a record.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub struct Record {
    /// The block.
    pub cid: Cid,
    /// Bytes of its data.
    pub len: u32,
    /// The Unix time at which it was stored, in seconds.
    pub seconds: u32,
    /// CRC-32C of the data.
    pub data_crc: u32,
    /// Everything in the pack before this offset had been synced when the record was written. Rounded down.
    pub synced: u64,
}

/// The CRC-32C of `salt` followed by `bytes`.
fn salted_crc(salt: &[u8], bytes: &[u8]) -> u32 {
    let mut digest = crc_fast::Digest::new(crc_fast::CrcAlgorithm::Crc32Iscsi);
    digest.update(salt);
    digest.update(bytes);
    digest.finalize() as u32
}

fn u32_at(bytes: &[u8], at: usize) -> u32 {
    let mut word = [0; 4];
    word.copy_from_slice(&bytes[at..at + 4]);
    u32::from_le_bytes(word)
}

fn u64_at(bytes: &[u8], at: usize) -> u64 {
    u64::from(u32_at(bytes, at)) | u64::from(u32_at(bytes, at + 4)) << 32
}

impl PackHeader {
    /// All three copies.
    pub fn encode(&self) -> [u8; PACK_HEADER_BYTES as usize] {
        let mut one = [0; 64];
        one[..8].copy_from_slice(PACK_MAGIC);
        one[8..12].copy_from_slice(&PACK_VERSION.to_le_bytes());
        one[12..16].copy_from_slice(&self.number.to_le_bytes());
        one[16..24].copy_from_slice(&self.salt.to_le_bytes());
        let crc = crc_fast::crc32_iscsi(&one[..60]);
        one[60..].copy_from_slice(&crc.to_le_bytes());
        let mut all = [0; PACK_HEADER_BYTES as usize];
        for copy in all.chunks_exact_mut(64) {
            copy.copy_from_slice(&one);
        }
        all
    }

    /// The header, and how many of its copies are damaged.
    pub fn parse(bytes: &[u8]) -> Result<(Self, usize), RecordError> {
        let all = bytes.get(..PACK_HEADER_BYTES as usize).ok_or(RecordError::Short)?;
        let good =
            |copy: &&[u8]| &copy[..8] == PACK_MAGIC && u32_at(copy, 60) == crc_fast::crc32_iscsi(&copy[..60]);
        let copies: Vec<&[u8]> = all.chunks_exact(64).filter(good).collect();
        let copy = copies.first().ok_or(RecordError::Header)?;
        if u32_at(copy, 8) > PACK_VERSION {
            return Err(RecordError::TooNew);
        }
        Ok((Self { number: u32_at(copy, 12), salt: u64_at(copy, 16) }, 3 - copies.len()))
    }

    /// The checksum that the header of a record at `offset` carries.
    fn record_crc(&self, offset: u64, header: &[u8]) -> u32 {
        let mut place = [0; 20];
        place[..8].copy_from_slice(&self.salt.to_le_bytes());
        place[8..12].copy_from_slice(&self.number.to_le_bytes());
        place[12..].copy_from_slice(&offset.to_le_bytes());
        salted_crc(&place, &header[..60])
    }

    /// The dead entry for the record of `cid` at `offset`. `None` if the CID is unsupported.
    pub fn encode_dead(&self, offset: u32, cid: &Cid) -> Option<[u8; DEAD_BYTES]> {
        let mut entry = [0; DEAD_BYTES];
        entry[..4].copy_from_slice(&offset.to_le_bytes());
        entry[4..12].copy_from_slice(&Key::of(cid).ok()?.prefix().to_le_bytes());
        let crc = salted_crc(&self.salt.to_le_bytes(), &entry[..12]);
        entry[12..].copy_from_slice(&crc.to_le_bytes());
        Some(entry)
    }

    /// Offset and digest prefix of a dead entry.
    pub fn parse_dead(&self, entry: &[u8]) -> Result<(u32, u64), RecordError> {
        let entry = entry.get(..DEAD_BYTES).ok_or(RecordError::Short)?;
        let crc = salted_crc(&self.salt.to_le_bytes(), &entry[..12]);
        if u32_at(entry, 12) != crc {
            return Err(RecordError::Header);
        }
        Ok((u32_at(entry, 0), u64_at(entry, 4)))
    }
}

impl Record {
    /// Encodes the header for `offset` in that pack. Returns `None` if the CID is too long.
    pub fn encode(&self, pack: &PackHeader, offset: u64) -> Option<[u8; RECORD_HEADER_BYTES]> {
        let mut header = [0; RECORD_HEADER_BYTES];
        header[..4].copy_from_slice(RECORD_MAGIC);
        header[4..6].copy_from_slice(&RECORD_VERSION.to_le_bytes());
        header[6..8].copy_from_slice(&self.synced_back(offset).to_le_bytes());
        header[8..12].copy_from_slice(&self.len.to_le_bytes());
        header[12..16].copy_from_slice(&self.seconds.to_le_bytes());
        header[16..20].copy_from_slice(&self.data_crc.to_le_bytes());
        let written = self.cid.write_bytes(&mut header[21..21 + CID_MAX]).ok()?;
        header[20] = written as u8;
        let crc = pack.record_crc(offset, &header);
        header[60..].copy_from_slice(&crc.to_le_bytes());
        Some(header)
    }

    /// Decodes the header of a record at `offset` in that pack.
    pub fn parse(pack: &PackHeader, offset: u64, bytes: &[u8]) -> Result<Self, RecordError> {
        let header = bytes.get(..RECORD_HEADER_BYTES).ok_or(RecordError::Short)?;
        if &header[..4] != RECORD_MAGIC || u32_at(header, 60) != pack.record_crc(offset, header) {
            return Err(RecordError::Header);
        }
        if u16::from_le_bytes([header[4], header[5]]) > RECORD_VERSION {
            return Err(RecordError::TooNew);
        }
        let cid = header[21..60].get(..usize::from(header[20])).and_then(|cid| Cid::try_from(cid).ok());
        let len = u32_at(header, 8);
        match cid {
            Some(cid) if len as usize <= MAX_BLOCK_BYTES => Ok(Self {
                cid,
                len,
                seconds: u32_at(header, 12),
                data_crc: u32_at(header, 16),
                synced: synced_before(offset, u16::from_le_bytes([header[6], header[7]])),
            }),
            _ => Err(RecordError::Header),
        }
    }

    /// Splits a whole record into its header and its data, both checked.
    pub fn parse_whole<'a>(
        pack: &PackHeader,
        offset: u64,
        bytes: &'a [u8],
    ) -> Result<(Self, &'a [u8]), RecordError> {
        let record = Self::parse(pack, offset, bytes)?;
        let data = bytes[RECORD_HEADER_BYTES..].get(..record.len as usize).ok_or(RecordError::Short)?;
        if crc_fast::crc32_iscsi(data) != record.data_crc {
            return Err(RecordError::Data);
        }
        Ok((record, data))
    }

    /// The distance to the last synced byte, in the header's encoding.
    fn synced_back(&self, offset: u64) -> u16 {
        let back = offset.saturating_sub(self.synced).div_ceil(SYNCED_UNIT) + 1;
        match self.synced {
            0 => 0,
            _ => u16::try_from(back).unwrap_or(0),
        }
    }

    /// The size of the record, including its header.
    pub fn bytes(&self) -> u64 {
        RECORD_HEADER_BYTES as u64 + u64::from(self.len)
    }
}

fn synced_before(offset: u64, back: u16) -> u64 {
    match back {
        0 => 0,
        back => offset.saturating_sub((u64::from(back) - 1) * SYNCED_UNIT),
    }
}

/// The header and total size of a filler record. It takes at most `room` bytes, and any remainder fits another
/// record. Returns `None` if no record fits.
pub fn filler(pack: &PackHeader, offset: u64, room: u64) -> Option<([u8; RECORD_HEADER_BYTES], u64)> {
    let header = RECORD_HEADER_BYTES as u64;
    let most = header + MAX_BLOCK_BYTES as u64;
    let bytes = match room {
        room if room <= most => room,
        room if room < most + header => most - header,
        _ => most,
    };
    let record = Record {
        // Version 1, raw, identity, no bytes: what has its bytes in its name is never stored.
        cid: Cid::try_from([1, 0x55, 0, 0].as_slice()).ok()?,
        len: u32::try_from(bytes.checked_sub(header)?).ok()?,
        seconds: 0,
        data_crc: 0,
        synced: 0,
    };
    Some((record.encode(pack, offset)?, bytes))
}

#[cfg(test)]
mod tests {
    use super::*;
    use stead_event::cids;

    const PACK: PackHeader = PackHeader { number: 7, salt: 0x1234_5678_9abc_def0 };

    fn record(data: &[u8]) -> Record {
        Record {
            cid: cids::raw(data),
            len: data.len() as u32,
            seconds: 99,
            data_crc: crc_fast::crc32_iscsi(data),
            synced: 0,
        }
    }

    #[test]
    fn a_record_says_up_to_where_everything_was_synced_and_never_more() {
        let offsets =
            [(192, 192), (1 << 20, 192), (1 << 20, 1 << 19), ((2 << 30) - 1, 193), (70_000, 69_999)];
        for (offset, synced) in offsets {
            let whole = Record { synced, ..record(b"x") };
            let read = Record::parse(&PACK, offset, &whole.encode(&PACK, offset).unwrap()).unwrap();
            assert!(
                read.synced <= synced && synced - read.synced < SYNCED_UNIT,
                "{offset} {synced} {read:?}"
            );
        }
    }

    #[test]
    fn any_stretch_that_records_were_in_can_be_filled() {
        let most = MAX_BLOCK_BYTES as u64 + 64;
        for room in [64, 65, most - 1, most, most + 1, most + 63, most + 64, 5 * most + 7] {
            let mut at = 0;
            while at < room {
                let (header, bytes) = filler(&PACK, at, room - at).expect("has room");
                let read = Record::parse(&PACK, at, &header).unwrap();
                assert_eq!(read.bytes(), bytes);
                assert!(Key::of(&read.cid).is_err(), "nobody can ask for it");
                at += bytes;
            }
            assert_eq!(at, room);
        }
        assert!(filler(&PACK, 0, 63).is_none());
    }

    #[test]
    fn every_flipped_bit_of_a_record_is_found() {
        let data = b"some bytes";
        let mut whole = record(data).encode(&PACK, 192).unwrap().to_vec();
        whole.extend_from_slice(data);
        assert_eq!(Record::parse_whole(&PACK, 192, &whole).unwrap(), (record(data), data.as_slice()));
        for bit in 0..whole.len() * 8 {
            whole[bit / 8] ^= 1 << (bit % 8);
            assert!(Record::parse_whole(&PACK, 192, &whole).is_err(), "bit {bit}");
            whole[bit / 8] ^= 1 << (bit % 8);
        }
    }

    #[test]
    fn a_record_counts_only_in_its_own_place() {
        let header = record(b"x").encode(&PACK, 192).unwrap();
        assert!(Record::parse(&PACK, 192, &header).is_ok());
        assert_eq!(Record::parse(&PACK, 193, &header), Err(RecordError::Header));
        assert_eq!(Record::parse(&PackHeader { salt: 1, ..PACK }, 192, &header), Err(RecordError::Header));
    }

    #[test]
    fn a_pack_header_survives_the_loss_of_two_copies() {
        let mut bytes = PACK.encode();
        assert_eq!(PackHeader::parse(&bytes), Ok((PACK, 0)));
        bytes[3] ^= 1;
        bytes[64 + 20] ^= 1;
        assert_eq!(PackHeader::parse(&bytes), Ok((PACK, 2)));
        bytes[128 + 61] ^= 1;
        assert_eq!(PackHeader::parse(&bytes), Err(RecordError::Header));
    }

    #[test]
    fn dead_entries_are_checked() {
        let mut entry = PACK.encode_dead(192, &cids::raw(b"x")).unwrap();
        assert_eq!(PACK.parse_dead(&entry).unwrap().0, 192);
        entry[5] ^= 4;
        assert_eq!(PACK.parse_dead(&entry), Err(RecordError::Header));
    }
}
