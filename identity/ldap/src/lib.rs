//! The encoding of LDAP version 3 (RFC 4511): a subset of BER with one-byte tags and definite lengths.
//!
//! The directory server and the sign-in client share it. It interprets no operation.

use std::io::{Error, ErrorKind, Result};
use tokio::io::{AsyncRead, AsyncReadExt};

const MAX_DEPTH: usize = 24;
const CONSTRUCTED: u8 = 0x20;

/// The tags of universal types, operations and filters.
#[expect(missing_docs, reason = "named as in RFC 4511")]
pub mod tag {
    pub const BOOLEAN: u8 = 0x01;
    pub const INTEGER: u8 = 0x02;
    pub const STRING: u8 = 0x04;
    pub const ENUMERATED: u8 = 0x0a;
    pub const SEQUENCE: u8 = 0x30;
    pub const SET: u8 = 0x31;

    pub const BIND: u8 = 0x60;
    pub const BIND_RESPONSE: u8 = 0x61;
    pub const UNBIND: u8 = 0x42;
    pub const SEARCH: u8 = 0x63;
    pub const ENTRY: u8 = 0x64;
    pub const SEARCH_DONE: u8 = 0x65;
    pub const MODIFY: u8 = 0x66;
    pub const ADD: u8 = 0x68;
    pub const DELETE: u8 = 0x4a;
    pub const RENAME: u8 = 0x6c;
    pub const COMPARE: u8 = 0x6e;
    pub const ABANDON: u8 = 0x50;
    pub const EXTENDED: u8 = 0x77;
    pub const EXTENDED_RESPONSE: u8 = 0x78;
    pub const CONTROLS: u8 = 0xa0;
    /// The password of a simple bind, or the name of an extended request.
    pub const FIRST_FIELD: u8 = 0x80;

    pub const AND: u8 = 0xa0;
    pub const OR: u8 = 0xa1;
    pub const NOT: u8 = 0xa2;
    pub const EQUAL: u8 = 0xa3;
    pub const SUBSTRINGS: u8 = 0xa4;
    pub const AT_LEAST: u8 = 0xa5;
    pub const AT_MOST: u8 = 0xa6;
    pub const PRESENT: u8 = 0x87;
    pub const APPROXIMATE: u8 = 0xa8;
    pub const EXTENSIBLE: u8 = 0xa9;
}

/// A BER value. Its tag decides whether it has bytes or children.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct Element {
    /// The identifier octet.
    pub tag: u8,
    /// The content of a primitive value.
    pub bytes: Vec<u8>,
    /// The content of a constructed value.
    pub children: Vec<Element>,
}

fn invalid(message: &str) -> Error {
    Error::new(ErrorKind::InvalidData, format!("invalid LDAP message: {message}"))
}

/// The number of bytes that follow the first byte of a length.
fn extra_bytes(first: u8) -> Result<usize> {
    match first {
        0..=0x7f => Ok(0),
        0x81..=0x84 => Ok(usize::from(first & 0x7f)),
        _ => Err(invalid("unsupported length")),
    }
}

fn length(first: u8, extra: &[u8]) -> usize {
    if extra.is_empty() {
        first.into()
    } else {
        extra.iter().fold(0, |length, byte| length << 8 | usize::from(*byte))
    }
}

impl Element {
    /// A primitive value.
    pub fn new(tag: u8, bytes: impl AsRef<[u8]>) -> Self {
        Self { tag, bytes: bytes.as_ref().to_vec(), children: Vec::new() }
    }

    /// An octet string.
    pub fn string(bytes: impl AsRef<[u8]>) -> Self {
        Self::new(tag::STRING, bytes)
    }

    /// An integer or an enumerated value. LDAP has no negative ones.
    pub fn number(tag: u8, value: u32) -> Self {
        Self::new(tag, &u64::from(value).to_be_bytes()[7 - (32 - value.leading_zeros() as usize) / 8..])
    }

    /// A constructed value.
    pub fn list(tag: u8, children: impl IntoIterator<Item = Self>) -> Self {
        Self { tag, bytes: Vec::new(), children: children.into_iter().collect() }
    }

