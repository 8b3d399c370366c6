//! The recovery kit, and its printable form.
//!
//! The text has numbered lines of Crockford's base32, each with 15 bytes and a 20-bit checksum, so a typing error can be
//! traced to its line. The bytes are a version, a length, the kit in DAG-CBOR, and a checksum of the whole.

use crate::BAD_KIT;
use crate::friend::Address;
use data_encoding::{Encoding, Specification};
use serde::de::DeserializeOwned;
use serde::{Deserialize, Serialize};
use serde_bytes::ByteArray;
use sha2::{Digest, Sha256};
use std::collections::BTreeMap;
use std::fmt::{self, Write};
use std::sync::LazyLock;
use stead_location::Location;
use stead_module::Failure;

const VERSION: u8 = 1;
/// Keeps older releases from opening a backup with tagged objects, which they would report as damaged.
const TAGGED_VERSION: u8 = 2;
const LINE_BYTES: usize = 15;
const LINE_DIGITS: usize = 24;
const CHECK_DIGITS: usize = 4;
pub const MAX_TEXT_BYTES: usize = 64 << 10;

/// Ignores case and separators, and reads O as 0, and I and L as 1.
pub static BASE32: LazyLock<Encoding> = LazyLock::new(|| {
    let mut specification = Specification::new();
    specification.symbols = "0123456789ABCDEFGHJKMNPQRSTVWXYZ".into();
    specification.translate.from = "abcdefghjkmnpqrstvwxyzOoIiLl".into();
    specification.translate.to = "ABCDEFGHJKMNPQRSTVWXYZ001111".into();
    specification.encoding().expect("the alphabet is valid")
});

/// Everything that a restore needs. It has no `Debug` form, because it is secret.
#[derive(Clone, PartialEq, Serialize, Deserialize)]
pub struct Kit(pub ByteArray<32>, pub Destination);

#[derive(Clone, PartialEq, Serialize, Deserialize)]
pub enum Destination {
    #[serde(rename = "s")]
    Storage(Location),
    #[serde(rename = "f")]
    Friend(Address),
}

impl Destination {
    /// Replaces the directory, the URL, Ceph's configuration file or a friend's `HOST:PORT`.
    pub fn set_address(&mut self, address: &str) {
        match self {
            Self::Storage(location) => location.set_address(address),
            Self::Friend(friend) => friend.hosts = vec![address.to_owned()],
        }
    }
}

impl fmt::Display for Destination {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        match self {
            Self::Storage(location) => location.fmt(f),
            Self::Friend(address) => address.fmt(f),
        }
    }
}

/// Encodes a value with a version, its length and a checksum.
pub fn wrap(value: &impl Serialize) -> Vec<u8> {
    wrap_as(VERSION, value)
}

fn wrap_as(version: u8, value: &impl Serialize) -> Vec<u8> {
    let body = serde_ipld_dagcbor::to_vec(value).unwrap_or_default();
    let mut bytes = [&[version][..], &(body.len() as u16).to_be_bytes(), &body].concat();
    bytes.extend_from_slice(&Sha256::digest(&bytes)[..4]);
    bytes
}

/// The inverse of [`wrap`]. Ignores padding.
pub fn unwrap<T: DeserializeOwned>(bytes: &[u8]) -> Result<T, &'static str> {
    let end = 3 + bytes.get(1..3).map_or(0, |length| usize::from(length[0]) << 8 | usize::from(length[1]));
    let checksum = bytes.get(end..end + 4).ok_or("it is incomplete")?;
    if *checksum != Sha256::digest(&bytes[..end])[..4] {
        return Err("its checksum does not match");
    }
    let decoded = serde_ipld_dagcbor::from_slice(&bytes[3..end]).ok();
    decoded.filter(|_| [VERSION, TAGGED_VERSION].contains(&bytes[0])).ok_or("it is from a newer release")
}

fn encode_line(number: usize, total: usize, bytes: &[u8]) -> String {
    let digest = Sha256::new().chain_update(format!("{number}/{total}")).chain_update(bytes).finalize();
    BASE32.encode(bytes) + &BASE32.encode(&digest)[..CHECK_DIGITS]
}

/// Splits a numbered line into its number, the total and its digits.
fn split_line(line: &str) -> Option<(usize, usize, String)> {
    let characters = line.chars().filter(|c| c.is_ascii_alphanumeric() || *c == '/');
    let line = String::from_iter(characters).to_ascii_uppercase().replace('O', "0").replace(['I', 'L'], "1");
    let (number, rest) = line.split_once('/').filter(|(_, rest)| !rest.contains('/'))?;
    // The total may lack its leading zero.
    let (total, digits) = rest.split_at_checked(
        if number.len() == 1 && !rest.starts_with('0') && rest.len() < LINE_DIGITS + CHECK_DIGITS + 2 {
            1
        } else {
            2
        },
    )?;
    Some((number.parse().ok()?, total.parse().ok()?, digits.to_owned()))
        .filter(|_| digits.len() > CHECK_DIGITS)
}

fn decode_line(number: usize, total: usize, text: &str) -> Option<Vec<u8>> {
    let digits: Vec<u8> = text.bytes().filter(u8::is_ascii_alphanumeric).chain(*b"0000").collect();
    let decoded = BASE32.decode(&digits).ok().filter(|_| digits.len() == LINE_DIGITS + 8)?;
    let bytes = &decoded[..LINE_BYTES];
    BASE32.encode(&decoded).starts_with(&encode_line(number, total, bytes)).then(|| bytes.to_vec())
}

