//! Collects a workload's logs from its nodes.

use super::{Name, Reply, Scope, TIMEOUT, refusal};
use crate::rpc::ComputeLogs;
use crate::service::no_such_service;
use futures::future::join_all;
use schemars::JsonSchema;
use serde::{Deserialize, Serialize};
use std::collections::BTreeMap;
use stead_engine::logs::READ_BYTES;
use stead_module::api::{Json, Path, Query, State};

/// Log lines in the order of their nodes' clocks.
#[derive(Serialize, Deserialize, JsonSchema)]
pub struct WorkloadLogs {
    /// The lines.
    pub lines: Vec<WorkloadLine>,
    /// Pass this to get the lines that follow.
    pub cursor: String,
    /// Nodes with instances whose logs are missing, because they are offline.
    pub offline: Vec<String>,
    /// Whether a request without a cursor omitted earlier lines. The cursor `start` reads them.
    #[serde(default)]
    pub truncated: bool,
}

/// A line of standard output or standard error.
#[derive(Serialize, Deserialize, JsonSchema)]
pub struct WorkloadLine {
    /// Microseconds since the Unix epoch.
    pub micros: i64,
    /// `SERVICE.REPLICA`.
    pub instance: String,
    /// The text.
    pub text: String,
}

#[derive(Deserialize, JsonSchema)]
pub(super) struct LogQuery {
    /// A service, or one replica as `SERVICE.N`.
    service: Option<String>,
    /// From the previous response, or `start`. Without it, the response has the latest lines.
    cursor: Option<String>,
}

pub(super) async fn logs(
    State(scope): State<Scope>,
    Path(name): Name,
    Query(query): Query<LogQuery>,
) -> Reply<WorkloadLogs> {
    read_logs(scope, name, query, false).await
}

pub(super) async fn local_logs(
    State(scope): State<Scope>,
    Path(name): Name,
    Query(query): Query<LogQuery>,
) -> Reply<WorkloadLogs> {
    read_logs(scope, name, query, true).await
}

async fn read_logs(scope: Scope, name: String, query: LogQuery, is_local: bool) -> Reply<WorkloadLogs> {
    let (scheduler, workload) = (scope.scheduler()?, scope.workload(&name)?);
    if let Some(service) = query
        .service
        .as_ref()
        .filter(|wanted| !workload.services().any(|(name, _)| wanted.starts_with(name.as_str())))
    {
        return Err(refusal(no_such_service(&workload, service)));
    }
    let parse = |pair: &str| {
        pair.split_once('-').and_then(|(serial, offset)| serial.parse().ok().zip(offset.parse().ok()))
    };
    let offsets: Option<BTreeMap<u32, u64>> =
        query.cursor.map(|cursor| cursor.split('.').filter_map(parse).collect());
    let (members, mut requests) = (scheduler.host.cluster().nodes().await, Vec::new());
    for member in members
        .iter()
        .filter(|member| if is_local { member.node.0 == scheduler.node() } else { member.up != Some(false) })
    {
        let request =
            ComputeLogs { workload: workload.id, service: query.service.clone(), offsets: offsets.clone() };
        requests.push(async { (&member.node.0, scheduler.request(&member.node.0, request, TIMEOUT).await) });
    }
    let reads_latest = offsets.is_none();
    let mut truncated = false;
    let (mut offsets, mut lines, mut online) = (offsets.unwrap_or_default(), Vec::new(), Vec::new());
    for (node, excerpts) in join_all(requests).await {
        online.extend(excerpts.is_ok().then_some(node));
        for excerpt in excerpts.unwrap_or_default() {
            // A node also skips whole logs once its response is full.
            let is_skipped = excerpt.lines.is_empty() && excerpt.next > 0;
            truncated |= reads_latest && (is_skipped || excerpt.next > READ_BYTES);

            offsets.insert(excerpt.serial, excerpt.next);
            lines.extend(excerpt.lines.into_iter().map(|(micros, text)| WorkloadLine {
                micros,
                instance: excerpt.label.clone(),
                text,
            }));
        }
    }
    lines.sort_by_key(|line| line.micros);
    let is_missing = |node: &String| {
        !online.contains(&node) && workload.instances.iter().any(|instance| instance.node == *node)
    };
    let offline = members
        .iter()
        .filter(|member| is_missing(&member.node.0))
        .map(|member| member.label.clone())
        .collect();
    let cursor = offsets
        .iter()
        .fold("start".to_owned(), |cursor, (serial, offset)| format!("{cursor}.{serial}-{offset}"));
    Ok(Json(WorkloadLogs { lines, cursor, offline, truncated }))
}
