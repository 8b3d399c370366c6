//! Fetches manifests and blobs from other registries.

use crate::manifest::{MAX_MANIFEST_BYTES, MEDIA_TYPES};
use crate::store::{Images, not_found};
use crate::{Settings, UPSTREAM};
use base64::prelude::{BASE64_STANDARD, Engine};
use futures::StreamExt;
use futures::future::BoxFuture;
use http::{Method, Request, Response, StatusCode, header};
use http_body_util::{BodyExt, Full};
use hyper::body::Incoming;
use serde_json::Value;
use std::time::Duration;
use stead_accounts::Accounts;
use stead_module::Failure;
use stead_module::net::client::{Endpoint, HttpClient, TcpEndpoint, read_body};
use tokio::time::timeout;
use url::{Position, Url};

/// The time limit for a response, and for each part of a blob.
const TIMEOUT: Duration = Duration::from_secs(20);
const MAX_REDIRECTS: usize = 5;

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
        Ok(Self {
            name: name.to_owned(),
            url,
            is_private: entry.contains('='),
        })
    }

    fn failure(&self, problem: impl std::fmt::Display) -> Failure {
        Failure::new(UPSTREAM, format!("cannot pull from {}: {problem}", self.name))
    }
}

fn header<B>(response: &Response<B>, name: impl header::AsHeaderName) -> &str {
    response
        .headers()
        .get(name)
        .and_then(|value| value.to_str().ok())
        .unwrap_or_default()
}

impl Images {
    /// The upstream that a repository caches, if any.
    pub(crate) fn upstream(&self, repository: &str) -> Result<Option<Upstream>, Failure> {
        let entries = self.host.settings::<Settings>()?.upstreams;
        let mut upstreams = entries.iter().filter_map(|entry| Upstream::parse(entry).ok());
        Ok(upstreams.find(|upstream| {
            repository
                .split_once('/')
                .is_some_and(|(first, _)| first == upstream.name)
        }))
    }

    /// Follows redirects. Credentials go only to the first origin.
    async fn send(
        &self,
        upstream: &Upstream,
        method: &Method,
        mut url: Url,
        authorization: Option<&str>,
    ) -> Result<Response<Incoming>, Failure> {
        let origin = url.origin();
        for _ in 0..=MAX_REDIRECTS {
            let mut endpoint =
                TcpEndpoint::from_url(url.as_str()).map_err(|error| upstream.failure(error))?;
            endpoint.allow_private = upstream.is_private;
            if !endpoint.tls && upstream.url.scheme() == "https" {
                return Err(upstream.failure("it redirects to plain HTTP"));
            }
            let mut request = Request::builder()
                .method(method)
                .uri(&url[Position::BeforePath..Position::AfterQuery]);
            request = request
                .header(header::ACCEPT, MEDIA_TYPES.join(", "))
                .header(header::USER_AGENT, "stead");
            if let Some(value) = authorization.filter(|_| url.origin() == origin) {
                request = request.header(header::AUTHORIZATION, value);
            }
            let request = request
                .body(Full::default())
                .map_err(|error| upstream.failure(error))?;
            let client: HttpClient = HttpClient::new(Endpoint::Tcp(endpoint), self.host.tasks().clone());
            let response = timeout(TIMEOUT, client.send(request))
                .await
                .map_err(|_| upstream.failure("timeout"))?;
            let response = response.map_err(|error| upstream.failure(error))?;
            if !response.status().is_redirection() {
                return Ok(response);
            }
            url = url
                .join(header(&response, header::LOCATION))
                .map_err(|error| upstream.failure(error))?;
        }
        Err(upstream.failure("too many redirects"))
    }

    async fn read(&self, upstream: &Upstream, response: Response<Incoming>) -> Result<bytes::Bytes, Failure> {
        let body = timeout(TIMEOUT, read_body(response, MAX_MANIFEST_BYTES))
            .await
            .map_err(|_| upstream.failure("timeout"))?;
        body.map_err(|error| upstream.failure(error))
    }

    /// Answers a Basic or Bearer challenge, with the credentials in the secret `registry-HOST` if it exists.
    async fn authorization(
        &self,
        upstream: &Upstream,
        challenge: &str,
        path: &str,
    ) -> Result<Option<String>, Failure> {
        let accounts = self.host.registry().service::<Accounts>();
        let credentials = accounts.and_then(|accounts| {
            accounts
                .secret(&self.system, None, &format!("registry-{}", upstream.name))
                .ok()
        });
        let basic = credentials.map(|text| format!("Basic {}", BASE64_STANDARD.encode(text.trim())));
        let parameter = |name: &str| challenge.split_once(&format!("{name}=\""))?.1.split('"').next();
        let Some(realm) = parameter("realm").filter(|_| challenge.to_ascii_lowercase().starts_with("bearer"))
        else {
            return Ok(basic);
        };
        let mut url = Url::parse(realm).map_err(|error| upstream.failure(error))?;
        url.query_pairs_mut()
            .extend_pairs(parameter("service").map(|service| ("service", service)))
            .append_pair("scope", &format!("repository:{path}:pull"));
        let response = self.send(upstream, &Method::GET, url, basic.as_deref()).await?;
        let answer: Value = serde_json::from_slice(&self.read(upstream, response).await?).unwrap_or_default();
        Ok(answer["token"]
            .as_str()
            .or(answer["access_token"].as_str())
            .map(|token| format!("Bearer {token}")))
    }

    fn get<'a>(
        &'a self,
        upstream: &'a Upstream,
        method: Method,
        repository: &'a str,
        kind: &'a str,
        version: &'a str,
    ) -> BoxFuture<'a, Result<Response<Incoming>, Failure>> {
        Box::pin(async move {
            let path = &repository[upstream.name.len() + 1..];
            let url = upstream
                .url
                .join(&format!("/v2/{path}/{kind}/{version}"))
                .map_err(|error| upstream.failure(error))?;
            let mut response = self.send(upstream, &method, url.clone(), None).await?;
            if response.status() == StatusCode::UNAUTHORIZED {
                let challenge = header(&response, header::WWW_AUTHENTICATE).to_owned();
                let authorization = self.authorization(upstream, &challenge, path).await?;
                response = self
                    .send(upstream, &method, url, authorization.as_deref())
                    .await?;
            }
            match response.status() {
                StatusCode::OK => Ok(response),
                StatusCode::NOT_FOUND => Err(not_found(format_args!("{version} of {repository}"))),
                status => Err(upstream.failure(format_args!("{path} returned {status}"))),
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
                &self
                    .get(upstream, Method::HEAD, repository, "manifests", version)
                    .await?,
                "docker-content-digest",
            ) == cached
        {
            return Ok(());
        }
        let bytes = self
            .read(
                upstream,
                self.get(upstream, Method::GET, repository, "manifests", version)
                    .await?,
            )
            .await?;
        self.store_manifest(&self.system, repository, version, &bytes, false)
            .await
            .map(drop)
    }

    pub(crate) async fn fetch_blob(
        &self,
        upstream: &Upstream,
        repository: &str,
        digest: &str,
    ) -> Result<(), Failure> {
        let mut content = self
            .get(upstream, Method::GET, repository, "blobs", digest)
            .await?
            .into_body()
            .into_data_stream();
        let mut upload = self.start_upload(&self.system, repository);
        while let Some(part) = timeout(TIMEOUT, content.next())
            .await
            .map_err(|_| upstream.failure("timeout"))?
        {
            upload.write(futures::stream::iter([part])).await?;
        }
        upload.finish(Some(digest)).await.map(drop)
    }
}
