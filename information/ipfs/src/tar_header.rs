//! Headers of TAR archives: POSIX `ustar`, with `pax` records for what does not fit into one.

use tar::{Builder, EntryType, Header};

/// Everything in an archive is a multiple of this.
pub const BLOCK: usize = 512;
/// The largest size that eleven octal digits can say.
const SIZE_MAX: u64 = 0o777_7777_7777;
/// Where a name's or a link's field ends.
const NAME: usize = 100;

/// What a member is.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum Member<'a> {
    /// A file of so many bytes.
    File(u64),
    /// A directory.
    Directory,
    /// A symbolic link, and where it points.
    Symlink(&'a str),
}

/// The bytes before a member's contents. Times are not known, so all are the epoch: the same tree is always
/// the same archive.
pub fn header(path: &str, member: Member<'_>) -> Vec<u8> {
    let (kind, size, target, mode) = match member {
        Member::File(size) => (EntryType::Regular, size, "", 0o644),
        Member::Directory => (EntryType::Directory, 0, "", 0o755),
        Member::Symlink(target) => (EntryType::Symlink, 0, target, 0o777),
    };
    let mut path = path.to_owned();
    if member == Member::Directory {
        path.push('/');
    }
    let size_text = size.to_string();
    let records = [
        (!fits(&path)).then_some(("path", path.as_bytes())),
        (!fits(target)).then_some(("linkpath", target.as_bytes())),
        (size > SIZE_MAX).then_some(("size", size_text.as_bytes())),
    ];
    let mut header = Header::new_ustar();
    // `set_path` would normalize names and refuse long ones, which the pax records hold in full.
    header.as_old_mut().name = name_field(&path);
    header.as_old_mut().linkname = name_field(target);
    header.set_entry_type(kind);
    header.set_size(size.min(SIZE_MAX));
    header.set_mode(mode);
    header.set_uid(0);
    header.set_gid(0);
    header.set_cksum();
    let mut out = pax_header(records.into_iter().flatten());
    out.extend_from_slice(header.as_bytes());
    out
}

/// Zeros behind contents of that size.
pub fn padding(size: u64) -> usize {
    // Less than a block.
    (size.wrapping_neg() % BLOCK as u64) as usize
}

/// Whether readers of any age understand a name.
fn fits(name: &str) -> bool {
    name.len() <= NAME && name.is_ascii()
}

/// Truncates or pads a name to the size of its header field.
fn name_field(name: &str) -> [u8; NAME] {
    std::array::from_fn(|index| name.as_bytes().get(index).copied().unwrap_or(0))
}

/// Encodes a pax extended header, or nothing if there are no records.
fn pax_header<'a>(records: impl IntoIterator<Item = (&'a str, &'a [u8])>) -> Vec<u8> {
    let mut builder = Builder::new(Vec::new());
    builder.append_pax_extensions(records).expect("writing to memory cannot fail");
    // `into_inner` would append the end-of-archive marker.
    std::mem::take(builder.get_mut())
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn lengths_count_themselves() {
        for value in [0, 1, 88, 89, 90, 91, 985, 986, 987, 988, 5000] {
            let mut out = pax_header([("path", "x".repeat(value).as_bytes())]).split_off(BLOCK);
            out.retain(|byte| *byte != 0);
            let said: usize = std::str::from_utf8(&out).unwrap().split(' ').next().unwrap().parse().unwrap();
            assert_eq!(said, out.len(), "{value}");
        }
    }

    #[test]
    fn members_are_whole_blocks() {
        assert_eq!(header("a", Member::File(3)).len(), BLOCK);
        assert_eq!(header(&"ü".repeat(10), Member::Directory).len(), 3 * BLOCK);
        assert_eq!(header(&"a".repeat(101), Member::Symlink("x")).len(), 3 * BLOCK);
        let large = header("a", Member::File(SIZE_MAX + 1));
        assert!(large.windows(16).any(|part| part == b"size=8589934592\n"), "{large:?}");
        assert_eq!([padding(0), padding(1), padding(512), padding(513)], [0, 511, 0, 511]);
    }
}
