//! Verifies passwords at LDAP servers: searches for the user, binds as it, and reads its groups.
//!
//! Filters are built as BER values, so a user name is never parsed as filter syntax.

use crate::provider::Provider;
use crate::{Sso, is_loopback};
use std::collections::BTreeSet;
use std::sync::Arc;
use stead_accounts::{Account, PasswordProvider, Person, Result};
use stead_event::{Tenant, Via};
use stead_ldap::{Element, Message, normalize, tag};
use stead_module::async_trait;
use stead_module::net::client::start_tls;
use tokio::io::{AsyncRead, AsyncWrite, AsyncWriteExt};
use tokio::net::TcpStream;

const MAX_MESSAGE_BYTES: usize = 1 << 20;
const MAX_ENTRIES: usize = 2000;
const INVALID_CREDENTIALS: u32 = 49;
const START_TLS: &str = "1.3.6.1.4.1.1466.20037";
/// Active Directory's matching rule that follows nested groups.
const IN_CHAIN: &str = "1.2.840.113556.1.4.1941";

trait Transport: AsyncRead + AsyncWrite + Unpin + Send {}
impl<T: AsyncRead + AsyncWrite + Unpin + Send> Transport for T {}

/// The result of a request.
struct Reply {
    code: u32,
    message: String,
    entries: Vec<Entry>,
}

struct Entry(Element);

impl Entry {
    fn name(&self) -> String {
        self.0
            .children
            .first()
            .map(|name| name.text().into())
            .unwrap_or_default()
    }

    fn values(&self, attribute: &str) -> &[Element] {
        let mut attributes = self.0.children.iter().skip(1).flat_map(|list| &list.children);
        let values = attributes.find_map(|own| match &own.children[..] {
            [name, values] if name.text().eq_ignore_ascii_case(attribute) => Some(&values.children[..]),
            _ => None,
        });
        values.unwrap_or_default()
    }

    fn first(&self, attributes: &[&str]) -> Option<&Element> {
        attributes
            .iter()
            .find_map(|attribute| self.values(attribute).first())
    }
}

impl Reply {
    fn succeeded(self, action: &str) -> Result<Vec<Entry>, String> {
        (self.code == 0).then_some(self.entries).ok_or_else(|| {
            format!("{action} failed with LDAP result {}: {}", self.code, self.message)
                .trim_end_matches([':', ' '])
                .into()
        })
    }
}

/// Only one request is outstanding at a time, so each can use the same id.
async fn request(stream: &mut impl Transport, operation: Element) -> Result<Reply, String> {
    stream
        .write_all(&Message::new(1, operation).encode())
        .await
        .map_err(|error| error.to_string())?;
    stream.flush().await.map_err(|error| error.to_string())?;
    let mut entries = Vec::new();
    for _ in 0..MAX_ENTRIES {
        let Message { id, operation, .. } = Message::read(stream, MAX_MESSAGE_BYTES)
            .await
            .map_err(|error| error.to_string())?;
        match (operation.tag, &operation.children[..]) {
            _ if id != 1 => return Err("the server closed the connection".into()),
            (tag::ENTRY, _) => entries.push(Entry(operation)),
            (tag::BIND_RESPONSE | tag::SEARCH_DONE | tag::EXTENDED_RESPONSE, [code, _, message, ..]) => {
                return Ok(Reply {
                    code: code.to_number().ok_or("invalid result code")?,
                    message: message.text().into(),
                    entries,
                });
            }
            // Referrals are not followed.
            _ => {}
        }
    }
    Err(format!("a search returned more than {MAX_ENTRIES} entries"))
}

fn bind(name: &str, password: &str) -> Element {
    Element::list(
        tag::BIND,
        [
            Element::number(tag::INTEGER, 3),
            Element::string(name),
            Element::new(tag::FIRST_FIELD, password),
        ],
    )
}

/// A `size_limit` of 0 is none.
fn search(base: &str, size_limit: u32, filter: Element, attributes: &[&str]) -> Element {
    let [subtree, never_dereference] = [2, 0].map(|value| Element::number(tag::ENUMERATED, value));
    let [size_limit, time_limit] = [size_limit, 0].map(|value| Element::number(tag::INTEGER, value));
    let attributes = Element::list(tag::SEQUENCE, attributes.iter().map(Element::string));
    Element::list(
        tag::SEARCH,
        [
            Element::string(base),
            subtree,
            never_dereference,
            size_limit,
            time_limit,
            Element::new(tag::BOOLEAN, [0]),
            filter,
            attributes,
        ],
    )
}

fn equal(attribute: &str, value: &str) -> Element {
    Element::list(tag::EQUAL, [Element::string(attribute), Element::string(value)])
}

impl Sso {
    async fn connect(&self, provider: &Provider) -> Result<Box<dyn Transport>, String> {
        let url = url::Url::parse(&provider.config.url).map_err(|error| error.to_string())?;
        let (host, is_ldaps) = (
            url.host_str().unwrap_or_default().trim_matches(['[', ']']),
            url.scheme() == "ldaps",
        );
        let stream = TcpStream::connect((host, url.port().unwrap_or(if is_ldaps { 636 } else { 389 }))).await;
        let mut stream = stream.map_err(|error| format!("cannot connect to {url}: {error}"))?;
        if !is_ldaps {
            if provider.config.allow_plaintext || (is_loopback(&url) && provider.config.ca_cert.is_none()) {
                return Ok(Box::new(stream));
            }
            let reply = request(
                &mut stream,
                Element::list(tag::EXTENDED, [Element::new(tag::FIRST_FIELD, START_TLS)]),
            )
            .await?;
            reply
                .succeeded("StartTLS")
                .map_err(|error| error + "; use ldaps://, or --allow-plaintext")?;
        }
        Ok(Box::new(start_tls(stream, host, self.ca_file(provider)?).await?))
    }

