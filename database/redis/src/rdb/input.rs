//! The lengths and strings of the RDB format, and the limits on what a payload may expand to.

use crate::reply::{Fault, Reply, Result, fail};
use bytes::{Buf, Bytes};

/// Limits the decoded elements, and separately the output of decompression.
const MAX_DECODED_BYTES: usize = 32 << 20;

pub fn corrupt() -> Fault {
    "Bad data format".into()
}

pub fn ensure(valid: bool) -> Result<()> {
    if valid { Ok(()) } else { Err(corrupt()) }
}

fn spend(total: &mut usize, bytes: usize) -> Result<()> {
    *total = total.saturating_add(bytes);
    match *total {
        ..=MAX_DECODED_BYTES => Ok(()),
        _ => fail("the payload expands to more than 32 MiB"),
    }
}

pub struct Input {
    rest: Bytes,
    decoded: usize,
    decompressed: usize,
}

impl Input {
    pub fn new(rest: Bytes) -> Self {
        Self { rest, decoded: 0, decompressed: 0 }
    }

    pub fn len(&self) -> usize {
        self.rest.len()
    }

    pub fn is_empty(&self) -> bool {
        self.rest.is_empty()
    }

    pub fn peek(&self) -> Result<u8> {
        self.rest.first().copied().ok_or_else(corrupt)
    }

    pub fn take(&mut self, count: u64) -> Result<Bytes> {
        ensure(count <= self.rest.len() as u64)?;
        Ok(self.rest.split_to(count as usize))
    }

    pub fn array<const N: usize>(&mut self) -> Result<[u8; N]> {
        let bytes = *self.rest.first_chunk().ok_or_else(corrupt)?;
        self.rest.advance(N);
        Ok(bytes)
    }

    pub fn byte(&mut self) -> Result<u8> {
        self.array().map(|[byte]| byte)
    }

    /// A little-endian integer of 1 to 8 bytes.
    pub fn signed(&mut self, width: usize) -> Result<i64> {
        let unused_bits = 64 - 8 * width;
        Ok((self.unsigned(width)? << unused_bits).cast_signed() >> unused_bits)
    }

    pub fn unsigned(&mut self, width: usize) -> Result<u64> {
        self.rest.try_get_uint_le(width).map_err(|_| corrupt())
    }

    pub fn length(&mut self) -> Result<u64> {
        Ok(match self.byte()? {
            first @ ..0x40 => first.into(),
            first @ 0x40..0x80 => u16::from_be_bytes([first & 0x3f, self.byte()?]).into(),
            0x80 => u32::from_be_bytes(self.array()?).into(),
            0x81 => u64::from_be_bytes(self.array()?),
            _ => return Err(corrupt()),
        })
    }

    pub fn string(&mut self) -> Result<Bytes> {
        if self.peek()? < 0xc0 {
            let length = self.length()?;
            return self.take(length);
        }
        match self.byte()? & 0x3f {
            exponent @ 0..3 => Ok(self.signed(1 << exponent)?.to_string().into()),
            3 => {
                let (compressed, length) = (self.length()?, self.length()?.try_into().unwrap_or(usize::MAX));
                spend(&mut self.decompressed, length)?;
                decompress(Self::new(self.take(compressed)?), length)
            }
            _ => Err(corrupt()),
        }
    }

    /// Counts an element of the value towards the size limit.
    pub fn keep(&mut self, element: Bytes) -> Result<Bytes> {
        spend(&mut self.decoded, element.len() + Reply::OVERHEAD).map(|()| element)
    }

    pub fn element(&mut self) -> Result<Bytes> {
        let element = self.string()?;
        self.keep(element)
    }

    /// A count, followed by that many items. Each item must consume input.
    pub fn repeat<T>(&mut self, mut item: impl FnMut(&mut Self) -> Result<T>) -> Result<Vec<T>> {
        (0..self.length()?).map(|_| item(self)).collect()
    }
}

/// LZF: runs of literal bytes, and references to earlier output.
fn decompress(mut input: Input, length: usize) -> Result<Bytes> {
    let mut out = Vec::new();
    while !input.is_empty() {
        let control = input.byte()?;
        let count = match control >> 5 {
            0 => {
                out.extend_from_slice(&input.take(u64::from(control) + 1)?);
                continue;
            }
            7 => 9 + usize::from(input.byte()?),
            short => 2 + usize::from(short),
        };
        let distance = usize::from(u16::from_be_bytes([control & 0x1f, input.byte()?])) + 1;
        let (start, end) = (out.len().checked_sub(distance).ok_or_else(corrupt)?, out.len() + count);
        ensure(end <= length)?;
        // A reference may overlap its own output.
        while out.len() < end {
            out.extend_from_within(start..out.len().min(start + end - out.len()));
        }
    }
    ensure(out.len() == length).map(|()| out.into())
}

pub fn put_length(out: &mut Vec<u8>, length: u64) {
    match length {
        ..0x40 => out.push(length as u8),
        0x40..0x4000 => out.extend((length as u16 | 0x4000).to_be_bytes()),
        0x4000..=0xffff_ffff => out.extend([0x80].into_iter().chain((length as u32).to_be_bytes())),
        _ => out.extend([0x81].into_iter().chain(length.to_be_bytes())),
    }
}

pub fn put_string(out: &mut Vec<u8>, text: &[u8]) {
    put_length(out, text.len() as u64);
    out.extend_from_slice(text);
}
