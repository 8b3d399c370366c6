//! Repository URLs, and commit statuses on GitHub, Gitea and Forgejo.

use crate::driver::Assignment;
use crate::state::Pipeline;
use http::header::{AUTHORIZATION, CONTENT_TYPE, USER_AGENT};
use std::error::Error;
use std::time::Duration;
use stead_module::net::client::{Endpoint, HttpClient, TcpEndpoint};
use stead_runtime::Tasks;
use tokio::time::{sleep, timeout};

const TIMEOUT: Duration = Duration::from_secs(10);
const RETRY_DELAYS_SECS: [u64; 3] = [0, 1, 5];

/// The parts of a URL such as `https://host/owner/name.git` or `git@host:owner/name.git`.
#[derive(Default)]
pub struct Location<'a> {
    /// Everything before the path, with the separator. Empty for a local path.
    pub origin: &'a str,
    /// The path, without `.git`.
    path: &'a str,
}

impl<'a> Location<'a> {
    pub fn parse(url: &'a str) -> Self {
        let start = match url.split_once("://") {
            _ if url.starts_with(['/', '.']) => None,
            Some((scheme, rest)) => rest.find('/').map(|slash| scheme.len() + "://".len() + slash),
            None => url.find(':'),
        };
        let (origin, path) = url.split_at(start.map_or(0, |index| index + 1));
        Self { origin, path: path.trim_end_matches('/').trim_end_matches(".git") }
    }

    pub fn is_http(&self) -> bool {
        self.origin.starts_with("http://") || self.origin.starts_with("https://")
    }

    /// `OWNER/NAME`.
    pub fn full_name(&self) -> &'a str {
        let start = self.path.rmatch_indices('/').nth(1);
        &self.path[start.map_or(0, |(index, _)| index + 1)..]
    }

    /// The forge's address without a final slash, if it is known.
    pub fn forge(&self) -> Option<String> {
        let prefix = self.path.strip_suffix(self.full_name())?;
        self.is_http().then(|| format!("{}{prefix}", self.origin).trim_end_matches('/').to_owned())
    }
}

/// The repository's URL in the forge's API.
pub fn api_url(pipeline: &Pipeline) -> Result<String, String> {
    let location = Location::parse(&pipeline.repository);
    let api = match (&pipeline.forge_api, location.forge()) {
        (Some(api), _) => api.trim_end_matches('/').to_owned(),
        _ if ["https://github.com/", "git@github.com:"].contains(&location.origin) => {
            "https://api.github.com".into()
        }
        (None, Some(forge)) => format!("{forge}/api/v1"),
        (None, None) => {
            return Err("commit statuses need --forge-api, because the repository has no HTTP URL".into());
        }
    };
    let url = format!("{api}/repos/{}", location.full_name());
    TcpEndpoint::from_url(&url).map_err(|error| format!("the forge's API: {error}"))?;
    Ok(url)
}

async fn post(url: &str, token: &str, body: &str) -> Result<http::StatusCode, Box<dyn Error>> {
    let client: HttpClient = HttpClient::new(Endpoint::Tcp(TcpEndpoint::from_url(url)?), Tasks::new());
    let request = http::Request::post(url.parse::<http::Uri>()?.path())
        .header(AUTHORIZATION, format!("token {token}"))
        .header(CONTENT_TYPE, "application/json")
        .header(USER_AGENT, "stead")
        .body(body.to_owned().into())?;
    Ok(timeout(TIMEOUT, client.send(request)).await??.status())
}

/// Sets a commit's status to `pending`, `success` or `failure`, if the pipeline has a token.
pub async fn set_status(assignment: &Assignment, commit: &str, state: &str) -> Result<(), String> {
    let pipeline = &assignment.pipeline;
    let Some(secret) = assignment.secret(&pipeline.status_token) else {
        return Ok(());
    };
    // The secret for cloning, `USER:TOKEN`, works too.
    let token = secret.trim().rsplit(':').next().unwrap_or_default();
    let url = format!("{}/statuses/{commit}", api_url(pipeline)?);
    let body = serde_json::json!({
        "state": state,
        "context": format!("stead/{}/{}", pipeline.name, assignment.trigger.event),
        "description": format!("stead ci logs {}-{}", pipeline.name, assignment.number),
    });
    let mut problem = String::new();
    for delay in RETRY_DELAYS_SECS {
        sleep(Duration::from_secs(delay)).await;
        problem = match post(&url, token, &body.to_string()).await {
            Ok(status) if status.is_success() => return Ok(()),
            Ok(status) if !status.is_server_error() => {
                return Err(format!("{url} returned {status}; check the token"));
            }
            Ok(status) => format!("{url} returned {status}"),
            Err(error) => format!("{url}: {error}"),
        };
    }
    Err(problem)
}
