//! `stead compute`, and the parts that the commands of all kinds of workloads share.

use crate::agent::file_task::FileTask;
use crate::api::{NodeUsage, WorkloadDetails, WorkloadInfo, WorkloadLogs, base};
use crate::{FAILED, NOT_FOUND};
use clap::{Args, Subcommand};
use http::Method;
use serde::Serialize;
use serde::de::DeserializeOwned;
use std::collections::BTreeMap;
use std::time::Duration;
use stead_cli::Global;
use stead_cli::client::{self, Client, Needs, Url, find};
pub use stead_cli::output::table;
use stead_cli::output::{self, report, size};
pub use stead_cli::pair;
use stead_module::codes;
use stead_module::failure::{self, Failure};
use stead_workload::units::cores;
use stead_workload::{Kind, Phase};
use tokio::time::{Instant, sleep};

const MAX_POLL: Duration = Duration::from_millis(500);
/// A command that waits tolerates an election or a restart of its node for this long.
const OUTAGE: Duration = Duration::from_secs(60);
/// Without a response for this long, the node's own logs are printed.
const QUORUM_TIMEOUT: Duration = Duration::from_secs(5);

#[derive(Subcommand)]
pub(crate) enum Command {
    /// Inspect the nodes that run apps, jobs and virtual machines
    #[command(subcommand, after_help = "Example:\n  stead compute nodes")]
    Compute(Action),
}

#[derive(Subcommand)]
pub(crate) enum Action {
    /// List each node's reservations, and what it lacks
    #[command(after_help = "Example:\n  stead compute nodes")]
    Nodes,
    /// Work on a mounted volume for the node
    #[command(hide = true, after_help = "Example:\n  stead compute file-task JSON")]
    FileTask { task: String },
}

pub(crate) async fn run(global: &Global, Command::Compute(action): Command) -> Result<u8, Failure> {
    match action {
        Action::Nodes => nodes(global).await,
        // The node passes the message on.
        Action::FileTask { task } => Ok(FileTask::perform(&task).await.map_or_else(
            |error| {
                output::notice(error);
                failure::FAILED
            },
            |()| failure::OK,
        )),
    }
}

async fn nodes(global: &Global) -> Result<u8, Failure> {
    let row = |usage: NodeUsage| {
        let Some(capacity) = &usage.node.capacity else {
            return vec![
                usage.node.name().to_owned(),
                usage.instances.to_string(),
                "-".into(),
                "-".into(),
                "-".into(),
                "offline".into(),
            ];
        };
        let engines = capacity.engines.iter().map(|(module, problem)| {
            if problem.is_empty() { module.clone() } else { format!("{module}: {problem}") }
        });
        let lacks_limits = capacity.paths.contains(crate::agent::NO_MEMORY_CGROUP);
        let engines: Vec<_> = usage
            .node
            .draining
            .then(|| "draining".to_owned())
            .into_iter()
            .chain(engines)
            .chain(lacks_limits.then(|| "no memory limits (the memory cgroup is off)".to_owned()))
            .collect();
        vec![
            usage.node.name().to_owned(),
            usage.instances.to_string(),
            format!(
                "{} of {} ({})",
                cores(usage.reserved_cpu_millis),
                cores(capacity.cpu_millis),
                capacity.architecture
            ),
            format!("{} of {}", size(usage.reserved_memory_bytes), size(capacity.memory_bytes)),
            format!(
                "{}{} W",
                cores(usage.reserved_milliwatts),
                capacity.watts.map(|watts| format!(" of {watts}")).unwrap_or_default()
            ),
            if engines.is_empty() { "nothing".into() } else { engines.join(", ") },
        ]
    };
    let nodes: Vec<NodeUsage> =
        find(global, Needs::Node).await?.get(Url::new("/api/v1/compute/nodes")).await?;
    report(global, nodes, |nodes| {
        table(
            &["Node", "Instances", "CPUs", "Memory", "Power", "Runs"],
            "no nodes",
            nodes.into_iter().map(row),
        )
    });
    Ok(failure::OK)
}

/// The options of a `logs` command.
#[derive(Args, Default)]
pub struct LogOptions {
    /// Keep printing new lines
    #[arg(short, long)]
    pub follow: bool,
    /// Print only the last N lines of the existing log
    #[arg(short = 'n', long, value_name = "N")]
    pub tail: Option<usize>,
}

