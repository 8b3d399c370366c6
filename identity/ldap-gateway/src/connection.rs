//! Handles the requests of one connection, in order.

use crate::bind::Bound;
use crate::entries::{self, Entry, PAGED_RESULTS, WHO_AM_I};
use crate::{Outcome, Server, filter};
use std::sync::Arc;
use std::time::Duration;
use stead_ldap::{Element, Message, normalize, tag};
use stead_module::auth::identity::via;
use stead_module::net::{Peer, Stream};
use tokio::io::AsyncWriteExt;
use tokio::time::timeout;

const MAX_REQUEST_BYTES: usize = 64 << 10;
const MAX_FILTER_ELEMENTS: usize = 1000;
const UNBOUND_TIMEOUT: Duration = Duration::from_secs(30);
const IDLE_TIMEOUT: Duration = Duration::from_secs(900);

struct Connection {
    server: Arc<Server>,
    peer: Peer,
    bound: Option<Bound>,
}

/// The parts of a response besides its outcome.
#[derive(Default)]
struct Response {
    entries: Vec<Element>,
    fields: Vec<Element>,
    controls: Vec<Element>,
}

pub async fn serve(server: Arc<Server>, mut stream: Stream, peer: Peer) {
    let mut connection = Connection { server: server.clone(), peer, bound: None };
    loop {
        let bound = connection.bound.clone();
        let revoked = async {
            match &bound {
                Some(bound) => server.revoked(bound).await,
                None => std::future::pending().await,
            }
        };
        let exchange = async {
            let request = Message::read(&mut stream, MAX_REQUEST_BYTES).await.ok()?;
            stream.write_all(&connection.respond(request).await?).await.ok()?;
            stream.flush().await.ok()
        };
        let limit = if bound.is_some() { IDLE_TIMEOUT } else { UNBOUND_TIMEOUT };
        tokio::select! {
            result = timeout(limit, exchange) => if result != Ok(Some(())) {
                return;
            },
            () = revoked => return,
        }
    }
}

impl Connection {
    /// `None` closes the connection.
    async fn respond(&mut self, Message { id, operation, controls }: Message) -> Option<Vec<u8>> {
        self.server.requests.inc();
        let (mut response, fields) = (Response::default(), &operation.children[..]);
        let is_paging =
            |control: &Element| control.children.first().is_some_and(|name| name.text() == PAGED_RESULTS);
        let is_critical = |control: &Element| {
            control.children.iter().any(|field| field.tag == tag::BOOLEAN && field.bytes != [0])
        };
        let result = match operation.tag {
            tag::UNBIND => return None,
            tag::ABANDON => return Some(Vec::new()),
            _ if controls.iter().any(|control| is_critical(control) && !is_paging(control)) => {
                self.bound.take_if(|_| operation.tag == tag::BIND);
                Err(Outcome(
                    Outcome::UNAVAILABLE_CRITICAL_EXTENSION,
                    "only the paged results control is supported".into(),
                ))
            }
            tag::BIND => self.bind(fields).await,
            tag::SEARCH => self.search(fields, controls.into_iter().find(is_paging), &mut response).await,
            tag::COMPARE => self.compare(fields).await,
            tag::EXTENDED if fields.first()?.text() == WHO_AM_I => {
                let name = self.bound.as_ref().map(|bound| format!("dn:{}", bound.name));
                response.fields.push(Element::new(0x8b, name.unwrap_or_default()));
                Ok(Outcome::SUCCESS)
            }
            tag::EXTENDED => Err(Outcome(
                Outcome::PROTOCOL_ERROR,
                "unsupported operation; instead of StartTLS, use ldaps://".into(),
            )),
            tag::MODIFY | tag::ADD | tag::DELETE | tag::RENAME => {
                Err(Outcome(Outcome::UNWILLING, "the directory is read-only; use `stead user`".into()))
            }
            _ => return None,
        };
        let (Ok(Outcome(code, message)) | Err(Outcome(code, message))) = result;
        let response_tag =
            if operation.tag == tag::SEARCH { tag::SEARCH_DONE } else { (operation.tag | 0x20) + 1 };
        let outcome = [Element::number(tag::ENUMERATED, code), Element::string(""), Element::string(message)];
        let last = Message {
            id,
            operation: Element::list(response_tag, outcome.into_iter().chain(response.fields)),
            controls: response.controls,
        };
        Some(
            response
                .entries
                .into_iter()
                .map(|entry| Message::new(id, entry))
                .chain([last])
                .flat_map(Message::encode)
                .collect(),
        )
    }

    async fn bind(&mut self, fields: &[Element]) -> Result<Outcome, Outcome> {
        self.bound = None;
        let [_version, name, password] = fields else {
            return Err(Outcome::malformed());
        };
        match (name.bytes.is_empty(), password.bytes.is_empty()) {
            _ if password.tag != tag::FIRST_FIELD => {
                return Err(Outcome(Outcome::METHOD_NOT_SUPPORTED, "use a simple bind".into()));
            }
            (true, true) => {}
            // RFC 4513 calls this an unauthenticated bind. An application would take its success for a sign-in.
            (false, true) => return Err(Outcome(Outcome::UNWILLING, "the password is empty".into())),
            _ => {
                self.bound =
                    Some(self.server.bind(&name.text(), &password.text(), &via("ldap", self.peer)).await?)
            }
        }
        Ok(Outcome::SUCCESS)
    }

