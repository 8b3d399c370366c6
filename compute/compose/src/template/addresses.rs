//! The web addresses of a template.
//!
//! The key `SERVICE_URL_NAME[_PORT][=/PATH]` in a service's environment routes the address `NAME` to that service. So
//! does `SERVICE_FQDN_NAME`. As references, the first is the address's URL, and the second lacks the scheme.

use super::services::{all, environment, identifier};
use super::{Entry, Inputs, Variables};
use crate::document::Result;
use serde_json::Value;
use std::collections::{BTreeMap, BTreeSet};
use stead_workload::{Deployment, Location, Route};

const MAX_SITES: usize = 20;
const MAX_LABEL_BYTES: usize = 63;
/// The templates whose servers Coolify sends the whole path. All others get it without the prefix.
const KEEP_PREFIX: [&str; 2] = ["appwrite", "rybbit"];
/// Coolify fills in these variables for certain images: a word of the image, the variable, its address and its port.
const IMPLICIT: [(&str, &str, &str, u16); 9] = [
    ("garage", "GARAGE_S3_API_URL", "S3", 3900),
    ("garage", "GARAGE_WEB_URL", "WEB", 3902),
    ("garage", "GARAGE_ADMIN_URL", "ADMIN", 3903),
    ("logto", "LOGTO_ENDPOINT", "LOGTO", 3001),
    ("logto", "LOGTO_ADMIN_ENDPOINT", "ADMIN", 3002),
    ("minio", "MINIO_SERVER_URL", "MINIO", 9000),
    ("minio", "MINIO_BROWSER_REDIRECT_URL", "CONSOLE", 9001),
    ("pgsty/silo", "MINIO_SERVER_URL", "MINIO", 9000),
    ("pgsty/silo", "MINIO_BROWSER_REDIRECT_URL", "CONSOLE", 9001),
];

/// A route to one port of a service.
#[derive(Clone, Debug)]
struct Site {
    name: String,
    service: String,
    port: u16,
    path: String,
    /// Distinguishes its host name from the app's. It is empty for the main address.
    label: String,
}

/// A request for a site, which may repeat another.
struct Declaration<'a> {
    name: &'a str,
    service: &'a str,
    port: Option<u16>,
    path: &'a str,
}

#[derive(Clone, Debug, Default)]
pub struct Addresses {
    /// The main one is first.
    sites: Vec<Site>,
    /// The names and ports of the sites that ordinary variables refer to.
    implicit: BTreeMap<String, (&'static str, u16)>,
    strips_prefix: bool,
}

/// The name and the port in a variable such as `SERVICE_URL_API_8080`.
fn split(variable: &str) -> Option<(&str, Option<u16>)> {
    let rest = variable.strip_prefix("SERVICE_URL_").or(variable.strip_prefix("SERVICE_FQDN_"))?;
    let with_port = rest.rsplit_once('_').and_then(|(name, port)| Some((name, Some(port.parse().ok()?))));
    Some(with_port.unwrap_or((rest, None)))
}

pub fn is_address(variable: &str) -> bool {
    split(variable).is_some()
}

impl Addresses {
    /// `names` are the variables that the file uses.
    pub fn of(entry: &Entry, text: &str, file: &Value, names: &BTreeSet<String>) -> Result<Self> {
        let mut addresses =
            Self { strips_prefix: !KEEP_PREFIX.contains(&entry.name.as_str()), ..Self::default() };
        let mut declarations = Vec::new();

        for (service, fields) in all(file) {
            for (key, value) in environment(fields) {
                let path = value.as_str().filter(|path| path.starts_with('/')).unwrap_or_default();
                let path = path.trim_end_matches('/');
                declarations.extend(split(key).map(|(name, port)| Declaration { name, service, port, path }));
            }

            let image = fields["image"].as_str().unwrap_or_default();
            for (word, variable, name, port) in IMPLICIT {
                if image.contains(word) && names.contains(variable) {
                    declarations.push(Declaration { name, service, port: Some(port), path: "" });
                    addresses.implicit.insert(variable.into(), (name, port));
                }
            }
        }

        // A reference is enough if it names a service.
        for (name, port) in names.iter().filter_map(|variable| split(variable)) {
            let owner = all(file).find(|(service, _)| identifier(service) == name);
            if let Some((service, _)) = owner
                && !declarations.iter().any(|other| other.name == name || other.service == service)
            {
                declarations.push(Declaration { name, service, port, path: "" });
            }
        }
        if declarations.len() > 10 * MAX_SITES {
            return Err(format!("it has more than {MAX_SITES} web addresses"));
        }

        // Anchors copy a declaration to other services. The one that it names comes first, and then the file's order.
        declarations.sort_by_cached_key(|one| {
            let position = text.find(&format!(" {}:\n", one.service));
            (one.port.is_none(), identifier(one.service) != one.name, position)
        });
        for declaration in &declarations {
            addresses.add(declaration, entry.port, file);
        }
        if addresses.sites.len() > MAX_SITES {
            return Err(format!("it has more than {MAX_SITES} web addresses"));
        }

        addresses.choose_main(entry.port);
        Ok(addresses)
    }

