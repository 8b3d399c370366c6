//! The entries that a connection sees.

use crate::bind::Bound;
use crate::{Outcome, READ, Server};
use sha2::{Digest, Sha256};
use stead_accounts::Group;
use stead_event::Tenant;
use stead_ldap::{Element, tag};

pub const PAGED_RESULTS: &str = "1.2.840.113556.1.4.319";
pub const WHO_AM_I: &str = "1.3.6.1.4.1.4203.1.11.3";

pub struct Entry {
    pub name: String,
    attributes: Vec<(&'static str, String)>,
}

impl Entry {
    fn new(name: String, classes: &[&str]) -> Self {
        Self { name, attributes: Vec::new() }.with("objectClass", ["top"].iter().chain(classes))
    }

    fn with(mut self, attribute: &'static str, values: impl IntoIterator<Item = impl ToString>) -> Self {
        let values = values.into_iter().map(|value| value.to_string());
        self.attributes.extend(values.filter(|value| !value.is_empty()).map(|value| (attribute, value)));
        self
    }

    pub fn values(&self, attribute: &str) -> impl Iterator<Item = &str> {
        self.attributes
            .iter()
            .filter(move |(name, _)| name.eq_ignore_ascii_case(attribute))
            .map(|(_, value)| value.as_str())
    }

    /// The entry as a search result. No `wanted` attribute means all.
    pub fn encode(&self, wanted: &[Element], types_only: bool) -> Element {
        let is_wanted = |name: &str| {
            wanted.is_empty()
                || wanted
                    .iter()
                    .any(|own| matches!(&own.bytes[..], b"*" | b"+") || own.text().eq_ignore_ascii_case(name))
        };
        let attributes =
            self.attributes.chunk_by(|a, b| a.0 == b.0).filter(|values| is_wanted(values[0].0)).map(
                |values| {
                    let set = values.iter().filter(|_| !types_only).map(|(_, value)| Element::string(value));
                    Element::list(tag::SEQUENCE, [Element::string(values[0].0), Element::list(tag::SET, set)])
                },
            );
        Element::list(tag::ENTRY, [Element::string(&self.name), Element::list(tag::SEQUENCE, attributes)])
    }
}

/// Formats the first 32 of some hexadecimal digits.
fn as_uuid(digits: &str) -> String {
    [0..8, 8..12, 12..16, 16..20, 20..32].map(|part| digits.get(part).unwrap_or_default()).join("-")
}

/// Applications store this id, so its derivation must never change. A recreated group has another number.
fn group_uuid(group: &Group) -> String {
    as_uuid(&hex::encode(Sha256::digest(format!("group/{}/{}/{}", group.tenant, group.name, group.number))))
}

/// The root DSE, which needs no bind.
pub fn root(base: &str) -> Entry {
    let entry =
        Entry::new(String::new(), &[]).with("namingContexts", [base]).with("supportedLDAPVersion", [3]);
    entry
        .with("supportedControl", [PAGED_RESULTS])
        .with("supportedExtension", [WHO_AM_I])
        .with("vendorName", ["Stead"])
}

impl Server {
    /// The visible entries, sorted by name. Disabled users have none.
    pub(crate) fn entries(&self, bound: &Bound) -> Result<Vec<Entry>, Outcome> {
        self.check(bound)?;
        let (tenant, rows) = (bound.tenant(), self.accounts.rows()?);
        let sees_all = self.accounts.manage_or(&bound.caller, None, READ, "").is_ok();
        let mut users = rows.accounts(&tenant)?;
        users.retain(|user| {
            !user.disabled && !user.keys_only && (sees_all || user.id == bound.caller.identity.canonical_id)
        });

        let mut entries = vec![Entry::new(self.base.clone(), &["domain"])];
        let mut base = self.base.clone();
        if tenant != Tenant::main() {
            base = format!("o={tenant},{base}");
            entries.push(Entry::new(base.clone(), &["organization"]).with("o", [&tenant]));
        }
        entries.extend(
            ["people", "groups"].map(|unit| {
                Entry::new(format!("ou={unit},{base}"), &["organizationalUnit"]).with("ou", [unit])
            }),
        );
        let (person, group_name) = (
            |name: &str| format!("uid={name},ou=people,{base}"),
            |name: &String| format!("cn={name},ou=groups,{base}"),
        );
        for user in &users {
            let (profile, id) = (self.accounts.profile(&rows, user)?, &user.id);
            let full_name = if profile.display_name.is_empty() { &user.name } else { &profile.display_name };
            entries.push(
                Entry::new(
                    person(&user.name),
                    &["person", "organizationalPerson", "inetOrgPerson", "posixAccount"],
                )
                .with("uid", [&user.name])
                .with("cn", [full_name])
                .with("sn", full_name.split(' ').next_back())
                .with("givenName", full_name.rsplit_once(' ').map(|(given, _)| given))
                .with("displayName", [full_name])
                .with("name", [full_name])
                .with("mail", [&profile.email])
                .with("uidNumber", [user.number])
                .with("gidNumber", [user.number])
                .with("homeDirectory", [format!("/home/{}", user.name)])
                .with("entryUUID", [as_uuid(id)])
                .with("memberOf", user.groups.iter().map(group_name)),
            );
        }
        for group in rows.list::<Group>(&format!("{tenant}/"))? {
            let members = Vec::from_iter(
                users.iter().filter(|user| user.groups.contains(&group.name)).map(|user| user.name.as_str()),
            );
            if sees_all || !members.is_empty() {
                let entry = Entry::new(group_name(&group.name), &["groupOfNames", "posixGroup"])
                    .with("cn", [&group.name])
                    .with("name", [&group.name])
                    .with("gidNumber", [group.number])
                    .with("entryUUID", [group_uuid(&group)]);
                entries.push(
                    entry.with("member", members.iter().copied().map(person)).with("memberUid", members),
                );
            }
        }
        entries.sort_by(|a, b| a.name.cmp(&b.name));
        Ok(entries)
    }
}
