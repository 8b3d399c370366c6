//! `stead mirror plan`.

use super::{inputs, load_fleet, url};
use crate::geo::Geo;
use crate::{errors, wire};
use std::io::BufReader;
use std::net::IpAddr;
use std::path::PathBuf;
use stead_cli::client::{Needs, find};
use stead_cli::{Global, output, progress};
use stead_mirror_fleet::options::Aliases;
use stead_mirror_fleet::plan::{AccessLogs, Demand, Options, Plan, Scope, Source, plan};
use stead_mirror_fleet::route::Client;
use stead_mirror_fleet::{Fleet, Placement, Projects, Size, Sizes};
use stead_module::failure::{Failure, OK};

#[derive(clap::Args)]
#[command(group = clap::ArgGroup::new("demand"), after_help = "\
Examples:
  stead mirror plan
  stead mirror plan --access-log /var/log/nginx/access.log* --apply
  stead mirror plan --file fleet.toml --synthetic

Plans the nodes with projects = \"auto\". By default, demand comes from the
fleet's traffic statistics. Nothing changes without --apply.")]
pub struct Args {
    /// Read demand from nginx or Apache logs (plain or gzip; - is standard input)
    #[arg(long, value_name = "FILE", num_args = 1.., group = "demand")]
    access_log: Vec<PathBuf>,
    /// The directory that contains the projects in the logged URLs, such as /pub
    #[arg(long, value_name = "PATH", requires = "access_log")]
    strip_prefix: Option<String>,
    /// Locate the logged clients with this mmdb file (repeatable)
    #[arg(long, value_name = "FILE", requires = "access_log")]
    mmdb: Vec<PathBuf>,
    /// Use generated demand, to try the planner or to fill new nodes
    #[arg(long, group = "demand")]
    synthetic: bool,
    /// Count traffic as served only within the client's region of this size
    #[arg(long, default_value = "continent")]
    scope: ScopeArg,
    /// Remove copies only for a gain above this percentage
    #[arg(long, value_name = "PERCENT", default_value_t = 1.0)]
    min_gain: f64,
    /// Also plan nodes with a fixed project list (implied if no node is auto)
    #[arg(long)]
    all_nodes: bool,
    /// Plan this fleet file, without a running node
    #[arg(long, short, requires = "demand")]
    file: Option<PathBuf>,
    /// Adopt the plan
    #[arg(long, conflicts_with_all = ["file", "all_nodes"])]
    apply: bool,
}

#[derive(Clone, Copy, clap::ValueEnum)]
enum ScopeArg {
    Fleet,
    Continent,
    Country,
}

pub async fn run(global: &Global, args: Args) -> Result<u8, Failure> {
    if !(0.0..=100.0).contains(&args.min_gain) {
        return Err(Failure::usage("--min-gain must be from 0 to 100"));
    }
    let (text, current, status) = if args.file.is_some() {
        (load_fleet(global, args.file.as_deref()).await?.0, Placement::new(), wire::Status::default())
    } else {
        let client = find(global, Needs::Node).await?;
        let file: wire::FleetFile = client.get(url("fleet")).await?;
        (file.text, file.placement, client.get(url("status")).await?)
    };
    let (fleet, file_options) = Fleet::parse(&text).map_err(errors::fleet)?;
    let scope = match args.scope {
        ScopeArg::Fleet => Scope::Fleet,
        ScopeArg::Continent => Scope::Continent,
        ScopeArg::Country => Scope::Country,
    };
    let demand = if args.synthetic {
        Demand::synthetic(&fleet, scope)
    } else if args.access_log.is_empty() {
        statistics(&fleet, scope, &find(global, Needs::Node).await?.get(url("traffic")).await?)
    } else {
        access_logs(global, &fleet, file_options.aliases, scope, &args)?
    };
    let has_auto = fleet.nodes.values().any(|node| node.projects == Projects::Auto);
    let options =
        Options { all_nodes: args.all_nodes || !(has_auto || args.apply), min_gain_percent: args.min_gain };
    let sizes = Sizes::measure(&fleet, status.nodes.values().filter_map(|node| node.report.as_ref()));
    let plan = plan(&demand, &current, &sizes, options).map_err(errors::fleet)?;
    let mut applied = false;
    if args.apply {
        let client = find(global, Needs::Node).await?;
        applied = client.post::<wire::Applied>(url("placement"), &plan.placement(&current)).await?.applied;
    }

    if global.json {
        let mut json = serde_json::json!(plan);
        json["applied"] = applied.into();
        output::json(&json);
        return Ok(OK);
    }
    print(&plan);
    output::line(if plan.nodes.values().all(|node| node.added.is_empty() && node.removed.is_empty()) {
        "No changes."
    } else if args.apply {
        "Plan applied. Follow the syncs with `stead mirror status`."
    } else if options.all_nodes || args.file.is_some() {
        "To adopt a plan, apply a file with projects = \"auto\", then plan with --apply."
    } else {
        "To adopt this plan, repeat the command with --apply."
    });
    Ok(OK)
}

