//! Encodes and decodes reads and writes without copying their data. The bytes on the wire are those of [`encode`].

use super::{Request, decode_borrowed, encode};
use crate::{Node, Result, Stat};
use bytes::Bytes;
use serde::Deserialize;

/// Shorter data is copied. From this length on, the header of a byte string is [`LONG_STRING`] and four bytes of length.
const MIN_SHARED_BYTES: usize = 1 << 16;
const LONG_STRING: u8 = 0x5a;
/// The length of `{"Ok": [` in CBOR.
const OK_PREFIX_BYTES: usize = 5;

/// [`Request::Write`], with its data in the message's buffer.
#[derive(Deserialize)]
enum BorrowedRequest<'a> {
    Write(Node, u64, &'a [u8]),
}

/// Replaces the empty byte string at an offset of a message.
fn splice(message: &Bytes, offset: usize, data: Vec<Bytes>) -> Vec<Bytes> {
    let len = data.iter().map(Bytes::len).sum::<usize>() as u32;
    let head = [&message[..offset], &[LONG_STRING], &len.to_be_bytes()].concat();
    let frames = [head.into()].into_iter().chain(data).chain([message.slice(offset + 1..)]);
    frames.filter(|frame| !frame.is_empty()).collect()
}

/// Encodes a request as consecutive frames.
pub fn encode_request(request: &Request) -> Result<Vec<Bytes>> {
    match request {
        Request::Write(node, offset, data) if data.len() >= MIN_SHARED_BYTES => {
            let message = encode(&Request::Write(*node, *offset, Bytes::new()))?;
            Ok(splice(&message, message.len() - 1, vec![data.clone()]))
        }
        _ => Ok(vec![encode(request)?]),
    }
}

/// Decodes a message if it is a large write.
pub(crate) fn decode_write(message: &Bytes) -> Option<Request> {
    let is_large = message.len() >= MIN_SHARED_BYTES;
    let BorrowedRequest::Write(node, offset, data) = is_large.then(|| decode_borrowed(message))?.ok()?;
    Some(Request::Write(node, offset, message.slice_ref(data)))
}

/// Encodes the response to a read as consecutive frames. The data is in consecutive parts.
pub(crate) fn encode_read(response: Result<(Vec<Bytes>, Stat)>) -> Result<Vec<Bytes>> {
    match response {
        Ok((parts, stat)) if parts.iter().map(Bytes::len).sum::<usize>() >= MIN_SHARED_BYTES => {
            let message = encode(&Result::Ok((Bytes::new(), stat)))?;
            Ok(splice(&message, OK_PREFIX_BYTES, parts))
        }
        _ => {
            let joined = response.map(|(parts, stat)| (Bytes::from(parts.concat()), stat));
            Ok(vec![encode(&joined)?])
        }
    }
}

/// Decodes the response to a read.
pub fn decode_read(message: &Bytes) -> Result<(Bytes, Stat)> {
    let (data, stat) = decode_borrowed::<Result<(&[u8], Stat)>>(message)??;
    Ok((message.slice_ref(data), stat))
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::{ErrorKind, MAX_IO_BYTES, NewFile};

    fn samples() -> impl Iterator<Item = Bytes> {
        let lengths = [0, 1, MIN_SHARED_BYTES - 1, MIN_SHARED_BYTES, MAX_IO_BYTES];
        lengths.into_iter().map(|len| (0..len).map(|index| (index % 251) as u8).collect())
    }

    #[test]
    fn a_write_has_the_released_encoding() {
        for data in samples() {
            let request = Request::Write(Node::ROOT, u64::MAX, data.clone());
            let message = Bytes::from(encode_request(&request).unwrap().concat());
            assert_eq!(message, encode(&request).unwrap());
            if data.len() >= MIN_SHARED_BYTES {
                assert_eq!(encode(&decode_write(&message).unwrap()).unwrap(), message);
                assert!(decode_write(&message.slice(..message.len() - 1)).is_none());
            }
        }
    }

    #[test]
    fn a_read_has_the_released_encoding() {
        let stat = NewFile::default().stat(Node::ROOT, 1);
        for data in samples() {
            let parts = vec![data.slice(..data.len() / 3), data.slice(data.len() / 3..)];
            let message = Bytes::from(encode_read(Ok((parts, stat.clone()))).unwrap().concat());
            assert_eq!(message, encode(&Result::Ok((&data, &stat))).unwrap());
            assert_eq!(decode_read(&message).unwrap().0, data);
        }
        let refusal = encode_read(Err(ErrorKind::Denied.into())).unwrap().concat();
        assert_eq!(decode_read(&refusal.into()).unwrap_err().kind, ErrorKind::Denied);
    }
}