impl Kit {
    /// The directory of this kit's backup within its location.
    pub fn prefix(&self) -> String {
        format!(
            "stead-backup-{}",
            hex::encode(&Sha256::new().chain_update("prefix").chain_update(*self.0).finalize()[..8])
        )
    }

    /// The start of this kit's object names, if it shares a friend's directory with an older kit.
    pub fn tag(&self) -> Option<stead_remote::NameTag> {
        matches!(&self.1, Destination::Friend(address) if address.tagged).then(|| crate::friend::tag(&self.0))
    }

    pub fn print(&self, name: &str) -> String {
        let mut text = format!(
            "Stead recovery kit for backup target {name}\n\
             Location: {}\n\n\
             Anyone who has this page can read the backup. Without it, nobody can.\n\
             To restore, type the numbered lines into a file, and run:\n\n    \
             stead backup restore --kit FILE --data DIRECTORY\n\n",
            self.1
        );
        let mut bytes = wrap_as(self.tag().map_or(VERSION, |_| TAGGED_VERSION), self);
        bytes.resize(bytes.len().next_multiple_of(LINE_BYTES), 0);
        let total = bytes.len() / LINE_BYTES;
        for (number, bytes) in (1..).zip(bytes.chunks(LINE_BYTES)) {
            let digits = encode_line(number, total, bytes);
            let groups: Vec<&str> =
                (0..digits.len()).step_by(4).map(|start| &digits[start..start + 4]).collect();
            let _ = writeln!(text, "{number:02}/{total:02}  {}", groups.join(" "));
        }
        text
    }

    /// Reads the numbered lines, in any order, and ignores all others.
    pub fn parse(text: &str) -> Result<Self, Failure> {
        let invalid =
            |why: &str| Failure::new(BAD_KIT.code, format!("invalid recovery kit: {why}")).next(BAD_KIT.next);
        let (mut lines, mut count) = (BTreeMap::new(), 0);
        for line in stead_text::strip_bom(text).split(['\r', '\n']) {
            let Some((number, total, digits)) = split_line(line) else {
                continue;
            };
            let bytes = decode_line(number, total, &digits)
                .ok_or_else(|| invalid(&format!("line {number:02} has a typing error")))?;
            if lines.insert(number, bytes.clone()).is_some_and(|other| other != bytes) {
                return Err(invalid("the file holds more than one kit; keep one"));
            }
            count = total;
        }
        if lines.is_empty() {
            return Err(invalid("it has no numbered lines such as `01/09  XXXX XXXX ...`"));
        }
        if let Some(number) = (1..=count).find(|number| !lines.contains_key(number)) {
            return Err(invalid(&format!("line {number:02} is missing, or its number is mistyped")));
        }
        unwrap(&Vec::from_iter(lines.into_values().flatten())).map_err(invalid)
    }
}

/// The fuzz target of the kit and invitation parsers.
#[doc(hidden)]
pub fn fuzz_kit(text: &str) {
    if let Ok(kit) = Kit::parse(text) {
        assert!(Kit::parse(&kit.print("name")).is_ok_and(|again| again == kit));
    }
    let _ = text.parse::<crate::friend::Invitation>();
}

#[cfg(test)]
mod tests {
    use super::*;
    use stead_runtime::Rng;

    fn kit(rng: &Rng) -> Kit {
        let path = "/mnt/ü".repeat(1 + rng.below(9) as usize).into();
        Kit(rng.bytes().into(), Destination::Storage(Location::Dir { path }))
    }

    #[test]
    fn a_kit_is_read_as_people_type_and_save_it() {
        let rng = Rng::seeded(1);
        for _ in 0..20 {
            let kit = kit(&rng);
            let text = kit.print("name");
            let retyped = text.lines().rev().filter_map(|line| {
                let (label, digits) = line.split_once("  ").filter(|(label, _)| label.contains('/'))?;
                Some(format!(
                    "\t{label}\u{a0}{}\r\n",
                    digits.to_lowercase().replace(' ', "-").replace('0', "O").replace('1', "l")
                ))
            });
            for text in [
                text.clone(),
                text.replace('\n', "\r"),
                text.replace(' ', "").replace('\n', "\n> "),
                text.replace('/', " / ").replace('0', "O"),
                format!("\u{feff}{}", String::from_iter(retyped)),
            ] {
                assert!(Kit::parse(&text).unwrap() == kit);
            }
            let two = text + &self::kit(&rng).print("other");
            assert!(Kit::parse(&two).err().unwrap().message.contains("more than one kit"));
        }
    }

    #[test]
    fn a_typing_error_names_its_line() {
        let rng = Rng::seeded(2);
        for _ in 0..500 {
            let mut lines: Vec<String> = kit(&rng).print("name").lines().skip(8).map(str::to_owned).collect();
            let (index, column) = (
                rng.below(lines.len() as u64) as usize,
                7 + 5 * rng.below(7) as usize + rng.below(4) as usize,
            );
            match rng.below(4) {
                0 => drop(lines.remove(index)),
                1 => drop(lines[index].remove(column)),
                2 => lines[index].insert(column, '7'),
                _ => {
                    let other = if lines[index].remove(column) == 'X' { 'Y' } else { 'X' };
                    lines[index].insert(column, other);
                }
            }
            let text = lines.join("\n");
            fuzz_kit(&text);
            let message = Kit::parse(&text).err().unwrap().message;
            assert!(message.contains(&format!("line {:02} ", index + 1)), "{message}");
        }
    }
}
