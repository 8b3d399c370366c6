//! Long byte strings go into a message and come out of it without being copied.
//!
//! Serde shows a format slices only, never what owns them. So the owner is put where [`encode`] and [`decode`] find it, for
//! as long as a field is written or a frame is read. What travels is the usual form: a DAG-CBOR byte string.

use bytes::Bytes;
use serde::de::{DeserializeOwned, Error, Visitor};
use serde::{Deserializer, Serialize, Serializer};
use std::cell::RefCell;
use std::{fmt, io};

/// Shorter ones are copied: that costs less than a piece of its own.
const FROM: usize = 2048;

thread_local! {
    /// The field that is being written.
    static FIELD: RefCell<Option<Bytes>> = const { RefCell::new(None) };
    /// The frame that is being read.
    static FRAME: RefCell<Option<Bytes>> = const { RefCell::new(None) };
}

/// The output so far: complete pieces, and the bytes after the last one.
#[derive(Default)]
struct Pieces {
    done: Vec<Bytes>,
    since: Vec<u8>,
}

impl Pieces {
    fn cut(&mut self) {
        if !self.since.is_empty() {
            self.done.push(std::mem::take(&mut self.since).into());
        }
    }
}

impl io::Write for Pieces {
    fn write(&mut self, bytes: &[u8]) -> io::Result<usize> {
        let is_it = |field: &mut Bytes| std::ptr::eq::<[u8]>(&**field, bytes);
        match FIELD.with_borrow_mut(|field| field.take_if(is_it)) {
            Some(field) => {
                self.cut();
                self.done.push(field);
            }
            None => self.since.extend_from_slice(bytes),
        }
        Ok(bytes.len())
    }

    fn flush(&mut self) -> io::Result<()> {
        Ok(())
    }
}

/// A message as DAG-CBOR, in pieces that are to be sent one after the other.
pub(super) fn encode<T: Serialize>(message: &T) -> Result<Vec<Bytes>, String> {
    let mut pieces = Pieces::default();
    serde_ipld_dagcbor::to_writer(&mut pieces, message).map_err(|error| error.to_string())?;
    pieces.cut();
    Ok(pieces.done)
}

/// The message in a frame.
pub(super) fn decode<T: DeserializeOwned>(frame: &Bytes) -> Result<T, String> {
    FRAME.set(Some(frame.clone()));
    let message = serde_ipld_dagcbor::from_slice(frame);
    FRAME.take();
    message.map_err(|error| error.to_string())
}

/// For `#[serde(with)]` on a field of [`Bytes`].
pub(super) fn serialize<S: Serializer>(bytes: &Bytes, serializer: S) -> Result<S::Ok, S::Error> {
    if bytes.len() >= FROM {
        FIELD.set(Some(bytes.clone()));
    }
    let written = serializer.serialize_bytes(bytes);
    FIELD.take();
    written
}

/// The counterpart of [`serialize`].
pub(super) fn deserialize<'de, D: Deserializer<'de>>(deserializer: D) -> Result<Bytes, D::Error> {
    deserializer.deserialize_bytes(Share)
}

struct Share;

impl<'de> Visitor<'de> for Share {
    type Value = Bytes;

    fn expecting(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.write_str("a byte string")
    }

    fn visit_borrowed_bytes<E: Error>(self, bytes: &'de [u8]) -> Result<Bytes, E> {
        let share = |frame: &Bytes| {
            let is_within = frame.as_ptr_range().contains(&bytes.as_ptr());
            is_within.then(|| frame.slice_ref(bytes))
        };
        let shared = (bytes.len() >= FROM)
            .then(|| FRAME.with_borrow(|frame| frame.as_ref().and_then(share)))
            .flatten();
        Ok(shared.unwrap_or_else(|| Bytes::copy_from_slice(bytes)))
    }

    fn visit_bytes<E: Error>(self, bytes: &[u8]) -> Result<Bytes, E> {
        Ok(Bytes::copy_from_slice(bytes))
    }
}

/// For `#[serde(with)]` on a list of byte strings.
pub(super) mod each {
    use bytes::Bytes;
    use serde::{Deserialize, Deserializer, Serialize, Serializer};

    /// One byte string.
    #[derive(Serialize, Deserialize)]
    struct Whole(#[serde(with = "super")] Bytes);

    pub fn serialize<S: Serializer>(list: &[Bytes], serializer: S) -> Result<S::Ok, S::Error> {
        serializer.collect_seq(list.iter().map(|bytes| Whole(bytes.clone())))
    }

    pub fn deserialize<'de, D: Deserializer<'de>>(deserializer: D) -> Result<Vec<Bytes>, D::Error> {
        let list = Vec::<Whole>::deserialize(deserializer)?;
        Ok(list.into_iter().map(|Whole(bytes)| bytes).collect())
    }
}

/// For `#[serde(with)]` on a list of blocks with their CIDs.
pub(super) mod blocks {
    use bytes::Bytes;
    use serde::{Deserialize, Deserializer, Serialize, Serializer};
    use stead_event::Cid;

    /// One block, encoded as a pair.
    #[derive(Serialize, Deserialize)]
    struct Named(Cid, #[serde(with = "super")] Bytes);

    pub fn serialize<S: Serializer>(blocks: &[(Cid, Bytes)], serializer: S) -> Result<S::Ok, S::Error> {
        serializer.collect_seq(blocks.iter().map(|(cid, bytes)| Named(*cid, bytes.clone())))
    }

    pub fn deserialize<'de, D: Deserializer<'de>>(deserializer: D) -> Result<Vec<(Cid, Bytes)>, D::Error> {
        let blocks = Vec::<Named>::deserialize(deserializer)?;
        Ok(blocks.into_iter().map(|Named(cid, bytes)| (cid, bytes)).collect())
    }
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::mesh::Request;
    use stead_event::cids;

    #[test]
    fn long_byte_strings_are_shared_and_the_form_is_the_usual_one() {
        let (long, short) = (Bytes::from(vec![7; FROM]), Bytes::from_static(b"short"));
        let named = |bytes: &Bytes| (cids::raw(bytes), bytes.clone());
        let blocks = vec![named(&long), named(&short), named(&long)];
        let pieces = encode(&Request::Put(blocks.clone())).expect("encodes");
        let is_long = |piece: &&Bytes| std::ptr::eq::<[u8]>(&***piece, &*long);
        assert_eq!(pieces.iter().filter(is_long).count(), 2);

        // The encoding must equal serde's for a plain list of pairs, which 1d823f41 sends and expects.
        let plain: std::collections::BTreeMap<&str, _> = [("Put", &blocks)].into();
        let frame = Bytes::from(pieces.concat());
        assert_eq!(frame, serde_ipld_dagcbor::to_vec(&plain).expect("encodes"));

        let Ok(Request::Put(read)) = decode(&frame) else {
            panic!("it does not decode");
        };
        assert_eq!(read, blocks);
        let is_shared = |(_, bytes): &(_, Bytes)| frame.as_ptr_range().contains(&bytes.as_ptr());
        assert_eq!(read.iter().map(is_shared).collect::<Vec<_>>(), [true, false, true]);
        assert!(FRAME.take().is_none() && FIELD.take().is_none());
    }
}
