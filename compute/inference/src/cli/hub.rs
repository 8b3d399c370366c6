//! Requests a file from Hugging Face, or from a hub with the same addresses.

use super::add::Input;
use bytes::Bytes;
use futures::{StreamExt, TryStreamExt};
use http::header::{AUTHORIZATION, CONTENT_LENGTH, CONTENT_RANGE, ETAG, LOCATION, RANGE, USER_AGENT};
use http::{HeaderMap, Request, StatusCode};
use http_body_util::{BodyExt, Full};
use percent_encoding::percent_decode_str;
use std::io;
use std::time::Duration;
use stead_module::Failure;
use stead_module::net::client::{Endpoint, HttpClient, TcpEndpoint};
use stead_runtime::Tasks;
use tokio::time::timeout;
use url::{Position, Url};

const PREFIX: &str = "hf:";
const DEFAULT_HUB: &str = "https://huggingface.co";
const MAX_REDIRECTS: usize = 5;
const RESPONSE_TIMEOUT: Duration = Duration::from_secs(120);

pub struct File {
    /// As `hf:OWNER/REPO[@REVISION]/FILE`.
    pub source: String,
    url: Url,
    token: Option<String>,
}

/// Whether another attempt may succeed.
pub fn is_temporary(error: &io::Error) -> bool {
    !matches!(error.kind(), io::ErrorKind::InvalidInput | io::ErrorKind::InvalidData)
}

fn permanent(message: impl Into<String>) -> io::Error {
    io::Error::new(io::ErrorKind::InvalidData, message.into())
}

/// The `hf:` form of a file's page or download link.
fn from_link(link: &str) -> Option<String> {
    let path = link.strip_prefix(DEFAULT_HUB)?.split(['?', '#']).next()?;
    let path = percent_decode_str(path).decode_utf8().ok()?;
    match Vec::from_iter(path.splitn(5, '/'))[..] {
        ["", owner, repository, "blob" | "resolve", rest] => {
            Some(format!("{PREFIX}{owner}/{repository}@{rest}"))
        }
        _ => None,
    }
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
    /// Returns `None` for a local path.
    pub fn parse(source: &str) -> Result<Option<Self>, Failure> {
        let source = from_link(source).unwrap_or_else(|| source.to_owned());
        let malformed = || Failure::usage(format!("{source} is not of the form hf:OWNER/REPO/FILE.gguf"));
        let Some(location) = source.strip_prefix(PREFIX) else {
            return if source.contains("://") { Err(malformed()) } else { Ok(None) };
        };
        let parts = Vec::from_iter(location.split('/'));
        let is_plain = !parts.iter().any(|part| ["", ".", ".."].contains(part));
        let ([owner, repository, path @ ..], true) = (parts.as_slice(), is_plain && parts.len() > 2) else {
            return Err(malformed());
        };
        let (repository, revision) = repository.split_once('@').unwrap_or((*repository, "main"));
        // A revision such as refs/pr/1 is one segment of the URL.
        let (revision, path) = match (revision, path) {
            ("refs", [kind, name, path @ ..]) if !path.is_empty() => (format!("refs/{kind}/{name}"), path),
            _ => (revision.to_owned(), path),
        };
        let invalid = || Failure::usage("HF_ENDPOINT must be an http:// or https:// URL");
        let hub = variable("HF_ENDPOINT").unwrap_or(DEFAULT_HUB.into());
        let mut url = Url::parse(&hub).map_err(|_| invalid())?;
        url.path_segments_mut()
            .map_err(|()| invalid())?
            .pop_if_empty()
            .extend([*owner, repository, "resolve", &revision])
            .extend(path);
        let token = variable("HF_TOKEN");
        Ok(Some(Self { source, url, token }))
    }

    /// Requests the file from an offset. The token goes only to the hub, and only the hub's digest counts.
    pub async fn get(&self, offset: u64) -> io::Result<Input> {
        let (mut url, mut size, mut sha256) = (self.url.clone(), None, None);
        for _ in 0..=MAX_REDIRECTS {
            let (server, is_hub) = (TcpEndpoint::from_url(url.as_str())?, url.origin() == self.url.origin());
            if !server.tls && self.url.scheme() == "https" {
                return Err(permanent("the hub redirects to plain HTTP"));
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
                origin: self.source.clone(),
                size: size.or(header(headers, CONTENT_LENGTH).and_then(|text| text.parse().ok())),
                sha256,
                content: response.into_body().into_data_stream().map_err(io::Error::other).boxed(),
            });
        }
        Err(permanent(format!("more than {MAX_REDIRECTS} redirects")))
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
        408 | 429 | 500.. => return Err(io::Error::other(format!("the hub returned {status}"))),
        _ => "",
    };
    Err(permanent(format!("the hub returned {status}{meaning}")))
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn a_source_is_a_link_a_name_on_the_hub_or_a_path() {
        let path = |source: &str| File::parse(source).map(|file| file.map(|file| file.url.path().to_owned()));
        let link = format!("{DEFAULT_HUB}/owner/repo/blob/main/sub/a%20b.gguf?download=true");
        assert!(path(&link).unwrap().unwrap().ends_with("/owner/repo/resolve/main/sub/a%20b.gguf"));
        let proposed = path("hf:owner/repo@refs/pr/1/a.gguf").unwrap().unwrap();
        assert!(proposed.ends_with("/resolve/refs%2Fpr%2F1/a.gguf"));
        assert_eq!(path("models/a.gguf").unwrap(), None);
        assert!(path("https://example.org/a.gguf").is_err());
    }
}
