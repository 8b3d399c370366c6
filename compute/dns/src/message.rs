//! Queries and replies on the wire.
//!
//! `simple-dns` parses and builds them, with two exceptions. It rejects questions of types that it does not
//! know, which a forwarder must pass on, and it misplaces the EDNS version and flags. This file handles those
//! fields as bytes.

use simple_dns::{CLASS, Name, OPCODE, Packet, PacketFlag, Question, RCODE, ResourceRecord, TYPE};
pub use stead_scheduler::Transport;

const HEADER_BYTES: usize = 12;
/// The type and class at the end of a question.
const TYPE_AND_CLASS_BYTES: usize = 4;
/// The size of a record with the root name and no data.
const MIN_RECORD_BYTES: usize = 11;
/// The limit of a UDP reply to a client without EDNS.
const PLAIN_UDP_BYTES: usize = 512;
/// The limit of a UDP reply with EDNS. It avoids IP fragmentation.
pub const MAX_UDP_BYTES: usize = 1232;
/// The start of an OPT record: the root name and the type.
const OPT: [u8; 3] = [0, 0, 41];
const DNSSEC_OK: u8 = 0x80;
pub const CLASS_INTERNET: u16 = 1;

struct Edns {
    udp_bytes: usize,
    version: u8,
    dnssec_ok: u8,
}

/// A well-formed query with one question.
pub struct Query {
    pub bytes: Vec<u8>,
    /// The name as the client wrote it.
    pub owner: Name<'static>,
    /// The name in lowercase, without a final dot.
    pub name: String,
    pub record_type: u16,
    pub class: u16,
    pub wants_recursion: bool,
    opcode: OPCODE,
    question_end: usize,
    edns: Option<Edns>,
}

/// The content of a reply.
pub struct Reply<'a> {
    pub code: RCODE,
    pub flags: PacketFlag,
    pub answers: Vec<ResourceRecord<'a>>,
    pub authority: Vec<ResourceRecord<'a>>,
    pub additional: Vec<ResourceRecord<'a>>,
}

impl Reply<'_> {
    pub fn new(code: RCODE) -> Self {
        Self {
            code,
            flags: PacketFlag::empty(),
            answers: Vec::new(),
            authority: Vec::new(),
            additional: Vec::new(),
        }
    }
}

fn number_at(bytes: &[u8], offset: usize) -> Option<u16> {
    Some(u16::from_be_bytes(*bytes.get(offset..)?.first_chunk()?))
}

fn is_response(bytes: &[u8]) -> bool {
    number_at(bytes, 2).is_some_and(|flags| flags & PacketFlag::RESPONSE.bits() != 0)
}

/// The offset after the first question, whose name cannot be compressed.
fn question_end(bytes: &[u8]) -> Option<usize> {
    let mut offset = HEADER_BYTES;
    loop {
        match usize::from(*bytes.get(offset)?) {
            0 => return Some(offset + 1 + TYPE_AND_CLASS_BYTES).filter(|end| *end <= bytes.len()),
            length @ 1..=63 => offset += 1 + length,
            _ => return None,
        }
    }
}

/// A dot inside a label must not read as a separator.
fn normalize(name: &Name) -> String {
    let text = |label| String::from_utf8_lossy(label).replace('.', "\\.");
    let labels: Vec<_> = name.as_bytes().map(text).collect();
    labels.join(".").to_ascii_lowercase()
}

