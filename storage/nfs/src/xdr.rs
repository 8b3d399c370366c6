//! XDR (RFC 4506). The reader borrows from its input, so a length field cannot make it allocate.

use bytes::{Buf, Bytes};

/// Every method returns `None` for truncated or invalid input.
pub struct Reader(pub Bytes);

impl Reader {
    pub fn u32(&mut self) -> Option<u32> {
        self.0.try_get_u32().ok()
    }

    pub fn u64(&mut self) -> Option<u64> {
        self.0.try_get_u64().ok()
    }

    pub fn opaque(&mut self) -> Option<Bytes> {
        let len = self.u32()? as usize;
        let padded = len.checked_next_multiple_of(4).filter(|padded| *padded <= self.0.len())?;
        Some(self.0.split_to(padded).slice(..len))
    }

    pub fn optional<T>(&mut self, read: impl FnOnce(&mut Self) -> Option<T>) -> Option<Option<T>> {
        match self.u32()? {
            0 => Some(None),
            1 => read(self).map(Some),
            _ => None,
        }
    }
}

#[derive(Default)]
pub struct Writer(pub Vec<u8>);

impl Writer {
    pub fn words(&mut self, words: &[u32]) -> &mut Self {
        self.0.extend(words.iter().flat_map(|word| word.to_be_bytes()));
        self
    }

    pub fn u64(&mut self, value: u64) -> &mut Self {
        self.0.extend(value.to_be_bytes());
        self
    }

    pub fn opaque(&mut self, bytes: &[u8]) -> &mut Self {
        self.words(&[bytes.len() as u32]).0.extend_from_slice(bytes);
        self.0.resize(self.0.len().next_multiple_of(4), 0);
        self
    }
}
