//! Alpine's package index, and the checksum lists of image directories.

use super::{Entry, MAX_RECORD_BYTES, Visitor, for_each_paragraph, invalid};
use crate::error::Result;
use std::io::{BufRead, BufReader, Read};

/// Visits the packages of an uncompressed `APKINDEX.tar`. Its hashes cover only part of each file.
pub fn parse_alpine(input: impl Read, visit: Visitor) -> Result {
    let mut archive = tar::Archive::new(input);
    // The signature is an archive of its own, which may have an end marker.
    archive.set_ignore_zeros(true);
    for member in archive.entries().map_err(invalid)?.raw(true) {
        let member = member.map_err(invalid)?;
        if *member.path_bytes() == *b"APKINDEX" {
            return for_each_paragraph(BufReader::new(member), |paragraph| {
                // Unlike those of apt, these keys are case-sensitive.
                let value = |key| paragraph.lines().find_map(|line| line.strip_prefix(key));
                match value("P:").zip(value("V:")) {
                    Some((name, version)) => {
                        visit(Entry::new(&format!("{name}-{version}.apk"), value("S:"), None)?)
                    }
                    None => Ok(()),
                }
            });
        }
    }
    Err(invalid("the archive has no APKINDEX"))
}

/// Visits the SHA-256 lines of `sha256sum` output, plain or tagged. Skips signatures, comments and outside paths.
pub fn parse_checksums(input: impl BufRead, visit: Visitor) -> Result {
    for line in input.take(MAX_RECORD_BYTES).split(b'\n') {
        let line = line.map_err(invalid)?;
        let line = String::from_utf8_lossy(&line);
        let line = stead_text::strip_bom(&line).trim_end();
        let parts = match line.strip_prefix("SHA256 (") {
            Some(rest) => rest.rsplit_once(") = "),
            None => line
                .split_once(' ')
                .map(|(digest, rest)| (rest.strip_prefix([' ', '*']).unwrap_or(rest), digest)),
        };
        if let Some(Ok(entry)) = parts.map(|(path, digest)| Entry::new(path, None, Some(digest))) {
            visit(entry)?;
        }
    }
    Ok(())
}
