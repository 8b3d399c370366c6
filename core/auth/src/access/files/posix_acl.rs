//! POSIX access control lists, in the binary form of Linux's extended attributes.

use super::{UnixUser, right};
use crate::access::Users;
use std::collections::BTreeMap;

const VERSION: [u8; 4] = 2_u32.to_le_bytes();
const OWNER: u16 = 0x01;
const USER: u16 = 0x02;
const OWNING_GROUP: u16 = 0x04;
const GROUP: u16 = 0x08;
const MASK: u16 = 0x10;
const OTHER: u16 = 0x20;
const NO_ID: u32 = u32::MAX;

/// A valid POSIX ACL.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct Acl(Vec<Rule>);

#[derive(Clone, Copy, Debug, PartialEq, Eq)]
struct Rule {
    tag: u16,
    id: u32,
    permissions: u16,
}

impl Acl {
    /// Validates an attribute's value. One without entries stands for no ACL.
    pub fn parse(value: &[u8]) -> Result<Option<Self>, String> {
        let invalid = |cause: &str| Err(format!("invalid POSIX ACL: {cause}"));
        if value.is_empty() || value == VERSION {
            return Ok(None);
        }
        let Some((entries, [])) = value.strip_prefix(&VERSION).map(|rest| rest.as_chunks::<8>()) else {
            return invalid("unknown version or incomplete entry");
        };
        let mut rules: Vec<_> = entries.iter().map(Rule::parse).collect();
        rules.sort_by_key(|rule| (rule.tag, rule.id));
        let acl = Self(rules);
        let is_named = acl.has(USER) || acl.has(GROUP);
        if !acl.0.iter().all(Rule::is_valid) {
            invalid("unknown tag, id or permission")
        } else if !acl.0.is_sorted_by(|a, b| (a.tag, a.id) < (b.tag, b.id)) {
            invalid("duplicate entry")
        } else if ![OWNER, OWNING_GROUP, OTHER].into_iter().all(|tag| acl.has(tag)) {
            invalid("the owner, the group and others each need an entry")
        } else if is_named && !acl.has(MASK) {
            invalid("named users and groups need a mask")
        } else {
            Ok(Some(acl))
        }
    }

    /// The value of its extended attribute.
    pub fn to_bytes(&self) -> Vec<u8> {
        let mut value = VERSION.to_vec();
        for rule in &self.0 {
            value.extend(rule.tag.to_le_bytes());
            value.extend(rule.permissions.to_le_bytes());
            value.extend(rule.id.to_le_bytes());
        }
        value
    }

    fn has(&self, tag: u16) -> bool {
        self.0.iter().any(|rule| rule.tag == tag)
    }

    fn permissions(&self, tag: u16) -> Option<u32> {
        let rule = self.0.iter().find(|rule| rule.tag == tag)?;
        Some(rule.permissions.into())
    }

    /// The entries that the mode mirrors, and their shifts in it.
    fn classes(&self) -> [(u16, u32); 3] {
        let group = if self.has(MASK) { MASK } else { OWNING_GROUP };
        [(OWNER, 6), (group, 3), (OTHER, 0)]
    }

    /// Whether it says more than a mode can.
    pub fn is_extended(&self) -> bool {
        self.has(MASK)
    }

    /// Whether it grants everything to everyone, and names only the file's own user and group.
    pub fn is_unrestricted(&self, uid: Option<u32>, gid: Option<u32>) -> bool {
        self.0.iter().all(|rule| match rule.tag {
            USER if uid != Some(rule.id) => false,
            GROUP if gid != Some(rule.id) => false,
            _ => rule.permissions == 0o7,
        })
    }

    /// The nine permission bits of the mode.
    pub fn mode(&self) -> u32 {
        let bits = |(tag, shift): (u16, u32)| self.permissions(tag).unwrap_or(0) << shift;
        self.classes().into_iter().map(bits).sum()
    }

    /// The ACL after a `chmod`.
    #[must_use]
    pub fn with_mode(mut self, mode: u32) -> Self {
        for (tag, shift) in self.classes() {
            for rule in self.0.iter_mut().filter(|rule| rule.tag == tag) {
                rule.permissions = (mode >> shift & 7) as u16;
            }
        }
        self
    }

    /// The ids of the users that it names.
    pub fn users(&self) -> impl Iterator<Item = u32> {
        self.0.iter().filter(|rule| rule.tag == USER).map(|rule| rule.id)
    }

    /// The ids of the groups that it names.
    pub fn groups(&self) -> impl Iterator<Item = u32> {
        self.0.iter().filter(|rule| rule.tag == GROUP).map(|rule| rule.id)
    }

    /// Replaces the ids of users and groups. Entries that get the same id are merged.
    #[must_use]
    pub fn with_ids(mut self, users: &BTreeMap<u32, u32>, groups: &BTreeMap<u32, u32>) -> Self {
        for rule in &mut self.0 {
            let ids = match rule.tag {
                USER => users,
                GROUP => groups,
                _ => continue,
            };
            rule.id = ids.get(&rule.id).copied().unwrap_or(rule.id);
        }

        self.0.sort_by_key(|rule| (rule.tag, rule.id));
        self.0.dedup_by(|later, earlier| {
            let is_same = (later.tag, later.id) == (earlier.tag, earlier.id);
            if is_same {
                earlier.permissions |= later.permissions;
            }
            is_same
        });
        self
    }

