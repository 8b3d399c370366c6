//! Searches the logs of this node's instances for the `logs` module. It needs no quorum.

use super::Agent;
use super::logs::entries;
use crate::Scheduler;
use serde::{Deserialize, Serialize};
use std::io;
use std::path::Path;
use std::sync::Arc;
use stead_engine::logs;

/// Longer lines are cut in the response, after they were matched.
const MAX_CHARACTERS: usize = 1000;

stead_module::requests! {
    /// `operations/log-search` declares the same request, because it cannot import this crate. `text` is
    /// in lowercase.
    pub WorkloadLogSearch {
        text: String, app: Option<String>, since_micros: i64, limit: usize,
    } -> Vec<Match>;
}

#[derive(Serialize, Deserialize)]
pub struct Match {
    micros: i64,
    app: String,
    instance: String,
    text: String,
}

/// The last matching lines of one instance.
fn search_log(directory: &Path, query: &WorkloadLogSearch) -> io::Result<Vec<(i64, String)>> {
    let is_match = |(micros, text): &(i64, String)| {
        *micros >= query.since_micros && text.to_lowercase().contains(&query.text)
    };
    let (mut found, end) = logs::read(directory, None)?;
    let covers_period = found.first().is_some_and(|(micros, _)| *micros < query.since_micros);
    found.retain(is_match);
    if !covers_period && found.len() < query.limit {
        found.clear();
        let mut offset = 0;
        while offset < end {
            let (lines, next) = logs::read(directory, Some(offset))?;
            found.extend(lines.into_iter().filter(is_match));
            found.drain(..found.len().saturating_sub(query.limit));
            offset = if next > offset { next } else { end };
        }
    }
    Ok(found)
}

/// Returns the latest matches, oldest first.
pub async fn search(scheduler: Arc<Scheduler>, query: WorkloadLogSearch) -> Result<Vec<Match>, String> {
    let snapshot = scheduler.snapshot().map_err(|failure| failure.message)?;
    let root = Agent::root(&scheduler.host).join("logs");
    let search = move || {
        let (workloads, mut found) = (snapshot.workloads.iter(), Vec::<Match>::new());
        for workload in workloads.filter(|one| query.app.as_ref().is_none_or(|app| *app == one.name)) {
            let directory = root.join(workload.id.to_string());
            for (serial, label) in entries(&directory) {
                let lines = match search_log(&directory.join(format!("{serial}-{label}")), &query) {
                    // The log was rotated or pruned meanwhile.
                    Err(error) if error.kind() == io::ErrorKind::NotFound => continue,
                    lines => lines.map_err(|error| error.to_string())?,
                };
                found.extend(lines.into_iter().map(|(micros, text)| Match {
                    micros,
                    app: workload.name.clone(),
                    instance: label.clone(),
                    text: text.chars().take(MAX_CHARACTERS).collect(),
                }));
                found.sort_by_key(|line| line.micros);
                found.drain(..found.len().saturating_sub(query.limit));
            }
        }
        Ok(found)
    };
    stead_runtime::blocking(search).await
}
