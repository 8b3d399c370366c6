//! Decodes the values of a GGUF header without allocating.

use super::{Error, damaged};

const TEXT: u32 = 8;
const ARRAY: u32 = 9;
/// No valid header has a longer text or array, so a damaged length fails before more of the file is read.
const MAX_LENGTH: u64 = 1 << 26;

pub enum Value<'a> {
    /// An integer or a boolean.
    Number(u64),
    Text(&'a [u8]),
    Other,
}

/// The bytes that are left.
pub struct Reader<'a>(pub &'a [u8]);

fn width_of(kind: u32) -> Result<u64, Error> {
    match kind {
        0 | 1 | 7 => Ok(1),
        2 | 3 => Ok(2),
        4..=6 => Ok(4),
        10..=12 => Ok(8),
        _ => Err(damaged("value type")),
    }
}

impl<'a> Reader<'a> {
    fn take(&mut self, length: u64) -> Result<&'a [u8], Error> {
        let length = usize::try_from(length).map_err(|_| damaged("length"))?;
        self.0.split_off(..length).ok_or(Error::Incomplete)
    }

    fn integer(&mut self, width: u64) -> Result<u64, Error> {
        let bytes = self.take(width)?.iter().rev();
        Ok(bytes.fold(0, |number, byte| number << 8 | u64::from(*byte)))
    }

    pub fn u32(&mut self) -> Result<u32, Error> {
        Ok(self.integer(4)? as u32)
    }

    pub fn u64(&mut self) -> Result<u64, Error> {
        self.integer(8)
    }

    fn length(&mut self) -> Result<u64, Error> {
        Some(self.u64()?).filter(|length| *length <= MAX_LENGTH).ok_or_else(|| damaged("length"))
    }

    pub fn text(&mut self) -> Result<&'a [u8], Error> {
        let length = self.length()?;
        self.take(length)
    }

    /// Like llama.cpp, it refuses nested arrays.
    pub fn value(&mut self) -> Result<Value<'a>, Error> {
        match self.u32()? {
            TEXT => self.text().map(Value::Text),
            ARRAY => {
                match (self.u32()?, self.length()?) {
                    (TEXT, count) => (0..count).try_for_each(|_| self.text().map(drop))?,
                    (kind, count) => self.take(count * width_of(kind)?).map(drop)?,
                }
                Ok(Value::Other)
            }
            float @ (6 | 12) => self.take(width_of(float)?).map(|_| Value::Other),
            kind => self.integer(width_of(kind)?).map(Value::Number),
        }
    }
}
