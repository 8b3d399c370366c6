//! Bitmaps and bit fields, which are strings. Bit 0 is the highest bit of the first byte.

use super::strings::{self, check_length};
use super::{Command, read, write};
use crate::args::{self, Args, SYNTAX};
use crate::reply::{Reply, Result, fail};
use crate::store::Store;
use std::ops::Range;

pub const COMMANDS: &[Command] = &[
    read("getbit", 3, get_bit),
    write("setbit", 4, set_bit),
    read("bitcount", -2, count),
    read("bitpos", -3, position),
    write("bitop", -4, combine),
    write("bitfield", -2, fields),
    read("bitfield_ro", -2, fields),
];

/// Redis's limit. A write must also stay within the size limit of strings.
const MAX_BITS: i64 = 1 << 32;

/// Bits beyond the end are 0.
fn bit(bytes: &[u8], offset: u64) -> bool {
    bytes.get((offset / 8) as usize).is_some_and(|byte| byte & (0x80 >> (offset % 8)) != 0)
}

fn bit_argument(args: &mut Args) -> Result<bool> {
    args.either("1", "0").or(fail("the bit must be 1 or 0"))
}

/// An integer at some offset of a bitmap.
#[derive(Clone, Copy)]
struct Field {
    offset: u64,
    width: u32,
    signed: bool,
}

#[derive(Clone, Copy)]
enum Overflow {
    Wrap,
    Saturate,
    Fail,
}

impl Field {
    fn at(offset: Option<i64>, width: u32, signed: bool) -> Result<Self> {
        let offset = offset.filter(|offset| (0..MAX_BITS).contains(offset));
        let offset = offset.ok_or("bit offset is not an integer or out of range")? as u64;
        Ok(Self { offset, width, signed })
    }

    fn single_bit(args: &mut Args) -> Result<Self> {
        Self::at(args::integer(args.bytes()?), 1, false)
    }

    /// Parses a type such as `u8`, and an offset. With `#`, the offset counts fields instead of bits.
    fn parse(args: &mut Args) -> Result<Self> {
        let (kind, offset) = (args.bytes()?, args.bytes()?);
        let (signed, width) = match (kind.first(), kind.get(1..).and_then(args::integer)) {
            (Some(b'i'), Some(width @ 1..=64)) => (true, width),
            (Some(b'u'), Some(width @ 1..=63)) => (false, width),
            _ => return fail("Invalid bitfield type. Use i1 to i64, or u1 to u63"),
        };
        let offset = match offset.strip_prefix(b"#") {
            Some(index) => args::integer(index).and_then(|index| index.checked_mul(width)),
            None => args::integer(offset),
        };
        Self::at(offset, width as u32, signed)
    }

    fn bits(self) -> Range<u64> {
        self.offset..self.offset + u64::from(self.width)
    }

    fn get(self, bytes: &[u8]) -> i64 {
        self.wrap(self.bits().fold(0, |number, offset| number << 1 | i128::from(bit(bytes, offset))))
    }

    /// Extends the bitmap to hold the field.
    fn reserve(self, bytes: &mut Vec<u8>) -> Result<()> {
        let length = bytes.len().max(self.bits().end.div_ceil(8) as usize);
        check_length(length).map(|()| bytes.resize(length, 0))
    }

    fn set(self, bytes: &mut [u8], number: i64) {
        for (shift, offset) in self.bits().rev().enumerate() {
            let (byte, mask) = (&mut bytes[(offset / 8) as usize], 0x80 >> (offset % 8));
            *byte = if (number >> shift) & 1 == 1 { *byte | mask } else { *byte & !mask };
        }
    }

    fn minimum(self) -> i128 {
        if self.signed { -(1 << (self.width - 1)) } else { 0 }
    }

    fn wrap(self, number: i128) -> i64 {
        ((number - self.minimum()).rem_euclid(1 << self.width) + self.minimum()) as i64
    }