    /// The access ACL of a file that is created with a mode below this default ACL.
    #[must_use]
    pub fn inherited(&self, requested_mode: u32) -> Self {
        self.clone().with_mode(self.mode() & requested_mode)
    }

    fn effective(&self, rule: &Rule) -> u32 {
        let mask = self.permissions(MASK).filter(|_| rule.tag != OTHER);
        u32::from(rule.permissions) & mask.unwrap_or(7)
    }

    /// The permission bits of a user who does not own the file.
    pub(super) fn granted(&self, user: &UnixUser, file_gid: Option<u32>) -> u32 {
        if let Some(rule) = self.0.iter().find(|rule| rule.tag == USER && rule.id == user.uid) {
            return self.effective(rule);
        }

        let is_own_group = |rule: &&Rule| match rule.tag {
            OWNING_GROUP => file_gid.is_some_and(|gid| user.gids.contains(&gid)),
            GROUP => user.gids.contains(&rule.id),
            _ => false,
        };
        let of_groups = self.0.iter().filter(is_own_group).map(|rule| self.effective(rule));
        of_groups.reduce(|all, bits| all | bits).or(self.permissions(OTHER)).unwrap_or(0)
    }

    /// Whether an entry keeps an unknown user or group from reading, who might otherwise be allowed to.
    pub(super) fn refuses_unknown(&self, users: &Users, file_gid: Option<u32>) -> bool {
        let others_read = self.mode() & right::READ != 0;
        self.0.iter().filter(|rule| self.effective(rule) & right::READ == 0).any(|rule| match rule.tag {
            USER => !users.has_uid(rule.id),
            GROUP => others_read && !users.has_gid(rule.id),
            OWNING_GROUP => others_read && !file_gid.is_some_and(|gid| users.has_gid(gid)),
            _ => false,
        })
    }

    /// The permission bits that everyone besides the owner has.
    pub(super) fn granted_to_all(&self) -> u32 {
        let others = self.0.iter().filter(|rule| !matches!(rule.tag, OWNER | MASK));
        others.fold(7, |all, rule| all & self.effective(rule))
    }
}

impl Rule {
    fn parse(&[t0, t1, p0, p1, id @ ..]: &[u8; 8]) -> Self {
        let tag = u16::from_le_bytes([t0, t1]);
        let is_named = matches!(tag, USER | GROUP);
        Self {
            tag,
            id: if is_named { u32::from_le_bytes(id) } else { NO_ID },
            permissions: u16::from_le_bytes([p0, p1]),
        }
    }

    fn is_valid(&self) -> bool {
        self.permissions <= 7
            && match self.tag {
                USER | GROUP => self.id != NO_ID,
                tag => matches!(tag, OWNER | OWNING_GROUP | MASK | OTHER),
            }
    }
}

/// Parses any bytes as an ACL, for the fuzz target. An accepted one must keep its meaning when it is stored.
#[doc(hidden)]
pub fn fuzz_acl(bytes: &[u8]) {
    if let Ok(Some(acl)) = Acl::parse(bytes) {
        assert_eq!(acl.clone().with_mode(acl.mode()), acl);
        assert_eq!(Acl::parse(&acl.to_bytes()).ok().flatten(), Some(acl));
    }
}

#[cfg(test)]
mod tests {
    use super::*;
    use proptest::prelude::*;

    #[test]
    fn entries_that_are_mapped_to_one_id_are_merged() {
        let acl = |named: &[(u16, u32, u16)]| {
            let base = [OWNER, OWNING_GROUP, MASK, OTHER].map(|tag| Rule { tag, id: NO_ID, permissions: 7 });
            let named = named.iter().map(|&(tag, id, permissions)| Rule { tag, id, permissions });
            Acl::parse(&Acl(base.into_iter().chain(named).collect()).to_bytes()).unwrap().unwrap()
        };

        let old = acl(&[(USER, 1, 4), (USER, 2, 2), (USER, 3, 0), (GROUP, 1, 5)]);
        let new = old.with_ids(&[(1, 9), (2, 9)].into(), &BTreeMap::new());
        assert_eq!(new, acl(&[(USER, 3, 0), (USER, 9, 6), (GROUP, 1, 5)]));
    }

    proptest! {
        #![proptest_config(ProptestConfig { rng_seed: proptest::test_runner::RngSeed::Fixed(1), ..Default::default() })]

        #[test]
        fn an_accepted_acl_round_trips_and_follows_the_mode(
            extra in prop::collection::vec((0..7_u16, 0..3_u32, 0..9_u16), 0..3),
            garbage in any::<Vec<u8>>(),
            mode in 0..0o1000_u32,
        ) {
            let _ = Acl::parse(&[&VERSION[..], &garbage[..]].concat());
            let base = [OWNER, OWNING_GROUP, MASK, OTHER].map(|tag| Rule { tag, id: NO_ID, permissions: 5 });
            let extra = extra.into_iter().map(|(bit, id, permissions)| Rule { tag: 1 << bit, id, permissions });
            if let Ok(Some(acl)) = Acl::parse(&Acl(base.into_iter().chain(extra).collect()).to_bytes()) {
                let acl = acl.with_mode(mode);
                prop_assert_eq!(acl.mode(), mode);
                prop_assert_eq!(Acl::parse(&acl.to_bytes()).unwrap(), Some(acl));
            }
        }
    }
}
