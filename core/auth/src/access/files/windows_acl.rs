//! Windows ACLs as Samba stores them: versions 1 to 4 of its `xattr_NTACL`, which ends with a security descriptor
//! (MS-DTYP 2.4.6).

use super::{UnixUser, right};
use crate::SecretBox;
use crate::access::Users;

const ACCESS_ALLOWED: u8 = 0;
const ACCESS_DENIED: u8 = 1;
const INHERIT_ONLY: u8 = 0x08;

const READ_DATA: u32 = 0x01;
const WRITE_DATA: u32 = 0x02;
const ADD_SUBDIRECTORY: u32 = 0x04;
const TRAVERSE: u32 = 0x20;
const DELETE_CHILD: u32 = 0x40;
const DELETE: u32 = 0x1_0000;
const WRITE_DAC: u32 = 0x4_0000;

/// The relative id of the primary group of all users.
const DOMAIN_USERS: u32 = 513;
/// Samba gives a user the relative id `2 * uid + RID_BASE`, and a group the odd number after that of its gid.
const RID_BASE: u32 = 1000;

/// The part of a SID that names the server which issued it.
#[derive(Clone, Copy, Debug, Default, PartialEq)]
pub struct WindowsDomain([u32; 3]);

impl WindowsDomain {
    /// The domain of a cluster's SMB server. It is equal on all nodes, and after a restore.
    pub fn of(secrets: &SecretBox) -> Self {
        let bytes = secrets.sign("smb server sid", b"");
        let words = bytes.as_chunks::<4>().0;
        Self(std::array::from_fn(|index| u32::from_le_bytes(words[index])))
    }
}

impl std::fmt::Display for WindowsDomain {
    fn fmt(&self, f: &mut std::fmt::Formatter<'_>) -> std::fmt::Result {
        let [first, second, third] = self.0;
        write!(f, "S-1-5-21-{first}-{second}-{third}")
    }
}

/// The entries that apply to the file itself, in their stored order.
#[derive(Clone, Debug, Default, PartialEq)]
pub(super) struct WindowsAcl(Vec<Entry>);

#[derive(Clone, Copy, Debug, PartialEq)]
struct Entry {
    allows: bool,
    mask: u32,
    trustee: Trustee,
}

#[derive(Clone, Copy, Debug, PartialEq)]
enum Trustee {
    Everyone,
    User(u32),
    Group(u32),
    /// An account or group of another server.
    Foreign,
    Other,
}

fn u16_at(bytes: &[u8], offset: usize) -> Option<usize> {
    Some(u16::from_le_bytes(*bytes.get(offset..)?.first_chunk()?).into())
}

fn u32_at(bytes: &[u8], offset: usize) -> Option<u32> {
    Some(u32::from_le_bytes(*bytes.get(offset..)?.first_chunk()?))
}

/// The position of the security descriptor, which follows the hashes of its version.
fn descriptor_offset(value: &[u8]) -> Option<usize> {
    match u16_at(value, 0)? {
        1 => Some(8),
        2 => Some(28),
        3 => Some(80),
        4 => {
            let description_end = 78 + value.get(78..)?.iter().position(|byte| *byte == 0)? + 1;
            Some(description_end.next_multiple_of(4) + 8 + 64)
        }
        _ => None,
    }
}

impl Trustee {
    fn parse(sid: &[u8], domain: WindowsDomain) -> Option<Self> {
        let count = usize::from(*sid.get(1)?);
        let parts: Vec<u32> = (0..count).map(|index| u32_at(sid, 8 + 4 * index)).collect::<Option<_>>()?;

        Some(match (*sid.get(7)?, &parts[..]) {
            // Everyone, Network, Authenticated Users and Domain Users.
            (1, [0]) | (5, [2 | 11] | [21, _, _, _, DOMAIN_USERS]) => Self::Everyone,
            // The first two ids are those of root, which every Samba server has.
            (5, &[21, first, second, third, rid])
                if rid >= RID_BASE + 2 && [first, second, third] != domain.0 =>
            {
                Self::Foreign
            }
            (5, &[21, _, _, _, rid]) if rid >= RID_BASE && rid % 2 == 0 => Self::User((rid - RID_BASE) / 2),
            (5, &[21, _, _, _, rid]) if rid >= RID_BASE => Self::Group((rid - RID_BASE) / 2),
            (22, &[1, uid]) => Self::User(uid),
            (22, &[2, gid]) => Self::Group(gid),
            _ => Self::Other,
        })
    }
}

