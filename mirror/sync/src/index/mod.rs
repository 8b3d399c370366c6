//! Streaming parsers for the indexes of package repositories and image directories.

mod checksum;
mod file_list;
mod images;
mod release;
#[cfg(test)]
mod tests;

pub(crate) use checksum::{ChecksumCache, has_checksum};
pub use file_list::{FileListLine, parse_file_list};
pub use images::{parse_alpine, parse_checksums};
pub use release::{Release, split_clearsigned};

use crate::error::{Error, INCONSISTENT, Result, bail};
use quick_xml::events::{BytesStart, Event};
use std::fs::File;
use std::io::{BufRead, BufReader, Read};
use std::path::Path;

/// The size limit of a Release file, and of one record in another index.
pub(crate) const MAX_RECORD_BYTES: u64 = 16 << 20;
const MAX_XZ_MEMORY_KIB: u32 = 128 << 10;
/// The checksum types of createrepo besides `sha256`. `sha` is SHA-1.
const OTHER_RPM_CHECKSUMS: [&str; 6] = ["md5", "sha", "sha1", "sha224", "sha384", "sha512"];

/// A file that an index names.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct Entry {
    /// A relative path without `.` or `..` components.
    pub path: String,
    /// The size in bytes.
    pub size: Option<u64>,
    /// The SHA-256 digest.
    pub sha256: Option<[u8; 32]>,
}

impl Entry {
    fn new(path: &str, size: Option<&str>, sha256: Option<&str>) -> Result<Self> {
        let parts: Vec<_> = path.split('/').filter(|part| !matches!(*part, "" | ".")).collect();
        if parts.is_empty() || parts.contains(&"..") || path.starts_with('/') || path.contains('\0') {
            bail!(INCONSISTENT, "the index names the unsafe path {path:?}");
        }
        Ok(Self {
            path: parts.join("/"),
            size: size.map(str::parse).transpose().map_err(invalid)?,
            sha256: sha256.map(hex::FromHex::from_hex).transpose().map_err(invalid)?,
        })
    }
}

/// The formats that list files.
#[derive(Clone, Copy, Debug)]
pub enum Format {
    /// `Packages` and `Sources`.
    Apt,
    /// `repomd.xml` and `primary.xml`.
    Rpm,
    /// `REPOSITORY.db`.
    Pacman,
}

type Visitor<'a> = &'a mut dyn FnMut(Entry) -> Result;

impl Format {
    /// Visits the entries of an uncompressed index.
    pub fn parse(self, input: impl BufRead, visit: Visitor) -> Result {
        match self {
            Self::Apt => parse_apt(input, visit),
            Self::Rpm => parse_rpm(input, &mut |entry, _| visit(entry)),
            Self::Pacman => parse_pacman(input, visit),
        }
    }

    /// Visits the entries of an index file, which may be compressed.
    pub(crate) fn read(self, path: &Path, visit: Visitor) -> Result {
        self.parse(open(path)?, visit)
    }
}

/// Opens an index file, which may be compressed.
pub(crate) fn open(path: &Path) -> Result<impl BufRead + use<>> {
    let mut file = BufReader::new(File::open(path)?);
    let input: Box<dyn Read> = match file.fill_buf()? {
        [0x1f, 0x8b, ..] => Box::new(flate2::bufread::MultiGzDecoder::new(file)),
        [0xfd, b'7', b'z', ..] => {
            Box::new(lzma_rust2::XzReader::new_mem_limit(file, true, MAX_XZ_MEMORY_KIB))
        }
        [0x28, 0xb5, 0x2f, 0xfd, ..] => Box::new(zstd::Decoder::with_buffer(file)?),
        [b'B', b'Z', b'h', ..] => Box::new(bzip2::bufread::MultiBzDecoder::new(file)),
        _ => Box::new(file),
    };
    Ok(BufReader::new(input))
}

pub(crate) fn is_gzip(path: &Path) -> Result<bool> {
    Ok(BufReader::new(File::open(path)?).fill_buf()?.starts_with(&[0x1f, 0x8b]))
}

/// The latest `timestamp` in a `repomd.xml`. dnf compares repositories by it.
pub(crate) fn repomd_date(input: impl BufRead) -> Option<i64> {
    let mut reader = quick_xml::Reader::from_reader(input.take(MAX_RECORD_BYTES));
    let (mut buffer, mut in_timestamp, mut latest) = (Vec::new(), false, None);
    loop {
        buffer.clear();
        match reader.read_event_into(&mut buffer).ok()? {
            Event::Start(tag) => in_timestamp = tag.name().as_ref() == b"timestamp",
            Event::Text(text) if in_timestamp => {
                let text = String::from_utf8_lossy(&text);
                latest = latest.max(text.trim().split('.').next()?.parse().ok());
            }
            Event::Eof => return latest,
            _ => in_timestamp = false,
        }
    }
}

/// Removes the extension of a supported compression format.
pub(crate) fn uncompressed_name(path: &str) -> &str {
    [".gz", ".xz", ".zst", ".bz2"].iter().find_map(|extension| path.strip_suffix(extension)).unwrap_or(path)
}

fn invalid(error: impl std::fmt::Display) -> Error {
    Error::new(&INCONSISTENT, format!("invalid index: {error}"))
}

fn check_record_size<R>(input: &std::io::Take<R>) -> Result {
    match input.limit() {
        0 => Err(invalid("a record exceeds 16 MiB")),
        _ => Ok(()),
    }
}