/// The workloads of one kind, through a node's API.
pub struct Remote<'a> {
    /// The common options.
    pub global: &'a Global,
    /// The connection.
    pub client: Client,
    kind: Kind,
    /// Replaces standard error while the code runs on a node.
    on_note: Option<OnNote>,
}

type OnNote = Box<dyn Fn(&str) + Send + Sync>;

/// The options of code that runs on a node. With `json`, it draws no progress bars.
static ON_NODE: Global = Global {
    data: None,
    server: None,
    ca_cert: None,
    context: None,
    access_key: None,
    secret_key: None,
    json: true,
    log: None,
    connect_local: None,
};

impl<'a> Remote<'a> {
    pub(crate) fn on_node(client: Client, kind: Kind, on_note: OnNote) -> Self {
        Self { global: &ON_NODE, client, kind, on_note: Some(on_note) }
    }

    /// Reports progress or a warning to the user.
    pub fn note(&self, text: impl std::fmt::Display) {
        match &self.on_note {
            Some(on_note) => on_note(&text.to_string()),
            None => output::notice(text),
        }
    }

    /// Finds the node.
    pub async fn connect(global: &'a Global, kind: Kind) -> Result<Self, Failure> {
        Ok(Self { global, client: find(global, Needs::Node).await?, kind, on_note: None })
    }

    /// A workload's URL.
    pub fn url(&self, name: &str) -> Url {
        Url::new(base(self.kind)).segment(name)
    }

    /// Creates or updates a workload.
    pub async fn put(&self, name: &str, body: &impl Serialize) -> Result<WorkloadInfo, Failure> {
        client::read(self.client.send(client::json_request(Method::PUT, self.url(name), body)?).await?).await
    }

    /// Sets the replicas of services.
    pub async fn scale(&self, name: &str, replicas: &BTreeMap<String, u32>) -> Result<WorkloadInfo, Failure> {
        self.client.post(self.url(name).segment("scale"), replicas).await
    }

    /// Sends a request again during an election or a restart of the node.
    pub async fn poll<T: DeserializeOwned>(&self, url: impl Fn() -> Url) -> Result<T, Failure> {
        let began = Instant::now();
        loop {
            match self.client.get(url()).await {
                Err(failure) if is_outage(&failure) && began.elapsed() < OUTAGE => sleep(MAX_POLL).await,
                result => return result,
            }
        }
    }

    /// Prints all workloads.
    pub async fn list(&self) -> Result<(), Failure> {
        let row = |info: WorkloadInfo| {
            let done =
                info.instances.iter().filter(|instance| instance.ready || instance.exit == Some(0)).count();
            let current = info.revisions.iter().find(|revision| revision.number == info.revision);
            let note = [
                info.rollback.unwrap_or_default(),
                info.message,
                current.map(|revision| revision.summary.clone()).unwrap_or_default(),
            ];
            let note = note.into_iter().find(|note| !note.is_empty()).unwrap_or_default();
            vec![
                info.name,
                if info.held { format!("{}, held", info.phase) } else { info.phase.to_string() },
                format!("{done}/{}", info.replicas.values().sum::<u32>()),
                info.endpoints.join(" "),
                note,
            ]
        };
        let headings =
            ["Name", "State", if self.kind.is_batch() { "Done" } else { "Ready" }, "Endpoints", "Details"];
        report(self.global, self.client.get(Url::new(base(self.kind))).await?, |all: Vec<WorkloadInfo>| {
            table(&headings, "none", all.into_iter().map(row))
        });
        Ok(())
    }