    /// The content as text.
    pub fn text(&self) -> std::borrow::Cow<'_, str> {
        String::from_utf8_lossy(&self.bytes)
    }

    /// The content as a number, unless it is negative or too large.
    pub fn to_number(&self) -> Option<u32> {
        let fits = *self.bytes.first()? < 0x80;
        self.bytes
            .iter()
            .try_fold(0_u32, |value, byte| Some(value.checked_mul(256)? | u32::from(*byte)))
            .filter(|_| fits)
    }

    /// The encoded value.
    pub fn encode(&self) -> Vec<u8> {
        let content: Vec<u8> =
            self.bytes.iter().copied().chain(self.children.iter().flat_map(Self::encode)).collect();
        let header = match content.len() {
            length @ 0..0x80 => vec![self.tag, length as u8],
            length => [&[self.tag, 0x84][..], &(length as u32).to_be_bytes()].concat(),
        };
        [header, content].concat()
    }

    /// Decodes a series of values that fills `input`.
    pub fn decode(input: &[u8]) -> Result<Vec<Self>> {
        Self::decode_at(input, 0)
    }

    fn decode_at(mut input: &[u8], depth: usize) -> Result<Vec<Self>> {
        if depth > MAX_DEPTH {
            return Err(invalid("nested too deeply"));
        }
        let (mut elements, truncated) = (Vec::new(), || invalid("truncated"));
        while !input.is_empty() {
            let (&[tag, first], rest) = input.split_first_chunk().ok_or_else(truncated)?;
            let (extra, rest) = rest.split_at_checked(extra_bytes(first)?).ok_or_else(truncated)?;
            let (content, rest) = rest.split_at_checked(length(first, extra)).ok_or_else(truncated)?;
            elements.push(match tag & CONSTRUCTED {
                0 => Self::new(tag, content),
                _ => Self::list(tag, Self::decode_at(content, depth + 1)?),
            });
            input = rest;
        }
        Ok(elements)
    }
}

/// A request or a response.
#[derive(Debug, PartialEq, Eq)]
pub struct Message {
    /// Connects a response to its request.
    pub id: u32,
    /// The operation.
    pub operation: Element,
    /// The controls.
    pub controls: Vec<Element>,
}

impl Message {
    /// A message without controls.
    pub fn new(id: u32, operation: Element) -> Self {
        Self { id, operation, controls: Vec::new() }
    }

    /// Reads one message of at most `max_bytes`. It does not read ahead, so TLS may start after it.
    pub async fn read(stream: &mut (impl AsyncRead + Unpin), max_bytes: usize) -> Result<Self> {
        if stream.read_u8().await? != tag::SEQUENCE {
            return Err(invalid("the peer uses TLS or another protocol"));
        }
        let first = stream.read_u8().await?;
        let extra = &mut [0; 4][..extra_bytes(first)?];
        stream.read_exact(extra).await?;
        if length(first, extra) > max_bytes {
            return Err(invalid(&format!("larger than {max_bytes} bytes")));
        }
        let mut content = vec![0; length(first, extra)];
        stream.read_exact(&mut content).await?;
        let mut fields = Element::decode(&content)?.into_iter();
        let (Some(id), Some(operation)) = (fields.next().and_then(|id| id.to_number()), fields.next()) else {
            return Err(invalid("no id or operation"));
        };
        Ok(Self {
            id,
            operation,
            controls: fields.next().map(|controls| controls.children).unwrap_or_default(),
        })
    }

    /// The encoded message.
    pub fn encode(self) -> Vec<u8> {
        let controls = (!self.controls.is_empty()).then(|| Element::list(tag::CONTROLS, self.controls));
        Element::list(
            tag::SEQUENCE,
            [Element::number(tag::INTEGER, self.id), self.operation].into_iter().chain(controls),
        )
        .encode()
    }
}

/// A distinguished name in lowercase, without spaces around its separators.
pub fn normalize(name: &str) -> String {
    let component = |text: &str| Vec::from_iter(text.splitn(2, '=').map(str::trim)).join("=");
    Vec::from_iter(name.to_lowercase().split(',').map(component)).join(",")
}

#[cfg(test)]
mod tests {
    use super::*;
    use proptest::collection::vec;
    use proptest::prelude::*;
    use proptest::test_runner::RngSeed;

    fn element() -> impl Strategy<Value = Element> {
        let leaf = (any::<u8>(), vec(any::<u8>(), 0..300))
            .prop_map(|(tag, bytes)| Element::new(tag & !CONSTRUCTED, bytes));
        leaf.prop_recursive(4, 30, 5, |inner| {
            (any::<u8>(), vec(inner, 0..5))
                .prop_map(|(tag, children)| Element::list(tag | CONSTRUCTED, children))
        })
    }

    proptest! {
        #![proptest_config(ProptestConfig { rng_seed: RngSeed::Fixed(4511), ..ProptestConfig::default() })]

        #[test]
        fn values_round_trip_and_truncation_is_noticed(element in element(), cut: prop::sample::Index) {
            let bytes = element.encode();
            prop_assert_eq!(Element::decode(&bytes).unwrap(), [element]);
            prop_assert!(Element::decode(&bytes[..1 + cut.index(bytes.len() - 1)]).is_err());
        }

        #[test]
        fn numbers_round_trip(value: u32, shift in 0..32_u32) {
            prop_assert_eq!(Element::number(tag::INTEGER, value >> shift).to_number(), Some(value >> shift));
        }
    }

    #[test]
    fn numbers_are_minimal_and_nesting_is_limited() {
        let bytes = |value| Element::number(tag::INTEGER, value).bytes;
        assert_eq!([bytes(0), bytes(127), bytes(128)], [vec![0], vec![127], vec![0, 128]]);
        let deep = (0..=MAX_DEPTH).fold(Element::string(""), |inner, _| Element::list(tag::NOT, [inner]));
        assert!(Element::decode(&deep.encode()).unwrap_err().to_string().contains("deeply"));
    }
}