    /// Passes the visible entries to `work`, if `name` is one of them.
    async fn with_entries<T: Send + 'static>(
        &self,
        name: String,
        work: impl FnOnce(Vec<Entry>) -> T + Send + 'static,
    ) -> Result<T, Outcome> {
        let bound =
            self.bound.clone().ok_or_else(|| Outcome(Outcome::INSUFFICIENT_ACCESS, "bind first".into()))?;
        let server = self.server.clone();
        server.accounts.context().caught_up().await?;
        stead_runtime::blocking(move || {
            let entries = server.entries(&bound)?;
            let exists = entries.iter().any(|entry| entry.name == name);
            exists.then(|| work(entries)).ok_or_else(|| {
                Outcome(Outcome::NO_SUCH_OBJECT, format!("no such entry; the base is {}", server.base))
            })
        })
        .await
    }

    async fn compare(&self, fields: &[Element]) -> Result<Outcome, Outcome> {
        let [name, assertion] = fields else {
            return Err(Outcome::malformed());
        };
        let (name, assertion) = (normalize(&name.text()), assertion.clone());
        let holds = move |name: &str, entries: Vec<Entry>| {
            entries.iter().any(|entry| entry.name == name && filter::matches(&assertion, entry) == Some(true))
        };
        let holds = self.with_entries(name.clone(), move |entries| holds(&name, entries)).await?;
        Ok(Outcome(if holds { Outcome::COMPARE_TRUE } else { Outcome::COMPARE_FALSE }, String::new()))
    }

    async fn search(
        &self,
        fields: &[Element],
        paging: Option<Element>,
        response: &mut Response,
    ) -> Result<Outcome, Outcome> {
        let [base, scope, _aliases, size_limit, _time_limit, types_only, wanted, attributes] = fields else {
            return Err(Outcome::malformed());
        };
        if filter::size(wanted) + attributes.children.len() > MAX_FILTER_ELEMENTS {
            return Err(Outcome(
                Outcome::UNWILLING,
                format!("the filter has more than {MAX_FILTER_ELEMENTS} elements"),
            ));
        }
        let (base, scope, wanted) = (normalize(&base.text()), scope.to_number(), wanted.clone());
        let mut found = match (base.as_str(), scope) {
            ("", Some(0)) => vec![entries::root(&self.server.base)],
            _ => {
                let base = if base.is_empty() { self.server.base.clone() } else { base };
                let select = {
                    let base = base.clone();
                    move |entry: &Entry| {
                        is_in_scope(&entry.name, &base, scope)
                            && filter::matches(&wanted, entry) == Some(true)
                    }
                };
                self.with_entries(base, |entries| entries.into_iter().filter(select).collect()).await?
            }
        };
        let (limit, mut outcome) =
            (size_limit.to_number().ok_or_else(Outcome::malformed)? as usize, Outcome::SUCCESS);
        let is_cut = limit > 0 && found.len() > limit;
        found.truncate(if is_cut { limit } else { usize::MAX });
        let is_last_page = match paging {
            Some(control) => page(&control, &mut found, response).ok_or_else(Outcome::malformed)?,
            None => true,
        };
        if is_cut && is_last_page {
            outcome.0 = Outcome::SIZE_LIMIT_EXCEEDED;
        }
        response.entries =
            found.iter().map(|entry| entry.encode(&attributes.children, types_only.bytes != [0])).collect();
        Ok(outcome)
    }
}

fn is_in_scope(name: &str, base: &str, scope: Option<u32>) -> bool {
    match (scope, name.strip_suffix(base)) {
        (_, None) => false,
        (Some(0), Some(rest)) => rest.is_empty(),
        (Some(1), Some(rest)) => rest.strip_suffix(',').is_some_and(|rest| !rest.contains(',')),
        (_, Some(rest)) => rest.is_empty() || rest.ends_with(','),
    }
}

/// Keeps one page (RFC 2696), and returns whether it is the last. The cookie is the name of the page's last entry.
fn page(control: &Element, found: &mut Vec<Entry>, response: &mut Response) -> Option<bool> {
    let value = Element::decode(&control.children.last()?.bytes).ok()?.pop()?;
    let [size, cookie] = &value.children[..] else {
        return None;
    };
    found.retain(|entry| cookie.bytes.is_empty() || entry.name.as_bytes() > &cookie.bytes[..]);
    let size = size.to_number()? as usize;
    let has_more = found.len() > size;
    found.truncate(size);
    let cookie = found.last().filter(|_| has_more).map_or("", |entry| &entry.name);
    let value = Element::list(tag::SEQUENCE, [Element::number(tag::INTEGER, 0), Element::string(cookie)]);
    response.controls.push(Element::list(
        tag::SEQUENCE,
        [Element::string(PAGED_RESULTS), Element::string(value.encode())],
    ));
    Some(!has_more)
}
