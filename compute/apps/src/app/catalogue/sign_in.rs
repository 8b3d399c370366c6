//! An installation's OIDC client. An existing client changes only after the rollout, so a failed update keeps it working.

use super::cluster::Cluster;
use super::secrets::{OIDC_SECRET, Secrets};
use super::template::{SignInMethod, Template, Variables, fill};
use http::{Method, Uri};
use serde_json::{Value, json};
use std::collections::BTreeSet;
use std::net::{Ipv4Addr, SocketAddr, ToSocketAddrs};
use stead_cli::client::{self, Client, Url};
use stead_compose::Application;
use stead_module::{Failure, codes};

pub struct SignIn<'a> {
    client: &'a Client,
    id: String,
    issuer: String,
    /// An entry for the containers' `/etc/hosts`.
    issuer_address: Option<(String, Ipv4Addr)>,
    /// The client's settings now, and those that it should have.
    current: Option<Value>,
    wanted: Option<Value>,
    needs_secret: bool,
    is_created: bool,
    /// The reason why a template that supports a sign-in has none.
    obstacle: Option<String>,
}

fn url() -> Url {
    Url::new("/api/v1/oidc/clients")
}

/// The address that containers need for the issuer's host name, if they cannot get it from DNS.
async fn issuer_address(
    cluster: &Cluster,
    issuer: &str,
    given: Option<Ipv4Addr>,
) -> Result<Option<(String, Ipv4Addr)>, String> {
    let uri = issuer.parse::<Uri>().unwrap_or_default();
    let host = uri.host().unwrap_or_default().to_ascii_lowercase();
    let is_reachable = |address: &Ipv4Addr| !address.is_loopback() && !address.is_unspecified();
    let unreachable =
        format!("containers cannot reach the issuer {issuer}; set `web.url` to an address on your network");
    if let Ok(address) = host.parse() {
        return is_reachable(&address).then_some(None).ok_or(unreachable);
    }
    if host.starts_with('[') || host.rsplit('.').next() == Some("localhost") {
        return Err(unreachable);
    }
    // Containers have no mDNS and no search domains.
    if given.is_some() || cluster.resolves(&host) || (host.contains('.') && !host.ends_with(".local")) {
        return Ok(given.map(|address| (host, address)));
    }
    let name = (host.clone(), 0);
    let found = stead_runtime::blocking(move || name.to_socket_addrs()).await;
    let address = found.into_iter().flatten().find_map(|address| match address {
        SocketAddr::V4(address) => Some(*address.ip()).filter(is_reachable),
        SocketAddr::V6(_) => None,
    });
    match address {
        Some(address) => Ok(Some((host, address))),
        None => {
            Err(format!("containers cannot resolve {host}; give its address with --set ISSUER_ADDRESS=IP"))
        }
    }
}

impl<'a> SignIn<'a> {
    pub async fn plan(
        client: &'a Client,
        cluster: &Cluster,
        template: &Template,
        app: &str,
        app_url: &str,
        settings: &Variables,
    ) -> Result<Self, Failure> {
        let mode = settings.get("SIGN_IN").map_or("auto", String::as_str);
        if !["auto", "on", "off"].contains(&mode) {
            return Err(Failure::usage("SIGN_IN must be on, off or auto"));
        }
        let given = settings.get("ISSUER_ADDRESS").map(|text| text.parse()).transpose();
        let given = given.map_err(|_| Failure::usage("ISSUER_ADDRESS must be an IPv4 address"))?;
        let list = match template.sign_in.is_some() && cluster.has_oidc {
            true => client.get(url()).await?,
            false => Value::Null,
        };
        let id = format!("app.{app}");
        let own = list["clients"].as_array().into_iter().flatten().find(|own| own["client_id"] == id);
        let mut this = Self {
            client,
            current: own.map(|own| own["config"].clone()),
            id,
            issuer: list["issuer"].as_str().unwrap_or_default().into(),
            issuer_address: None,
            wanted: None,
            needs_secret: template.sign_in == Some(SignInMethod::Oidc),
            is_created: false,
            obstacle: None,
        };
        if template.sign_in.is_none() || mode == "off" {
            return Ok(this);
        }
        let reachable = match (cluster.has_oidc, this.needs_secret) {
            (false, _) => Err("this node is not an OIDC provider; start it with `--enable oidc`".into()),
            (true, true) => issuer_address(cluster, &this.issuer, given).await,
            (true, false) => Ok(None),
        };
        match reachable {
            Err(reason) if mode == "on" => {
                return Err(Failure::new(codes::INVALID, format!("cannot set up the sign-in: {reason}"))
                    .next("correct that, or install with --set SIGN_IN=off"));
            }
            Err(reason) => this.obstacle = Some(reason),
            Ok(address) => {
                // Its other settings, such as the admitted groups, are the administrator's.
                let mut wanted = this.current.clone().unwrap_or_else(|| json!({}));
                wanted["redirect_uris"] =
                    template.callbacks.iter().map(|uri| fill(uri, app, app_url)).collect();
                wanted["origin"] = json!((!this.needs_secret).then_some(app_url));
                (this.wanted, this.issuer_address) = (Some(wanted), address);
            }
        }
        Ok(this)
    }