    fn add(&mut self, declaration: &Declaration<'_>, default_port: Option<u16>, file: &Value) {
        let &Declaration { name, service, port, path } = declaration;
        let same = Vec::from_iter(self.sites.iter().filter(|site| site.name == name && site.path == path));
        if same.iter().any(|site| port.is_none_or(|port| port == site.port)) {
            return;
        }

        let exposed = &file["services"][service]["expose"][0];
        let exposed = exposed.as_str().map_or_else(|| exposed.to_string(), str::to_owned).parse().ok();
        let port = port.or(exposed).or(default_port).unwrap_or(80);

        // One host name and path can lead to only one port.
        let mut label = name.to_ascii_lowercase().replace('_', "-");
        if !same.is_empty() {
            label = format!("{label}-{port}");
        }
        self.sites.push(Site { name: name.into(), service: service.into(), port, path: path.into(), label });
    }

    fn choose_main(&mut self, port: Option<u16>) {
        self.sites.sort_by_key(|site| (!site.path.is_empty(), Some(site.port) != port));
        let main = self.sites.first().map(|site| site.label.clone());
        for site in self.sites.iter_mut().filter(|site| Some(&site.label) == main.as_ref()) {
            site.label.clear();
        }
    }

    /// The URL for a name and a port. A name that no service declares stands for the main address.
    fn url(&self, name: &str, port: Option<u16>, inputs: &Inputs<'_>) -> String {
        let mut named = self.sites.iter().filter(|site| site.name == name);
        let site = named.clone().find(|site| Some(site.port) == port).or(named.next());
        site.map_or_else(|| inputs.url.to_owned(), |site| site.url(inputs))
    }

    /// The values of the sites' variables, and of those in `names`. Clients reach every port through the ingress, so a
    /// value never has the port of its variable's name.
    pub fn variables(&self, names: &BTreeSet<String>, inputs: &Inputs<'_>) -> Variables {
        let declared =
            self.sites.iter().flat_map(|site| [None, Some(site.port)].map(|port| (&*site.name, port)));
        let mut variables = Variables::new();

        for (name, port) in declared.chain(names.iter().filter_map(|variable| split(variable))) {
            let suffix = port.map_or_else(|| name.to_owned(), |port| format!("{name}_{port}"));
            let url = self.url(name, port, inputs);
            variables.insert(format!("SERVICE_FQDN_{suffix}"), host_and_path(&url));
            variables.insert(format!("SERVICE_URL_{suffix}"), url);
        }
        for (variable, (name, port)) in &self.implicit {
            variables.insert(variable.clone(), self.url(name, Some(*port), inputs));
        }
        variables
    }

    /// Adds the routes, and returns their URLs.
    pub fn route(&self, deployment: &mut Deployment, inputs: &Inputs<'_>) -> Result<Vec<String>> {
        let mut urls = Vec::new();
        for site in &self.sites {
            // The service may be in an inactive profile.
            let Some(one) = deployment.services.get_mut(&site.service) else { continue };
            let host = site.host(inputs);
            if host.split('.').any(|label| label.len() > MAX_LABEL_BYTES) {
                return Err(format!("the host name {host} is too long; choose a shorter one with --host"));
            }

            let location = Location::new(&host, &site.path, self.strips_prefix)?;
            one.service.routes.push(Route { location, port: site.port, sign_in: None });
            urls.push(site.url(inputs));
        }
        Ok(urls)
    }
}

impl Site {
    /// The cluster's DNS and certificates cover one level below its domain, so there a further name is a sibling of the
    /// app's. Elsewhere, a sibling could belong to somebody else.
    fn host(&self, inputs: &Inputs<'_>) -> String {
        let cluster_domain = inputs.default_host.split_once('.').map(|(_, domain)| domain);
        match inputs.host.split_once('.') {
            _ if self.label.is_empty() => inputs.host.to_owned(),
            Some((first, domain)) if Some(domain) == cluster_domain => {
                format!("{first}-{}.{domain}", self.label)
            }
            _ => format!("{}.{}", self.label, inputs.host),
        }
    }

    fn url(&self, inputs: &Inputs<'_>) -> String {
        let origin =
            inputs.url.replacen(&format!("//{}", inputs.host), &format!("//{}", self.host(inputs)), 1);
        origin + &self.path
    }
}

/// The host name and the path of a URL.
fn host_and_path(url: &str) -> String {
    let rest = url.split_once("://").map_or(url, |(_, rest)| rest);
    let (authority, path) = rest.split_at(rest.find('/').unwrap_or(rest.len()));
    format!("{}{path}", authority.split(':').next().unwrap_or_default())
}
