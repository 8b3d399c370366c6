//! An installation's OIDC client. Its addresses are part of the revision, which an existing client [follows](super::follow).

use super::cluster::Cluster;
use super::follow::{self, url};
use super::secrets::{OIDC_SECRET, Secrets};
use super::template::{SignInMethod, Template, Variables, fill};
use http::{Method, Uri};
use serde_json::{Value, json};
use std::collections::BTreeSet;
use std::net::{Ipv4Addr, SocketAddr, ToSocketAddrs};
use stead_cli::client::Client;
use stead_compose::Application;
use stead_module::{Failure, codes};
use stead_scheduler::{SignInClient, client_id};

/// The settings of a client that an install sets.
const INSTALLED: [&str; 4] = ["redirect_uris", "origin", "groups", "applied"];

pub struct SignIn<'a> {
    client: &'a Client,
    app: String,
    id: String,
    has_provider: bool,
    /// The settings for the revision, if the template supports a sign-in.
    pub addresses: Option<SignInClient>,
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

/// The settings of a revision whose sign-in is off. It has addresses, because a rollback can carry a sign-in to it.
fn addresses(template: &Template, app: &str, app_url: &str) -> Option<SignInClient> {
    template.sign_in.map(|method| SignInClient {
        redirect_uris: template.callbacks.iter().map(|uri| fill(uri, app, app_url)).collect(),
        origin: (method == SignInMethod::Forward).then(|| app_url.to_owned()),
        disabled: true,
    })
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
        let id = client_id(app);
        let mut this = Self {
            client,
            current: follow::find(&list, &id),
            app: app.into(),
            id,
            has_provider: cluster.has_oidc,
            addresses: addresses(template, app, app_url),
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
                let mut wanted = this.current.clone().unwrap_or_else(|| json!({}));
                if let Some(addresses) = &mut this.addresses {
                    addresses.disabled = false;
                    follow::apply(&mut wanted, addresses);
                }
                this.wanted = Some(wanted);
                this.issuer_address = address;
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
        follow::save(self.client, method, &self.id, config, new_secret).await
    }

    /// The client's settings before this install, for the earlier revisions at `app_url` that have no record.
    pub fn previous_addresses(&self, template: &Template, app_url: &str) -> Option<SignInClient> {
        match &self.current {
            Some(config) => serde_json::from_value(config.clone()).ok(),
            None => addresses(template, &self.app, app_url),
        }
    }

    /// Makes the client and its secret exist.
    pub async fn register(&mut self, secrets: &mut Secrets<'_>) -> Result<(), Failure> {
        let saved = match (&self.current, &self.wanted) {
            (None, Some(wanted)) => self.send(Method::POST, wanted, false).await?,
            (Some(current), Some(_)) if self.needs_secret && !secrets.has(OIDC_SECRET) => {
                self.send(Method::PUT, current, true).await?
            }
            // The revision enables the client, which must then already have its new groups.
            (Some(current), Some(wanted)) if current["disabled"] == true => {
                let mut config = current.clone();
                config["groups"] = wanted["groups"].clone();
                self.send(Method::PUT, &config, false).await?
            }
            _ => return Ok(()),
        };
        self.is_created = self.current.is_none();
        match saved["client_secret"].as_str() {
            Some(secret) => secrets.store(OIDC_SECRET, secret).await,
            None => Ok(()),
        }
    }

    /// After a failed install, removes the client that it has created, unless the app's routes now need it.
    pub async fn undo(&self) -> Result<(), Failure> {
        if self.is_created && !super::record::fetch(self.client, &self.app).await?.requires_sign_in {
            return self.client.call(Method::DELETE, url().segment(&self.id)).await;
        }
        self.follow().await
    }

    /// The node does this too, but only after the command may have ended.
    async fn follow(&self) -> Result<(), Failure> {
        match self.has_provider && self.addresses.is_some() {
            true => {
                follow::update_client(self.client, &self.client.get(follow::url()).await?, &self.app).await
            }
            false => Ok(()),
        }
    }

    /// Gives a client that existed before its new settings.
    pub async fn finish(&self) -> Result<(), Failure> {
        match (&self.current, &self.wanted) {
            (Some(current), Some(wanted))
                if current["disabled"] == true || INSTALLED.iter().any(|key| current[key] != wanted[key]) =>
            {
                self.send(Method::PUT, wanted, false).await.map(drop)
            }
            _ => self.follow().await,
        }
    }
}
