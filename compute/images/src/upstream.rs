//! Fetches manifests and blobs from other registries.

use crate::manifest::{MAX_MANIFEST_BYTES, MEDIA_TYPES};
use crate::reference::check_version;
use crate::store::{Images, Upload, not_found};
use crate::{Settings, UPSTREAM};
use base64::prelude::{BASE64_STANDARD, Engine};
use futures::StreamExt;
use futures::future::BoxFuture;
use http::{Method, Request, Response, StatusCode, header};
use http_body_util::{BodyExt, Full};
use hyper::body::Incoming;
use serde_json::Value;
use std::collections::HashMap;
use std::time::Duration;
use stead_accounts::Accounts;
use stead_module::Failure;
use stead_module::net::Proxies;
use stead_module::net::client::{Endpoint, HttpClient, TcpEndpoint, read_body};
use stead_runtime::Backoff;
use tokio::time::{Instant, sleep, timeout};
use url::{Origin, Position, Url};

/// The time limit for a response, and for each part of a blob.
const TIMEOUT: Duration = Duration::from_secs(20);
const MAX_REDIRECTS: usize = 5;
/// A blob's download ends after this many attempts in a row without progress.
const MAX_ATTEMPTS: u32 = 6;
const RETRY: Backoff = Backoff::new(Duration::from_millis(500), Duration::from_secs(8));
/// The shortest lifetime that the token protocol allows.
const TOKEN_LIFETIME: Duration = Duration::from_secs(60);
const MAX_TAG_PAGES: usize = 200;
const MAX_TAGS: usize = 200_000;
/// The default of `images.upstreams`.
#[rustfmt::skip]
pub const DEFAULTS: [&str; 21] = [
    "docker.io", "ghcr.io", "quay.io", "lscr.io", "gcr.io", "mirror.gcr.io", "registry.k8s.io", "codeberg.org",
    "code.forgejo.org", "data.forgejo.org", "docker.gitea.com", "docker.n8n.io", "docker.elastic.co", "public.ecr.aws",
    "mcr.microsoft.com", "registry.gitlab.com", "nvcr.io", "cgr.dev", "registry.fedoraproject.org",
    "registry.access.redhat.com", "registry.opensuse.org",
];

/// An `Authorization` header, and the only origin that may receive it.
type Authorization = (Origin, String);
/// The last accepted authorization of each repository, and the time of its request.
pub(crate) type Tokens = parking_lot::Mutex<HashMap<String, (Instant, Authorization)>>;

pub struct Upstream {
    /// The first segment of its repositories.
    name: String,
    url: Url,
    /// Its URL was set explicitly, so it may use private addresses.
    is_private: bool,
}

impl Upstream {
    pub fn parse(entry: &str) -> Result<Self, String> {
        let (name, url) = match entry.split_once('=') {
            Some((name, url)) => (name, url.to_owned()),
            None if entry == "docker.io" => (entry, "https://registry-1.docker.io".to_owned()),
            None => (entry, format!("https://{entry}")),
        };
        let is_valid = name.contains('.')
            && !name.contains('/')
            && crate::check_repository(name).is_ok()
            && TcpEndpoint::from_url(&url).is_ok();
        let url = Url::parse(&url).ok().filter(|_| is_valid);
        let url = url.ok_or("images.upstreams: each entry must be a host name with a dot, optionally followed by =https://HOST[:PORT]")?;
        Ok(Self { name: name.to_owned(), url, is_private: entry.contains('=') })
    }

    fn failure(&self, problem: impl std::fmt::Display) -> Failure {
        Failure::new(UPSTREAM, format!("cannot pull from {}: {problem}", self.name))
    }
}

fn header<B>(response: &Response<B>, name: impl header::AsHeaderName) -> &str {
    response.headers().get(name).and_then(|value| value.to_str().ok()).unwrap_or_default()
}

/// A parameter of a `WWW-Authenticate` challenge, with or without quotes.
fn parameter<'a>(challenge: &'a str, name: &str) -> Option<&'a str> {
    let (mut rest, separators) = (challenge.split_once(' ')?.1, [',', ' ']);
    loop {
        let (key, after) = rest.split_once('=')?;
        let (value, after) = match after.strip_prefix('"') {
            Some(quoted) => quoted.split_once('"')?,
            None => after.split_once(separators).unwrap_or((after, "")),
        };
        if key.trim_matches(separators).eq_ignore_ascii_case(name) {
            return Some(value);
        }
        rest = after;
    }
}

