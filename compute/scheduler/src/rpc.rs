//! Requests between nodes: reports, logs and sessions.

use crate::Scheduler;
use crate::agent::sessions::{SessionInput, SessionRequest};
use crate::state::Peer;
use futures::future::join_all;
use serde::de::DeserializeOwned;
use serde::{Deserialize, Serialize};
use serde_json::{Value, json};
use std::collections::{BTreeMap, BTreeSet};
use std::sync::Arc;
use std::time::Duration;
use stead_event::NodeId;
use stead_module::{Failure, codes};
use stead_workload::{Capacity, Kind, Node, Observed};

const REPORT_TIMEOUT: Duration = Duration::from_secs(2);

#[derive(Serialize, Deserialize)]
#[allow(clippy::enum_variant_names)] // Variant names must be unique among modules.
pub enum Request {
    /// Asks for a [`Report`] that says which of these paths exist.
    ComputeReport(BTreeSet<String>),
    ComputeWake,
    /// Stops the instances of these nodes. Every member responds whether it is still stopping any.
    ComputeSuspend {
        nodes: BTreeSet<String>,
        grace: Duration,
    },
    /// Asks for the lines after the given offsets. Without any, it asks for the last ones.
    ComputeLogs {
        workload: u64,
        service: Option<String>,
        offsets: Option<BTreeMap<u32, u64>>,
    },
    ComputeOpen {
        owner: String,
        kind: Kind,
        instance: String,
        request: SessionRequest,
    },
    ComputeExchange {
        owner: String,
        session: String,
        input: SessionInput,
    },
}

#[derive(Default, Serialize, Deserialize)]
pub struct Report {
    pub capacity: Capacity,
    pub peer: Option<Peer>,
    pub instances: BTreeMap<String, Observed>,
}

/// The members that store data, and what they have reported.
#[derive(Default)]
pub struct Survey {
    pub nodes: Vec<Node>,
    pub peers: Vec<Peer>,
    /// Nodes that take part in consensus, but did not report in time.
    pub slow: Vec<String>,
}

pub async fn handle(scheduler: Arc<Scheduler>, request: Request) -> Result<Value, String> {
    let agent = || scheduler.agent.get().ok_or("this node runs no workloads");
    let result = match request {
        Request::ComputeReport(paths) => Ok(json!(
            agent().map(|agent| agent.report(paths)).unwrap_or_default()
        )),
        Request::ComputeWake => {
            scheduler.wake.notify_one();
            Ok(Value::Null)
        }
        Request::ComputeSuspend { nodes, grace } => {
            if let Ok(agent) = agent()
                && nodes.contains(scheduler.node())
            {
                agent.suspension.request(grace);
            }
            Ok(json!(agent().is_ok_and(|agent| agent.is_suspending())))
        }
        Request::ComputeLogs {
            workload,
            service,
            offsets,
        } => agent()?
            .read_logs(workload, service, offsets)
            .await
            .map(|logs| json!(logs)),
        Request::ComputeOpen {
            owner,
            kind,
            instance,
            request,
        } => agent()?
            .open_session(owner, kind, &instance, request)
            .await
            .map(|id| json!(id)),
        Request::ComputeExchange {
            owner,
            session,
            input,
        } => agent()?
            .exchange(&owner, &session, input)
            .await
            .map(|output| json!(output)),
    };
    result.map_err(|error| error.to_string())
}

impl Scheduler {
    pub(crate) async fn request<T: DeserializeOwned>(
        self: &Arc<Self>,
        node: &str,
        request: Request,
        limit: Duration,
    ) -> Result<T, Failure> {
        let exchange = async {
            if node == self.node() {
                return serde_json::from_value(handle(self.clone(), request).await?)
                    .map_err(|error| error.to_string());
            }
            let response = self
                .host
                .cluster()
                .request_peer(&NodeId(node.to_owned()), json!(request).to_string().into(), limit)
                .await;
            serde_json::from_slice(&response.map_err(|error| error.to_string())?)
                .map_err(|error| error.to_string())
        };
        let result = tokio::time::timeout(limit, exchange)
            .await
            .unwrap_or_else(|_| Err("the node did not respond".into()));
        result.map_err(|message| {
            Failure::new(codes::UNAVAILABLE, message).next("run `stead status`, and try again")
        })
    }

    /// Asks every online member for its report.
    pub(crate) async fn survey(self: &Arc<Self>, paths: BTreeSet<String>) -> Survey {
        let members: Vec<_> = self
            .host
            .cluster()
            .nodes()
            .await
            .into_iter()
            .filter(|member| !member.witness)
            .collect();
        let ask = |node: String, is_down: bool| {
            let request = Request::ComputeReport(paths.clone());
            async move {
                if is_down {
                    None
                } else {
                    self.request::<Report>(&node, request, REPORT_TIMEOUT).await.ok()
                }
            }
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
            let name = if member.label.is_empty() {
                member.node.short().to_string()
            } else {
                member.label
            };
            let domains = member.facts.domains;
            let labels = [
                ("name", Some(name)),
                ("site", domains.site),
                ("rack", domains.rack),
                ("circuit", domains.circuit),
                ("switch", domains.switch),
            ];
            let labels = labels
                .into_iter()
                .filter_map(|(label, value)| Some((label.to_owned(), value?)))
                .collect();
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
                }
                None => survey
                    .slow
                    .extend((member.up == Some(true)).then(|| node.id.clone())),
            }
            survey.nodes.push(node);
        }
        survey
    }
}
