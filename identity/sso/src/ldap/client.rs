//! A connection to an LDAP server.
//!
//! Filters are built as BER values, so a user name is never parsed as filter syntax.

use crate::provider::Provider;
use crate::{Sso, is_loopback};
use stead_ldap::{Element, Message, tag};
use stead_module::net::client::start_tls;
use tokio::io::{AsyncRead, AsyncWrite, AsyncWriteExt};
use tokio::net::TcpStream;

const MAX_MESSAGE_BYTES: usize = 1 << 20;
const MAX_ENTRIES: usize = 2000;
const PAGE_ENTRIES: u32 = 200;
const INVALID_CREDENTIALS: u32 = 49;
const START_TLS: &str = "1.3.6.1.4.1.1466.20037";
const PAGED_RESULTS: &str = "1.2.840.113556.1.4.319";
/// The attribute list that asks for no attributes.
pub const NAMES_ONLY: &[&str] = &["1.1"];

trait Transport: AsyncRead + AsyncWrite + Unpin + Send {}
impl<T: AsyncRead + AsyncWrite + Unpin + Send> Transport for T {}

/// The result of a request.
pub struct Reply {
    code: u32,
    message: String,
    pub entries: Vec<Entry>,
    /// Continues a paged search. It is empty after the last page.
    pub cookie: Vec<u8>,
}

pub struct Entry(Element);

impl Entry {
    pub fn name(&self) -> String {
        self.0.children.first().map(|name| name.text().into()).unwrap_or_default()
    }

    pub fn values(&self, attribute: &str) -> &[Element] {
        let mut attributes = self.0.children.iter().skip(1).flat_map(|list| &list.children);
        let values = attributes.find_map(|own| match &own.children[..] {
            [name, values] if name.text().eq_ignore_ascii_case(attribute) => Some(&values.children[..]),
            _ => None,
        });
        values.unwrap_or_default()
    }

    pub fn first(&self, attributes: &[&str]) -> Option<&Element> {
        attributes.iter().find_map(|attribute| self.values(attribute).first())
    }

    /// The first value as text, or an empty string.
    pub fn text(&self, attributes: &[&str]) -> String {
        self.first(attributes).map(|value| value.text().into_owned()).unwrap_or_default()
    }
}

impl Reply {
    pub fn succeeded(self, action: &str) -> Result<Vec<Entry>, String> {
        (self.code == 0).then_some(self.entries).ok_or_else(|| {
            format!("{action} failed with LDAP result {}: {}", self.code, self.message)
                .trim_end_matches([':', ' '])
                .into()
        })
    }
}

fn page_cookie(control: &Element) -> Option<Vec<u8>> {
    control.children.first().filter(|name| name.text() == PAGED_RESULTS)?;
    let value = Element::decode(&control.children.last()?.bytes).ok()?;
    Some(value.first()?.children.get(1)?.bytes.clone())
}