    /// Prints a workload's instances and revisions.
    pub async fn show(&self, name: &str) -> Result<(), Failure> {
        report(
            self.global,
            self.client.get(self.url(name)).await?,
            |WorkloadDetails { info, warnings, snapshots, urls, rollback_to, gang }| {
                output::line(format_args!(
                    "{} {name}: {}, revision {}",
                    self.kind, info.phase, info.revision
                ));
                info.hold_steps().into_iter().for_each(output::line);
                let gang =
                    gang.map(|one| format!("gang: {} of {} attempts used", one.attempt, one.max_attempts));
                [gang, Some(info.message), info.rollback]
                    .into_iter()
                    .flatten()
                    .filter(|note| !note.is_empty())
                    .chain(urls.iter().map(|url| format!("address: {url}")))
                    .chain(rollback_to.map(|number| format!("a rollback deploys revision {number}")))
                    .chain(warnings.iter().map(|warning| format!("warning: {warning}")))
                    .for_each(output::line);
                let rows = info.instances.into_iter().map(|one| {
                    let state = one
                        .exit
                        .map(|code| format!("exited ({code})"))
                        .or(one.state.map(|state| match state {
                            // A task never reports that it is ready.
                            stead_workload::State::Starting if self.kind.is_batch() => "running".into(),
                            _ => state.to_string(),
                        }))
                        .unwrap_or("unknown".into());
                    vec![
                        one.name,
                        state,
                        one.restarts.to_string(),
                        one.address,
                        one.node_name,
                        if one.message.is_empty() { one.reason } else { one.message },
                    ]
                });
                table(&["Instance", "State", "Restarts", "Address", "Node", "Why"], "no instances", rows);
                let rows = info.revisions.into_iter().map(|one| {
                    vec![
                        one.number.to_string(),
                        format!("{:.19}", one.at.replace('T', " ")),
                        one.actor,
                        one.summary,
                    ]
                });
                table(&["Revision", "Submitted", "By", "Source"], "", rows);
                if !snapshots.is_empty() {
                    let rows = snapshots.into_iter().map(|one| {
                        let reason = one.reason().to_owned();
                        let databases = one.databases.keys().map(|name| format!("postgres/{name}"));
                        let data = Vec::from_iter(one.volumes.iter().cloned().chain(databases)).join(" ");
                        vec![one.name, one.revision.to_string(), reason, data]
                    });
                    table(&["Snapshot", "Revision", "Reason", "Data"], "", rows);
                }
            },
        );
        Ok(())
    }

    /// Prints the lines after the cursor, or the `last` ones, and returns whether there were any.
    async fn print_logs(
        &self,
        name: &str,
        service: Option<&str>,
        cursor: &mut Option<String>,
        last: Option<usize>,
    ) -> Result<bool, Failure> {
        let url = |route| {
            self.url(name).segment(route).maybe("service", service).maybe("cursor", cursor.as_deref())
        };
        let local = async {
            sleep(QUORUM_TIMEOUT).await;
            match self.client.get(url("local-logs")).await {
                Ok(logs) => logs,
                Err(_) => std::future::pending().await,
            }
        };
        let logs: WorkloadLogs = tokio::select! {
            logs = self.poll(|| url("logs")) => logs?,
            // A job's log must be complete.
            logs = local, if !self.kind.is_batch() => logs,
        };
        if cursor.replace(logs.cursor).is_none_or(|old| old == "start") && !logs.offline.is_empty() {
            output::notice(format_args!("warning: the logs on {} are unavailable", logs.offline.join(", ")));
        }

        let skipped = logs.lines.len().saturating_sub(last.unwrap_or(usize::MAX));
        if last.is_some_and(|last| last > 0) && (skipped > 0 || logs.truncated) {
            output::notice("note: earlier lines exist; omit --tail to see all");
        }

        for line in &logs.lines[skipped..] {
            match self.kind {
                _ if self.global.json => output::line(serde_json::json!(line)),
                Kind::Vm | Kind::Run => output::line(&line.text),
                _ => output::line(format_args!("{} | {}", line.instance, line.text)),
            }
        }
        Ok(!logs.lines.is_empty())
    }

    /// Prints a workload's log. Following a job ends with the job.
    pub async fn logs(&self, name: &str, service: Option<&str>, options: &LogOptions) -> Result<(), Failure> {
        let (mut cursor, mut last) = (options.tail.is_none().then(|| "start".to_owned()), options.tail);
        loop {
            let is_over = !options.follow
                || (self.kind.is_batch() && is_finished(&self.poll(|| self.url(name)).await?));
            let has_more = self.print_logs(name, service, &mut cursor, last.take()).await?;
            match (has_more && options.tail.is_none(), is_over) {
                (true, _) => {}
                (false, true) => return Ok(()),
                (false, false) => sleep(MAX_POLL).await,
            }
        }
    }

