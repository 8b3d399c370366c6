//! Serves share links to visitors without an account. Stored content is only ever sent as a sandboxed download.

use crate::links::Link;
use crate::target::{file, is_folder};
use crate::{Sharing, page};
use http::header::{self, HeaderValue};
use http::request::Parts;
use http::{HeaderMap, Method, Request};
use percent_encoding::percent_decode_str;
use std::sync::Arc;
use stead_accounts::Result;
use stead_accounts::errors::{SIGN_IN, THROTTLED, has_code, refused};
use stead_event::Via;
use stead_module::api::{
    Access, ApiError, Body, Endpoint, InProcessApi, IntoResponse, Response, Service, StatusCode, body, get,
    post, put, query_value,
};
use stead_module::auth::throttle::Attempt;
use stead_module::auth::{Caller, Identity};
use stead_module::net::listen::{Peer, SECURE_TRANSPORT, is_secure};
use stead_objects::{Guarded, Reader};
use stead_view::{ListQuery, Page};
use subtle::ConstantTimeEq;

/// The start of every link's path.
pub const PREFIX: &str = "/s/";
const COOKIE: &str = "stead-link=";
const PAGE_ENTRIES: usize = 500;
const DOWNLOAD_POLICY: &str = "default-src 'none'; sandbox; frame-ancestors 'none'";

pub fn routes() -> [Endpoint; 5] {
    [
        get("/s/{token}", "sharing", "Opens a share link", handle).bytes("text/html"),
        post("/s/{token}", "sharing", "Submits the password of a share link", handle)
            .takes_text()
            .status(303),
        get("/s/{token}/{*path}", "sharing", "Opens a file or folder below a share link", handle)
            .bytes("text/html"),
        put("/s/{token}/{*path}", "sharing", "Adds a file through a share link that accepts uploads", handle)
            .takes_bytes()
            .status(201),
        put("/s/{token}", "sharing", "Refuses an upload without a file name", refuse_unnamed).status(405),
    ]
    .map(|route| route.access(Access::Public).label("ShareLink"))
}

/// One request for a valid link.
pub struct Visit<'a> {
    sharing: Arc<Sharing>,
    pub request: &'a Parts,
    token: &'a str,
    pub link: Link,
    pub owner: Arc<Identity>,
    /// The owner's identity for reads. Below a folder, it reaches only the files that everyone may read.
    visitor: Arc<Identity>,
    via: Via,
}

/// curl adds the name of its file only to a URL that ends with a slash.
async fn refuse_unnamed(request: Request<Body>) -> ApiError {
    body::drain(std::pin::pin!(body::stream(request.into_body()))).await;
    ApiError::invalid("the upload has no file name")
        .status(StatusCode::METHOD_NOT_ALLOWED)
        .next("end the link with a slash, as in `curl -T FILE LINK/`")
}

async fn handle(Service(sharing): Service<Sharing>, request: Request<Body>) -> Response {
    let (request, body) = request.into_parts();
    let mut response =
        respond(sharing, &request, body).await.unwrap_or_else(|error| match error.body.status {
            // The details would name the owner and its paths.
            403 | 404 => page::message(
                StatusCode::NOT_FOUND,
                "Not available",
                "The link has expired or was revoked, or the file was removed.",
            ),
            400..500 => error.into_response(),
            _ => {
                page::message(StatusCode::SERVICE_UNAVAILABLE, "Temporarily unavailable", "Try again later.")
            }
        });
    for (name, value) in [
        (header::X_CONTENT_TYPE_OPTIONS, "nosniff"),
        (header::REFERRER_POLICY, "no-referrer"),
        (header::CACHE_CONTROL, "no-store"),
    ] {
        response.headers_mut().insert(name, HeaderValue::from_static(value));
    }
    response
}

fn unavailable() -> ApiError {
    ApiError::invalid("the link has expired or was revoked").status(StatusCode::NOT_FOUND)
}

