//! Downloads a file whose URL an administrator has given.

use http::header::LOCATION;
use http::{Request, StatusCode};
use http_body_util::BodyExt;
use std::time::Duration;
use stead_cli::client::{self, Body, ResponseBody};
use stead_module::net::client::{Endpoint, HttpClient, TcpEndpoint};
use stead_runtime::Tasks;
use url::{Position, Url};

const MAX_REDIRECTS: usize = 5;
const RESPONSE_TIMEOUT: Duration = Duration::from_secs(30);

/// Sends a GET request, and follows redirects. `admit` restricts or refuses each server before it is contacted.
pub async fn get(
    url: &str,
    admit: impl Fn(&mut TcpEndpoint) -> Result<(), String>,
) -> Result<ResponseBody, String> {
    let mut url = Url::parse(url).map_err(text)?;
    for _ in 0..=MAX_REDIRECTS {
        let mut server = TcpEndpoint::from_url(&url[..Position::BeforePath]).map_err(text)?;
        admit(&mut server)?;

        let request = Request::get(&url[Position::BeforePath..Position::AfterQuery]).body(client::empty());
        let http = HttpClient::<Body>::new(Endpoint::Tcp(server), Tasks::new());
        let response = tokio::time::timeout(RESPONSE_TIMEOUT, http.send(request.map_err(text)?)).await;
        let response = response.map_err(|_| "the server did not respond in time")?.map_err(text)?;

        let status = response.status();
        let location = response.headers().get(LOCATION).cloned();
        match location.as_ref().and_then(|value| value.to_str().ok()) {
            Some(next) if status.is_redirection() => url = url.join(next).map_err(text)?,
            _ if status == StatusCode::OK => {
                return Ok(response.into_body().map_err(Into::into).boxed_unsync());
            }
            _ => return Err(format!("the server returned {status}")),
        }
    }

    Err(format!("more than {MAX_REDIRECTS} redirects"))
}

fn text(error: impl std::fmt::Display) -> String {
    error.to_string()
}
