//! Reads a user's groups, and maps them to roles.

use super::client::{Connection, Entry, NAMES_ONLY, equal};
use super::users::domain_root;
use std::collections::BTreeSet;
use stead_accounts::Person;
use stead_ldap::{Element, normalize, tag};

/// Active Directory's matching rule that follows nested groups.
const IN_CHAIN: &str = "1.2.840.113556.1.4.1941";

/// Matches the groups that contain an entry, directly or through other groups.
fn contains_nested(name: &str) -> Element {
    Element::list(
        tag::EXTENSIBLE,
        [Element::new(0x81, IN_CHAIN), Element::new(0x82, "member"), Element::new(0x83, name)],
    )
}

/// The `cn` of a normalized name. A name with an escaped comma matches only in full.
fn common_name(group: &str) -> Option<&str> {
    group.strip_prefix("cn=")?.split(',').next().filter(|name| !name.contains('\\'))
}

/// The SID of a user's primary group is the user's own, with `primaryGroupID` as its last number.
fn primary_group_sid(user: &Entry) -> Option<Vec<u8>> {
    let (domain, _) = user.first(&["objectSid"])?.bytes.split_last_chunk::<4>()?;
    let group: u32 = user.text(&["primaryGroupID"]).parse().ok()?;
    Some([domain, &group.to_le_bytes()].concat())
}

/// Whether a group of a mapping is among a person's normalized groups.
pub fn is_member(groups: &[String], mapped: &str) -> bool {
    let (full, short) = (normalize(mapped), mapped.to_lowercase());
    groups.iter().any(|group| *group == full || common_name(group) == Some(&short))
}

impl Connection<'_> {
    /// Fills in a person's groups and roles.
    pub async fn add_groups(&mut self, user: &Entry, person: &mut Person) -> Result<(), String> {
        let (config, name) = (&self.provider.config, user.name());
        let mut groups =
            Vec::from_iter(user.values("memberOf").iter().map(|group| group.text().into_owned()));
        let mut filters =
            vec![equal("member", &name), equal("uniqueMember", &name), equal("memberUid", &person.name)];
        // A primary group does not list its members.
        if let Some(number) = user.first(&["gidNumber"]) {
            filters.push(Element::list(
                tag::AND,
                [equal("objectClass", "posixGroup"), equal("gidNumber", &number.bytes)],
            ));
        }
        if config.active_directory {
            if let Some(sid) = primary_group_sid(user) {
                // "Domain Users" is often outside the base.
                for primary in self.group_names(&domain_root(config), equal("objectSid", sid)).await? {
                    filters.push(contains_nested(&primary));
                    groups.push(primary);
                }
            }
            filters.push(contains_nested(&name));
        }
        groups.extend(self.group_names(&config.base, Element::list(tag::OR, filters)).await?);
        person.groups = Vec::from_iter(BTreeSet::from_iter(groups.iter().map(|group| normalize(group))));
        person.roles = self.provider.roles(|mapped| is_member(&person.groups, mapped));
        Ok(())
    }

    /// Whether the search account can see any of the mapped groups below the base.
    pub async fn sees_mapped_group(&mut self) -> Result<bool, String> {
        let mapped = self.provider.config.roles.keys();
        let filters =
            Vec::from_iter(mapped.map(|group| equal("cn", common_name(&normalize(group)).unwrap_or(group))));
        self.has_match(Element::list(tag::OR, filters)).await
    }

    async fn group_names(&mut self, base: &str, filter: Element) -> Result<Vec<String>, String> {
        let found = self.search(base, filter, NAMES_ONLY).await?.succeeded("the search for groups")?;
        Ok(found.iter().map(Entry::name).collect())
    }
}