fn located(address: IpAddr, origin: &wire::Origin) -> Client {
    Client { address, asn: origin.asn, location: origin.location.clone() }
}

fn statistics<'a>(fleet: &'a Fleet, scope: Scope, traffic: &wire::FleetTraffic) -> Demand<'a> {
    let (mut demand, unknown) = (Demand::new(fleet, scope, Source::Statistics), wire::Origin::default());
    for name in fleet.nodes.keys() {
        let Some(node) = traffic.nodes.get(name) else {
            output::notice(format_args!("warning: node {name} has not reported its traffic"));
            continue;
        };
        for row in &node.rows {
            let client = row.network.map(|network| {
                located(network.addr(), traffic.networks.get(&network.to_string()).unwrap_or(&unknown))
            });
            demand.add_traffic(name, row, node.secs, client.as_ref());
        }
    }
    demand
}

fn access_logs<'a>(
    global: &Global,
    fleet: &'a Fleet,
    aliases: Aliases,
    scope: Scope,
    args: &Args,
) -> Result<Demand<'a>, Failure> {
    let geo = Geo::open(&args.mmdb)?;
    let locate = |address| located(address, &geo.lookup(address));
    let mut logs = AccessLogs::new(fleet, scope, args.strip_prefix.as_deref().unwrap_or_default(), &locate)
        .with_aliases(aliases);
    for path in &args.access_log {
        let (name, file) = (path.display().to_string(), inputs::open(path)?);
        let bar = progress::bytes(&name, path.metadata().map_or(0, |metadata| metadata.len()), global.json);
        let summary = logs.read(&name, BufReader::new(bar.wrap_read(file)));
        bar.finish_and_clear();
        let summary = summary.map_err(errors::fleet)?;
        output::notice(format_args!(
            "{name}: {}, {}, {}",
            output::count(summary.downloads, "download"),
            output::count(summary.ignored, "other request"),
            output::count(summary.malformed, "malformed line"),
        ));
    }
    Ok(logs.finish())
}

fn print(plan: &Plan) {
    let size = |bytes| Size(bytes).rounded();
    let (mut download, mut delete) = (0, 0);
    for (name, node) in &plan.nodes {
        output::line(format_args!("{name}: {} of {}", size(node.used_bytes), size(node.disk_bytes)));
        for (sign, entries) in [('-', &node.removed), ('+', &node.added)] {
            entries.iter().for_each(|entry| output::line(format_args!("  {sign} {entry}")));
        }
        download = node.download_bytes.saturating_add(download);
        delete = node.delete_bytes.saturating_add(delete);
    }
    let source = match plan.demand_source {
        Source::Statistics => "traffic statistics",
        Source::AccessLogs => "access logs",
        Source::Synthetic => "synthetic: these figures do not predict traffic",
    };
    let totals = plan.bytes_per_day;
    let gain = plan
        .gain_percent
        .map_or_else(|| format!("{}/day", size(totals.planned)), |gain| format!("{gain:+.1}%"));
    output::line(format_args!(
        "\nDemand       {}/day ({source})\n\
         Current      {}/day\n\
         Planned      {}/day (gain {gain})\n\
         Upper bound  {}/day (gap {:.1}%)\n\
         Churn        {} to download, {} to delete\n",
        size(totals.demand),
        size(totals.current),
        size(totals.planned),
        size(totals.upper_bound),
        plan.gap_percent,
        size(download),
        size(delete),
    ));
    for warning in &plan.warnings {
        output::notice(format_args!("warning: {warning}"));
    }
}