    pub fn is_on(&self) -> bool {
        self.wanted.is_some()
    }

    /// The id of the client, if the sign-in is on.
    pub fn client_id(&self) -> Option<&str> {
        self.is_on().then_some(&self.id)
    }

    /// Admits only these groups, or all users if there are none.
    pub fn admit(&mut self, groups: &BTreeSet<String>) {
        if let Some(wanted) = &mut self.wanted {
            wanted["groups"] = json!(groups);
        }
    }

    pub fn variables(&self) -> Variables {
        Variables::from([
            ("OIDC_ISSUER".into(), self.issuer.clone()),
            ("OIDC_CLIENT_ID".into(), self.id.clone()),
        ])
    }

    pub fn add_issuer_address(&self, application: &mut Application) {
        let services = application.deployment.services.values_mut();
        for one in services.filter(|one| !one.service.routes.is_empty()) {
            let entry = self.issuer_address.iter().map(|(host, address)| (host.clone(), address.to_string()));
            one.task.extra_hosts.extend(entry);
        }
    }

    pub fn note(&self) -> Option<String> {
        let Some(wanted) = &self.wanted else {
            return self
                .obstacle
                .as_ref()
                .map(|reason| format!("Stead's users cannot sign in: {reason}, and install again."));
        };
        wanted["groups"][0].is_null().then(|| {
            format!("All of Stead's users can sign in. To admit only some, run `stead oidc set {} --group GROUP`.", self.id)
        })
    }

    async fn send(&self, method: Method, config: &Value, new_secret: bool) -> Result<Value, Failure> {
        let body = json!({ "config": config, "new_secret": new_secret });
        client::read(self.client.send(client::json_request(method, url().segment(&self.id), &body)?).await?)
            .await
    }

    /// Makes the client and its secret exist.
    pub async fn register(&mut self, secrets: &mut Secrets<'_>) -> Result<(), Failure> {
        let saved = match (&self.current, &self.wanted) {
            (None, Some(wanted)) => self.send(Method::POST, wanted, false).await?,
            (Some(current), Some(_)) if self.needs_secret && !secrets.has(OIDC_SECRET) => {
                self.send(Method::PUT, current, true).await?
            }
            _ => return Ok(()),
        };
        self.is_created = self.current.is_none();
        match saved["client_secret"].as_str() {
            Some(secret) => secrets.store(OIDC_SECRET, secret).await,
            None => Ok(()),
        }
    }

    async fn remove(&self) -> Result<(), Failure> {
        self.client.call(Method::DELETE, url().segment(&self.id)).await
    }

    /// Removes the client if this command has created it.
    pub async fn undo(&self) -> Result<(), Failure> {
        if self.is_created { self.remove().await } else { Ok(()) }
    }

    /// Updates or removes a client that existed before.
    pub async fn finish(&self) -> Result<(), Failure> {
        match (&self.current, &self.wanted) {
            (Some(current), Some(wanted)) if current != wanted => {
                self.send(Method::PUT, wanted, false).await.map(drop)
            }
            (Some(_), None) if self.obstacle.is_none() => self.remove().await,
            _ => Ok(()),
        }
    }
}
