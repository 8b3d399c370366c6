//! Copies an image from a URL or a bucket into a temporary file on the node.

use http::Method;
use http_body_util::BodyExt;
use schemars::JsonSchema;
use serde::Deserialize;
use std::io::Write;
use std::time::Duration;
use stead_cli::client::{self, ResponseBody};
use stead_cli::output::size;
use stead_module::net::client::TcpEndpoint;
use stead_module::{Failure, codes};
use stead_scheduler::cli::Remote;
use tempfile::NamedTempFile;
use tokio::time::{Instant, timeout};

const MAX_BYTES: u64 = 64 << 30;
/// The time limit for each part of the body.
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
    let admit = move |server: &mut TcpEndpoint| {
        server.allow_private = allow_private;
        Ok(())
    };
    stead_scheduler::download::get(url, admit).await.map_err(failed)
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