/// Why a request has failed.
pub(crate) struct Problem {
    failure: Failure,
    /// Another attempt can succeed.
    pub is_temporary: bool,
}

impl From<Failure> for Problem {
    fn from(failure: Failure) -> Self {
        Self { failure, is_temporary: true }
    }
}

impl From<Problem> for Failure {
    fn from(problem: Problem) -> Self {
        problem.failure
    }
}

fn permanent(failure: Failure) -> Problem {
    Problem { failure, is_temporary: false }
}

impl Images {
    /// The upstream that a repository caches, if any.
    pub(crate) fn upstream(&self, repository: &str) -> Result<Option<Upstream>, Failure> {
        let entries = self.host.settings::<Settings>()?.upstreams;
        let mut upstreams = entries.iter().filter_map(|entry| Upstream::parse(entry).ok());
        Ok(upstreams
            .find(|upstream| repository.split_once('/').is_some_and(|(first, _)| first == upstream.name)))
    }

    /// Follows redirects. Credentials go only to their own origin. Returns the last URL too.
    async fn send(
        &self,
        upstream: &Upstream,
        method: &Method,
        mut url: Url,
        authorization: Option<&Authorization>,
        offset: u64,
    ) -> Result<(Url, Response<Incoming>), Failure> {
        let proxies = Proxies::from_env();
        for _ in 0..=MAX_REDIRECTS {
            let mut endpoint =
                TcpEndpoint::from_url(url.as_str()).map_err(|error| upstream.failure(error))?;
            endpoint.allow_private = upstream.is_private;
            proxies.apply(&mut endpoint).map_err(|error| upstream.failure(error))?;
            if !endpoint.tls && upstream.url.scheme() == "https" {
                return Err(upstream.failure("it redirects to plain HTTP"));
            }
            let mut request =
                Request::builder().method(method).uri(&url[Position::BeforePath..Position::AfterQuery]);
            request =
                request.header(header::ACCEPT, MEDIA_TYPES.join(", ")).header(header::USER_AGENT, "stead");
            if offset > 0 {
                request = request.header(header::RANGE, format!("bytes={offset}-"));
            }
            if let Some((_, value)) = authorization.filter(|(origin, _)| url.origin() == *origin) {
                request = request.header(header::AUTHORIZATION, value);
            }
            let request = request.body(Full::default()).map_err(|error| upstream.failure(error))?;
            let client: HttpClient = HttpClient::new(Endpoint::Tcp(endpoint), self.host.tasks().clone());
            let response =
                timeout(TIMEOUT, client.send(request)).await.map_err(|_| upstream.failure("timeout"))?;
            let response = response.map_err(|error| upstream.failure(error))?;
            if response.status() == StatusCode::TOO_MANY_REQUESTS {
                return Err(upstream.failure(format_args!(
                    "429 Too Many Requests; wait, or store credentials (USER:PASSWORD) in the secret \
                     registry-{} for a higher rate limit",
                    upstream.name
                )));
            }
            if !response.status().is_redirection() {
                return Ok((url, response));
            }
            url = url.join(header(&response, header::LOCATION)).map_err(|error| upstream.failure(error))?;
        }
        Err(upstream.failure("too many redirects"))
    }

    async fn read(&self, upstream: &Upstream, response: Response<Incoming>) -> Result<bytes::Bytes, Failure> {
        let body = timeout(TIMEOUT, read_body(response, MAX_MANIFEST_BYTES))
            .await
            .map_err(|_| upstream.failure("timeout"))?;
        body.map_err(|error| upstream.failure(error))
    }