/// The lines of a deb822 field, starting with the text after the colon.
fn field<'a>(paragraph: &'a str, name: &str) -> impl Iterator<Item = &'a str> + use<'a> {
    let mut lines = paragraph.lines();
    let first = lines.find_map(|line| {
        let (key, value) = line.split_once(':')?;
        key.eq_ignore_ascii_case(name).then_some(value)
    });
    let rest = lines.take_while(|line| line.starts_with([' ', '\t']));
    first.into_iter().chain(rest).map(str::trim).filter(|line| !line.is_empty())
}

/// Parses a `DIGEST SIZE NAME` line.
fn checksum_line(line: &str, directory: &str) -> Result<Entry> {
    match line.split_whitespace().collect::<Vec<_>>()[..] {
        [digest, size, name] => Entry::new(&format!("{directory}/{name}"), Some(size), Some(digest)),
        _ => Err(invalid(format!("malformed checksum line {line:?}"))),
    }
}

/// Visits the blocks of lines between empty lines.
fn for_each_paragraph(mut input: impl BufRead, mut visit: impl FnMut(&str) -> Result) -> Result {
    loop {
        let mut record = input.by_ref().take(MAX_RECORD_BYTES);
        let (mut bytes, mut start) = (Vec::new(), 0);
        while record.read_until(b'\n', &mut bytes).map_err(invalid)? > 0
            && !matches!(&bytes[start..], b"\n" | b"\r\n")
        {
            start = bytes.len();
        }
        check_record_size(&record)?;
        if bytes.is_empty() {
            return Ok(());
        }
        visit(&String::from_utf8_lossy(&bytes))?;
    }
}

fn parse_apt(input: impl BufRead, visit: Visitor) -> Result {
    for_each_paragraph(input, |paragraph| {
        let value = |name| field(paragraph, name).next();
        match value("Filename") {
            Some(path) => visit(Entry::new(path, value("Size"), value("SHA256"))?),
            None => field(paragraph, "Checksums-Sha256")
                .try_for_each(|line| visit(checksum_line(line, value("Directory").unwrap_or("."))?)),
        }
    })
}

/// Visits each entry with its checksum, which is empty if the type is SHA-256 or unknown.
pub(crate) fn parse_rpm(input: impl BufRead, visit: &mut dyn FnMut(Entry, &[u8]) -> Result) -> Result {
    let attribute = |tag: &BytesStart, name: &str| {
        let raw = tag.try_get_attribute(name).ok()??.value;
        Some(quick_xml::escape::unescape(str::from_utf8(&raw).ok()?).ok()?.into_owned())
    };
    let mut reader = quick_xml::Reader::from_reader(input.take(MAX_RECORD_BYTES));
    let (mut path, mut size, mut sha256) = (None, None, None);
    let mut buffer = Vec::new();
    let mut checksum = Vec::new();
    let mut checksum_type: Option<String> = None;
    loop {
        buffer.clear();
        let algorithm = checksum_type.take().unwrap_or_default().to_ascii_lowercase();
        match reader.read_event_into(&mut buffer).map_err(invalid)? {
            Event::Start(tag) | Event::Empty(tag) if attribute(&tag, "packages").as_deref() == Some("0") => {
                return Ok(());
            }
            Event::Start(tag) | Event::Empty(tag) => match tag.name().as_ref() {
                b"checksum" => checksum_type = attribute(&tag, "type"),
                b"size" => size = attribute(&tag, "package"),
                // These two forms refer to a file of another repository.
                b"location" if attribute(&tag, "xml:base").is_none() => {
                    path = attribute(&tag, "href").filter(|href| !href.starts_with("../"));
                }
                _ => {}
            },
            Event::Text(text) if OTHER_RPM_CHECKSUMS.contains(&algorithm.as_str()) => {
                checksum = hex::decode(text.trim_ascii()).map_err(invalid)?;
            }
            Event::Text(text) if algorithm == "sha256" => {
                sha256 = Some(String::from_utf8_lossy(&text).trim().to_owned())
            }
            Event::End(tag) => match tag.name().as_ref() {
                b"package" | b"data" => {
                    if let (Some(path), size, sha256) = (path.take(), size.take(), sha256.take()) {
                        visit(Entry::new(&path, size.as_deref(), sha256.as_deref())?, &checksum)?;
                    }
                    checksum.clear();
                    reader.get_mut().set_limit(MAX_RECORD_BYTES);
                }
                b"repomd" | b"metadata" => return Ok(()),
                _ => {}
            },
            Event::Eof => {
                return check_record_size(reader.get_ref()).and(Err(invalid("the XML is truncated")));
            }
            _ => {}
        }
    }
}

fn parse_pacman(input: impl Read, visit: Visitor) -> Result {
    // Raw mode does not buffer extension headers, whose size is unlimited.
    for member in tar::Archive::new(input).entries().map_err(invalid)?.raw(true) {
        let (mut record, mut bytes) = (member.map_err(invalid)?.take(MAX_RECORD_BYTES), Vec::new());
        record.read_to_end(&mut bytes).map_err(invalid)?;
        check_record_size(&record)?;
        let text = String::from_utf8_lossy(&bytes);
        let value = |name: &str| text.lines().skip_while(|line| *line != name).nth(1);
        if let Some(path) = value("%FILENAME%") {
            visit(Entry::new(path, value("%CSIZE%"), value("%SHA256SUM%"))?)?;
        }
    }
    Ok(())
}
