//! A module's declarations for the web console.

use crate::Registry;
use crate::settings::{Effective, Section};

/// A page at `/NAME`, listed while the module runs. Pass it to [`Manifest::declare`](crate::Manifest::declare).
#[derive(Clone, Copy, Debug)]
pub struct ConsolePage {
    /// The text of the navigation link.
    pub title: &'static str,
    /// The name of one of the console's icons.
    pub icon: &'static str,
    /// An ES module whose default export renders the page. `operations/web/assets/js/kit.js` describes its argument.
    pub script: &'static str,
}

/// The field of the console's session that must be true for a module's page to be listed, such as `may_operate`.
/// By default, the page of a module that does not run for each tenant is listed only in `main`.
pub struct ConsoleNeeds(pub &'static str);

/// Passes the console's requests below a path to the API's public routes, without a session.
pub struct ConsolePublic {
    /// The path, with a trailing slash.
    pub prefix: &'static str,
    /// Whether `web.hosts` is ignored, because proxies send the host names of other applications.
    pub any_host: bool,
}

crate::settings! {
    /// The console's address.
    pub struct ConsoleSettings in "web" {
        /// The console's public URL, if it is not at `cluster.name` ([users.md](users.md#the-console-address)).
        live url: Option<String> = None, format("`http[s]://HOST[:PORT]`");
    }
    check |settings: &Self| match settings.url.as_deref().map(str::parse::<http::Uri>) {
        None => Ok(()),
        Some(Ok(url)) if matches!(url.scheme_str(), Some("http" | "https")) && url.path_and_query().is_none_or(|path| path == "/") => Ok(()),
        Some(_) => Err("web.url must be https://HOST[:PORT] or http://HOST[:PORT], without a path".to_owned()),
    };
}

impl Registry {
    /// The `web.url` setting, or else the [cluster's URL](Self::cluster_url) of the console. It has no trailing slash.
    pub fn console_url(&self) -> Option<String> {
        let configured = ConsoleSettings::read(&self.service::<Effective>()?.values.get()).ok()?.url;
        let url = configured.or_else(|| self.cluster_url("web"))?;
        Some(url.trim_end_matches('/').to_ascii_lowercase())
    }
}
