//! `node wake` and `power start`: switching machines on from afar, and waiting until their nodes are back.

use super::args::PowerStart;
use std::time::Duration;
use stead_cli::Global;
use stead_cli::client::{Client, Needs, Url, find};
use stead_cli::output::{self, Align, Table};
use stead_cli::progress;
use stead_client::wire;
use stead_module::codes;
use stead_module::failure::{self, Failure};
use tokio::time::Instant;

/// How often it is asked who is back.
const TICK: Duration = Duration::from_secs(1);
/// How long a node may take to come: old servers test their memory for minutes.
const PATIENCE: Duration = Duration::from_secs(600);
/// How often it is called again until then.
const AGAIN: Duration = Duration::from_secs(60);

/// `node wake`
pub async fn node(global: &Global, name: &str, wait: bool) -> Result<u8, Failure> {
    let client = find(global, Needs::Node).await?;
    let url = || Url::new("/api/v1/cluster/nodes").segment(name).segment("wake");
    let nothing = serde_json::json!({});
    let woken: wire::Woken = client.post(url(), &nothing).await?;
    if wait && !woken.answers {
        let spinner = progress::spinner("wakes", global.json);
        let begun = Instant::now();
        let mut called = begun;
        progress::message(&spinner, &format!("{name}: wake packet sent by {}", callers(&woken)));
        while !answers(&client, &woken.node).await? {
            if begun.elapsed() > PATIENCE {
                let message = format!("{name} did not wake within {} s", PATIENCE.as_secs());
                return Err(Failure::new(codes::WAKE, message));
            }
            if called.elapsed() > AGAIN {
                called = Instant::now();
                let _: wire::Woken = client.post(url(), &nothing).await?;
            }
            tokio::time::sleep(TICK).await;
            progress::message(&spinner, &format!("{name}: {} s", begun.elapsed().as_secs()));
        }
        spinner.finish_and_clear();
    }
    if global.json {
        output::json(&woken);
    } else if woken.answers {
        output::line(format!("node {name} is already online"));
    } else if wait {
        output::line(format!("node {name} is online"));
    } else {
        output::line(format!("wake packet sent to node {name} by {}", callers(&woken)));
    }
    Ok(failure::OK)
}

fn callers(woken: &wire::Woken) -> String {
    output::count(woken.by.len() as u64, "node")
}

/// Whether a node answers the one that is asked. Only then it says where its copies stand.
async fn answers(client: &Client, id: &str) -> Result<bool, Failure> {
    let cluster: wire::Cluster = client.get(Url::new("/api/v1/cluster")).await?;
    let is_back = |node: &wire::ClusterNode| node.id == id && node.copies.is_some();
    Ok(cluster.nodes.iter().any(is_back))
}

/// `power start`
pub(super) async fn start(global: &Global, args: &PowerStart) -> Result<u8, Failure> {
    let client = find(global, Needs::Node).await?;
    let plan: wire::StartPlan = client.get(Url::new("/api/v1/cluster/start")).await?;
    if plan.steps.is_empty() && plan.by_hand.is_empty() {
        return all_up(global, &client, args.dry_run).await;
    }
    if !global.json {
        show(&plan);
    }
    if args.dry_run || plan.steps.is_empty() {
        if global.json {
            output::json(&plan);
        }
        return Ok(failure::OK);
    }
    let nothing = serde_json::json!({});
    let begun: wire::StartPlan = client.post(Url::new("/api/v1/cluster/start"), &nothing).await?;
    let end = match args.no_wait {
        true => begun,
        false => until_over(global, &client).await?,
    };
    if global.json {
        output::json(&end);
    }
    match end.missing.is_empty() {
        true if global.json => {}
        true if args.no_wait => output::line("waking nodes in this order"),
        true => output::line("all woken nodes are online"),
        false => {
            let message = format!("still offline after several wake attempts: {}", end.missing.join(", "));
            return Err(Failure::new(codes::WAKE, message));
        }
    }
    Ok(failure::OK)
}

/// Nobody is to be woken; the order of a start from the dark is of use all the same.
async fn all_up(global: &Global, client: &Client, dry_run: bool) -> Result<u8, Failure> {
    let url = Url::new("/api/v1/cluster/start").with("all", "true");
    let plan: wire::StartPlan = client.get(url).await?;
    if global.json {
        output::json(&plan);
    } else if dry_run {
        output::line("All nodes are online. Startup order after an outage:");
        show(&plan);
    } else {
        output::line("all nodes are online");
    }
    Ok(failure::OK)
}

async fn until_over(global: &Global, client: &Client) -> Result<wire::StartPlan, Failure> {
    let spinner = progress::spinner("wakes", global.json);
    loop {
        let plan: wire::StartPlan = client.get(Url::new("/api/v1/cluster/start")).await?;
        if !plan.waking {
            spinner.finish_and_clear();
            return Ok(plan);
        }
        let away: Vec<&str> = plan.steps.iter().flat_map(|step| &step.nodes).map(String::as_str).collect();
        progress::message(&spinner, &format!("still offline: {}", away.join(", ")));
        tokio::time::sleep(TICK).await;
    }
}

fn show(plan: &wire::StartPlan) {
    let mut table = Table::new(&[
        ("AFTER", Align::Right),
        ("NODES", Align::Left),
        ("BREAKER", Align::Left),
        ("LOAD", Align::Right),
        ("LIMIT", Align::Right),
    ]);
    for step in &plan.steps {
        let over = step.limit_watts.is_some_and(|limit| step.watts > limit);
        let limit = step.limit_watts.map_or("not set".to_owned(), |limit| format!("{limit} W"));
        table.row([
            format!("{} s", step.at_seconds),
            step.nodes.join(", "),
            step.circuit.clone().unwrap_or_default(),
            format!("{} W", step.watts),
            if over { format!("{limit}, exceeded") } else { limit },
        ]);
    }
    table.print();
    if !plan.by_hand.is_empty() {
        output::line(format!("start manually (MAC address unknown): {}", plan.by_hand.join(", ")));
    }
}
