//! `up` and `join`: start a node and run it until it is told to stop.

use crate::args::{Global, NEARBY, Up};
use crate::failure::{self, Failure};
use crate::{output, process, service};
use sd_notify::NotifyState;
use serde::Serialize;
use std::collections::BTreeMap;
use std::path::Path;
use std::time::Duration;
use stead_cli::signals::StopSignals;
use stead_cluster::Relay;
use stead_module::net::tls::ServerTls;
use stead_node::{Builder, JoinTarget, Node};

/// The exit code after a second Ctrl-C, as shells count it.
const INTERRUPTED: u8 = 130;

pub(super) async fn run(global: &Global, args: &Up) -> Result<u8, Failure> {
    let mut signals = StopSignals::listen()?;
    process::raise_open_files();
    let builder = builder(global, args)?;
    let node = tokio::select! {
        node = builder.start() => node?,
        signal = signals.next() => {
            tracing::info!(signal, "startup was interrupted");
            return Ok(INTERRUPTED);
        }
    };
    if global.json {
        ready_line(&node);
    } else if service::hides_secrets() {
        output::line(
            "Stead is up. `stead key create NAME` creates an access key; `stead console` prints a sign-in link.",
        );
    } else {
        screen(&node);
    }
    if node.service::<stead_module::drill::Drill>().is_some() {
        tracing::warn!("this is a restore drill; it runs and sends nothing until `stead backup promote`");
    }
    service::notify(&[NotifyState::Ready, NotifyState::Status("Running")]);
    let signal = tokio::select! {
        signal = signals.next() => signal,
        () = node.stop_requested() => "none",
    };
    service::notify(&[NotifyState::Stopping, NotifyState::Status("Stopping")]);
    tracing::info!(signal, "stopping: waiting for active requests");
    if !global.json && output::is_terminal() {
        output::line("\nStopping after active requests finish. Press Ctrl-C again to stop immediately.");
    }
    let stop = async {
        if service::is_final_stop().await {
            node.stop_workloads().await;
        }
        node.stop().await
    };
    let limit = Duration::from_secs(3600 + 60);
    tokio::select! {
        stopped = tokio::time::timeout(limit, stop) => {
            stopped.unwrap_or(Ok(()))?;
            tracing::info!("stopped");
            Ok(failure::OK)
        }
        signal = signals.next() => {
            tracing::warn!(signal, "stopping immediately");
            std::process::exit(INTERRUPTED.into());
        }
    }
}

pub(super) fn builder(global: &Global, args: &Up) -> Result<Builder, Failure> {
    let (data, how) = (
        global.data.clone().unwrap_or_else(service::default_directory),
        &args.how,
    );
    let mut builder = how
        .enable
        .iter()
        .fold(crate::modules::node(&data), Builder::enable)
        .settings(how.tls.settings());
    if let Some(base) = how.listen {
        builder = builder.listen(base);
    }
    for (name, address) in [
        ("api", how.api_listen),
        ("web", how.web_listen),
        ("ipfs", how.ipfs_listen),
        ("mesh", how.mesh_listen),
    ] {
        if let Some(address) = address {
            builder = builder.listen_on(name, address);
        }
    }
    if let Some(name) = &how.name {
        builder = builder.name(name);
    }
    if let Some(relay) = &how.mesh_relay {
        builder = builder.relay(
            relay
                .parse::<Relay>()
                .map_err(|why| Failure::usage(why.to_string()))?,
        );
    }
    let target = match args.join.as_deref() {
        None => return Ok(builder),
        Some(NEARBY) => JoinTarget::Nearby,
        Some(target) => target.parse().map_err(Failure::usage)?,
    };
    let json = global.json;
    Ok(builder
        .witness(args.witness)
        .join(target, move |code| show_code(json, code)))
}

fn console_link(node: &Node) -> String {
    let context = node.service::<stead_module::api::ApiContext>();
    let link = context.and_then(|context| {
        stead_gateway_web::sign_in_link(&context, &stead_auth::Identity::local("owner")).ok()
    });
    link.map(|link| link.url).unwrap_or_default()
}