    /// Waits for the end of a rollout or a job, and fails if it does. A job's log is printed meanwhile.
    pub async fn wait(&self, name: &str) -> Result<WorkloadInfo, Failure> {
        let (kind, mut shown, mut cursor, mut pause) =
            (self.kind, BTreeMap::new(), Some("start".to_owned()), MAX_POLL / 50);
        let shows_progress = !self.global.json || self.on_note.is_some();
        let info = loop {
            let WorkloadDetails { info, warnings, .. } = self.poll(|| self.url(name)).await?;
            let is_over = if kind.is_batch() { is_finished(&info) } else { info.phase != Phase::Pending };
            let states = info.instances.iter().filter(|_| !kind.is_batch()).filter_map(|one| {
                Some((
                    format!("{} on {} ({})", one.name, one.node_name, one.address),
                    format!("{}, {}", one.state?, one.message),
                ))
            });
            for (subject, note) in states
                .chain([(name.to_owned(), info.message.clone())])
                .filter(|(_, note)| !note.is_empty() && shows_progress && !is_over)
            {
                if shown.insert(subject.clone(), note.clone()).as_ref() != Some(&note) {
                    self.note(format_args!("{subject}: {}", note.trim_end_matches(", ")));
                }
            }
            while kind.is_batch()
                && !self.global.json
                && self.print_logs(name, None, &mut cursor, None).await?
                && is_over
            {}
            if is_over {
                if !kind.is_batch() {
                    warnings.iter().for_each(|warning| self.note(format_args!("warning: {warning}")));
                }
                break info;
            }
            pause = MAX_POLL.min(pause + pause / 6);
            sleep(pause).await;
        };
        let problem = match (&info.rollback, info.phase) {
            (Some(reason), _) => {
                format!("{kind} {name} was rolled back to revision {}: {reason}", info.revision)
            }
            (_, Phase::Failed | Phase::Degraded) => format!("{kind} {name} has failed: {}", info.message),
            (_, Phase::Removing) => format!("{kind} {name} is being removed"),
            _ => return Ok(info),
        };
        Err(Failure::new(FAILED, problem).next(format!(
            "run `stead {} logs {name}`",
            if kind == Kind::Run { "ci".into() } else { kind.to_string() }
        )))
    }

    /// Waits unless `detach` is set, and prints the outcome.
    pub async fn finish(&self, submitted: WorkloadInfo, detach: bool) -> Result<(), Failure> {
        let info = if detach { submitted } else { self.wait(&submitted.name).await? };
        let hold_steps = if self.global.json { Vec::new() } else { info.hold_steps() };
        let is_open = !info.held && info.phase != Phase::Stopped && !info.endpoints.is_empty();
        let details = match self.global.json || !is_open {
            true => None,
            false => self.client.get::<WorkloadDetails>(self.url(&info.name)).await.ok(),
        };
        report(self.global, info, |info| {
            let at = if info.endpoints.is_empty() {
                String::new()
            } else {
                format!(" at {}", info.endpoints.join(", "))
            };
            let revision =
                if self.kind == Kind::App { format!(" (revision {})", info.revision) } else { String::new() };
            output::line(format_args!("{} {}: {}{at}{revision}", self.kind, info.name, info.phase));
        });
        for url in details.into_iter().flat_map(|details| details.urls) {
            self.note(format_args!("open {url}"));
        }
        hold_steps.into_iter().for_each(|step| self.note(step));
        Ok(())
    }

    /// Stops and deletes a workload, and waits until it is gone.
    pub async fn remove(&self, name: &str) -> Result<(), Failure> {
        self.client.call(Method::DELETE, self.url(name)).await?;
        loop {
            match self.poll::<WorkloadInfo>(|| self.url(name)).await {
                Ok(info) if info.phase == Phase::Removing => sleep(MAX_POLL / 2).await,
                Err(failure) if !failure.is(NOT_FOUND) => return Err(failure),
                _ => return Ok(()),
            }
        }
    }

    /// Reports a removal.
    pub fn removed(&self, name: &str, deleted_volumes: &[String]) {
        report(
            self.global,
            serde_json::json!({ "removed": name, "deleted_volumes": deleted_volumes }),
            |_| {
                deleted_volumes
                    .iter()
                    .for_each(|volume| output::line(format_args!("deleted volume {volume}")));
                output::line(format_args!("removed {} {name}", self.kind));
            },
        );
    }
}

fn is_outage(failure: &Failure) -> bool {
    [codes::NOT_RUNNING, codes::UNAVAILABLE, codes::NO_LEADER, codes::SHUTTING_DOWN]
        .into_iter()
        .any(|code| failure.is(code))
}

fn is_finished(info: &WorkloadInfo) -> bool {
    !matches!(info.phase, Phase::Pending | Phase::Running)
}
