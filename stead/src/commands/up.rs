//! `up` and `join`: start a node and run it until shutdown.

use crate::args::{Global, NEARBY, Up};
use crate::failure::{self, Failure};
use crate::restart::{self, Handover};
use crate::{codes, launcher, output, process, service};
use sd_notify::NotifyState;
use serde::Serialize;
use std::collections::BTreeMap;
use std::path::Path;
use std::time::Duration;
use stead_cli::signals::StopSignals;
use stead_cluster::Relay;
use stead_module::api::ApiContext;
use stead_module::net::tls::ServerTls;
use stead_node::{Builder, JoinTarget, Node};
use stead_release::Releases;
use stead_setup::Restart;

/// The exit code after a second Ctrl-C, as shells count it.
const INTERRUPTED: u8 = 130;
const STOP_TIMEOUT: Duration = Duration::from_secs(3600 + 60);
/// A command can open the data directory offline while the node restarts.
const LOCK_RETRY: Duration = Duration::from_millis(500);

pub(super) async fn run(global: &Global, args: &Up) -> Result<u8, Failure> {
    process::raise_open_files();
    let data = global.data.clone().unwrap_or_else(service::default_directory);
    // Recovery precedes the signal handlers, so that Ctrl-C interrupts it.
    if let Some(disk) = &args.from_disk {
        super::disk::recover::recover_if_needed(global, &data, disk).await?;
    }
    let mut signals = StopSignals::listen()?;
    if let Some(code) = launcher::run_if_needed(&data, &mut signals).await? {
        return Ok(code);
    }
    let releases = Releases::of(&data);
    // Read now, because the link changes when an upgrade replaces the file.
    let program = std::env::current_exe().unwrap_or_default();
    let handover = Handover::received(&releases);
    let children = handover.as_ref().map(|_| restart::inherited_children());
    let node = tokio::select! {
        node = start(global, args, handover) => node?,
        signal = signals.next() => {
            tracing::info!(signal, "startup was interrupted");
            return Ok(launcher::stop_code(INTERRUPTED));
        }
    };
    let restart_requested = node.service::<Restart>().unwrap_or_default();
    let restart_requested = restart_requested.subscribe();
    if node.root().new
        && args.join.is_none()
        && let Err(failure) = service::standard_ports::enable_for_new_cluster(&node).await
    {
        tracing::warn!(error = failure.message, "cannot turn web.standard_ports on");
    }
    announce(global, &node);
    service::notify(&[NotifyState::Ready, NotifyState::Status("Running")]);
    let reap = restart::reap(children.unwrap_or_default());
    let clean_up = async { tokio::join!(reap, process::release_memory()) };
    let signal = tokio::select! {
        signal = signals.next() => Some(signal),
        () = node.stop_requested() => Some("none"),
        () = restart_requested => None,
        ((), never) = clean_up => match never {},
    };
    match signal {
        Some(signal) => stop(global, node, signals, signal).await,
        None => {
            let handover = Handover::of(&node, args.how.listen);
            restart_node(node, signals, || handover.restart(&program, &releases)).await
        }
    }
}

async fn start(global: &Global, args: &Up, handover: Option<Handover>) -> Result<Node, Failure> {
    let Some(handover) = handover else {
        return builder(global, args)?.start().await;
    };
    // The node is a member by now, and its ticket or the address that it joined through may be outdated.
    let args = Up { join: None, ..args.clone() };
    let mut builder = builder(global, &args)?;
    for (module, address) in handover.listeners {
        builder = builder.listen_on(module, address);
    }
    loop {
        match builder.clone().start().await {
            Err(failure) if failure.is(codes::LOCKED) => {
                tracing::info!("waiting to restart: {}", failure.message);
                tokio::time::sleep(LOCK_RETRY).await;
            }
            started => return started,
        }
    }
}

fn announce(global: &Global, node: &Node) {
    if global.json {
        ready_line(node);
    } else if service::hides_secrets() {
        output::line(
            "Stead is up. `stead setup` sets it up; `stead key create NAME` creates an access key; \
             `stead console` prints a sign-in link.",
        );
    } else {
        screen(node);
    }
    if node.service::<stead_module::drill::Drill>().is_some() {
        tracing::warn!("this is a restore drill; it runs and sends nothing until `stead backup promote`");
    }
}

