//! Finds users by the names that they sign in with, and interprets their entries.

use super::client::{Connection, Entry, NAMES_ONLY, equal, present};
use crate::provider::{Config, Provider};
use stead_accounts::Person;
use stead_event::Timestamp;
use stead_ldap::{Element, normalize, tag};

const ATTRIBUTES: &[&str] = &[
    "entryUUID",
    "objectGUID",
    "displayName",
    "cn",
    "mail",
    "memberOf",
    "gidNumber",
    "objectSid",
    "primaryGroupID",
    "userAccountControl",
    "accountExpires",
    "shadowExpire",
    "pwdAccountLockedTime",
    "pwdEndTime",
    "nsAccountLock",
    "krbPrincipalExpiration",
];
/// The bit of `userAccountControl` that disables an account.
const ACCOUNT_DISABLED: i64 = 2;
/// Active Directory counts time in steps of 100 ns since 1601.
const SECONDS_FROM_1601_TO_1970: i64 = 11_644_473_600;
/// The `pwdAccountLockedTime` of a lock by an administrator. Anyone can cause the other, temporary locks.
const PERMANENT_LOCK: &str = "000001010000Z";

/// The attributes to request for a user.
pub fn attributes(config: &Config) -> Vec<&str> {
    [&[config.user_attribute()], ATTRIBUTES].concat()
}

/// The `dc` components at the end of the base, which name the domain.
fn domain_labels(config: &Config) -> Vec<String> {
    let base = normalize(&config.base);
    let mut labels =
        Vec::from_iter(base.rsplit(',').map_while(|part| Some(part.strip_prefix("dc=")?.to_owned())));
    labels.reverse();
    labels
}

/// The entry of the whole domain, or the base if it names none.
pub fn domain_root(config: &Config) -> String {
    match domain_labels(config).join(",dc=") {
        labels if labels.is_empty() => config.base.clone(),
        labels => format!("dc={labels}"),
    }
}

/// Whether the directory has disabled a user, or the account has expired.
pub fn is_blocked(user: &Entry, now: Timestamp) -> bool {
    let number = |attribute| user.text(&[attribute]).parse::<i64>().ok().filter(|number| *number > 0);
    // A GeneralizedTime in UTC sorts like its digits.
    let digits = |text: String| String::from_iter(text.chars().filter(char::is_ascii_digit).take(14));
    let has_passed = |attribute| {
        user.first(&[attribute]).is_some() && digits(user.text(&[attribute])) <= digits(now.to_string())
    };
    number("userAccountControl").is_some_and(|flags| flags & ACCOUNT_DISABLED != 0)
        || number("accountExpires")
            .is_some_and(|time| time / 10_000_000 - SECONDS_FROM_1601_TO_1970 <= now.as_secs())
        || number("shadowExpire").is_some_and(|day| day <= now.as_secs() / 86_400)
        || user.text(&["pwdAccountLockedTime"]) == PERMANENT_LOCK
        || user.text(&["nsAccountLock"]).eq_ignore_ascii_case("true")
        || has_passed("pwdEndTime")
        || has_passed("krbPrincipalExpiration")
}

/// The person of an entry, still without groups and roles.
pub fn person(provider: &Provider, user: &Entry) -> Person {
    Person {
        provider: provider.name.clone(),
        tenant: provider.tenant.clone(),
        issuer: format!("ldap:{}", normalize(&provider.config.base)),
        subject: user
            .first(&["entryUUID", "objectGUID"])
            .map_or_else(|| normalize(&user.name()), |id| hex::encode(&id.bytes)),
        name: user.text(&[provider.config.user_attribute()]),
        display_name: user.text(&["displayName", "cn"]),
        email: user.text(&["mail"]),
        groups: Vec::new(),
        roles: Default::default(),
    }
}

impl Connection<'_> {
    /// Looks up `NAME`, `NAME@DOMAIN` or `DOMAIN\NAME`. An ambiguous name matches nobody.
    pub async fn find_user(&mut self, name: &str) -> Result<Option<Entry>, String> {
        let config = &self.provider.config;
        let (attribute, domain) = (config.user_attribute(), domain_labels(config).join("."));
        let mut filters = vec![equal(attribute, name)];
        if let Some((prefix, user)) = name.split_once('\\') {
            if !prefix.is_empty()
                && (prefix.eq_ignore_ascii_case(&domain) || self.is_short_domain_name(prefix).await?)
            {
                filters.push(equal(attribute, user));
            }
        } else if let Some((user, suffix)) = name.rsplit_once('@') {
            // A principal name can have another suffix than the domain's.
            filters.extend(config.active_directory.then(|| equal("userPrincipalName", name)));
            if !suffix.is_empty() && suffix.eq_ignore_ascii_case(&domain) {
                filters.push(equal(attribute, user));
            }
        }
        for filter in filters {
            let reply = self.search(&config.base, filter, &attributes(config)).await?;
            let mut found = reply.succeeded("the search for the user")?;
            if !found.is_empty() {
                return Ok(found.pop().filter(|_| found.is_empty()));
            }
        }
        Ok(None)
    }

    /// Whether `name` is the domain's NetBIOS name in Active Directory, or its first label elsewhere.
    async fn is_short_domain_name(&mut self, name: &str) -> Result<bool, String> {
        const CONFIGURATION: &[&str] = &["configurationNamingContext"];
        let config = &self.provider.config;
        if !config.active_directory {
            return Ok(domain_labels(config).first().is_some_and(|label| label.eq_ignore_ascii_case(name)));
        }
        let root = self.search("", present("objectClass"), CONFIGURATION).await?.entries;
        let Some(configuration) = root.first().and_then(|root| root.first(CONFIGURATION)) else {
            return Ok(false);
        };
        let partitions = format!("CN=Partitions,{}", configuration.text());
        let filter =
            Element::list(tag::AND, [equal("nCName", domain_root(config)), equal("nETBIOSName", name)]);
        let reply = self.search(&partitions, filter, NAMES_ONLY).await?;
        Ok(!reply.succeeded("the search for the domain")?.is_empty())
    }
}
