//! Recognizes the Windows ACL that Samba gives a new file in a folder without restrictions.
//!
//! Samba derives the same access from mode 0777 if a file has no stored ACL. The layout is version 4 of Samba's
//! `xattr_NTACL`, which ends with a security descriptor (MS-DTYP 2.4.6).

const VERSION: [u8; 2] = [4, 0];
/// The descriptor follows two hashes and a time.
const DESCRIPTOR_OFFSET: usize = 160;
/// Revision 1, with only the flags `SE_DACL_PRESENT` and `SE_SELF_RELATIVE`.
const DESCRIPTOR_START: [u8; 4] = [1, 0, 0x04, 0x80];
/// The offsets of the owner, the group and the two lists. Samba writes these parts consecutively.
const OFFSETS_BYTES: usize = 16;
const LIST_HEADER_BYTES: usize = 8;
/// The type `ACCESS_ALLOWED`, without inheritance flags.
const ALLOW: [u8; 2] = [0, 0];
const FULL_CONTROL: [u8; 4] = 0x001f_01ff_u32.to_le_bytes();
/// S-1-1-0.
const EVERYONE: &[u8] = &[1, 1, 0, 0, 0, 0, 0, 1, 0, 0, 0, 0];

/// Whether the value gives full control to the owner, the group and everyone, and says nothing else.
pub fn is_default(value: &[u8]) -> bool {
    value.starts_with(&VERSION) && after_default_entries(value).is_some_and(<[u8]>::is_empty)
}

fn after_default_entries(value: &[u8]) -> Option<&[u8]> {
    let descriptor = value.get(DESCRIPTOR_OFFSET..)?.strip_prefix(&DESCRIPTOR_START)?;
    let (owner, rest) = split_sid(descriptor.get(OFFSETS_BYTES..)?)?;
    let (group, list) = split_sid(rest)?;
    let mut entries = list.get(LIST_HEADER_BYTES..)?;
    for sid in [owner, group, EVERYONE] {
        let (_size, body) = entries.strip_prefix(&ALLOW)?.split_at_checked(2)?;
        entries = body.strip_prefix(&FULL_CONTROL)?.strip_prefix(sid)?;
    }
    Some(entries)
}

fn split_sid(bytes: &[u8]) -> Option<(&[u8], &[u8])> {
    let subauthorities = usize::from(*bytes.get(1)?);
    bytes.split_at_checked(8 + 4 * subauthorities)
}

#[cfg(test)]
mod tests {
    use super::*;
    use base64::prelude::{BASE64_STANDARD, Engine};

    /// The attribute of a new file from Samba 4.17.
    const SAMPLE: &str = "\
        BAAEAAAAAgAEAAIAAQAOJWCjSiDPNF76ZTCTWVdPETTCUZPPc0rj2RK3kd19TwAAAAAAAAAAAAAAAAAAAAAAAAAAAAAA\
        AAAAAAAAAAAAcG9zaXhfYWNsAAat7NMmmt0BF6LWT3pMBbmKMXTqBGrE3aq6MsFJYKlbDxsN1KiG3EcAAAAAAAAAAAAA\
        AAAAAAAAAAAAAAAAAAAAAAAAAAAAAAEABIC0AAAA0AAAAAAAAADsAAAAAQUAAAAAAAUVAAAASxvYLU6TwfuX8+b+xPJi\
        kQEFAAAAAAAFFQAAAEsb2C1Ok8H7l/Pm/gECAAACAGQAAwAAAAAAJAD/AR8AAQUAAAAAAAUVAAAASxvYLU6TwfuX8+b+\
        xPJikQAAJAD/AR8AAQUAAAAAAAUVAAAASxvYLU6TwfuX8+b+AQIAAAAAFAD/AR8AAQEAAAAAAAEAAAAA";

    #[test]
    fn only_the_default_acl_is_recognized() {
        let sample = BASE64_STANDARD.decode(SAMPLE).unwrap();
        assert!(is_default(&sample));
        for len in 0..sample.len() {
            assert!(!is_default(&sample[..len]));
        }
        let last_entry = sample.len() - 20;
        assert!(!is_default(&[&sample[..], &sample[last_entry..]].concat()));
        for (field, offset) in [
            ("control", DESCRIPTOR_OFFSET + 3),
            ("type", last_entry),
            ("flags", last_entry + 1),
            ("mask", last_entry + 4),
            ("trustee", last_entry + 16),
        ] {
            let mut changed = sample.clone();
            changed[offset] ^= 1;
            assert!(!is_default(&changed), "{field}");
        }
    }
}
