//! Downloads a file from Hugging Face, or from a hub with the same addresses.

use super::add::Input;
use crate::DOWNLOAD;
use bytes::Bytes;
use futures::{StreamExt, TryStreamExt, stream};
use http::header::{AUTHORIZATION, CONTENT_LENGTH, CONTENT_RANGE, ETAG, LOCATION, RANGE, USER_AGENT};
use http::{HeaderMap, Request, StatusCode};
use http_body_util::{BodyExt, Full};
use std::io;
use std::time::Duration;
use stead_module::Failure;
use stead_module::net::client::{Endpoint, HttpClient, TcpEndpoint};
use stead_runtime::Tasks;
use tokio::time::{sleep, timeout};
use url::{Position, Url};

pub const PREFIX: &str = "hf:";
const DEFAULT_HUB: &str = "https://huggingface.co";
const MAX_REDIRECTS: usize = 5;
const RESPONSE_TIMEOUT: Duration = Duration::from_secs(120);
/// Shorter than the time after which the node abandons a stalled upload.
const STALL_TIMEOUT: Duration = Duration::from_secs(15);
/// A download ends after this many attempts in a row without progress.
const MAX_ATTEMPTS: u32 = 4;
const RETRY: Duration = Duration::from_millis(500);

struct File {
    url: Url,
    token: Option<String>,
}

fn variable(name: &str) -> Option<String> {
    let value = std::env::var(name).ok()?;
    Some(value.trim().to_owned()).filter(|value| !value.is_empty())
}

fn header(headers: &HeaderMap, name: impl http::header::AsHeaderName) -> Option<&str> {
    headers.get(name)?.to_str().ok()
}

/// The digest of a large file is its entity tag. Small files have a Git hash instead.
fn digest(tag: &str) -> Option<String> {
    let tag = tag.trim_start_matches("W/").trim_matches('"');
    (tag.len() == 64 && tag.bytes().all(|byte| byte.is_ascii_hexdigit())).then(|| tag.to_owned())
}

impl File {
    fn parse(source: &str) -> Result<Self, Failure> {
        let parts = Vec::from_iter(source.trim_start_matches(PREFIX).split('/'));
        let is_plain = !parts.iter().any(|part| ["", ".", ".."].contains(part));
        let ([owner, repository, path @ ..], true) = (parts.as_slice(), is_plain && parts.len() > 2) else {
            return Err(Failure::usage(format!(
                "{source} is not of the form hf:OWNER/REPO/FILE.gguf"
            )));
        };
        let (repository, revision) = repository.split_once('@').unwrap_or((*repository, "main"));
        let invalid = || Failure::usage("HF_ENDPOINT must be an http:// or https:// URL");
        let hub = variable("HF_ENDPOINT").unwrap_or(DEFAULT_HUB.into());
        let mut url = Url::parse(&hub).map_err(|_| invalid())?;
        url.path_segments_mut()
            .map_err(|()| invalid())?
            .pop_if_empty()
            .extend([*owner, repository, "resolve", revision])
            .extend(path);
        let token = variable("HF_TOKEN");
        Ok(Self { url, token })
    }

    /// Requests the file from an offset. The token goes only to the hub, and only the hub's digest counts.
    async fn get(&self, offset: u64) -> io::Result<Input> {
        let (mut url, mut size, mut sha256) = (self.url.clone(), None, None);
        for _ in 0..=MAX_REDIRECTS {
            let (server, is_hub) = (
                TcpEndpoint::from_url(url.as_str())?,
                url.origin() == self.url.origin(),
            );
            if !server.tls && self.url.scheme() == "https" {
                return Err(io::Error::other("the hub redirects to plain HTTP"));
            }
            let mut request = Request::get(&url[Position::BeforePath..Position::AfterQuery]);
            if let Some(token) = self.token.as_ref().filter(|_| is_hub) {
                request = request.header(AUTHORIZATION, format!("Bearer {token}"));
            }
            if offset > 0 {
                request = request.header(RANGE, format!("bytes={offset}-"));
            }
            let request = request.header(USER_AGENT, "stead").body(Full::<Bytes>::default());
            let client = HttpClient::new(Endpoint::Tcp(server), Tasks::new());
            let response = timeout(RESPONSE_TIMEOUT, client.send(request.map_err(io::Error::other)?)).await;
            let response = response?.map_err(io::Error::other)?;
            let (status, headers) = (response.status(), response.headers());
            if is_hub {
                let own_tag = header(headers, ETAG).filter(|_| status.is_success());
                sha256 = sha256.or(header(headers, "x-linked-etag").or(own_tag).and_then(digest));
                size = size.or(header(headers, "x-linked-size").and_then(|text| text.parse().ok()));
            }
            if let Some(next) = header(headers, LOCATION).filter(|_| status.is_redirection()) {
                url = url.join(next).map_err(io::Error::other)?;
                continue;
            }
            check_status(status, headers, offset)?;
            return Ok(Input {
                origin: String::new(),
                size: size.or(header(headers, CONTENT_LENGTH).and_then(|text| text.parse().ok())),
                sha256,
                content: response
                    .into_body()
                    .into_data_stream()
                    .map_err(io::Error::other)
                    .boxed(),
            });
        }
        Err(io::Error::other(format!("more than {MAX_REDIRECTS} redirects")))
    }
}

fn check_status(status: StatusCode, headers: &HeaderMap, offset: u64) -> io::Result<()> {
    let is_continued =
        header(headers, CONTENT_RANGE).is_some_and(|range| range.starts_with(&format!("bytes {offset}-")));
    let meaning = match status.as_u16() {
        200 if offset == 0 => return Ok(()),
        206 if is_continued => return Ok(()),
        200 | 206 => ", and cannot resume the download",
        401 | 403 => ": the repository does not exist, or it needs an HF_TOKEN with access",
        404 => ": the repository has no such file or revision",
        _ => "",
    };
    Err(io::Error::other(format!("the hub returned {status}{meaning}")))
}

/// A download that resumes after an interruption.
struct Download {
    file: File,
    response: Input,
    offset: u64,
}

impl Download {
    async fn next(mut self) -> io::Result<Option<(Bytes, Self)>> {
        let mut attempts = 0;
        loop {
            let chunk = timeout(STALL_TIMEOUT, self.response.content.try_next()).await;
            let error = match chunk.unwrap_or_else(|elapsed| Err(elapsed.into())) {
                Ok(None) => return Ok(None),
                Ok(Some(chunk)) => {
                    self.offset += chunk.len() as u64;
                    return Ok(Some((chunk, self)));
                }
                Err(error) => error,
            };
            attempts += 1;
            if attempts > MAX_ATTEMPTS {
                return Err(error);
            }
            sleep(RETRY * attempts).await;
            self.response.content = match self.file.get(self.offset).await {
                Ok(rest) if rest.sha256 == self.response.sha256 => rest.content,
                Ok(_) => return Err(io::Error::other("the file changed during the download")),
                Err(error) => stream::iter([Err(error)]).boxed(),
            };
        }
    }
}

/// Starts to download `hf:OWNER/REPO[@REVISION]/FILE`.
pub async fn download(source: &str) -> Result<Input, Failure> {
    let file = File::parse(source)?;
    let failed = |error| Failure::new(DOWNLOAD, format!("cannot download {source}: {error}"));
    let response = file.get(0).await.map_err(failed)?;
    Ok(Input {
        origin: source.to_owned(),
        size: response.size,
        sha256: response.sha256.clone(),
        content: stream::try_unfold(
            Download {
                file,
                response,
                offset: 0,
            },
            Download::next,
        )
        .boxed(),
    })
}
