//! Requests between nodes: reports, logs and sessions.

use crate::Scheduler;
use crate::agent::logs::Excerpt;
use crate::agent::operations::{InstanceStats, Operation};
use crate::agent::sessions::{SessionInput, SessionOutput, SessionRequest};
use crate::state::Peer;
use futures::future::join_all;
use serde::{Deserialize, Serialize};
use std::collections::{BTreeMap, BTreeSet};
use std::sync::Arc;
use std::time::Duration;
use stead_event::NodeId;
use stead_module::{Failure, Rpc, codes};
use stead_workload::{Capacity, Kind, Lease, Node, Observed, Service};

const REPORT_TIMEOUT: Duration = Duration::from_secs(2);

/// The paths and devices that a survey looks for.
#[derive(Default)]
pub struct Probes {
    pub paths: BTreeSet<String>,
    pub leases: BTreeSet<Lease>,
}

impl Probes {
    pub fn of<'a>(services: impl IntoIterator<Item = &'a Service>) -> Self {
        let mut probes = Self::default();
        for Service { needs, .. } in services {
            probes.paths.extend(needs.paths.iter().cloned());
            probes.leases.extend(needs.leases.iter().cloned());
        }
        probes
    }
}

stead_module::requests! {
    /// Asks for a report that says which of these paths exist.
    ComputeReport(BTreeSet<String>) -> Report;
    pub ComputeWake -> ();
    /// Stops the instances of these nodes. Every member responds whether it is still stopping any.
    pub ComputeSuspend { nodes: BTreeSet<String>, grace: Duration } -> bool;
    /// Asks for the lines after the given offsets. Without any, it asks for the last ones.
    pub ComputeLogs { workload: u64, service: Option<String>, offsets: Option<BTreeMap<u32, u64>> } -> Vec<Excerpt>;
    pub ComputeOpen { owner: String, kind: Kind, instance: String, request: SessionRequest } -> String;
    pub ComputeOperate { owner: String, instance: String, operation: Operation } -> String;
    /// Measures the instances of a workload.
    pub ComputeStats(u64) -> Vec<InstanceStats>;
    /// Takes the snapshot or performs the restore that an app is waiting for.
    pub ComputeDataStep(String) -> ();
    pub ComputeExchange { owner: String, session: String, input: SessionInput } -> SessionOutput;
}

#[derive(Default, Serialize, Deserialize)]
pub struct Report {
    pub capacity: Capacity,
    pub peer: Option<Peer>,
    pub instances: BTreeMap<String, Observed>,
    #[serde(default)]
    pub warnings: Vec<Warning>,
}

/// A problem of a node that does not keep instances from running.
#[derive(Clone, Serialize, Deserialize)]
pub struct Warning {
    /// The only workload that it concerns.
    pub workload: Option<u64>,
    pub text: String,
}

/// The members that store data, and what they have reported.
#[derive(Default)]
pub struct Survey {
    pub nodes: Vec<Node>,
    pub peers: Vec<Peer>,
    /// Nodes that take part in consensus, but did not report in time.
    pub slow: Vec<String>,
    pub warnings: Vec<Warning>,
}