async fn respond(sharing: Arc<Sharing>, request: &Parts, body: Body) -> Result<Response> {
    let path = request.uri.path().strip_prefix(PREFIX).unwrap_or_default();
    let (token, below) = path.split_once('/').unwrap_or((path, ""));
    let below = percent_decode_str(below).decode_utf8_lossy();
    let (link, owner) = sharing.open_link(token)?.ok_or_else(unavailable)?;
    let via = request.extensions.get().cloned().unwrap_or_default();
    let visitor = sharing.visitor(&link, &owner).await?;
    let visit = Visit { sharing, request, token, link, owner, visitor, via };
    let is_unlocking = request.method == Method::POST;
    let is_locked = !visit.is_unlocked();
    // The form is withheld too, so that a browser never sends the password.
    if (is_unlocking || is_locked)
        && let Err(error) =
            visit.sharing.host.context().plaintext().check(&visit.via, is_secure(&request.headers))
    {
        return Ok(page::message(StatusCode::FORBIDDEN, "This link needs HTTPS", &error.to_string()));
    }
    if is_unlocking {
        return visit.unlock(&body::whole(&request.headers, body).await?).await;
    }
    if is_locked {
        return Ok(page::password(StatusCode::UNAUTHORIZED, &visit.base(), ""));
    }
    if !below.is_empty() && !is_folder(&visit.link.key) {
        return Err(unavailable());
    }
    if request.method == Method::PUT {
        return visit.upload(&below, body).await;
    }
    let key = format!("{}{below}", visit.link.key);
    if is_folder(&key) {
        visit.require_folder(&key).await?;
    }
    if let Some(response) = visit.for_script(&below).await? {
        return Ok(response);
    }
    let accept = request.headers.get(header::ACCEPT).and_then(|value| value.to_str().ok());
    let is_browser = accept.is_some_and(|accept| accept.contains("text/html"));
    match is_browser && visit.parameter("download").is_none() {
        true => visit.show(&below).await,
        false => visit.download(&key).await,
    }
}

