//! Reads the packages of `cargo xtask package` and `release`. Paths in an archive are only compared, never created.

use std::fs::File;
use std::io::{self, BufRead, BufReader, Read, Write};
use std::path::Path;

/// The limit for a package, and for its executable.
pub const MAX_BYTES: u64 = 1 << 30;
/// Bounds the work that a highly compressed archive can cause.
const MAX_UNPACKED_BYTES: u64 = 2 << 30;
const MAX_CONTROL_BYTES: u64 = 1 << 20;
const MAX_XZ_MEMORY_KIB: u32 = 128 << 10;
const DEB_MAGIC: &[u8] = b"!<arch>\n";
const TARBALL_MAGICS: [(&str, &[u8]); 2] = [(".gz", b"\x1f\x8b"), (".xz", b"\xfd7zXZ\0")];

/// The metadata of a package.
#[derive(Debug, PartialEq, Eq)]
pub struct Label {
    pub version: String,
    pub architecture: String,
}

impl Label {
    fn new(version: &str, architecture: &str) -> io::Result<Self> {
        // Debian writes the hyphen of a prerelease as a tilde.
        let version = version.replace('~', "-");
        if version.len() > 64 || semver::Version::parse(&version).is_err() {
            return Err(io::Error::other("its version is invalid"));
        }
        if !["amd64", "arm64"].contains(&architecture) {
            return Err(io::Error::other("its architecture is neither amd64 nor arm64"));
        }
        Ok(Self { version, architecture: architecture.into() })
    }

    /// Parses `stead-VERSION-linux-ARCH/bin/stead`.
    fn of_executable(path: &str) -> Option<io::Result<Self>> {
        let top = path.strip_prefix("stead-")?.strip_suffix("/bin/stead")?;
        let (version, architecture) = top.rsplit_once("-linux-")?;
        Some(Self::new(version, architecture))
    }

    fn of_control(text: &str) -> io::Result<Self> {
        let field = |name| text.lines().find_map(|line| line.strip_prefix(name)).map_or("", str::trim);
        match field("Package:") {
            "stead" => Self::new(field("Version:"), field("Architecture:")),
            _ => Err(io::Error::other("it is another program's package")),
        }
    }
}

/// Reads the version and the architecture.
pub fn inspect(package: &Path) -> io::Result<Label> {
    read(BufReader::new(File::open(package)?), &mut |_, _| Ok(()), false)
}

/// Copies the executable to `output`, if `reserve` accepts its size.
pub fn extract(
    package: &Path,
    output: &mut impl Write,
    reserve: impl Fn(u64) -> io::Result<()>,
) -> io::Result<Label> {
    let mut copy = |content: &mut dyn Read, size| {
        reserve(size)?;
        match io::copy(&mut BufReader::with_capacity(1 << 20, content), output)? == size {
            true => Ok(()),
            false => Err(io::Error::other("it is truncated")),
        }
    };
    read(BufReader::new(File::open(package)?), &mut copy, true)
}

type Visitor<'a> = &'a mut dyn FnMut(&mut dyn Read, u64) -> io::Result<()>;

fn read(mut package: impl BufRead, executable: Visitor<'_>, needs_executable: bool) -> io::Result<Label> {
    let start = package.fill_buf()?;
    let is_deb = start.starts_with(DEB_MAGIC);
    let tarball = TARBALL_MAGICS.iter().find(|(_, magic)| start.starts_with(magic));
    if let Some((compression, _)) = tarball {
        let is_executable = |path: &str| Label::of_executable(path).is_some();
        let path = find(&mut package, compression, is_executable, executable)?;
        return Label::of_executable(&path).unwrap_or_else(|| Err(missing()));
    }
    if !is_deb {
        return Err(io::Error::other("it is neither a .deb nor a tarball (.tar.gz or .tar.xz)"));
    }
    let (mut archive, mut control) = (ar::Archive::new(package), String::new());
    while let Some(member) = archive.next_entry() {
        let mut member = member?;
        let name = String::from_utf8_lossy(member.header().identifier()).into_owned();
        if let Some(compression) = name.strip_prefix("control.tar") {
            let mut keep = |content: &mut dyn Read, _| {
                content.take(MAX_CONTROL_BYTES).read_to_string(&mut control).map(drop)
            };
            find(&mut member, compression, |path| path == "control", &mut keep)?;
        } else if let Some(compression) = name.strip_prefix("data.tar") {
            let label = Label::of_control(&control)?;
            if needs_executable {
                find(&mut member, compression, |path| path == "usr/bin/stead", executable)?;
            }
            return Ok(label);
        }
    }
    Err(missing())
}