    /// Answers the Basic or Bearer challenge of the server at `url`. Only the upstream itself, and the token server that
    /// it names, get the credentials in the secret `registry-HOST`.
    async fn authorization(
        &self,
        upstream: &Upstream,
        url: &Url,
        challenge: &str,
        path: &str,
    ) -> Result<Option<String>, Failure> {
        let accounts = self.host.registry().service::<Accounts>();
        let credentials = accounts.filter(|_| url.origin() == upstream.url.origin()).and_then(|accounts| {
            accounts
                .secret(&self.system, None, &format!("registry-{}", upstream.name))
                .inspect_err(|error| {
                    if error.status.is_server_error() {
                        tracing::warn!(%error, "cannot read registry credentials; pulling anonymously");
                    }
                })
                .ok()
        });
        let basic = credentials.map(|text| format!("Basic {}", BASE64_STANDARD.encode(text.trim())));
        let Some(realm) =
            parameter(challenge, "realm").filter(|_| challenge.to_ascii_lowercase().starts_with("bearer"))
        else {
            return Ok(basic);
        };
        let mut url = url.join(realm).map_err(|error| upstream.failure(error))?;
        // A registry that forwards to another one may have another name for the repository there.
        let scope = parameter(challenge, "scope").filter(|scope| scope.ends_with(":pull"));
        url.query_pairs_mut()
            .extend_pairs(parameter(challenge, "service").map(|service| ("service", service)))
            .append_pair("scope", scope.unwrap_or(&format!("repository:{path}:pull")));
        let basic = basic.map(|value| (url.origin(), value));
        let (_, response) = self.send(upstream, &Method::GET, url, basic.as_ref(), 0).await?;
        if response.status().is_server_error() {
            return Err(upstream.failure(format_args!("its token server returned {}", response.status())));
        }
        let answer: Value = serde_json::from_slice(&self.read(upstream, response).await?).unwrap_or_default();
        let mut tokens = ["token", "access_token"].into_iter().filter_map(|key| answer[key].as_str());
        Ok(tokens.find(|token| !token.is_empty()).map(|token| format!("Bearer {token}")))
    }

    fn cached_token(&self, repository: &str) -> Option<Authorization> {
        let mut tokens = self.tokens.lock();
        tokens.retain(|_, (issued, _)| issued.elapsed() < TOKEN_LIFETIME);
        tokens.get(repository).map(|(_, token)| token.clone())
    }

