//! Fedora's `fullfiletimelist`: one line for each file, link and directory, followed by checksums of the indexes.

use super::invalid;
use crate::error::Result;
use std::ffi::OsStr;
use std::io::{BufRead, Read};
use std::os::unix::ffi::OsStrExt;
use std::path::Path;

const MAX_LINE_BYTES: u64 = 8192;

/// One line of a file list.
#[derive(Debug, PartialEq, Eq)]
pub struct FileListLine<'a> {
    /// A relative path without `.` or `..` components.
    pub path: &'a Path,
    /// Set for a regular file that everyone may read.
    pub size: Option<u64>,
    /// Whether the path is a symbolic link.
    pub is_link: bool,
    /// Whether the path is a directory.
    pub is_dir: bool,
    /// Whether the line is from the section of checksums.
    pub is_checksum: bool,
}

impl<'a> FileListLine<'a> {
    /// Parses `TIME TYPE SIZE PATH` or `CHECKSUM PATH`, with tabs between the fields.
    pub fn parse(line: &'a [u8]) -> Option<Self> {
        let (kind, size, path) = match line.splitn(4, |byte| *byte == b'\t').collect::<Vec<_>>()[..] {
            [_, kind, size, path] => (kind, Some(str::from_utf8(size).ok()?.parse().ok()?), path),
            [_, path] => (&b""[..], None, path),
            _ => return None,
        };
        let path = path.strip_prefix(b"./").unwrap_or(path);
        let mut parts = path.split(|byte| *byte == b'/');
        let is_plain = !path.contains(&0) && parts.all(|part| !matches!(part, b"" | b"." | b".."));
        is_plain.then(|| Self {
            path: OsStr::from_bytes(path).as_ref(),
            is_checksum: size.is_none(),
            size: size.filter(|_| kind == b"f"),
            is_dir: kind.starts_with(b"d"),
            is_link: kind.starts_with(b"l"),
        })
    }
}

/// Visits the lines that name a path, without their line ends. Returns whether the list has its end marker.
pub fn parse_file_list(mut input: impl BufRead, visit: &mut dyn FnMut(&[u8])) -> Result<bool> {
    let (mut bytes, mut section, mut has_version) = (Vec::new(), Vec::new(), false);
    loop {
        bytes.clear();
        input.by_ref().take(MAX_LINE_BYTES).read_until(b'\n', &mut bytes).map_err(invalid)?;
        let line = match bytes.strip_suffix(b"\n") {
            Some(line) => line.strip_suffix(b"\r").unwrap_or(line),
            None if bytes.is_empty() || bytes == b"[End]" => &bytes,
            None => return Err(invalid("a line is incomplete or exceeds 8 KiB")),
        };
        match line {
            _ if bytes.is_empty() || line == b"[End]" => {
                return has_version
                    .then_some(!bytes.is_empty())
                    .ok_or_else(|| invalid("the version is not 2 or 3"));
            }
            [] => {}
            [b'[', ..] => section = line.into(),
            _ if section == b"[Version]" => has_version = matches!(line, b"2" | b"3"),
            _ if section == b"[Files]" || section.starts_with(b"[Checksums") => visit(line),
            _ => {}
        }
    }
}