/// Visits the first regular file of a tar archive whose path matches, and returns the path.
fn find(
    archive: &mut dyn Read,
    compression: &str,
    matches: impl Fn(&str) -> bool,
    visit: Visitor<'_>,
) -> io::Result<String> {
    let unpacked: Box<dyn Read + '_> = match compression {
        "" => Box::new(archive),
        ".gz" => Box::new(flate2::read::GzDecoder::new(archive)),
        ".xz" => Box::new(lzma_rust2::XzReader::new_mem_limit(archive, true, MAX_XZ_MEMORY_KIB)),
        _ => return Err(io::Error::other("its compression is neither gzip nor xz")),
    };
    for entry in tar::Archive::new(unpacked.take(MAX_UNPACKED_BYTES)).entries()? {
        let mut entry = entry?;
        let path = String::from_utf8_lossy(&entry.path_bytes()).into_owned();
        let (path, size) = (path.trim_start_matches("./"), entry.size());
        if entry.header().entry_type().is_file() && matches(path) {
            if size > MAX_BYTES {
                return Err(io::Error::other("its executable exceeds 1 GiB"));
            }
            return visit(&mut entry, size).map(|()| path.to_owned());
        }
    }
    Err(missing())
}

fn missing() -> io::Error {
    io::Error::other("it does not contain the stead executable")
}

#[cfg(test)]
mod tests {
    use super::*;

    fn tar(path: &str, content: &[u8]) -> Vec<u8> {
        let (mut archive, mut header) = (tar::Builder::new(Vec::new()), tar::Header::new_gnu());
        header.set_size(content.len() as u64);
        archive.append_data(&mut header, path, content).unwrap();
        archive.into_inner().unwrap()
    }

    fn deb(control: &str) -> Vec<u8> {
        let mut archive = ar::Builder::new(Vec::new());
        for (name, content) in [
            ("control.tar", tar("./control", control.as_bytes())),
            ("data.tar", tar("./usr/bin/stead", b"program")),
        ] {
            let header = ar::Header::new(name.into(), content.len() as u64);
            archive.append(&header, &content[..]).unwrap();
        }
        archive.into_inner().unwrap()
    }

    fn open(package: &[u8]) -> io::Result<(Label, Vec<u8>)> {
        let mut executable = Vec::new();
        let label = read(package, &mut |content, _| content.read_to_end(&mut executable).map(drop), true)?;
        Ok((label, executable))
    }

    const CONTROL: &str = "Package: stead\r\nVersion: 1.2.0~rc.1\r\nArchitecture: arm64\r\n";

    #[test]
    fn a_debian_package_yields_its_label_and_executable() {
        let label = Label::new("1.2.0-rc.1", "arm64").unwrap();
        assert_eq!(open(&deb(CONTROL)).unwrap(), (label, b"program".to_vec()));
        for (valid, invalid) in [("stead", "other"), ("1.2.0", "1.x"), ("arm64", "i386")] {
            assert!(open(&deb(&CONTROL.replace(valid, invalid))).is_err());
        }
    }

    #[test]
    fn damage_at_any_offset_causes_no_panic() {
        let package = deb(CONTROL);
        for offset in 0..package.len() {
            let _ = open(&package[..offset]);
            let mut damaged = package.clone();
            damaged[offset] ^= 1 << (offset % 8);
            let _ = open(&damaged);
        }
    }
}
