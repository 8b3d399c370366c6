//! Asks all members for their matching lines, and merges them by time.

use crate::buffer::{Entry, Level};
use futures::future::{join, join_all};
use schemars::JsonSchema;
use serde::{Deserialize, Serialize};
use std::time::Duration;
use stead_event::{NodeId, Timestamp};
use stead_module::api::{ApiError, Endpoint, Json, Query, Service, get};
use stead_module::{Host, MemberError};

const TIMEOUT: Duration = Duration::from_secs(8);
const DEFAULT_LIMIT: usize = 200;
const MAX_LIMIT: usize = 1000;
const MAX_TEXT_BYTES: usize = 1000;

stead_module::requests! {
    /// `text` is in lowercase.
    pub(crate) NodeLogSearch {
        text: String, level: Option<Level>, since_micros: i64, limit: usize,
    } -> Vec<Entry>;
    /// The `compute` module declares the same request, and handles it.
    WorkloadLogSearch {
        text: String, app: Option<String>, since_micros: i64, limit: usize,
    } -> Vec<WorkloadEntry>;
}

#[derive(Serialize, Deserialize)]
struct WorkloadEntry {
    micros: i64,
    app: String,
    instance: String,
    text: String,
}

#[derive(Deserialize, JsonSchema, clap::Args)]
pub(crate) struct Filter {
    /// Only lines that contain this text, in upper or lower case
    pub text: Option<String>,
    /// Only lines from this node, by its name or the start of its id
    #[arg(long)]
    pub node: Option<String>,
    /// Only the output of this app, job or virtual machine
    #[arg(long, conflicts_with = "level")]
    pub app: Option<String>,
    /// Only the nodes' own lines, of this level or a more severe one
    #[arg(long)]
    pub level: Option<Level>,
    /// Only lines after this time: an age such as 2h, or RFC 3339
    #[arg(long, value_name = "TIME")]
    pub since: Option<String>,
    /// The number of lines, at most 1000 [default: 200]
    #[arg(short = 'n', long, value_name = "N")]
    pub limit: Option<usize>,
}

#[derive(Serialize, Deserialize, JsonSchema)]
pub(crate) struct LogSearchLine {
    /// By the clock of its node.
    #[schemars(with = "String")]
    pub time: Timestamp,
    pub node: String,
    /// Null for the output of a workload.
    pub level: Option<Level>,
    /// The workload and its instance. Null for a node's own line.
    pub app: Option<String>,
    pub instance: Option<String>,
    pub text: String,
}

#[derive(Serialize, Deserialize, JsonSchema)]
pub(crate) struct LogSearchFailure {
    pub node: String,
    pub reason: String,
}

#[derive(Default, Serialize, Deserialize, JsonSchema)]
pub(crate) struct LogSearchResult {
    /// The latest matches, oldest first.
    pub lines: Vec<LogSearchLine>,
    /// Whether earlier lines also match.
    pub truncated: bool,
    /// The members whose lines are missing.
    pub unavailable: Vec<LogSearchFailure>,
}

pub(crate) struct Logs(pub Host);

pub(crate) fn route() -> Endpoint {
    let summary = "Searches the recent logs of all nodes and workloads";
    get("/api/v1/logs", "node", summary, search)
        .reserved()
        .allow_stale()
        .query::<Filter>()
        .json::<LogSearchResult>()
}

fn invalid(problem: impl Into<String>) -> ApiError {
    ApiError::invalid(problem).next("see `stead logs --help`")
}

impl Logs {
    fn since_micros(&self, since: &str) -> Result<i64, ApiError> {
        if let Ok(age) = stead_units::parse_duration(since) {
            let age = i64::try_from(age.as_micros()).unwrap_or(i64::MAX);
            return Ok(self.0.context().clock.system_micros().saturating_sub(age));
        }
        let time = since.parse::<Timestamp>();
        time.map(Timestamp::as_micros)
            .map_err(|_| invalid("`since` must be an age such as 2h, or a time such as 2026-11-20T09:00:00Z"))
    }