/// What somebody has to type at a member before this node goes on.
fn show_code(json: bool, code: &str) {
    service::notify(&[NotifyState::Status(&format!("{}{code}", service::WAITING))]);
    if json {
        output::json(&serde_json::json!({ "waiting": true, "code": code }));
    } else {
        output::print(&format!(
            "This node is waiting for approval. Run this on a cluster member:\n\n  stead approve {code}\n\n"
        ));
    }
}

/// For programs: one line, on every start.
#[derive(Serialize)]
struct Ready<'a> {
    ready: bool,
    endpoints: &'a BTreeMap<String, String>,
    access_key: &'a str,
    #[serde(skip_serializing_if = "Option::is_none")]
    secret_key: Option<&'a str>,
    /// Signs a browser in to the console, once, within ten minutes.
    #[serde(skip_serializing_if = "Option::is_none")]
    console_link: Option<String>,
    data: &'a Path,
}

fn ready_line(node: &Node) {
    let show_secrets = !service::hides_secrets();
    output::json(&Ready {
        ready: true,
        endpoints: &node.endpoints(),
        access_key: &node.root().credential.access_key,
        secret_key: show_secrets.then_some(node.root().credential.secret_key.as_str()),
        console_link: show_secrets.then(|| console_link(node)),
        data: node.data(),
    });
}

/// For people.
fn screen(node: &Node) {
    let mut endpoints = node.endpoints();
    let mut endpoint = |name: &str| endpoints.remove(name).unwrap_or_default();
    let (s3, api, data) = (endpoint("s3"), endpoint("api"), node.data().display());
    let web = endpoint("web");
    if node.service::<stead_module::Witness>().is_some() {
        return output::line(format_args!(
            "Stead is up as a witness: it votes, and has no data or keys.\n\n  data  {data}\n  API   {api}"
        ));
    }
    let mut text = format!(
        "Stead is up.\n\n  data  {data}\n  S3    {s3}\n  API   {api}\n  web   {web}\n  IPFS  {}\n",
        endpoint("ipfs")
    );
    for (name, address) in endpoints {
        text.push_str(&format!("  {name:<4}  {address}\n"));
    }
    text.push_str(&format!(
        "\nConsole sign-in link (single use, valid for ten minutes; `stead console` prints another):\n\n  {}\n",
        console_link(node)
    ));
    let key = &node.root().credential.access_key;
    if node.root().new {
        let secret = &node.root().credential.secret_key;
        text.push_str(&format!(
            "\n\
             Root access key (shown only once; create more with `stead key create NAME`):\n\n  \
             export AWS_ACCESS_KEY_ID={key}\n  \
             export AWS_SECRET_ACCESS_KEY={secret}\n  \
             export AWS_ENDPOINT_URL={s3} AWS_DEFAULT_REGION=us-east-1\n\n\
             Then, for example:\n\n  \
             aws s3 mb s3://photos && aws s3 sync Pictures s3://photos\n  \
             rclone lsd \":s3,provider=Other,env_auth=true,endpoint='{s3}':\"\n"
        ));
    } else if node.context().credentials().find(key).is_ok() {
        text.push_str(&format!(
            "\nThe root access key is {key}; its secret is in {data}/root.json.\n"
        ));
    }
    let certificate = node.service::<ServerTls>().and_then(|tls| tls.certificate());
    if certificate.is_some_and(|certificate| certificate.private_ca().is_some()) {
        text.push_str(&format!(
            "\nTLS is on. To trust the cluster CA (`stead tls ca` prints it):\n\
             \n  aws --ca-bundle {data}/tls-ca.pem ...\
             \n  rclone --ca-cert {data}/tls-ca.pem ...\n"
        ));
    }
    let flag = if service::default_directory() == node.data() {
        String::new()
    } else {
        format!(" --data {data}")
    };
    text.push_str(&format!(
        "\nIn another terminal:\n\n  stead{flag} bucket create films\n  stead{flag} cp FILE films/\n  stead{flag} status\n\nPress Ctrl-C to stop the node.\n"
    ));
    output::print(&text);
}
