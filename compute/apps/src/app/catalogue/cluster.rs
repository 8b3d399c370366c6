//! The cluster's facilities that a template uses: the ingress, TLS, snapshots and backups.

use http::Uri;
use serde_json::{Value, json};
use std::collections::BTreeSet;
use std::net::{IpAddr, SocketAddr};
use stead_cli::client::{Client, Url};
use stead_compose::Application;
use stead_module::Failure;
use stead_scheduler::NOT_FOUND;
use stead_scheduler::cli::Remote;
use stead_workload::MountKind;

const DEFAULT_INGRESS_PORT: u16 = 7380;

/// The state of the node that the command is connected to.
pub struct Cluster {
    /// The PEM certificate of the cluster's CA, or nothing.
    pub ca: String,
    /// The nodes' addresses in the overlay, from which the ingress connects.
    pub proxy_network: String,
    pub has_oidc: bool,
    has_tls: bool,
    has_backups: bool,
    ingress_port: Option<u16>,
    /// The host in `web.url`.
    console_host: Option<String>,
    name: Option<String>,
}

fn named<'a>(list: &'a Value, name: &str) -> &'a Value {
    let mut items = list.as_array().into_iter().flatten();
    items.find(|item| item["name"] == name).unwrap_or(&Value::Null)
}

fn uri(value: &Value) -> Option<Uri> {
    value.as_str()?.parse().ok()
}

impl Cluster {
    pub async fn read(client: &Client) -> Result<Self, Failure> {
        let get = |path| client.get::<Value>(Url::new(path));
        let (modules, config) = (get("/api/v1/modules").await?, get("/api/v1/config").await?);
        let (tls, targets) = (get("/api/v1/tls").await?, get("/api/v1/backup/targets").await?);
        let (module, setting) =
            (|name| named(&modules["items"], name), |name| &named(&config["settings"], name)["value"]);
        let (network, has_tls) =
            (setting("compute.network").as_str().unwrap_or_default(), tls["enabled"] == true);
        let is_public = |name| {
            let address = setting(name).as_str().and_then(|text| text.parse::<SocketAddr>().ok());
            address.is_some_and(|address| !address.ip().is_loopback())
        };
        let has_standard_port =
            *setting("web.standard_ports") == true && is_public("web.listen") && is_public("ingress.listen");
        let standard_port = if has_tls { 443 } else { 80 };
        let port = |uri: Uri| uri.port_u16().filter(|_| !has_standard_port).unwrap_or(standard_port);
        Ok(Self {
            ca: tls["ca"].as_str().unwrap_or_default().into(),
            proxy_network: format!("{}/22", network.split('/').next().unwrap_or_default()),
            has_oidc: module("oidc")["running"] == true,
            has_tls,
            has_backups: targets.as_array().is_some_and(|targets| !targets.is_empty()),
            ingress_port: uri(&module("ingress")["endpoint"]).map(port),
            name: setting("cluster.name").as_str().map(str::to_owned),
            console_host: uri(setting("web.url")).and_then(|uri| uri.host().map(str::to_ascii_lowercase)),
        })
    }

    pub fn default_host(&self, app: &str) -> String {
        let is_domain =
            |host: &&str| host.contains('.') && host.parse::<IpAddr>().is_err() && !host.ends_with(".local");
        let fallback = self.console_host.as_deref().filter(is_domain);
        let domain = self.name.as_deref().or(fallback).unwrap_or("home.arpa");
        format!("{}.{domain}", app.replace('_', "-"))
    }

    /// Whether the nodes resolve this host name for their containers.
    pub fn resolves(&self, host: &str) -> bool {
        self.console_host.is_none() && self.name.as_deref() == Some(host)
    }

    /// The address of a host name at the ingress.
    pub fn url(&self, host: &str) -> String {
        match (self.has_tls, self.ingress_port.unwrap_or(DEFAULT_INGRESS_PORT)) {
            (true, 443) => format!("https://{host}"),
            (false, 80) => format!("http://{host}"),
            (true, port) => format!("https://{host}:{port}"),
            (false, port) => format!("http://{host}:{port}"),
        }
    }

    /// The steps that are left to the administrator.
    pub fn notes(&self, host: &str) -> Vec<String> {
        let ingress = match self.ingress_port {
            Some(_) => format!("{host} must resolve to a node that runs the ingress, or to the floating address."),
            None => "This node has no ingress, so it does not serve the app. Start it with `--enable ingress`, and install again.".into(),
        };
        let tls = "TLS is off, so the app has no HTTPS. Run `stead config set tls.mode auto`, restart the nodes, and install again.";
        let backups = "The cluster has no backup target, so the app's data has no copy outside it. Add one with `stead backup target add`.";
        let missing = [(self.has_tls, tls), (self.has_backups, backups)].into_iter().filter(|(has, _)| !has);
        [ingress].into_iter().chain(missing.map(|(_, note)| note.into())).collect()
    }
}

/// Checks the setting `URL`, and returns it without a final slash.
pub fn check_url(url: &str, host: &str) -> Result<String, Failure> {
    let url = url.trim_end_matches('/');
    let rest = url.strip_prefix("https://").or(url.strip_prefix("http://"));
    let is_port = |port: &str| port.strip_prefix(':').is_some_and(|port| port.parse::<u16>().is_ok());
    match rest.and_then(|rest| rest.strip_prefix(host)) {
        Some(port) if port.is_empty() || is_port(port) => Ok(url.into()),
        _ => {
            Err(Failure::usage(format!("URL must be http://{host} or https://{host}, with an optional port"))
                .next("change --host or --set URL"))
        }
    }
}

async fn volumes(client: &Client) -> Result<Vec<Value>, Failure> {
    client.get(Url::new("/api/v1/volumes")).await
}

/// Whether the app exists, or has left volumes behind.
pub async fn has_app(remote: &Remote<'_>, name: &str) -> Result<bool, Failure> {
    match remote.client.get::<Value>(remote.url(name)).await {
        Err(failure) if failure.is(NOT_FOUND) => {
            let (all, prefix) = (volumes(&remote.client).await?, format!("{name}."));
            Ok(all
                .iter()
                .filter_map(|volume| volume["name"].as_str())
                .any(|volume| volume.starts_with(&prefix)))
        }
        result => result.map(|_| true),
    }
}

/// The app's volumes, except the one named `cache`.
pub fn data_volumes(application: &Application) -> BTreeSet<String> {
    let services = application.deployment.services.values();
    let mounts = services.flat_map(|one| one.task.mounts_of(MountKind::Volume));
    mounts.map(|mount| mount.source.clone()).filter(|name| !name.ends_with(".cache")).collect()
}

/// Schedules the volumes that have never had a schedule. Returns a note if some do not exist yet.
pub async fn schedule_snapshots(
    client: &Client,
    names: &BTreeSet<String>,
) -> Result<Option<String>, Failure> {
    let schedule = json!({ "keep": 7, "calendar": { "cron": "0 3 * * *", "keep_weekly": 4 } });
    let (all, mut note) = (Value::from(volumes(client).await?), None);
    for name in names {
        let volume = named(&all, name);
        if volume.is_null() {
            note = Some("Its volumes do not all exist yet. To schedule their snapshots, install again without --detach.".into());
        } else if volume["schedule"].is_null() && volume["stopped_schedule"].is_null() {
            client.put(Url::new("/api/v1/volumes").segment(name).segment("schedule"), &schedule).await?;
        }
    }
    Ok(note)
}