impl WindowsAcl {
    /// Samba refuses access to a file whose ACL it cannot read, so a malformed value grants nothing.
    pub fn parse(value: &[u8], domain: WindowsDomain) -> Self {
        Self::entries(value, domain).map(Self).unwrap_or_default()
    }

    fn entries(value: &[u8], domain: WindowsDomain) -> Option<Vec<Entry>> {
        // Samba counts offsets from the start of the value.
        let list = u32_at(value, descriptor_offset(value)? + 16)? as usize;
        if list == 0 {
            return Some(vec![Entry { allows: true, mask: u32::MAX, trustee: Trustee::Everyone }]);
        }

        let list = value.get(list..)?;
        let mut rest = list.get(8..)?;
        let mut entries = Vec::new();
        for _ in 0..u16_at(list, 4)? {
            let (entry, after) = rest.split_at_checked(u16_at(rest, 2)?)?;
            let &[kind, flags] = entry.first_chunk()?;
            if matches!(kind, ACCESS_ALLOWED | ACCESS_DENIED) && flags & INHERIT_ONLY == 0 {
                entries.push(Entry {
                    allows: kind == ACCESS_ALLOWED,
                    mask: u32_at(entry, 4)?,
                    trustee: Trustee::parse(entry.get(8..)?, domain)?,
                });
            }
            rest = after;
        }
        Some(entries)
    }

    /// The Unix ids that its SIDs of users and groups stand for. Those of another server get an id that nobody has.
    pub fn ids(&self) -> impl Iterator<Item = u32> {
        self.0.iter().filter_map(|entry| match entry.trustee {
            Trustee::User(id) | Trustee::Group(id) => Some(id),
            Trustee::Foreign => Some(UnixUser::NOBODY.uid),
            Trustee::Everyone | Trustee::Other => None,
        })
    }

    /// Whether an entry denies reading to an unknown user or group.
    pub fn refuses_unknown(&self, users: &Users) -> bool {
        let denials = self.0.iter().filter(|entry| !entry.allows && entry.mask & READ_DATA != 0);
        denials.map(|entry| entry.trustee).any(|trustee| match trustee {
            Trustee::User(uid) => !users.has_uid(uid),
            Trustee::Group(gid) => !users.has_gid(gid),
            Trustee::Foreign => true,
            Trustee::Everyone | Trustee::Other => false,
        })
    }

    /// The rights of one user.
    pub fn granted(&self, user: &UnixUser, is_directory: bool) -> u32 {
        self.evaluate(is_directory, |entry| match entry.trustee {
            Trustee::Everyone => true,
            Trustee::User(uid) => uid == user.uid,
            Trustee::Group(gid) => user.gids.contains(&gid),
            Trustee::Foreign | Trustee::Other => false,
        })
    }

    /// The rights that every user has.
    pub fn granted_to_all(&self, is_directory: bool) -> u32 {
        self.evaluate(is_directory, |entry| !entry.allows || entry.trustee == Trustee::Everyone)
    }

    /// The first entry that mentions a right decides it.
    fn evaluate(&self, is_directory: bool, applies: impl Fn(&Entry) -> bool) -> u32 {
        let mut allowed = 0;
        let mut decided = 0;
        for entry in self.0.iter().filter(|entry| applies(entry)) {
            if entry.allows {
                allowed |= entry.mask & !decided;
            }
            decided |= entry.mask;
        }

        let write = if is_directory { WRITE_DATA | ADD_SUBDIRECTORY } else { WRITE_DATA };
        let rights = [
            (READ_DATA, right::READ),
            (write, right::WRITE),
            (READ_DATA | TRAVERSE, right::SEARCH),
            (WRITE_DAC, right::CONTROL),
            (DELETE, right::DELETE),
            (DELETE_CHILD, right::DELETE_CHILD),
        ];
        rights.into_iter().filter(|(mask, _)| allowed & mask != 0).map(|(_, right)| right).sum()
    }
}

/// Parses any bytes as a Windows ACL, for the fuzz target. No user may lack a right that all users have.
#[doc(hidden)]
pub fn fuzz_windows_acl(bytes: &[u8]) {
    let acl = WindowsAcl::parse(bytes, WindowsDomain([1, 2, 3]));
    let user = UnixUser { uid: 100_000, gids: vec![100_000, 100_001] };
    assert_eq!(acl.granted_to_all(true) & !acl.granted(&user, true), 0);
}

