//! The address of a repository, and the rules for fetching it.

use crate::{download, invalid};
use http_body_util::BodyExt;
use serde::{Deserialize, Serialize};
use std::time::Duration;
use stead_cli::output::size;
use stead_compose::template::MAX_CATALOGUE_BYTES;
use stead_module::net::client::TcpEndpoint;
use stead_module::{Failure, codes};
use url::{Position, Url};

const MAX_URL_BYTES: usize = 2048;
const TIMEOUT: Duration = Duration::from_secs(120);

/// A URL in two parts, because its query may hold an access token. This is also the definition of the resource.
#[derive(PartialEq, Serialize, Deserialize)]
#[serde(deny_unknown_fields)]
pub struct Address {
    pub url: String,
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub query: Option<String>,
}

/// Only the server that the administrator has named may be private, so a redirect cannot lead into the LAN.
fn admit(named: &TcpEndpoint, server: &mut TcpEndpoint) -> Result<(), String> {
    if named.tls && !server.tls {
        return Err("the server redirects from HTTPS to HTTP".to_owned());
    }

    server.allow_private = server.origin() == named.origin();
    Ok(())
}

impl Address {
    pub fn parse(text: &str) -> Result<Self, Failure> {
        if text.len() > MAX_URL_BYTES {
            return Err(invalid(format!("a repository's URL has at most {MAX_URL_BYTES} bytes")));
        }

        let malformed = || {
            invalid(
                "a repository's URL must start with https:// or http://, and have no user name or password",
            )
        };
        let url = Url::parse(text).map_err(|_| malformed())?;
        TcpEndpoint::from_url(&url[..Position::BeforePath]).map_err(|_| malformed())?;

        Ok(Self { url: url[..Position::AfterPath].to_owned(), query: url.query().map(str::to_owned) })
    }

    pub fn full_url(&self) -> String {
        match &self.query {
            Some(query) => format!("{}?{query}", self.url),
            None => self.url.clone(),
        }
    }

    pub fn failed(&self, problem: String) -> Failure {
        Failure::new(codes::INVALID, format!("cannot use the catalogue at {}: {problem}", self.url))
            .next("check the URL and its server; nothing was changed")
    }

    pub async fn fetch(&self) -> Result<Vec<u8>, Failure> {
        let too_slow = |_| Err(format!("the download takes over {} seconds", TIMEOUT.as_secs()));
        let result = tokio::time::timeout(TIMEOUT, self.download()).await.unwrap_or_else(too_slow);

        // The client's advice names a setting that repositories do not have.
        let advice = "add the redirect's target instead";
        result.map_err(|problem| self.failed(problem.replace("set allow_private = true to allow it", advice)))
    }

    async fn download(&self) -> Result<Vec<u8>, String> {
        let url = Url::parse(&self.full_url()).map_err(|error| error.to_string())?;
        let named = TcpEndpoint::from_url(&url[..Position::BeforePath]).map_err(|error| error.to_string())?;
        let mut body = download::get(url.as_str(), move |server| admit(&named, server)).await?;

        let mut content = Vec::new();
        while let Some(frame) = body.frame().await {
            let frame = frame.map_err(|error| format!("the download was interrupted: {error}"))?;
            // Trailers have no data.
            content.extend_from_slice(&frame.into_data().unwrap_or_default());
            if content.len() > MAX_CATALOGUE_BYTES {
                return Err(format!("it exceeds the limit of {}", size(MAX_CATALOGUE_BYTES as u64)));
            }
        }
        Ok(content)
    }
}
