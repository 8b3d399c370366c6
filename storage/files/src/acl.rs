//! POSIX access control lists, in the binary form of Linux's extended attributes.

use crate::{ErrorKind, Result, Stat};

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
    pub(crate) fn parse(value: &[u8]) -> Result<Option<Self>> {
        let invalid = |cause: &str| Err(ErrorKind::Invalid.with(format!("invalid POSIX ACL: {cause}")));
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

    pub(crate) fn to_bytes(&self) -> Vec<u8> {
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
    pub(crate) fn is_extended(&self) -> bool {
        self.has(MASK)
    }

    /// Whether it grants everything to everyone, and names only the file's own user and group.
    pub(crate) fn is_unrestricted(&self, stat: &Stat) -> bool {
        self.0.iter().all(|rule| match rule.tag {
            USER if stat.uid != Some(rule.id) => false,
            GROUP if stat.gid != Some(rule.id) => false,
            _ => rule.permissions == 0o7,
        })
    }

    /// The nine permission bits of the mode.
    pub(crate) fn mode(&self) -> u32 {
        let bits = |(tag, shift): (u16, u32)| self.permissions(tag).unwrap_or(0) << shift;
        self.classes().into_iter().map(bits).sum()
    }

    /// The ACL after a `chmod`.
    pub(crate) fn with_mode(mut self, mode: u32) -> Self {
        for (tag, shift) in self.classes() {
            for rule in self.0.iter_mut().filter(|rule| rule.tag == tag) {
                rule.permissions = (mode >> shift & 7) as u16;
            }
        }
        self
    }

    /// Whether a user who does not own the file has all of `bits` (4 read, 2 write, 1 execute).
    pub fn grants(
        &self,
        uid: u32,
        is_member: impl Fn(u32) -> bool,
        file_gid: Option<u32>,
        bits: u32,
    ) -> bool {
        let mask = self.permissions(MASK).unwrap_or(7);
        let allows = |rule: &Rule| u32::from(rule.permissions) & mask & bits == bits;
        if let Some(rule) = self.0.iter().find(|rule| rule.tag == USER && rule.id == uid) {
            return allows(rule);
        }
        let is_own_group = |rule: &&Rule| match rule.tag {
            OWNING_GROUP => file_gid.is_some_and(&is_member),
            GROUP => is_member(rule.id),
            _ => false,
        };
        let mut groups = self.0.iter().filter(is_own_group).peekable();
        match groups.peek() {
            Some(_) => groups.any(allows),
            None => self.permissions(OTHER).unwrap_or(0) & bits == bits,
        }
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
