//! `stead login` and `stead logout`.

use super::{changed, report};
use crate::api::signin::PasswordSignIn;
use clap::{Args, Subcommand};
use http::Method;
use serde_json::json;
use std::time::Duration;
use stead_accounts::errors::PENDING;
use stead_accounts::{DeviceCode, DeviceRequest, Issued};
use stead_cli::client::{Client, Url};
use stead_cli::context::{self, Context};
use stead_cli::{Global, Secret, output};
use stead_module::Failure;

#[derive(Subcommand)]
pub enum Command {
    /// Sign in to a cluster as a user, and make it the default context
    #[command(
        after_help = "Examples:\n  stead login --server https://nas.example.org:7301\n  stead login --provider authentik\n  stead login --user ana --code 123456 < password.txt"
    )]
    Login(Login),
    /// End the session of the current context, and remove the context
    #[command(after_help = "Example:\n  stead logout")]
    Logout,
}

#[derive(Args)]
pub struct Login {
    /// Approve at this OIDC provider instead of in the console
    #[arg(long, value_name = "NAME", conflicts_with = "user")]
    provider: Option<String>,
    /// Sign in as NAME or TENANT/NAME with a password from standard input
    #[arg(long, value_name = "NAME")]
    user: Option<String>,
    /// A code from the authenticator app, or a recovery code
    #[arg(long, requires = "user")]
    code: Option<String>,
}

pub async fn run(global: &Global, command: Command) -> Result<u8, Failure> {
    let named = global.context.clone().map_or_else(context::current, Ok)?;
    let Command::Login(login) = command else {
        if named == context::LOCAL {
            return Err(Failure::usage("you are not signed in").next("see `stead context list`"));
        }
        return logout(global, &named).await;
    };
    // Without --server, this renews the session of a saved context.
    let (name, server, ca_cert) = match &global.server {
        Some(server) => {
            (global.context.clone().unwrap_or_else(|| "login".into()), server.clone(), global.ca_cert.clone())
        }
        None if named == context::LOCAL => {
            return Err(Failure::usage("--server URL is required")
                .next("give the API address that `stead status` shows on a node"));
        }
        None => Context::load(&named).map(|saved| (named, saved.server, saved.ca_cert))?,
    };
    if context::names()?.contains(&name) && !Context::load(&name)?.session {
        return Err(Failure::usage(format!(
            "context {name} holds an access key, which the session would replace"
        ))
        .next("choose another name with --server URL --context NAME"));
    }
    let client = Context::for_session(&server, ca_cert.clone(), "anonymous", "none").connect().await?;
    let session = match login.user {
        Some(user) => {
            let request =
                PasswordSignIn { user, password: Secret::from_stdin("password")?.0, code: login.code };
            client.post(Url::new("/api/v1/signin/password"), &request).await?
        }
        None => approve(&client, login.provider.as_deref()).await?,
    };
    let Issued { user, tenant, access_key, secret_key, expires, .. } = session;
    Context::for_session(&server, ca_cert, &access_key, &secret_key).save(&name, true)?;
    context::set_current(&name)?;
    report(global, json!({ "context": name, "user": user, "tenant": tenant, "expires": expires }), |_| {
        let until = expires.map(output::moment).unwrap_or_default();
        output::line(format_args!(
            "Signed in as {user} in tenant {tenant} until {until}. Commands now use context {name}."
        ));
    })
}

/// Polls until the user approves or the code expires.
async fn approve(client: &Client, provider: Option<&str>) -> Result<Issued, Failure> {
    let url = provider
        .map_or_else(|| Url::new("/api/v1/signin"), |name| Url::new("/api/v1/signin/providers").segment(name))
        .segment("device");
    let DeviceRequest { device_code, user_code, url: page, interval_secs } =
        client.post(url.clone(), &json!({})).await?;
    output::notice(format_args!("Open {page}\nand enter the code {user_code}. Waiting for approval..."));
    let request = DeviceCode { device_code };
    loop {
        tokio::time::sleep(Duration::from_secs(interval_secs)).await;
        match client.post(url.clone().segment("token"), &request).await {
            Err(failure) if failure.is(PENDING) => {}
            result => return result,
        }
    }
}

async fn logout(global: &Global, name: &str) -> Result<u8, Failure> {
    let saved = Context::load(name)?;
    if !saved.session {
        return Err(Failure::usage(format!("context {name} holds an access key, not a session"))
            .next(format!("run `stead context remove {name}`")));
    }
    let url = Url::new("/api/v1/account/credentials").segment(&saved.access_key);
    match saved.connect().await?.call(Method::DELETE, url).await {
        // The session has already ended.
        Err(failure) if failure.is(stead_module::codes::UNKNOWN_KEY) => {}
        result => result?,
    }
    context::remove(name)?;
    changed(global, "context", name, "removed")
}
