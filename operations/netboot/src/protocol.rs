//! The messages between an installer and a member, and the rules that both apply. An image outlives the release that
//! built it, so new fields need defaults.

use crate::mac::Mac;
use schemars::JsonSchema;
use serde::{Deserialize, Serialize};
use sha2::{Digest, Sha256};
use std::fmt;
use std::ops::RangeInclusive;
use stead_module::text::size;

pub const MAX_DISKS: usize = 64;
/// The system takes 8 GiB. A disk that is sold as 16 GB passes.
const MIN_DISK_BYTES: u64 = 15_000_000_000;
/// The alphabet of join codes.
const LETTERS: &[u8; 28] = b"ABCDEFGHJKLMNPQRSTUVWXYZ2346";
/// A code depends only on a key, so it must be too long to match by trying keys: 57 bits.
const CODE_LETTERS: usize = 12;
const PASSPHRASE_LENGTH: RangeInclusive<usize> = 12..=256;
/// ModHex: these letters have the same keys on most keyboard layouts.
const RECOVERY_LETTERS: &[u8; 16] = b"cbdefghijklnrtuv";

#[derive(Clone, Debug, Serialize, Deserialize, JsonSchema)]
#[schemars(rename = "NetbootDisk")]
pub struct Disk {
    /// The device's path, which can change at each boot.
    pub device: String,
    /// Empty if the disk has none.
    pub serial: String,
    pub model: String,
    pub bytes: u64,
    pub sector_bytes: u32,
    /// The file systems and partitions on the disk.
    pub contents: Vec<String>,
}

impl Disk {
    /// Fails unless the disk can hold a node.
    pub fn check(&self) -> Result<(), String> {
        if self.bytes < MIN_DISK_BYTES {
            return Err(format!("disk {self} is too small; a node needs 16 GB"));
        }
        match self.sector_bytes {
            512 => Ok(()),
            bytes => Err(format!("disk {self} has sectors of {bytes} bytes; the boot loaders need 512")),
        }
    }
}

impl fmt::Display for Disk {
    fn fmt(&self, formatter: &mut fmt::Formatter<'_>) -> fmt::Result {
        let or = |text: String, default: &str| if text.is_empty() { default.to_owned() } else { text };
        let serial = or(self.serial.clone(), "no serial number");
        let (model, contents) = (or(self.model.clone(), &self.device), self.contents.join(", "));
        let contents = or(contents, "no known file system");
        write!(formatter, "{serial} ({model}, {}; {contents})", size(self.bytes))
    }
}

#[derive(Clone, Serialize, Deserialize)]
pub struct Hardware {
    pub macs: Vec<Mac>,
    pub disks: Vec<Disk>,
    pub tpm: bool,
}

#[derive(Clone, Default, PartialEq, Serialize, Deserialize)]
pub enum Phase {
    #[default]
    Waiting,
    Installing(String),
    Failed(String),
    Installed,
}

/// An installer sends this every few seconds.
#[derive(Clone, Serialize, Deserialize)]
pub struct Report {
    pub hardware: Hardware,
    pub phase: Phase,
    /// The id of the order that the phase belongs to.
    pub order: Option<String>,
}

/// The method that unlocks the data partition.
#[derive(Clone, Copy, Debug, PartialEq, Serialize, Deserialize, JsonSchema, clap::ValueEnum)]
#[serde(rename_all = "lowercase")]
#[schemars(rename = "NetbootEncryption")]
#[non_exhaustive]
pub enum Encryption {
    /// The machine's TPM unlocks the disk at each boot
    Tpm,
    /// A person enters a passphrase at each boot
    Passphrase,
    /// The disk is not encrypted
    None,
}

impl Encryption {
    /// A passphrase is never the default, because the machine could not boot unattended.
    pub(crate) fn default_for(has_tpm: bool) -> Self {
        if has_tpm { Self::Tpm } else { Self::None }
    }

    pub(crate) fn name(self) -> &'static str {
        match self {
            Self::Tpm => "tpm",
            Self::Passphrase => "passphrase",
            Self::None => "none",
        }
    }
}

/// An approval. It holds secrets, so it exists only in memory.
#[derive(Clone, Serialize, Deserialize)]
pub struct Order {
    pub id: String,
    /// The serial number of the disk to erase.
    pub disk: String,
    pub name: String,
    pub enable: Vec<String>,
    pub ticket: String,
    pub encryption: Encryption,
    pub recovery_key: Option<String>,
    pub passphrase: Option<String>,
}

#[derive(Serialize, Deserialize)]
pub enum Reply {
    Wait,
    Refused(String),
    Install(Box<Order>),
    /// The cluster has recorded the installation, and no longer offers the installer to this machine.
    Reboot,
}

/// The approval code of an installer's public key.
pub fn code(key: &str) -> String {
    let digest = Sha256::new_with_prefix("stead netboot code").chain_update(key).finalize();
    let letter =
        |pair: &[u8]| char::from(LETTERS[(usize::from(pair[0]) << 8 | usize::from(pair[1])) % LETTERS.len()]);
    let groups = digest[..2 * CODE_LETTERS].chunks(8);
    Vec::from_iter(groups.map(|group| String::from_iter(group.chunks(2).map(letter)))).join("-")
}

/// A code without its separators, in uppercase.
pub fn normalize(code: &str) -> String {
    String::from_iter(code.chars().filter(char::is_ascii_alphanumeric)).to_ascii_uppercase()
}

/// Whether a code is an installer's, rather than that of a running node.
pub fn is_installer_code(code: &str) -> bool {
    normalize(code).len() == CODE_LETTERS
}

/// Whether a passphrase is long enough, and can be typed on the US keyboard of the boot prompt.
pub fn is_valid_passphrase(text: &str) -> bool {
    PASSPHRASE_LENGTH.contains(&text.len()) && text.bytes().all(|byte| matches!(byte, b' '..=b'~'))
}

pub fn recovery_key(random: [u8; 16]) -> String {
    let letters =
        |byte: &u8| [byte >> 4, byte & 15].map(|half| char::from(RECOVERY_LETTERS[usize::from(half)]));
    let groups = random.chunks(4).map(|group| String::from_iter(group.iter().flat_map(letters)));
    Vec::from_iter(groups).join("-")
}

pub fn is_host_name(name: &str) -> bool {
    let is_allowed = |byte| matches!(byte, b'a'..=b'z' | b'0'..=b'9' | b'-');
    (1..=63).contains(&name.len()) && name.bytes().all(is_allowed) && name.trim_matches('-') == name
}

/// The one disk that has this whole serial number, if it can hold a node.
pub fn choose<'a>(disks: &'a [Disk], serial: &str) -> Result<&'a Disk, String> {
    let matching = disks.iter().filter(|disk| !serial.is_empty() && disk.serial == serial);
    match Vec::from_iter(matching)[..] {
        [disk] => disk.check().map(|()| disk),
        [] if disks.is_empty() => Err("the machine has no writable disk".into()),
        [] => Err(format!(
            "no disk has the serial number {:?}; the machine has: {}",
            format!("{serial:.80}"),
            Vec::from_iter(disks.iter().map(Disk::to_string)).join(", ")
        )),
        _ => Err(format!("several disks have the serial number {serial:?}; disconnect all but one")),
    }
}
