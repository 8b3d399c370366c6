//! Requests files from a release server. Signatures, not the transport, make them trustworthy.

use crate::errors::channel_error;
use bytes::Bytes;
use futures::stream::BoxStream;
use futures::{StreamExt, TryStreamExt, stream};
use http::header::{LOCATION, USER_AGENT};
use http::{Request, StatusCode};
use http_body::Body;
use http_body_util::{BodyExt, Full, Limited};
use std::error::Error;
use std::time::Duration;
use stead_module::api::ApiError;
use stead_module::net::Proxies;
use stead_module::net::client::{Endpoint, HttpClient, TcpEndpoint};
use stead_runtime::Tasks;
use tokio::time::timeout;
use url::{Position, Url};

const MAX_REDIRECTS: usize = 5;
/// For the response, and for each chunk of its body.
const TIMEOUT: Duration = Duration::from_secs(30);

type Cause = Box<dyn Error + Send + Sync>;
type Chunks<E> = BoxStream<'static, Result<Bytes, E>>;

/// Streams a file. The stream fails if the file exceeds `max_bytes`.
pub async fn open(tasks: &Tasks, url: &Url, max_bytes: usize) -> Result<Chunks<ApiError>, ApiError> {
    let name = url.to_string();
    let failed = move |error| channel_error(format!("cannot download {name}: {error}"));
    let chunks = request(tasks, url.clone(), max_bytes).await.map_err(&failed)?;
    Ok(chunks.map_err(failed).boxed())
}

/// Reads a small file.
pub async fn read(tasks: &Tasks, url: &Url, max_bytes: usize) -> Result<Vec<u8>, ApiError> {
    let chunks: Vec<Bytes> = open(tasks, url, max_bytes).await?.try_collect().await?;
    Ok(chunks.concat())
}

async fn request(tasks: &Tasks, mut url: Url, max_bytes: usize) -> Result<Chunks<Cause>, Cause> {
    for _ in 0..=MAX_REDIRECTS {
        let mut server = TcpEndpoint::from_url(url.as_str())?;
        Proxies::from_env().apply(&mut server)?;
        let client = HttpClient::new(Endpoint::Tcp(server), tasks.clone());
        let request = Request::get(&url[Position::BeforePath..Position::AfterQuery])
            .header(USER_AGENT, "stead")
            .body(Full::<Bytes>::default())?;
        let response = timeout(TIMEOUT, client.send(request)).await;
        let response = response.map_err(|_| "the server does not respond")??;
        match (response.status(), response.headers().get(LOCATION)) {
            (StatusCode::OK, _) => {
                if response.body().size_hint().lower() > max_bytes as u64 {
                    return Err(format!("it exceeds the length limit of {max_bytes} bytes").into());
                }
                let body = Limited::new(response.into_body(), max_bytes).into_data_stream();
                let chunks = stream::try_unfold(body, |mut body| async move {
                    let chunk = timeout(TIMEOUT, body.try_next()).await;
                    let chunk = chunk.map_err(|_| "the transfer has stalled")??;
                    Ok(chunk.map(|chunk| (chunk, body)))
                });
                return Ok(chunks.boxed());
            }
            (status, Some(location)) if status.is_redirection() => url = url.join(location.to_str()?)?,
            (status, _) => return Err(format!("the server returned {status}").into()),
        }
    }
    Err(format!("more than {MAX_REDIRECTS} redirects").into())
}