impl Query {
    /// Returns `None` for a response or a malformed packet. Neither gets a reply.
    pub fn parse(bytes: &[u8]) -> Option<Self> {
        let count = |offset| number_at(bytes, offset).map(usize::from);
        let (end, records) = (question_end(bytes)?, count(6)? + count(8)? + count(10)?);
        if is_response(bytes) || count(4)? != 1 || bytes.len() < end + records * MIN_RECORD_BYTES {
            return None;
        }
        // The library sees only the header and the name, so a client cannot make it parse records.
        let mut known = bytes[..end].to_vec();
        known[6..HEADER_BYTES].fill(0);
        known[end - TYPE_AND_CLASS_BYTES..].copy_from_slice(&[0, 1, 0, 1]);
        let packet = Packet::parse(&known).ok()?;
        let owner = packet.questions.first()?.qname.clone().into_owned();
        let edns = match bytes[end..].strip_prefix(&OPT).filter(|_| records > 0) {
            Some(&[high, low, _, version, flags, ..]) => Some(Edns {
                udp_bytes: u16::from_be_bytes([high, low]).into(),
                version,
                dnssec_ok: flags & DNSSEC_OK,
            }),
            _ => None,
        };
        Some(Self {
            bytes: bytes.to_vec(),
            name: normalize(&owner),
            owner,
            record_type: number_at(bytes, end - 4)?,
            class: number_at(bytes, end - 2)?,
            wants_recursion: packet.has_flags(PacketFlag::RECURSION_DESIRED),
            opcode: packet.opcode(),
            question_end: end,
            edns,
        })
    }

    /// A recursive query with the id 0.
    pub fn new(name: &str, record_type: TYPE) -> Option<Self> {
        let (mut packet, name) = (Packet::new_query(0), Name::new(name).ok()?);
        packet.set_flags(PacketFlag::RECURSION_DESIRED);
        let question = Question::new(name, record_type.into(), CLASS::IN.into(), false);
        packet.questions.push(question);
        Self::parse(&packet.build_bytes_vec().ok()?)
    }

    /// The error for a query that uses an unsupported part of the protocol.
    pub fn unsupported(&self) -> Option<RCODE> {
        match &self.edns {
            Some(edns) if edns.version != 0 => Some(RCODE::BADVERS),
            _ => (self.opcode != OPCODE::StandardQuery).then_some(RCODE::NotImplemented),
        }
    }

    /// The size of the largest reply that the client can receive.
    pub fn limit(&self, transport: Transport) -> usize {
        match (transport, &self.edns) {
            (Transport::Tcp, _) => u16::MAX.into(),
            (Transport::Udp, Some(edns)) => edns.udp_bytes.clamp(PLAIN_UDP_BYTES, MAX_UDP_BYTES),
            (Transport::Udp, None) => PLAIN_UDP_BYTES,
        }
    }

    /// Whether `response` has this id and this query's question. Servers may omit the question from an error.
    pub fn is_answered_by(&self, response: &[u8], id: [u8; 2]) -> bool {
        let (name, rest) = self.bytes[HEADER_BYTES..self.question_end]
            .split_at(self.question_end - HEADER_BYTES - TYPE_AND_CLASS_BYTES);
        let question = response.get(HEADER_BYTES..self.question_end);
        let is_same = question.is_some_and(|question| {
            question[..name.len()].eq_ignore_ascii_case(name) && question.ends_with(rest)
        });
        let is_bare_error = response.len() == HEADER_BYTES && response_code(response) != RCODE::NoError;
        response.starts_with(&id) && is_response(response) && (is_same || is_bare_error)
    }

    /// Gives an upstream server's response the client's id, and its spelling of the question.
    pub fn relay(&self, mut response: Vec<u8>, transport: Transport) -> Option<Vec<u8>> {
        if response.len() > self.limit(transport) || response.len() < self.question_end {
            let mut reply = Reply::new(response_code(&response));
            reply.flags = PacketFlag::RECURSION_AVAILABLE;
            let is_too_long = response.len() > self.question_end;
            reply.flags.set(PacketFlag::TRUNCATION, is_too_long);
            return self.reply(reply, transport);
        }
        for range in [0..2, HEADER_BYTES..self.question_end] {
            response[range.clone()].copy_from_slice(&self.bytes[range]);
        }
        Some(response)
    }

    /// Encodes a reply. If it is too long, it has no records and tells the client to use TCP.
    pub fn reply(&self, reply: Reply, transport: Transport) -> Option<Vec<u8>> {
        let (code, flags) = (reply.code, reply.flags);
        let bytes = self.encode(reply)?;
        if bytes.len() <= self.limit(transport) {
            return Some(bytes);
        }
        self.encode(Reply { flags: flags | PacketFlag::TRUNCATION, ..Reply::new(code) })
    }