#[cfg(test)]
mod tests {
    use super::*;
    use proptest::prelude::*;

    const DOMAIN: WindowsDomain = WindowsDomain([1, 2, 3]);
    const FULL_CONTROL: u32 = 0x1f_01ff;
    const EVERYONE: (u8, &[u32]) = (1, &[0]);
    const ANA: (u8, &[u32]) = (5, &[21, 1, 2, 3, 201_000]);
    const STAFF: (u8, &[u32]) = (22, &[2, 100_005]);

    type StoredEntry<'a> = (u8, u8, u32, (u8, &'a [u32]));

    fn encode(entries: &[StoredEntry<'_>]) -> Vec<u8> {
        let mut value = vec![1, 0, 1, 0, 0, 0, 2, 0, 1, 0, 4, 0x80];
        value.extend([0; 12]);
        value.extend(28_u32.to_le_bytes());
        value.extend([2, 0, 0, 0, entries.len() as u8, 0, 0, 0]);
        for (kind, flags, mask, (authority, parts)) in entries {
            value.extend([*kind, *flags, 16 + 4 * parts.len() as u8, 0]);
            value.extend(mask.to_le_bytes());
            value.extend([1, parts.len() as u8, 0, 0, 0, 0, 0, *authority]);
            value.extend(parts.iter().flat_map(|part| part.to_le_bytes()));
        }
        value
    }

    #[test]
    fn the_first_entry_that_mentions_a_right_decides() {
        let acl = WindowsAcl::parse(
            &encode(&[
                (ACCESS_ALLOWED, 0, FULL_CONTROL, ANA),
                (ACCESS_DENIED, 0, READ_DATA, STAFF),
                (ACCESS_ALLOWED, INHERIT_ONLY, FULL_CONTROL, EVERYONE),
                (ACCESS_ALLOWED, 0, READ_DATA, EVERYONE),
            ]),
            DOMAIN,
        );
        let granted = |uid, gids| acl.granted(&UnixUser { uid, gids }, false);

        assert_eq!(granted(100_000, vec![100_005]), right::ALL);
        assert_eq!(granted(100_001, vec![100_005]), 0);
        assert_eq!(granted(100_002, Vec::new()), right::READ | right::SEARCH);
        assert_eq!(acl.granted_to_all(false), 0);
    }

    #[test]
    fn an_account_of_another_server_matches_no_user() {
        let ana = UnixUser { uid: 100_000, gids: vec![100_000] };
        let users = Users::with_uids(&[("ana", ana.uid)]);
        let parse =
            |kind| WindowsAcl::parse(&encode(&[(kind, 0, FULL_CONTROL, ANA)]), WindowsDomain([4, 5, 6]));

        assert_eq!(parse(ACCESS_ALLOWED).granted(&ana, false), 0);
        assert!(parse(ACCESS_ALLOWED).ids().all(|id| !users.has_uid(id)));
        assert!(parse(ACCESS_DENIED).refuses_unknown(&users));
    }

    #[test]
    fn a_truncated_value_grants_nothing() {
        let value = encode(&[(ACCESS_ALLOWED, 0, FULL_CONTROL, EVERYONE)]);
        assert_eq!(WindowsAcl::parse(&value, DOMAIN).granted_to_all(true), right::ALL);
        for len in 0..value.len() {
            assert_eq!(WindowsAcl::parse(&value[..len], DOMAIN).granted_to_all(true), 0, "{len}");
        }
    }

    proptest! {
        #![proptest_config(ProptestConfig { rng_seed: proptest::test_runner::RngSeed::Fixed(1), ..Default::default() })]

        #[test]
        fn a_damaged_value_keeps_the_invariant(changes in prop::collection::vec((0..100_usize, any::<u8>()), 0..4)) {
            let mut value = encode(&[
                (ACCESS_DENIED, 0, WRITE_DATA, STAFF),
                (ACCESS_ALLOWED, 0, FULL_CONTROL, ANA),
                (ACCESS_ALLOWED, 0, FULL_CONTROL, EVERYONE),
            ]);
            for (offset, byte) in changes {
                value[offset] = byte;
            }
            fuzz_windows_acl(&value);
        }
    }
}
