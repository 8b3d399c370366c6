//! Copies an image from a URL or a bucket into a temporary file on the node.

use http::header::LOCATION;
use http::{Method, Request};
use http_body_util::BodyExt;
use schemars::JsonSchema;
use serde::Deserialize;
use std::io::Write;
use std::time::Duration;
use stead_cli::client::{self, Body, ResponseBody};
use stead_cli::output::size;
use stead_module::net::client::{Endpoint, HttpClient, TcpEndpoint};
use stead_module::{Failure, codes};
use stead_runtime::Tasks;
use stead_scheduler::cli::Remote;
use tempfile::NamedTempFile;
use tokio::time::{Instant, timeout};
use url::{Position, Url};

const MAX_BYTES: u64 = 64 << 30;
const MAX_REDIRECTS: usize = 5;
/// The time limit for a response, and for each part of its body.
const TIMEOUT: Duration = Duration::from_secs(30);
const PROGRESS_INTERVAL: Duration = Duration::from_secs(2);

#[derive(Deserialize, JsonSchema)]
#[serde(untagged, deny_unknown_fields)]
#[schemars(rename = "MachineImageSource")]
pub enum Source {
    Download {
        url: String,
        /// Allows addresses that are not public, such as those of the LAN.
        #[serde(default)]
        allow_private: bool,
    },
    Object {
        bucket: String,
        key: String,
    },
}

fn failed(problem: impl std::fmt::Display) -> Failure {
    Failure::new(codes::INVALID, format!("cannot fetch the image: {problem}"))
        .next("check its address; nothing was changed")
}

async fn get(url: &str, allow_private: bool) -> Result<ResponseBody, Failure> {
    let mut url = Url::parse(url).map_err(failed)?;
    for _ in 0..=MAX_REDIRECTS {
        let mut server = TcpEndpoint::from_url(&url[..Position::BeforePath]).map_err(failed)?;
        server.allow_private = allow_private;
        let request = Request::get(&url[Position::BeforePath..Position::AfterQuery]).body(client::empty());
        let http = HttpClient::<Body>::new(Endpoint::Tcp(server), Tasks::new());
        let response = timeout(TIMEOUT, http.send(request.map_err(failed)?)).await;
        let response = response.map_err(failed)?.map_err(failed)?;
        let (status, location) = (response.status(), response.headers().get(LOCATION).cloned());
        match location.as_ref().and_then(|value| value.to_str().ok()) {
            Some(next) if status.is_redirection() => url = url.join(next).map_err(failed)?,
            _ if status == http::StatusCode::OK => {
                return Ok(response.into_body().map_err(Into::into).boxed_unsync());
            }
            _ => return Err(failed(format_args!("the server returned {status}"))),
        }
    }
    Err(failed(format_args!("more than {MAX_REDIRECTS} redirects")))
}

pub async fn fetch(remote: &Remote<'_>, source: &Source) -> Result<NamedTempFile, Failure> {
    remote.note("fetching the image");
    let mut body = match source {
        Source::Download { url, allow_private } => get(url, *allow_private).await?,
        Source::Object { bucket, key } => {
            let url = client::Url::new("/api/v1/objects").segment(bucket).key(key);
            let request = client::request(Method::GET, url, client::empty())?;
            remote.client.send(request).await?.into_body()
        }
    };
    let unwritable = |error| Failure::io("cannot store the image in /var/tmp", &error);
    let mut file = NamedTempFile::new_in("/var/tmp").map_err(unwritable)?;
    let (mut bytes, mut reported) = (0, Instant::now());
    while let Some(frame) = timeout(TIMEOUT, body.frame()).await.map_err(failed)? {
        let data = frame.map_err(failed)?.into_data().unwrap_or_default();
        bytes += data.len() as u64;
        if bytes > MAX_BYTES {
            return Err(failed(format_args!("it exceeds {}", size(MAX_BYTES))));
        }
        file.write_all(&data).map_err(unwritable)?;
        if reported.elapsed() >= PROGRESS_INTERVAL {
            remote.note(format_args!("fetched {}", size(bytes)));
            reported = Instant::now();
        }
    }
    Ok(file)
}