    fn encode(&self, mut reply: Reply) -> Option<Vec<u8>> {
        let mut packet = Packet::new_reply(number_at(&self.bytes, 0)?);
        reply.flags.set(PacketFlag::RECURSION_DESIRED, self.wants_recursion);
        packet.set_flags(reply.flags);
        (*packet.rcode_mut(), *packet.opcode_mut()) = (reply.code, self.opcode);
        let question = Question::new(self.owner.clone(), TYPE::A.into(), CLASS::IN.into(), false);
        packet.questions.push(question);
        let additional = u16::try_from(reply.additional.len() + 1).ok()?;
        (packet.answers, packet.name_servers) = (reply.answers, reply.authority);
        packet.additional_records = reply.additional;
        let mut bytes = packet.build_bytes_vec_compressed().ok()?;
        let type_and_class = self.question_end - TYPE_AND_CLASS_BYTES..self.question_end;
        bytes[type_and_class.clone()].copy_from_slice(&self.bytes[type_and_class]);
        if let Some(edns) = &self.edns {
            bytes[10..HEADER_BYTES].copy_from_slice(&additional.to_be_bytes());
            bytes.extend(OPT);
            bytes.extend((MAX_UDP_BYTES as u16).to_be_bytes());
            // The upper bits of the code, version 0, the flags, and no options.
            bytes.extend([reply.code as u8 >> 4, 0, edns.dnssec_ok, 0, 0, 0]);
        }
        Some(bytes)
    }
}

pub fn response_code(response: &[u8]) -> RCODE {
    number_at(response, 2).map_or(RCODE::ServerFailure, |flags| (flags & 0xf).into())
}

/// Checks that each accepted query has an error reply that matches it and is no longer than it.
pub fn fuzz_query(bytes: &[u8]) {
    let Some(query) = Query::parse(bytes) else { return };
    let reply = query.reply(Reply::new(RCODE::Refused), Transport::Udp);
    let reply = reply.expect("every query has a reply");
    assert!(reply.len() <= bytes.len() && query.is_answered_by(&reply, [bytes[0], bytes[1]]));
    assert!(Query::parse(&reply).is_none());
    assert_eq!(query.relay(reply.clone(), Transport::Udp), Some(reply));
}

#[cfg(test)]
mod tests {
    use super::*;
    use simple_dns::rdata::{A, RData};

    /// A query for `Nas.test` with an unassigned type and EDNS.
    const QUERY: &[u8] =
        b"\0\x07\x01\0\0\x01\0\0\0\0\0\x01\x03Nas\x04test\0\xff\0\0\x01\0\0\x29\x10\0\0\0\x80\0\0\0";

    #[test]
    fn mutated_queries_are_dropped_or_answered() {
        let rng = stead_runtime::Rng::seeded(53);
        let query = Query::parse(QUERY).unwrap();
        assert_eq!((query.name.as_str(), query.unsupported()), ("nas.test", None));
        for _ in 0..20_000 {
            let mut bytes = QUERY.to_vec();
            for _ in 0..=rng.below(3) {
                bytes[rng.below(QUERY.len() as u64) as usize] = rng.below(256) as u8;
            }
            fuzz_query(&bytes);
            fuzz_query(&bytes[..rng.below(QUERY.len() as u64) as usize]);
        }
    }

    #[test]
    fn a_long_reply_is_truncated_to_the_limit_of_the_client() {
        let is_truncated = |query: &Query, records: usize, transport| {
            let record = ResourceRecord::new(query.owner.clone(), CLASS::IN, 5, RData::A(A { address: 1 }));
            let mut reply = Reply::new(RCODE::NoError);
            reply.answers = vec![record; records];
            let flags = number_at(&query.reply(reply, transport).unwrap(), 2).unwrap();
            flags & PacketFlag::TRUNCATION.bits() != 0
        };
        let plain = Query::new("nas.test", TYPE::A).unwrap();
        let edns = Query::parse(QUERY).unwrap();
        assert!(is_truncated(&plain, 40, Transport::Udp) && !is_truncated(&edns, 40, Transport::Udp));
        assert!(is_truncated(&edns, 80, Transport::Udp) && !is_truncated(&plain, 80, Transport::Tcp));
    }
}
