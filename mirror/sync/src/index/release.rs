//! The `InRelease` and `Release` files of an apt suite.

use super::{Entry, MAX_RECORD_BYTES, check_record_size, checksum_line, field, invalid, uncompressed_name};
use crate::error::{Result, bail};
use crate::verify_signature;
use jiff::Timestamp;
use jiff::fmt::rfc2822::DateTimeParser;
use std::collections::BTreeMap;
use std::fs::File;
use std::io::{Read, Write};
use std::path::Path;

/// The top-level index of a suite.
#[derive(Debug)]
pub struct Release {
    text: String,
    /// The files that it lists, relative to its directory. Repositories omit some of them.
    pub entries: Vec<Entry>,
}

impl Release {
    pub(crate) const FILES: [&str; 3] = ["InRelease", "Release", "Release.gpg"];

    /// Parses the text of a `Release` file.
    pub fn parse(text: String) -> Result<Self> {
        let entries = field(&text, "SHA256").map(|line| checksum_line(line, ".")).collect::<Result<_>>()?;
        Ok(Self { text, entries })
    }

    /// Reads a suite's `InRelease` and `Release` files without checking their signatures.
    pub(crate) fn read(inline: Option<&Path>, plain: Option<&Path>) -> Result<Self> {
        let [inline, plain] = [inline, plain].map(|path| path.map_or(Ok(None), read_optional));
        let inline = inline?.map(|bytes| split_clearsigned(&String::from_utf8_lossy(&bytes))).transpose()?;
        match (inline, plain?.map(|bytes| String::from_utf8_lossy(&bytes).into_owned())) {
            (Some((inline, _)), Some(plain)) if inline.split_whitespace().ne(plain.split_whitespace()) => {
                bail!(INCONSISTENT, "InRelease and Release differ")
            }
            (Some((text, _)), _) | (None, Some(text)) => Self::parse(text),
            (None, None) => bail!(EMPTY, "the upstream has no InRelease or Release file"),
        }
    }

    /// Reads the suite in `directory`. With `keys`, it must be signed, and all its signature files must be valid.
    pub(crate) fn load(directory: &Path, keys: Option<&str>, scratch: &Path) -> Result<Self> {
        let [inline, plain, detached] = Self::FILES.map(|name| directory.join(name));
        if let Some(keys) = keys {
            if let Some(bytes) = read_optional(&inline)? {
                let (text, signature) = split_clearsigned(&String::from_utf8_lossy(&bytes))?;
                // Verifying the extracted text guarantees that gpgv and the parser see the same data.
                let mut file = tempfile::NamedTempFile::new_in(scratch)?;
                file.write_all(text.as_bytes())?;
                verify_signature(keys, file.path(), signature.as_bytes(), scratch)?;
            }
            match read_optional(&detached)? {
                _ if !plain.is_file() => {}
                Some(signature) => verify_signature(keys, &plain, &signature, scratch)?,
                None if !inline.is_file() => bail!(SIGNATURE, "the Release file has no signature"),
                None => {}
            }
        }
        Self::read(Some(&inline), Some(&plain))
    }

    pub(crate) fn value(&self, name: &str) -> &str {
        field(&self.text, name).next().unwrap_or_default()
    }

    pub(crate) fn names(&self) -> [&str; 2] {
        [self.value("Suite"), self.value("Codename")]
    }

    /// A date field in Unix seconds.
    pub(crate) fn time(&self, name: &str) -> Option<i64> {
        // The Debian archive writes `UTC` and Launchpad omits the hour's leading zero; RFC 2822 allows neither.
        let words = self.value(name).split_whitespace().map(|word| match word {
            "UTC" => "+0000".into(),
            _ if word.find(':') == Some(1) => format!("0{word}"),
            _ => word.into(),
        });
        let text = words.collect::<Vec<String>>().join(" ");

        // A wrong weekday must not disable the checks for rollback and expiry.
        let parser = DateTimeParser::new().relaxed_weekday(true);
        parser.parse_timestamp(text).ok().map(Timestamp::as_second)
    }

    /// The `Packages` and `Sources` indexes by uncompressed path, each with its compressed variants.
    pub(crate) fn package_indexes(&self) -> BTreeMap<&str, Vec<&Entry>> {
        let mut indexes = BTreeMap::<_, Vec<_>>::new();
        for entry in &self.entries {
            let name = uncompressed_name(&entry.path);
            if matches!(name.rsplit('/').next(), Some("Packages" | "Sources")) {
                indexes.entry(name).or_default().push(entry);
            }
        }
        indexes
    }

    /// The paths at which clients request an entry by its hash, starting with SHA-256.
    pub(crate) fn by_hash(&self, entry: &Entry) -> Vec<String> {
        if self.value("Acquire-By-Hash") != "yes" {
            return Vec::new();
        }
        let directory = entry.path.trim_end_matches(|c| c != '/');
        let path = |algorithm| {
            let line =
                field(&self.text, algorithm).find(|line| line.rsplit(' ').next() == Some(&entry.path))?;
            let digest = line.split(|c: char| !c.is_ascii_hexdigit()).next()?;
            Some(format!("{directory}by-hash/{algorithm}/{digest}"))
        };
        ["SHA256", "SHA512"].into_iter().filter_map(path).collect()
    }
}

fn read_optional(path: &Path) -> Result<Option<Vec<u8>>> {
    if !path.is_file() {
        return Ok(None);
    }
    let (mut file, mut bytes) = (File::open(path)?.take(MAX_RECORD_BYTES), Vec::new());
    file.read_to_end(&mut bytes).map_err(invalid)?;
    check_record_size(&file).map(|()| Some(bytes))
}

/// Splits an OpenPGP cleartext message into its signed text and its signature. Rejects any other content.
pub fn split_clearsigned(message: &str) -> Result<(String, String)> {
    let lines: Vec<_> = message.trim_end().lines().map(|line| line.trim_end_matches([' ', '\t'])).collect();
    let position = |marker| lines.iter().position(|line| *line == marker);
    let markers = [
        "-----BEGIN PGP SIGNED MESSAGE-----",
        "",
        "-----BEGIN PGP SIGNATURE-----",
        "-----END PGP SIGNATURE-----",
    ];
    match markers.map(position) {
        [Some(0), Some(blank), Some(begin), Some(end)] if blank < begin && end + 1 == lines.len() => {
            let text = lines[blank + 1..begin].iter().map(|line| line.strip_prefix("- ").unwrap_or(line));
            Ok((text.collect::<Vec<_>>().join("\n"), lines[begin..].join("\n") + "\n"))
        }
        _ => bail!(SIGNATURE, "InRelease has no signature, or has text outside its signature"),
    }
}
