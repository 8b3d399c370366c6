//! The `[tls]` and `[acme]` settings.

use serde::{Deserialize, Serialize};
use std::net::{IpAddr, Ipv6Addr, SocketAddr};
use std::path::PathBuf;
use stead_module::{Failure, Host};
use stead_net::client::TcpEndpoint;

const MAX_NAMES: usize = 100;

#[derive(Clone, Copy, Debug, PartialEq, Serialize, Deserialize, clap::ValueEnum)]
#[serde(rename_all = "lowercase")]
pub(crate) enum Mode {
    Auto,
    Off,
}

#[derive(Clone, Copy, Debug, PartialEq, Serialize, Deserialize)]
pub(crate) enum Method {
    #[serde(rename = "http-01")]
    Http,
    #[serde(rename = "dns-01")]
    Dns,
}

stead_module::settings! {
    pub(crate) struct Settings in "tls" {
        /// Whether listeners require TLS ([security.md](security.md#tls)). If unset, they do on a node that first
        /// started beyond loopback, with certificate files or ACME domains, or once the cluster has turned TLS on. Only
        /// `off` allows passwords in plain text from other machines.
        shared mode: Option<Mode> = None, format("`auto` or `off`");
        /// Additional names for certificates from the cluster CA, which may then also vouch for the names below them.
        live names: Vec<String> = Vec::new(), format("list of host names and IP addresses");
        /// Your own PEM certificate chain. The node reloads it when it changes, and shares it with the cluster.
        local cert_file: Option<PathBuf> = None, format("absolute path");
        /// The PEM private key of `tls.cert_file`.
        local key_file: Option<PathBuf> = None, format("absolute path");
    }
    check Self::validate;
}

stead_module::settings! {
    pub(crate) struct AcmeSettings in "acme" {
        /// Names to obtain a certificate for. Setting them accepts the ACME server's terms of service.
        live domains: Vec<String> = Vec::new(), format("list of host names");
        /// Also obtains a certificate for `cluster.name`, with its wildcards if the challenge is `dns-01`.
        live cluster_name: bool = false;
        /// Contact address for a new ACME account.
        live email: Option<String> = None;
        /// The ACME server's directory.
        live directory: String = stead_acme::LETS_ENCRYPT.to_owned(), format("`https://` URL");
        /// How to prove control of the names. Wildcards require `dns-01`.
        live challenge: Method = Method::Http, format("`http-01` or `dns-01`");
        /// Address for HTTP-01 challenges. It is open only during an order.
        local http_listen: SocketAddr = SocketAddr::from((Ipv6Addr::UNSPECIFIED, 80)), format("address");
        /// Program that adds and removes the TXT records of DNS-01 challenges.
        local dns_hook: Option<PathBuf> = None, format("absolute path");
        /// CA certificates to trust for a private ACME server, instead of the system's.
        local ca_file: Option<PathBuf> = None, format("absolute path");
    }
    check Self::validate;
}

impl Settings {
    fn validate(&self) -> Result<(), String> {
        if self.cert_file.is_some() != self.key_file.is_some() {
            return Err("tls.cert_file and tls.key_file must be set together".into());
        }
        check_path("tls.cert_file", &self.cert_file)?;
        check_path("tls.key_file", &self.key_file)?;
        check_names("tls.names", &self.names)
    }
}

impl AcmeSettings {
    fn validate(&self) -> Result<(), String> {
        if !TcpEndpoint::from_url(&self.directory).is_ok_and(|endpoint| endpoint.tls) {
            return Err("acme.directory must be an https:// URL".into());
        }
        if self
            .email
            .as_ref()
            .is_some_and(|email| !email.contains('@') || email.contains(char::is_whitespace))
        {
            return Err("acme.email must be one email address".into());
        }
        if self.challenge == Method::Http && self.domains.iter().any(|name| name.starts_with("*.")) {
            return Err("acme.domains has a wildcard, which requires acme.challenge = \"dns-01\"".into());
        }
        check_path("acme.dns_hook", &self.dns_hook)?;
        check_path("acme.ca_file", &self.ca_file)?;
        check_names("acme.domains", &self.domains)
    }

    /// The current settings, with the cluster's names among the `domains` if they are wanted.
    pub fn resolve(host: &Host) -> Result<Self, Failure> {
        let mut settings = host.settings::<Self>()?;
        if let Some(name) = host.registry().cluster_name().filter(|_| settings.cluster_name) {
            if settings.challenge == Method::Dns {
                settings.domains.extend(wildcards(&name));
            }
            settings.domains.push(name);
        }
        Ok(settings)
    }

    /// Whether this node has what an order needs.
    pub fn can_order(&self) -> bool {
        !self.domains.is_empty() && (self.challenge == Method::Http || self.dns_hook.is_some())
    }
}

/// The host names of a cluster's apps and buckets.
pub(crate) fn wildcards(cluster_name: &str) -> [String; 2] {
    [format!("*.{cluster_name}"), format!("*.s3.{cluster_name}")]
}

fn check_path(setting: &str, path: &Option<PathBuf>) -> Result<(), String> {
    match path {
        Some(path) if path.is_relative() => Err(format!("{setting} must be an absolute path")),
        _ => Ok(()),
    }
}

fn check_names(setting: &str, names: &[String]) -> Result<(), String> {
    if names.len() > MAX_NAMES {
        return Err(format!("{setting} exceeds the limit of {MAX_NAMES} names"));
    }
    match names.iter().find(|name| canonical_name(name).is_none()) {
        Some(name) => Err(format!(
            "{setting}: {name:?} must be an ASCII host name or an IP address, without a scheme or port"
        )),
        None => Ok(()),
    }
}

/// The valid names in the form that certificates use, sorted and without duplicates.
pub(crate) fn canonical_names(names: &[String]) -> Vec<String> {
    let mut names: Vec<_> = names.iter().filter_map(|name| canonical_name(name)).collect();
    names.sort();
    names.dedup();
    names
}

fn canonical_name(name: &str) -> Option<String> {
    if let Ok(address) = name.parse::<IpAddr>() {
        return Some(address.to_string());
    }
    let valid = name.strip_prefix("*.").unwrap_or(name).split('.').all(|label| {
        (1..=63).contains(&label.len())
            && label.trim_matches('-') == label
            && label.chars().all(|c| c.is_ascii_alphanumeric() || "-_".contains(c))
    });
    (valid && name.len() <= 253).then(|| name.to_ascii_lowercase())
}
