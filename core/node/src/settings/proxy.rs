//! `[proxy]`: reverse proxies in front of this node.

use http::Uri;
use std::collections::BTreeMap;
use stead_net::listen::TrustedProxies;

stead_module::settings! {
    /// Reverse proxies.
    pub struct Proxy in "proxy" {
        /// Reverse proxies whose `X-Forwarded-*` headers are accepted ([proxy.md](../how-to/proxy.md)).
        local trusted: Vec<String> = Vec::new(), format("list of addresses and CIDR networks");
        /// Public URL of the S3 gateway, for share links.
        local s3_url: Option<String> = None, format("`http[s]://HOST[:PORT]`");
        /// Public URL of the console, for sign-in links.
        local web_url: Option<String> = None, format("`http[s]://HOST[:PORT]`");
        /// Public URL of the IPFS gateway, for links in the console.
        local ipfs_url: Option<String> = None, format("`http[s]://HOST[:PORT]`");
    }
    check Self::validate;
}

impl Proxy {
    /// The parsed form of `trusted`.
    pub fn networks(&self) -> Result<TrustedProxies, String> {
        TrustedProxies::parse(&self.trusted).map_err(|why| format!("proxy.trusted: {why}"))
    }

    /// The endpoints as clients reach them: the public URL if one is set, otherwise the listener's.
    pub fn public_endpoints(&self, listening: &BTreeMap<String, String>) -> BTreeMap<String, String> {
        let public = self.urls().filter_map(|(name, url)| Some((name.to_owned(), origin(url)?)));
        listening.clone().into_iter().chain(public).collect()
    }

    fn validate(&self) -> Result<(), String> {
        if let Some((name, _)) = self.urls().find(|(_, url)| origin(url).is_none()) {
            return Err(format!(
                "proxy.{name}_url must be https://HOST[:PORT] or http://HOST[:PORT], without a path"
            ));
        }
        self.networks().map(drop)
    }

    fn urls(&self) -> impl Iterator<Item = (&'static str, &str)> {
        [("s3", &self.s3_url), ("web", &self.web_url), ("ipfs", &self.ipfs_url)]
            .into_iter()
            .filter_map(|(name, url)| Some((name, url.as_deref()?)))
    }
}

/// Normalizes an origin as browsers do, because the host of a share link is signed.
fn origin(url: &str) -> Option<String> {
    let url = url.trim_end_matches('/').to_ascii_lowercase();
    let uri: Uri = url.parse().ok()?;
    let (scheme, host) = (uri.scheme_str()?, uri.host().filter(|host| !host.is_empty())?);
    let default_port = match scheme {
        "http" => ":80",
        "https" => ":443",
        _ => return None,
    };
    let port = uri.port_u16().map(|port| format!(":{port}")).unwrap_or_default();
    (url == format!("{scheme}://{host}{port}")).then(|| url.trim_end_matches(default_port).to_owned())
}