impl Visit<'_> {
    fn base(&self) -> String {
        format!("{PREFIX}{}", self.token)
    }

    pub fn parameter(&self, name: &str) -> Option<String> {
        query_value(self.request.uri.query()?, name)
    }

    /// The cookie that proves the password on any node.
    fn proof(&self) -> String {
        hex::encode(self.sharing.host.context().secrets.sign("share link", self.token.as_bytes()))
    }

    fn is_unlocked(&self) -> bool {
        let headers = self.request.headers.get_all(header::COOKIE).into_iter();
        let cookies = headers.filter_map(|value| value.to_str().ok()).flat_map(|text| text.split(';'));
        let mut proofs = cookies.filter_map(|cookie| cookie.trim().strip_prefix(COOKIE));
        !self.link.has_password()
            || proofs.any(|proof| proof.as_bytes().ct_eq(self.proof().as_bytes()).into())
    }

    async fn unlock(&self, form: &[u8]) -> Result<Response> {
        let password =
            form_urlencoded::parse(form).find(|(name, _)| name == "password").unwrap_or_default().1;
        // curl sends a password file with its final line break.
        let password = password.trim_end_matches(['\r', '\n']);
        let subject = format!("link/{}", self.link.id);
        let attempt = Attempt { via: &self.via, subject: &subject, is_password: true };
        let check = async {
            let is_right = self.sharing.is_password(&self.link, password).await?;
            is_right.then_some(()).ok_or_else(|| refused(format!("wrong password for {subject}")))
        };
        match self.sharing.accounts.throttled(&attempt, None, check).await {
            Err(error) if has_code(&error, SIGN_IN) => {
                return Ok(page::password(StatusCode::UNAUTHORIZED, &self.base(), "The password is wrong."));
            }
            Err(error) if has_code(&error, THROTTLED) => {
                let problem = "There were too many attempts. Try again in a few minutes.";
                return Ok(page::password(StatusCode::TOO_MANY_REQUESTS, &self.base(), problem));
            }
            result => result?,
        }
        let secure = if is_secure(&self.request.headers) { "; Secure" } else { "" };
        let cookie =
            format!("{COOKIE}{}; Path={}; HttpOnly; SameSite=Lax{secure}", self.proof(), self.base());
        Ok((StatusCode::SEE_OTHER, [(header::LOCATION, self.base()), (header::SET_COOKIE, cookie)])
            .into_response())
    }

    /// The name to show for a key.
    fn name<'a>(&'a self, key: &'a str) -> &'a str {
        key.rsplit('/').find(|part| !part.is_empty()).unwrap_or(&self.link.bucket)
    }

    /// A deleted folder must not look like an empty one.
    pub async fn require_folder(&self, key: &str) -> Result<()> {
        let host = self.sharing.host.for_tenant(&self.link.tenant).await?;
        let first_key = ListQuery { prefix: key.to_owned(), max: 1, ..ListQuery::default() };
        let page = host.context().views.names()?.list(&self.link.bucket, &first_key)?;
        if page.objects.is_empty() && !key.is_empty() {
            return Err(unavailable());
        }
        Ok(())
    }

    /// A reader, and the visitor with the conditions of this request.
    async fn reader(&self) -> Result<(Reader, Caller)> {
        let host = self.sharing.host.for_tenant(&self.link.tenant).await?;
        let caller = Caller::new(self.visitor.clone(), self.via.clone())
            .with_conditions(stead_module::api::conditions(self.request));
        Ok((Reader::new(host.context().read_only().clone()), caller))
    }

    pub async fn list(&self, prefix: String, after: Option<String>, max: usize) -> Result<Page> {
        let (reader, caller) = self.reader().await?;
        let query = ListQuery { after, prefix, delimiter: Some("/".into()), max };
        Ok(reader.list(&caller.identity, &self.link.bucket, &query)?.0)
    }

    async fn show(&self, below: &str) -> Result<Response> {
        let key = format!("{}{below}", self.link.key);
        let place = page::Place {
            base: &self.base(),
            below,
            name: self.name(&key),
            expires: self.link.expires,
            accepts_uploads: self.accepts_uploads(),
            has_thumbnails: self.sharing.host.registry().is_running("thumbnails"),
        };
        if !is_folder(&key) {
            let (reader, caller) = self.reader().await?;
            let record = file(&reader, &caller.identity, &self.link.bucket, &key)?;
            return Ok(page::file(&place, &record));
        }
        let after = self.parameter("after").map(|name| format!("{key}{name}"));
        let entries = self.list(key.clone(), after, PAGE_ENTRIES).await?;
        Ok(page::folder(&place, &key, &entries))
    }

    /// Calls the API as the visitor. An upload needs the owner's right to write.
    pub async fn call_api(
        &self,
        method: Method,
        uri: String,
        mut headers: HeaderMap,
        body: Body,
    ) -> Result<Response> {
        let who = if method == Method::PUT { &self.owner } else { &self.visitor };
        let request = Request::builder().method(method).uri(uri).body(body);
        let mut request = request.map_err(|_| unavailable())?;
        // Policies can require TLS.
        if let Some(value) = self.request.headers.get(SECURE_TRANSPORT) {
            headers.insert(SECURE_TRANSPORT, value.clone());
        }
        *request.headers_mut() = headers;
        let remote = self.via.remote.as_ref().and_then(|remote| remote.parse().ok());
        let api = self.sharing.host.require::<Box<dyn InProcessApi>>()?;
        Ok(api.call(who.clone(), Peer { remote }, request).await)
    }

    /// Ends a transfer when the link is revoked or expires.
    pub fn while_open(&self, body: Body) -> Body {
        let (sharing, token) = (self.sharing.clone(), self.token.to_owned());
        let check = move || sharing.open_link(&token)?.map(drop).ok_or_else(unavailable);
        Body::new(Guarded::new(self.sharing.host.context(), body, check))
    }

    /// Sends a file, or a folder as a ZIP archive, through the API's own routes.
    async fn download(&self, key: &str) -> Result<Response> {
        let (bucket, encoded, name) = (&self.link.bucket, page::encode(key), self.name(key));
        // The names of the folder's parents are private.
        let parent = key.strip_suffix('/').and_then(|folder| folder.rfind('/'));
        let base = page::encode(parent.map_or("", |slash| &key[..=slash]));
        let (uri, name) = match is_folder(key) {
            true => {
                (format!("/api/v1/zip?bucket={bucket}&prefix={encoded}&base={base}"), format!("{name}.zip"))
            }
            false => (format!("/api/v1/objects/{bucket}/{encoded}"), name.to_owned()),
        };
        let mut headers = self.request.headers.clone();
        // The API ignores `If-Range`, and a resumed download must not mix two versions.
        if let Some(etag) = headers.remove(header::IF_RANGE) {
            headers.insert(header::IF_MATCH, etag);
        }
        let stored = self.call_api(self.request.method.clone(), uri, headers, Body::empty());
        let (stored, body) = stored.await?.into_parts();
        if !stored.status.is_success() {
            return Err(ApiError::invalid("the download failed").status(stored.status));
        }
        let mut response = Response::new(self.while_open(body));
        *response.status_mut() = stored.status;
        let headers = response.headers_mut();
        for name in [header::CONTENT_LENGTH, header::CONTENT_RANGE, header::ACCEPT_RANGES, header::ETAG] {
            headers.extend(stored.headers.get(&name).map(|value| (name, value.clone())));
        }
        let kind = page::media_type(&name).unwrap_or("application/octet-stream");
        let attachment = format!("attachment; filename*=UTF-8''{}", page::encode(&name));
        headers.insert(header::CONTENT_TYPE, HeaderValue::from_static(kind));
        headers.insert(header::CONTENT_SECURITY_POLICY, HeaderValue::from_static(DOWNLOAD_POLICY));
        headers.extend(HeaderValue::from_str(&attachment).map(|value| (header::CONTENT_DISPOSITION, value)));
        Ok(response)
    }
}