/// Only one request is outstanding at a time, so each can use the same id.
async fn request(
    stream: &mut impl Transport,
    operation: Element,
    control: Option<Element>,
) -> Result<Reply, String> {
    let message = Message { controls: Vec::from_iter(control), ..Message::new(1, operation) };
    stream.write_all(&message.encode()).await.map_err(|error| error.to_string())?;
    stream.flush().await.map_err(|error| error.to_string())?;
    let mut entries = Vec::new();
    for _ in 0..MAX_ENTRIES {
        let Message { id, operation, controls } =
            Message::read(stream, MAX_MESSAGE_BYTES).await.map_err(|error| error.to_string())?;
        match (operation.tag, &operation.children[..]) {
            _ if id != 1 => return Err("the server closed the connection".into()),
            (tag::ENTRY, _) => entries.push(Entry(operation)),
            (tag::BIND_RESPONSE | tag::SEARCH_DONE | tag::EXTENDED_RESPONSE, [code, _, message, ..]) => {
                return Ok(Reply {
                    code: code.to_number().ok_or("invalid result code")?,
                    message: message.text().into(),
                    entries,
                    cookie: controls.iter().find_map(page_cookie).unwrap_or_default(),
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
        [Element::number(tag::INTEGER, 3), Element::string(name), Element::new(tag::FIRST_FIELD, password)],
    )
}

/// Searches the subtree of `base`. An empty `base` reads the root DSE, and a `size_limit` of 0 is none.
fn search(base: &str, size_limit: u32, filter: Element, attributes: &[&str]) -> Element {
    let scope = if base.is_empty() { 0 } else { 2 };
    let [scope, never_dereference] = [scope, 0].map(|value| Element::number(tag::ENUMERATED, value));
    let [size_limit, time_limit] = [size_limit, 0].map(|value| Element::number(tag::INTEGER, value));
    let attributes = Element::list(tag::SEQUENCE, attributes.iter().map(Element::string));
    Element::list(
        tag::SEARCH,
        [
            Element::string(base),
            scope,
            never_dereference,
            size_limit,
            time_limit,
            Element::new(tag::BOOLEAN, [0]),
            filter,
            attributes,
        ],
    )
}

pub fn equal(attribute: &str, value: impl AsRef<[u8]>) -> Element {
    Element::list(tag::EQUAL, [Element::string(attribute), Element::string(value)])
}

pub fn present(attribute: &str) -> Element {
    Element::new(tag::PRESENT, attribute)
}

pub struct Connection<'a> {
    pub provider: &'a Provider,
    secret: Option<&'a str>,
    stream: Box<dyn Transport>,
}

impl Sso {
    /// Connects, and binds as the account that searches.
    pub(crate) async fn connect<'a>(
        &self,
        provider: &'a Provider,
        secret: Option<&'a str>,
    ) -> Result<Connection<'a>, String> {
        let stream = self.open_stream(provider).await?;
        let mut connection = Connection { provider, secret, stream };
        connection.bind_for_search().await.map(|()| connection)
    }

    async fn open_stream(&self, provider: &Provider) -> Result<Box<dyn Transport>, String> {
        let url = url::Url::parse(&provider.config.url).map_err(|error| error.to_string())?;
        let (host, is_ldaps) =
            (url.host_str().unwrap_or_default().trim_matches(['[', ']']), url.scheme() == "ldaps");
        let stream = TcpStream::connect((host, url.port().unwrap_or(if is_ldaps { 636 } else { 389 }))).await;
        let mut stream = stream.map_err(|error| format!("cannot connect to {url}: {error}"))?;
        if !is_ldaps {
            if provider.config.allow_plaintext || (is_loopback(&url) && provider.config.ca_cert.is_none()) {
                return Ok(Box::new(stream));
            }
            let reply = request(
                &mut stream,
                Element::list(tag::EXTENDED, [Element::new(tag::FIRST_FIELD, START_TLS)]),
                None,
            )
            .await?;
            reply.succeeded("StartTLS").map_err(|error| error + "; use ldaps://, or --allow-plaintext")?;
        }
        Ok(Box::new(start_tls(stream, host, self.ca_file(provider)?).await?))
    }
}

impl Connection<'_> {
    pub async fn bind_for_search(&mut self) -> Result<(), String> {
        let name = &self.provider.config.client;
        let password = match name.is_empty() {
            true => "",
            false => self.secret.ok_or("its search account has no password")?,
        };
        let reply = request(&mut self.stream, bind(name, password), None).await?;
        reply.succeeded("the bind of its search account").map(drop)
    }

    /// Binds as a user, and returns whether the password is right.
    pub async fn bind_as(&mut self, user: &Entry, password: &str) -> Result<bool, String> {
        // Servers treat a bind with an empty name or password as anonymous, and accept it.
        if user.name().is_empty() || password.is_empty() {
            return Ok(false);
        }
        match request(&mut self.stream, bind(&user.name(), password), None).await? {
            reply if reply.code == INVALID_CREDENTIALS => Ok(false),
            reply => reply.succeeded("the user's bind").map(|_| true),
        }
    }

    pub async fn search(
        &mut self,
        base: &str,
        filter: Element,
        attributes: &[&str],
    ) -> Result<Reply, String> {
        request(&mut self.stream, search(base, 0, filter, attributes), None).await
    }

    /// Whether an entry below the provider's base matches a filter.
    pub async fn has_match(&mut self, filter: Element) -> Result<bool, String> {
        let operation = search(&self.provider.config.base, 1, filter, NAMES_ONLY);
        match request(&mut self.stream, operation, None).await? {
            reply if reply.entries.is_empty() => reply.succeeded("the search").map(|_| false),
            _ => Ok(true),
        }
    }

    /// One page of a search below the provider's base. The first page has an empty cookie.
    pub async fn page(
        &mut self,
        filter: Element,
        attributes: &[&str],
        cookie: &[u8],
    ) -> Result<Reply, String> {
        let value = Element::list(
            tag::SEQUENCE,
            [Element::number(tag::INTEGER, PAGE_ENTRIES), Element::string(cookie)],
        );
        let control =
            Element::list(tag::SEQUENCE, [Element::string(PAGED_RESULTS), Element::string(value.encode())]);
        let operation = search(&self.provider.config.base, 0, filter, attributes);
        request(&mut self.stream, operation, Some(control)).await
    }
}