pub fn serve_peers(scheduler: &Arc<Scheduler>) {
    const NO_AGENT: &str = "this node runs no workloads";
    let host = &scheduler.host;
    host.handle(scheduler, |this, ComputeReport(paths)| async move {
        let mut report = this.agent.get().map(|agent| agent.report(paths)).unwrap_or_default();
        report.warnings.extend(this.data_warnings());
        Ok(report)
    });
    host.handle(scheduler, |this, ComputeDataStep(name)| async move {
        Box::pin(this.run_data_step(&name)).await.map_err(|failure| failure.message)
    });
    host.handle(scheduler, |this, ComputeStats(workload)| async move {
        Ok(this.agent.get().ok_or(NO_AGENT)?.stats(workload).await)
    });
    host.handle(scheduler, |this, request: ComputeOperate| async move {
        let agent = this.agent.get().ok_or(NO_AGENT)?;
        let session = agent.operate(request.owner, &request.instance, request.operation);
        session.await.map_err(|error| error.to_string())
    });
    host.handle(scheduler, |this, ComputeWake| async move {
        this.wake.notify_one();
        Ok(())
    });
    host.handle(scheduler, |this, ComputeSuspend { nodes, grace }| async move {
        let Some(agent) = this.agent.get() else {
            return Ok(false);
        };
        if nodes.contains(this.node()) {
            agent.suspension.request(grace);
        }
        Ok(agent.is_suspending())
    });
    host.handle(scheduler, |this, logs: ComputeLogs| async move {
        let agent = this.agent.get().ok_or(NO_AGENT)?;
        let excerpts = agent.read_logs(logs.workload, logs.service, logs.offsets);
        excerpts.await.map_err(|error| error.to_string())
    });
    host.handle(scheduler, crate::agent::log_search::search);
    host.handle(scheduler, |this, open: ComputeOpen| async move {
        let agent = this.agent.get().ok_or(NO_AGENT)?;
        let session = agent.open_session(open.owner, open.kind, &open.instance, open.request);
        session.await.map_err(|error| error.to_string())
    });
    host.handle(scheduler, |this, request: ComputeExchange| async move {
        let agent = this.agent.get().ok_or(NO_AGENT)?;
        let output = agent.exchange(&request.owner, &request.session, request.input);
        output.await.map_err(|error| error.to_string())
    });
}

impl Scheduler {
    pub(crate) async fn request<Q: Rpc>(
        &self,
        node: &str,
        request: Q,
        timeout: Duration,
    ) -> Result<Q::Response, Failure> {
        let response = self.host.request(&NodeId(node.to_owned()), &request, timeout).await;
        response.map_err(|error| {
            Failure::new(codes::UNAVAILABLE, error.to_string()).next("run `stead status`, and try again")
        })
    }

    /// Asks every online member for its report.
    pub(crate) async fn survey(self: &Arc<Self>, Probes { paths, leases }: Probes) -> Survey {
        let Some(provider) = self.device_provider().filter(|_| !leases.is_empty()) else {
            return self.collect_reports(paths).await;
        };
        let (mut survey, inventory) =
            tokio::join!(self.collect_reports(paths), provider.inventory(BTreeSet::new()));
        let held = self.snapshot().unwrap_or_default().leases();
        inventory.annotate(&mut survey.nodes, &leases, &held);
        survey
    }

    async fn collect_reports(self: &Arc<Self>, paths: BTreeSet<String>) -> Survey {
        let members: Vec<_> =
            self.host.cluster().nodes().await.into_iter().filter(|member| !member.witness).collect();
        let ask = |node: String, is_down: bool| {
            let request = ComputeReport(paths.clone());
            async move { if is_down { None } else { self.request(&node, request, REPORT_TIMEOUT).await.ok() } }
        };
        let reports = join_all(
            members
                .iter()
                .map(|member| ask(member.node.0.clone(), member.up == Some(false)))
                .collect::<Vec<_>>(),
        )
        .await;
        let mut survey = Survey::default();
        for (member, report) in members.into_iter().zip(reports) {
            let name = if member.label.is_empty() { member.node.short().to_string() } else { member.label };
            let domains = member.facts.domains;
            let labels = [
                ("name", Some(name)),
                ("site", domains.site),
                ("rack", domains.rack),
                ("circuit", domains.circuit),
                ("switch", domains.switch),
            ];
            let labels =
                labels.into_iter().filter_map(|(label, value)| Some((label.to_owned(), value?))).collect();
            let mut node = Node {
                id: member.node.0,
                labels,
                draining: member.draining || member.asleep,
                ..Node::default()
            };
            match report {
                Some(report) => {
                    (node.capacity, node.instances) = (Some(report.capacity), report.instances);
                    survey.peers.extend(report.peer);
                    survey.warnings.extend(report.warnings.into_iter().map(|warning| Warning {
                        text: warning.text.replacen("this node", &format!("node {}", node.name()), 1),
                        ..warning
                    }));
                }
                None => survey.slow.extend((member.up == Some(true)).then(|| node.id.clone())),
            }
            survey.nodes.push(node);
        }
        survey
    }
}