    fn fit(self, number: i128, overflow: Overflow) -> Option<i64> {
        let nearest = number.clamp(self.minimum(), self.minimum() + (1 << self.width) - 1);
        match overflow {
            Overflow::Wrap => Some(self.wrap(number)),
            Overflow::Saturate => Some(nearest as i64),
            Overflow::Fail => (nearest == number).then_some(nearest as i64),
        }
    }
}

fn get_bit(store: &Store, args: &mut Args) -> Result {
    let (name, field) = (args.bytes()?, Field::single_bit(args)?);
    Ok(field.get(&strings::get(store, name)?.unwrap_or_default()).into())
}

fn set_bit(store: &Store, args: &mut Args) -> Result {
    let (name, field, value) = (args.bytes()?, Field::single_bit(args)?, bit_argument(args)?);
    strings::update(store, name, |bytes| {
        let mut bytes = bytes.unwrap_or_default();
        let old = field.get(&bytes);
        field.reserve(&mut bytes)?;
        field.set(&mut bytes, value.into());
        Ok((bytes, old.into()))
    })
}

enum Operation {
    Get,
    Set(i64, Overflow),
    Increment(i64, Overflow),
}

fn parse_operations(args: &mut Args) -> Result<Vec<(Field, Operation)>> {
    let (mut operations, mut overflow) = (Vec::new(), Overflow::Wrap);
    while let Some(option) = args.option() {
        match option.as_str() {
            "get" => operations.push((Field::parse(args)?, Operation::Get)),
            "set" | "incrby" if args.name == "bitfield_ro" => {
                return fail("BITFIELD_RO only supports the GET subcommand");
            }
            "set" => operations.push((Field::parse(args)?, Operation::Set(args.integer()?, overflow))),
            "incrby" => {
                operations.push((Field::parse(args)?, Operation::Increment(args.integer()?, overflow)))
            }
            "overflow" if args.flag("wrap") => overflow = Overflow::Wrap,
            "overflow" if args.flag("sat") => overflow = Overflow::Saturate,
            "overflow" if args.flag("fail") => overflow = Overflow::Fail,
            _ => return fail(SYNTAX),
        }
    }
    Ok(operations)
}

fn fields(store: &Store, args: &mut Args) -> Result {
    let (name, operations) = (args.bytes()?, parse_operations(args)?);
    let run = |bytes: Option<Vec<u8>>| {
        let (mut bytes, mut replies) = (bytes.unwrap_or_default(), Vec::new());
        for (field, operation) in &operations {
            let old = field.get(&bytes);
            let (new, reply) = match *operation {
                Operation::Get => {
                    replies.push(old.into());
                    continue;
                }
                Operation::Set(number, overflow) => {
                    // Redis reads a negative number as a large one if the field is unsigned.
                    let number = if field.signed { number.into() } else { number.cast_unsigned().into() };
                    let new = field.fit(number, overflow);
                    (new, new.and(Some(old)))
                }
                Operation::Increment(amount, overflow) => {
                    let new = field.fit(i128::from(old) + i128::from(amount), overflow);
                    (new, new)
                }
            };
            field.reserve(&mut bytes)?;
            field.set(&mut bytes, new.unwrap_or(old));
            replies.push(reply.into());
        }
        Ok((bytes, Reply::Array(replies)))
    };
    match operations.iter().all(|(_, operation)| matches!(operation, Operation::Get)) {
        true => run(strings::get(store, name)?).map(|(_, reply)| reply),
        false => strings::update(store, name, run),
    }
}

/// The arguments `[start [end [BYTE|BIT]]]`.
struct Window {
    start: i64,
    end: Option<i64>,
    unit_bits: i64,
}