async fn stop(global: &Global, node: Node, mut signals: StopSignals, signal: &str) -> Result<u8, Failure> {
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
    tokio::select! {
        stopped = tokio::time::timeout(STOP_TIMEOUT, stop) => {
            stopped.unwrap_or(Ok(()))?;
            tracing::info!("stopped");
            Ok(launcher::stop_code(failure::OK))
        }
        signal = signals.next() => exit_now(signal),
    }
}

/// Workloads keep running. A stop signal cancels the new start.
async fn restart_node(
    node: Node,
    mut signals: StopSignals,
    execute: impl FnOnce() -> Result<u8, Failure>,
) -> Result<u8, Failure> {
    // After `STOPPING=1`, systemd would expect the process to exit.
    service::notify(&[NotifyState::Status("Restarting")]);
    tracing::info!("restarting: waiting for active requests");
    let (mut stop, mut cancelled) = (Box::pin(tokio::time::timeout(STOP_TIMEOUT, node.stop())), false);
    loop {
        tokio::select! {
            stopped = &mut stop => break stopped.unwrap_or(Ok(()))?,
            signal = signals.next() => match cancelled {
                true => exit_now(signal),
                false => cancelled = true,
            },
        }
    }
    match cancelled {
        true => Ok(launcher::stop_code(failure::OK)),
        false => execute(),
    }
}

fn exit_now(signal: &str) -> ! {
    tracing::warn!(signal, "stopping immediately");
    std::process::exit(INTERRUPTED.into());
}

pub(super) fn builder(global: &Global, args: &Up) -> Result<Builder, Failure> {
    let (data, how) = (global.data.clone().unwrap_or_else(service::default_directory), &args.how);
    if let Some(failure) = how.enable.iter().find_map(|name| crate::features::missing_module(name)) {
        return Err(failure);
    }
    let mut builder =
        how.enable.iter().fold(crate::modules::node(&data), Builder::enable).settings(how.tls.settings());
    builder = builder.share_options();
    if let Some(record) = service::cluster_record(&data) {
        builder = builder.cluster_record(record);
    }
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
        builder = builder.relay(relay.parse::<Relay>().map_err(|why| Failure::usage(why.to_string()))?);
    }
    let target = match args.join.as_deref() {
        None => return Ok(builder),
        Some(NEARBY) => JoinTarget::Nearby,
        Some(target) => target.parse().map_err(Failure::usage)?,
    };
    let json = global.json;
    Ok(builder.witness(args.witness).join(target, move |code| show_code(json, code)))
}

fn console_link(node: &Node) -> String {
    let context = node.service::<ApiContext>();
    let link = context.and_then(|context| {
        stead_gateway_web::sign_in_link(&context, &stead_auth::Identity::local("owner")).ok()
    });
    link.map(|link| link.url).unwrap_or_default()
}

/// Shows the code that an operator must enter on a member to approve this node.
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
    let context = node.service::<ApiContext>();
    let registry = context.as_deref().map(ApiContext::registry);
    let mut endpoints = registry.map_or_else(|| node.endpoints(), |registry| registry.reachable_endpoints());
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
    let console = registry.and_then(|registry| registry.listener_address("web"));
    if console.is_some_and(|address| address.ip().is_loopback()) {
        text.push_str(&format!("\n{}\n", stead_setup::LOOPBACK_ADVICE));
    }
    let link = console_link(node);
    let (purpose, link) = match context.as_deref().is_some_and(stead_setup::has_users) {
        true => ("Console sign-in link", link),
        false => ("Set up Stead in a browser", link.replacen('#', "?next=/setup#", 1)),
    };
    text.push_str(&format!(
        "\n{purpose} (single use, valid for ten minutes; `stead console` prints another):\n\n  {link}\n"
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
        text.push_str(&format!("\nThe root access key is {key}; its secret is in {data}/root.json.\n"));
    }
    let certificate = node.service::<ServerTls>().and_then(|tls| tls.certificate());
    if certificate.is_some_and(|certificate| certificate.private_ca().is_some()) {
        text.push_str(&format!(
            "\nTLS is on. To trust the cluster CA (`stead tls ca` prints it):\n\
             \n  aws --ca-bundle {data}/tls-ca.pem ...\
             \n  rclone --ca-cert {data}/tls-ca.pem ...\n"
        ));
    }
    let flag =
        if service::default_directory() == node.data() { String::new() } else { format!(" --data {data}") };
    text.push_str(&format!(
        "\nIn another terminal:\n\n  stead{flag} bucket create films\n  stead{flag} cp FILE films/\n  stead{flag} status\n\nPress Ctrl-C to stop the node.\n"
    ));
    output::print(&text);
}