    /// One member's lines, and the reason if some are missing.
    async fn ask(
        &self,
        node: &NodeId,
        filter: &Filter,
        since_micros: i64,
        limit: usize,
    ) -> (Vec<LogSearchLine>, Option<MemberError>) {
        let text = filter.text.as_deref().unwrap_or_default().to_lowercase();
        let own = NodeLogSearch { text: text.clone(), level: filter.level, since_micros, limit };
        let workloads = WorkloadLogSearch { text, app: filter.app.clone(), since_micros, limit };
        let own = async {
            match filter.app {
                None => self.0.request(node, &own, TIMEOUT).await,
                Some(_) => Ok(Vec::new()),
            }
        };
        let workloads = async {
            match filter.level {
                None => self.0.request(node, &workloads, TIMEOUT).await,
                Some(_) => Ok(Vec::new()),
            }
        };
        let (own, workloads) = join(own, workloads).await;
        // An embedded node may have no `compute` module.
        let is_missing = |error: &MemberError| *error != MemberError::Unsupported || filter.app.is_some();
        let error = own.as_ref().err().cloned();
        let error = error.or(workloads.as_ref().err().cloned().filter(is_missing));
        let name = self.0.cluster().display_name(node);
        let line = |micros, text| LogSearchLine {
            time: Timestamp::from_micros(micros),
            node: name.clone(),
            level: None,
            app: None,
            instance: None,
            text,
        };
        let own = own
            .into_iter()
            .flatten()
            .map(|entry| LogSearchLine { level: Some(entry.level), ..line(entry.micros, entry.text) });
        let workloads = workloads.into_iter().flatten().map(|entry| LogSearchLine {
            app: Some(entry.app),
            instance: Some(entry.instance),
            ..line(entry.micros, entry.text)
        });
        (own.chain(workloads).collect(), error)
    }
}

async fn search(
    Service(logs): Service<Logs>,
    Query(filter): Query<Filter>,
) -> Result<Json<LogSearchResult>, ApiError> {
    let limit = filter.limit.unwrap_or(DEFAULT_LIMIT);
    if !(1..=MAX_LIMIT).contains(&limit) {
        return Err(invalid(format!("the limit must be 1 to {MAX_LIMIT} lines")));
    }
    if filter.text.as_ref().is_some_and(|text| text.len() > MAX_TEXT_BYTES) {
        return Err(invalid(format!("the text must be at most {MAX_TEXT_BYTES} bytes")));
    }
    if filter.app.is_some() && filter.level.is_some() {
        return Err(invalid("the output of an app has no level, so give only one of the two"));
    }
    let since = filter.since.as_deref().map(|since| logs.since_micros(since));
    let (since, mut members) = (since.transpose()?.unwrap_or(0), logs.0.cluster().nodes().await);
    if let Some(wanted) = &filter.node {
        let is_name = members.iter().any(|member| member.label == *wanted);
        members.retain(|member| match is_name {
            true => member.label == *wanted,
            false => member.node.0.starts_with(wanted.as_str()),
        });
        if members.is_empty() {
            return Err(invalid(format!("the cluster has no node {wanted:?}")));
        }
    }
    let mut requests = Vec::new();
    for member in &members {
        // One more line than the limit shows whether the result is complete.
        requests.push(logs.ask(&member.node, &filter, since, limit + 1));
    }
    let mut result = LogSearchResult::default();
    for ((lines, error), member) in join_all(requests).await.into_iter().zip(&members) {
        result.lines.extend(lines);
        result.unavailable.extend(error.map(|error| LogSearchFailure {
            node: logs.0.cluster().display_name(&member.node),
            reason: match error {
                MemberError::Unsupported => "the node does not run the log search".into(),
                error => error.to_string(),
            },
        }));
    }
    result.lines.sort_by_key(|line| line.time);
    result.truncated = result.lines.len() > limit;
    result.lines.drain(..result.lines.len().saturating_sub(limit));
    Ok(Json(result))
}
