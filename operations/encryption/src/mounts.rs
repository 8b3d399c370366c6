//! Parses `/proc/self/mountinfo` and `/proc/swaps`.

use std::ffi::OsString;
use std::os::unix::ffi::OsStringExt;
use std::path::PathBuf;

#[derive(Debug, PartialEq)]
pub struct Mount {
    pub id: u64,
    /// `MAJOR:MINOR`. The major number is 0 if the file system has no single block device.
    pub device: String,
    pub point: PathBuf,
    pub kind: String,
    pub source: String,
    /// The options of the file system, not of the mount.
    pub options: String,
}

pub struct Swap {
    pub path: PathBuf,
    /// `partition` or `file`.
    pub kind: String,
}

/// Decodes the kernel's octal escapes, such as `\040` for a space.
fn unescape(mut field: &[u8]) -> PathBuf {
    let mut bytes = Vec::new();
    loop {
        let (byte, rest) = match field {
            [b'\\', high @ b'0'..=b'3', middle @ b'0'..=b'7', low @ b'0'..=b'7', rest @ ..] => {
                (((high & 7) << 6) | ((middle & 7) << 3) | (low & 7), rest)
            }
            [byte, rest @ ..] => (*byte, rest),
            [] => return OsString::from_vec(bytes).into(),
        };
        bytes.push(byte);
        field = rest;
    }
}

fn text(field: &[u8]) -> String {
    unescape(field).to_string_lossy().into_owned()
}

/// Skips malformed lines.
pub fn parse_mounts(mountinfo: &[u8]) -> Vec<Mount> {
    let parse = |line: &[u8]| {
        let mut fields = line.split(|byte| *byte == b' ');
        let (id, device, point) = (fields.next()?, fields.nth(1)?, fields.nth(1)?);
        let mut fields = fields.skip_while(|field| *field != b"-").skip(1);
        Some(Mount {
            id: text(id).parse().ok()?,
            device: text(device),
            point: unescape(point),
            kind: text(fields.next()?),
            source: text(fields.next()?),
            options: text(fields.next()?),
        })
    };
    mountinfo.split(|byte| *byte == b'\n').filter_map(parse).collect()
}

pub fn parse_swaps(swaps: &[u8]) -> Vec<Swap> {
    let parse = |line: &[u8]| {
        let mut fields = line.split(u8::is_ascii_whitespace).filter(|field| !field.is_empty());
        Some(Swap { path: unescape(fields.next()?), kind: fields.next().map(text).unwrap_or_default() })
    };
    swaps.split(|byte| *byte == b'\n').skip(1).filter_map(parse).collect()
}

/// The fuzz target of both parsers.
pub fn fuzz(bytes: &[u8]) {
    let lines = bytes.split(|byte| *byte == b'\n').count();
    assert!(parse_mounts(bytes).len() <= lines && parse_swaps(bytes).len() < lines);
}

#[cfg(test)]
mod tests {
    use super::*;
    use stead_runtime::Rng;

    #[test]
    fn any_mount_point_is_decoded_and_damage_is_tolerated() {
        let rng = Rng::seeded(1);
        for _ in 0..1000 {
            let point = [&b"/"[..], &rng.bytes::<24>()].concat();
            let escaped = point.iter().flat_map(|byte| match b" \t\n\\".contains(byte) {
                true => format!("\\{byte:03o}").into_bytes(),
                false => vec![*byte],
            });
            let tags = " shared:1".repeat(rng.below(3) as usize);
            let mut line = Vec::from_iter(b"36 35 8:1 / ".iter().copied().chain(escaped));
            line.extend(format!(" rw{tags} - ext4  rw\n").bytes());
            let expected = Mount {
                id: 36,
                device: "8:1".into(),
                point: OsString::from_vec(point).into(),
                kind: "ext4".into(),
                source: String::new(),
                options: "rw".into(),
            };
            assert_eq!(parse_mounts(&line), [expected]);
            let at = rng.below(line.len() as u64) as usize;
            line[at] = rng.bytes::<1>()[0];
            fuzz(&line);
            fuzz(&line[..at]);
        }
    }
}
