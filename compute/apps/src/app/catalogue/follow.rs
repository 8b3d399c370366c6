//! Makes the OIDC client of each installation follow its app's current revision.
//!
//! Every node with an OIDC provider does this, so it also covers automatic rollbacks and a client that disconnects.

use super::record;
use http::Method;
use serde_json::{Value, json};
use sha2::{Digest, Sha256};
use std::time::Duration;
use stead_cli::client::{self, Client, Url};
use stead_module::auth::{Caller, Identity};
use stead_module::{Failure, Host};
use stead_scheduler::{Scheduler, SignInClient, client_id};

/// The interval of a complete pass, which repairs a change that has failed or lost a race.
const RETRY_INTERVAL: Duration = Duration::from_secs(30);

pub fn url() -> Url {
    Url::new("/api/v1/oidc/clients")
}

/// The settings of one client in the provider's list.
pub fn find(list: &Value, id: &str) -> Option<Value> {
    let own = list["clients"].as_array()?.iter().find(|own| own["client_id"] == id)?;
    Some(own["config"].clone())
}

pub async fn save(
    client: &Client,
    method: Method,
    id: &str,
    config: &Value,
    new_secret: bool,
) -> Result<Value, Failure> {
    let body = json!({ "config": config, "new_secret": new_secret });
    client::read(client.send(client::json_request(method, url().segment(id), &body)?).await?).await
}

fn digest(wanted: &SignInClient) -> String {
    hex::encode(&Sha256::digest(json!(wanted).to_string())[..8])
}

/// Applies a revision's settings to a client. Its other settings, such as the groups, are the administrator's.
pub fn apply(config: &mut Value, wanted: &SignInClient) {
    config["redirect_uris"] = json!(wanted.redirect_uris);
    config["origin"] = json!(wanted.origin);
    config["disabled"] = json!(wanted.disabled);
    config["applied"] = json!(digest(wanted));
}

/// Updates an app's client, if it exists and its revision's settings have changed since they were applied.
/// `list` is the provider's list of clients.
pub async fn update_client(client: &Client, list: &Value, app: &str) -> Result<(), Failure> {
    let id = client_id(app);
    let Some(mut config) = find(list, &id) else { return Ok(()) };

    let current = record::fetch(client, app).await?;
    let Some(mut wanted) = current.installation.and_then(|one| one.client) else { return Ok(()) };
    wanted.disabled &= !current.requires_sign_in;

    if config["applied"] != digest(&wanted) {
        apply(&mut config, &wanted);
        save(client, Method::PUT, &id, &config, false).await?;
    }
    Ok(())
}

/// Updates the clients of the apps that have changed since `seen`, and waits for the next change.
async fn pass(
    host: &Host,
    scheduler: &Scheduler,
    seen: &mut Vec<(String, u32, String)>,
) -> Result<(), Failure> {
    let state = scheduler.snapshot()?;
    let apps = scheduler.installed_apps(&state)?;
    if host.registry().is_running("oidc") && apps != *seen {
        let client = scheduler.client_for(&Caller::new(Identity::local(host.name()), Default::default()))?;
        let list = client.get(url()).await?;
        for app in apps.iter().filter(|app| !seen.contains(app)) {
            if let Err(failure) = update_client(&client, &list, &app.0).await {
                tracing::warn!(app = app.0, error = failure.message, "cannot update an app's OIDC client");
            }
        }
        *seen = apps;
    }

    scheduler.changed(state.revision).await;
    Ok(())
}

/// Runs for as long as `host` does.
pub fn follow_revisions(host: &Host) -> Result<(), Failure> {
    let scheduler = host.require::<Scheduler>()?;
    let own = host.clone();
    host.spawn("app-sign-ins", async move {
        // The API starts after this module.
        while own.registry().service::<Box<dyn stead_module::api::InProcessApi>>().is_none() {
            tokio::time::sleep(Duration::from_secs(1)).await;
        }

        loop {
            let mut seen = Vec::new();
            let round = async {
                loop {
                    if let Err(failure) = pass(&own, &scheduler, &mut seen).await {
                        tracing::warn!(error = failure.message, "cannot update the OIDC clients of apps");
                        std::future::pending::<()>().await;
                    }
                }
            };
            tokio::select! {
                () = round => {}
                () = tokio::time::sleep(RETRY_INTERVAL) => {}
            }
        }
    });
    Ok(())
}