impl Window {
    fn parse(args: &mut Args) -> Result<Self> {
        let (start, end) = (args.optional(Args::integer)?.unwrap_or(0), args.optional(Args::integer)?);
        let in_bits = args.optional(|args| args.either("bit", "byte"))? == Some(true);
        let unit_bits = if in_bits { 1 } else { 8 };
        args.end().map(|()| Self { start, end, unit_bits })
    }

    /// The selected bits. An index before the start selects the first unit.
    fn bits(&self, bytes: &[u8]) -> Range<u64> {
        let size = bytes.len() as i64 * 8 / self.unit_bits;
        let resolve = |index: i64| {
            if index < 0 { (index + size).max(0) } else { index.min(size) }
        };
        let end = (resolve(self.end.unwrap_or(-1)) + 1).min(size);
        (resolve(self.start).min(end) * self.unit_bits) as u64..(end * self.unit_bits) as u64
    }
}

/// Splits a range into leading bits, whole bytes and trailing bits.
fn align(bytes: &[u8], bits: Range<u64>) -> (Range<u64>, &[u8], Range<u64>) {
    let start = bits.start.next_multiple_of(8).min(bits.end);
    let end = (bits.end / 8 * 8).max(start);
    (bits.start..start, &bytes[(start / 8) as usize..(end / 8) as usize], end..bits.end)
}

fn count(store: &Store, args: &mut Args) -> Result {
    let (name, window) = (args.bytes()?, Window::parse(args)?);
    let bytes = strings::get(store, name)?.unwrap_or_default();
    if window.start < 0 && window.end.is_some_and(|end| window.start > end) {
        return Ok(Reply::Integer(0));
    }
    let (head, middle, tail) = align(&bytes, window.bits(&bytes));
    let edges = head.chain(tail).filter(|offset| bit(&bytes, *offset)).count();
    Ok((edges + middle.iter().map(|byte| byte.count_ones() as usize).sum::<usize>()).into())
}

fn position(store: &Store, args: &mut Args) -> Result {
    let (name, wanted, window) = (args.bytes()?, bit_argument(args)?, Window::parse(args)?);
    let Some(bytes) = strings::get(store, name)? else {
        return Ok(Reply::Integer(-i64::from(wanted)));
    };
    let bits = window.bits(&bytes);
    let (head, middle, _) = align(&bytes, bits.clone());
    let without = if wanted { 0 } else { u8::MAX };
    let skipped = 8 * middle.iter().take_while(|byte| **byte == without).count() as u64;
    let mut candidates = head.clone().chain(head.end + skipped..bits.end);
    // Without an explicit end, zeros follow the string.
    let beyond = (!wanted && window.end.is_none() && !bits.is_empty()).then_some(bits.end);
    let found = candidates.find(|offset| bit(&bytes, *offset) == wanted).or(beyond);
    Ok(Reply::Integer(found.map_or(-1, |offset| offset as i64)))
}

fn combine(store: &Store, args: &mut Args) -> Result {
    let (operation, destination, sources) = (args.option().ok_or(SYNTAX)?, args.bytes()?, args.rest());
    let apply: fn(u8, u8) -> u8 = match operation.as_str() {
        "and" => |left, right| left & right,
        "or" => |left, right| left | right,
        "xor" => |left, right| left ^ right,
        "not" if sources.len() == 1 => |_, right| !right,
        "not" => return fail("BITOP NOT must be called with a single source key."),
        _ => return fail(SYNTAX),
    };
    let mut result = Vec::new();
    for (index, name) in sources.iter().enumerate() {
        store.db.check()?;
        let mut bytes = strings::get(store, name)?.unwrap_or_default();
        let length = result.len().max(bytes.len());
        bytes.resize(length, 0);
        result.resize(length, if index == 0 && operation == "and" { u8::MAX } else { 0 });
        for (left, right) in result.iter_mut().zip(bytes) {
            *left = apply(*left, right);
        }
    }
    match result.is_empty() {
        true => store.remove(destination)?,
        false => strings::put(store, destination, &result, None)?,
    }
    Ok(result.len().into())
}
