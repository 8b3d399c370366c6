//! HTTP downloads with redirects, timeouts and a bandwidth limit.

use crate::attempt::Attempt;
use crate::error::{Error, Result, UPSTREAM, bail};
use http::header::{LAST_MODIFIED, LOCATION, USER_AGENT};
use http::{Request, Response};
use http_body_util::{BodyExt, Full};
use hyper::body::Incoming;
use percent_encoding::{AsciiSet, NON_ALPHANUMERIC, utf8_percent_encode};
use std::cell::{Cell, RefCell};
use std::collections::HashMap;
use std::fs::Permissions;
use std::io::Write;
use std::os::unix::fs::PermissionsExt;
use std::path::Path;
use std::rc::Rc;
use std::time::Duration;
use stead_net::client::{Endpoint, HttpClient, TcpEndpoint};
use tempfile::NamedTempFile;
use tokio::time::{Instant, sleep_until, timeout};
use url::{Position, Url};

const MAX_REDIRECTS: usize = 5;
const TRIES: usize = 3;
const BURST: Duration = Duration::from_millis(100);
const ESCAPED: &AsciiSet = &NON_ALPHANUMERIC.remove(b'/').remove(b'.').remove(b'-').remove(b'_').remove(b'~');

pub struct Downloader<'a> {
    attempt: &'a Attempt,
    scratch: &'a Path,
    clients: RefCell<HashMap<(url::Origin, bool), Rc<HttpClient>>>,
    /// When the bandwidth limit allows more data.
    resume_at: Cell<Instant>,
}

fn failed(error: impl std::fmt::Display) -> Error {
    Error::new(&UPSTREAM, error.to_string())
}

impl<'a> Downloader<'a> {
    pub fn new(attempt: &'a Attempt, scratch: &'a Path) -> Self {
        Self { attempt, scratch, clients: RefCell::default(), resume_at: Cell::new(Instant::now()) }
    }

    /// Downloads a file of at most `limit` bytes. Returns `None` if the server does not have it.
    pub async fn get(&self, base: &str, path: &str, limit: u64) -> Result<Option<NamedTempFile>> {
        let url = Url::parse(&format!("{base}/{}", utf8_percent_encode(path, ESCAPED))).map_err(failed)?;
        let mut tries = 1;
        loop {
            match self.download(&url, limit).await {
                Err(error) if error.is(&UPSTREAM) && tries < TRIES => tries += 1,
                result => return result.map_err(|error| error.context(path)),
            }
        }
    }

    async fn download(&self, url: &Url, limit: u64) -> Result<Option<NamedTempFile>> {
        let mut response = self.with_timeout(self.request(url)).await??;
        match response.status().as_u16() {
            200 => {}
            // Object stores answer 403 for a missing file.
            403 | 404 | 410 => return Ok(None),
            _ => bail!(UPSTREAM, "HTTP status {}", response.status()),
        }
        let (mut file, mut size) = (NamedTempFile::new_in(self.scratch)?, 0);
        while let Some(frame) = self.with_timeout(response.frame()).await? {
            let data = frame.map_err(failed)?.into_data().unwrap_or_default();
            size += data.len() as u64;
            if size > limit {
                bail!(INCONSISTENT, "the file exceeds the expected size of {limit} bytes");
            }
            file.write_all(&data)?;
            self.throttle(data.len()).await;
        }
        file.as_file().set_permissions(Permissions::from_mode(0o644))?;
        let modified = response.headers().get(LAST_MODIFIED);
        if let Some(time) = modified.and_then(|value| httpdate::parse_http_date(value.to_str().ok()?).ok()) {
            file.as_file().set_modified(time)?;
        }
        Ok(Some(file))
    }

    async fn request(&self, original: &Url) -> Result<Response<Incoming>> {
        let mut url = original.clone();
        for _ in 0..=MAX_REDIRECTS {
            let request = Request::get(&url[Position::BeforePath..Position::AfterQuery])
                .header(USER_AGENT, concat!("stead/", env!("CARGO_PKG_VERSION")))
                .body(Full::default())
                .map_err(failed)?;
            // A redirect must not lead into the sponsor's private network.
            let client = self.client(&url, url.host() == original.host());
            let response = client.send(request).await.map_err(failed)?;
            match response.headers().get(LOCATION) {
                Some(location) if response.status().is_redirection() => {
                    url = url.join(location.to_str().map_err(failed)?).map_err(failed)?;
                }
                _ => return Ok(response),
            }
        }
        bail!(UPSTREAM, "more than {MAX_REDIRECTS} redirects")
    }

    fn client(&self, url: &Url, allow_private: bool) -> Rc<HttpClient> {
        let create = || {
            let mut endpoint = TcpEndpoint::new(&url[Position::BeforeHost..Position::AfterPort]);
            endpoint.tls = url.scheme() != "http";
            endpoint.allow_private = allow_private;
            Rc::new(HttpClient::new(Endpoint::Tcp(endpoint), self.attempt.shared.tasks.clone()))
        };
        self.clients.borrow_mut().entry((url.origin(), allow_private)).or_insert_with(create).clone()
    }

    async fn with_timeout<T>(&self, step: impl Future<Output = T>) -> Result<T> {
        let limit = self.attempt.job.project.timeout;
        match timeout(limit.duration(), step).await {
            Ok(value) => Ok(value),
            Err(_) => bail!(TIMEOUT, "the upstream timed out after {limit}"),
        }
    }

    async fn throttle(&self, bytes: usize) {
        if let Some(rate) = self.attempt.job.project.bandwidth_limit {
            let cost = Duration::from_secs_f64(bytes as f64 / rate.0.max(1) as f64);
            self.resume_at.set(self.resume_at.get().max(Instant::now() - BURST) + cost);
            sleep_until(self.resume_at.get()).await;
        }
    }
}