    /// Requests `manifests/VERSION` or `blobs/DIGEST`, from `offset` if the server supports ranges.
    pub(crate) fn get<'a>(
        &'a self,
        upstream: &'a Upstream,
        method: Method,
        repository: &'a str,
        (kind, version): (&'a str, &'a str),
        offset: u64,
    ) -> BoxFuture<'a, Result<Response<Incoming>, Problem>> {
        Box::pin(async move {
            let path = &repository[upstream.name.len() + 1..];
            let url = upstream
                .url
                .join(&format!("/v2/{path}/{kind}/{version}"))
                .map_err(|error| upstream.failure(error))?;
            // A pull starts with a manifest. It logs in again, so that new credentials apply at once.
            let token = self.cached_token(repository).filter(|_| kind != "manifests");
            let (mut url, mut response) = self.send(upstream, &method, url, token.as_ref(), offset).await?;
            // The upstream may ask for a token, and then redirect to a registry that asks for its own.
            let mut answered = Vec::new();
            while response.status() == StatusCode::UNAUTHORIZED
                && answered.len() < 2
                && !answered.contains(&url.origin())
            {
                answered.push(url.origin());
                let challenge = header(&response, header::WWW_AUTHENTICATE).to_owned();
                let authorization = self.authorization(upstream, &url, &challenge, path).await?;
                let token = authorization.map(|value| (url.origin(), value));
                let issued = Instant::now();
                (url, response) = self.send(upstream, &method, url, token.as_ref(), offset).await?;
                if let Some(token) = token.filter(|_| response.status().is_success()) {
                    self.tokens.lock().insert(repository.to_owned(), (issued, token));
                }
            }
            let failure = upstream.failure(format_args!("{path} returned {}", response.status()));
            match response.status() {
                StatusCode::OK => Ok(response),
                StatusCode::PARTIAL_CONTENT if header(&response, header::CONTENT_RANGE).starts_with(&format!("bytes {offset}-")) => Ok(response),
                StatusCode::NOT_FOUND => Err(permanent(not_found(format_args!("{version} of {repository}")))),
                StatusCode::UNAUTHORIZED | StatusCode::FORBIDDEN => Err(permanent(failure.next(format!(
                    "check the image's name; for a private image, store USER:PASSWORD in the secret registry-{}",
                    upstream.name
                )))),
                StatusCode::REQUEST_TIMEOUT => Err(failure.into()),
                status if status.is_server_error() => Err(failure.into()),
                _ => Err(permanent(failure)),
            }
        })
    }

    pub(crate) async fn fetch_manifest(
        &self,
        upstream: &Upstream,
        repository: &str,
        version: &str,
        cached: Option<&str>,
    ) -> Result<(), Failure> {
        // Docker Hub does not count a HEAD request against its rate limit.
        if let Some(cached) = cached
            && header(
                &self.get(upstream, Method::HEAD, repository, ("manifests", version), 0).await?,
                "docker-content-digest",
            ) == cached
        {
            return Ok(());
        }
        let bytes = self
            .read(upstream, self.get(upstream, Method::GET, repository, ("manifests", version), 0).await?)
            .await?;
        self.store_manifest(&self.system, repository, version, &bytes, false).await.map(drop)
    }

    /// Lists all tags of a repository. An incomplete list is an error, because it may lack the newest tag.
    pub(crate) async fn fetch_tags(&self, upstream: &Upstream, name: &str) -> Result<Vec<String>, Failure> {
        let mut tags = Vec::new();
        let mut page = "list?n=1000".to_owned();
        for _ in 0..MAX_TAG_PAGES {
            let response = self.get(upstream, Method::GET, name, ("tags", &page), 0).await?;
            let links = header(&response, header::LINK).to_owned();
            let body = self.read(upstream, response).await?;
            let listed = serde_json::from_slice::<Value>(&body)
                .and_then(|list| <Vec<String> as serde::Deserialize>::deserialize(&list["tags"]))
                .map_err(|_| upstream.failure("its tag list is invalid"))?;
            tags.extend(listed.into_iter().filter(|tag| check_version(tag).is_ok()));
            let mut links = links.split('<').filter_map(|link| link.split_once('>'));
            let Some((next, _)) = links.find(|(_, relation)| relation.contains("next")) else {
                return Ok(tags);
            };
            if tags.len() >= MAX_TAGS {
                break;
            }
            // Only the query is used, so a link cannot lead to another host or repository.
            page = format!("list?{}", next.split_once('?').unwrap_or_default().1);
        }
        Err(upstream.failure("its tag list is too long"))
    }

    /// Appends the rest of a blob to `upload`.
    async fn download(
        &self,
        upstream: &Upstream,
        repository: &str,
        digest: &str,
        upload: &mut Upload,
    ) -> Result<(), Problem> {
        let response = self.get(upstream, Method::GET, repository, ("blobs", digest), upload.size).await?;
        // A server without ranges starts again.
        let mut repeated = if response.status() == StatusCode::OK { upload.size } else { 0 };
        let mut content = response.into_body().into_data_stream();
        while let Some(part) =
            timeout(TIMEOUT, content.next()).await.map_err(|_| upstream.failure("timeout"))?
        {
            let mut part = part
                .map_err(|error| upstream.failure(format_args!("the download was interrupted: {error}")))?;
            repeated -= part.split_to(repeated.min(part.len() as u64) as usize).len() as u64;
            let part = futures::stream::iter([Ok::<_, std::convert::Infallible>(part)]);
            upload.write(part).await.map_err(permanent)?;
        }
        Ok(())
    }

    /// Downloads and verifies a blob. After an interruption, it continues where it stopped.
    pub(crate) async fn fetch_blob(
        &self,
        upstream: &Upstream,
        repository: &str,
        digest: &str,
    ) -> Result<(), Failure> {
        let (mut upload, mut attempts, mut received) = (self.start_upload(&self.system, repository), 0, 0);
        while let Err(Problem { failure, is_temporary }) =
            Box::pin(self.download(upstream, repository, digest, &mut upload)).await
        {
            if upload.matches(digest) {
                break;
            }
            attempts = if upload.size > received { 1 } else { attempts + 1 };
            received = upload.size;
            if !is_temporary || attempts >= MAX_ATTEMPTS {
                return Err(failure);
            }
            tracing::info!(repository, digest, received, error = failure.message, "retrying a download");
            sleep(RETRY.delay(attempts, &self.host.context().rng)).await;
        }
        upload.finish(Some(digest)).await.map(drop)
    }
}