    /// Binds as the account that searches.
    async fn bind_for_search(
        provider: &Provider,
        secret: Option<&str>,
        stream: &mut impl Transport,
    ) -> Result<(), String> {
        let name = &provider.config.client;
        let password = if name.is_empty() {
            ""
        } else {
            secret.ok_or("its search account has no password")?
        };
        request(stream, bind(name, password))
            .await?
            .succeeded("the bind of its search account")
            .map(drop)
    }

    /// Checks that the server is reachable and that a user is visible below the base.
    pub(crate) async fn probe_directory(&self, provider: &Provider) -> Result<()> {
        let secret = self.secret(provider)?;
        self.call(provider, async {
            let mut stream = self.connect(provider).await?;
            Self::bind_for_search(provider, secret.as_deref(), &mut stream).await?;
            let (base, attribute) = (&provider.config.base, provider.config.user_attribute());
            let reply = request(
                &mut stream,
                search(base, 1, Element::new(tag::PRESENT, attribute), &["1.1"]),
            )
            .await?;
            match reply.entries.is_empty() {
                true => reply.succeeded("the search for users").and(Err(format!(
                    "no visible entry below {base} has the attribute {attribute}"
                ))),
                false => Ok(()),
            }
        })
        .await
    }

    async fn find_person(
        &self,
        provider: &Provider,
        secret: Option<&str>,
        name: &str,
        password: &str,
    ) -> Result<Option<Person>, String> {
        let (config, mut stream) = (&provider.config, self.connect(provider).await?);
        Self::bind_for_search(provider, secret, &mut stream).await?;
        let attribute = config.user_attribute();
        let attributes = [
            attribute,
            "entryUUID",
            "objectGUID",
            "displayName",
            "cn",
            "mail",
            "memberOf",
        ];
        let found = request(
            &mut stream,
            search(&config.base, 0, equal(attribute, name), &attributes),
        )
        .await?
        .succeeded("the search for the user")?;
        // Servers treat a bind with an empty name or password as anonymous, and accept it.
        let ([user], false) = (&found[..], password.is_empty()) else {
            return Ok(None);
        };
        let user_name = user.name();
        match request(&mut stream, bind(&user_name, password)).await? {
            reply if reply.code == INVALID_CREDENTIALS || user_name.is_empty() => return Ok(None),
            reply => reply.succeeded("the user's bind")?,
        };

        if !config.client.is_empty() {
            Self::bind_for_search(provider, secret, &mut stream).await?;
        }
        let text = |attributes: &[&str]| {
            user.first(attributes)
                .map(|value| value.text().into_owned())
                .unwrap_or_default()
        };
        let mut memberships = vec![
            equal("member", &user_name),
            equal("uniqueMember", &user_name),
            equal("memberUid", &text(&[attribute])),
        ];
        if config.active_directory {
            memberships.push(Element::list(
                tag::EXTENSIBLE,
                [
                    Element::new(0x81, IN_CHAIN),
                    Element::new(0x82, "member"),
                    Element::new(0x83, &user_name),
                ],
            ));
        }
        let found = request(
            &mut stream,
            search(&config.base, 0, Element::list(tag::OR, memberships), &["1.1"]),
        )
        .await?
        .succeeded("the search for groups")?;
        let groups: BTreeSet<_> = found
            .iter()
            .map(Entry::name)
            .chain(user.values("memberOf").iter().map(|group| group.text().into()))
            .map(|group| normalize(&group))
            .collect();
        // A name with an escaped comma matches only in full.
        let common_name = |group: &'_ String| {
            group
                .strip_prefix("cn=")?
                .split(',')
                .next()
                .filter(|name| !name.contains('\\'))
                .map(str::to_owned)
        };
        let names = BTreeSet::from_iter(groups.iter().filter_map(common_name));
        Ok(Some(Person {
            provider: provider.name.clone(),
            tenant: provider.tenant.clone(),
            issuer: format!("ldap:{}", normalize(&config.base)),
            subject: user
                .first(&["entryUUID", "objectGUID"])
                .map_or_else(|| normalize(&user_name), |id| hex::encode(&id.bytes)),
            name: text(&[attribute]),
            display_name: text(&["displayName", "cn"]),
            email: text(&["mail"]),
            roles: provider
                .roles(|group| groups.contains(&normalize(group)) || names.contains(&group.to_lowercase())),
            groups: groups.into_iter().collect(),
        }))
    }
}

pub struct Directories(pub Arc<Sso>);

#[async_trait]
impl PasswordProvider for Directories {
    async fn verify(
        &self,
        tenant: &Tenant,
        name: &str,
        password: &str,
        via: &Via,
    ) -> Result<Option<Account>> {
        let (sso, mut result) = (&self.0, Ok(None));
        for provider in sso
            .providers()?
            .iter()
            .filter(|provider| provider.config.is_ldap() && provider.tenant == *tenant)
        {
            let secret = sso.secret(provider)?;
            match sso
                .call(
                    provider,
                    sso.find_person(provider, secret.as_deref(), name, password),
                )
                .await
            {
                Ok(Some(person)) => return sso.accounts.link(&person, via).await.map(Some),
                Ok(None) => {}
                Err(error) => result = Err(error),
            }
        }
        result
    }
}
