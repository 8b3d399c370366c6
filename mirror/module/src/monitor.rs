//! Probes the reachability and content of edges. Each member probes for its own redirector.

use crate::probe::MAX_BODY_BYTES;
use crate::rotation::View;
use crate::service::Mirror;
use futures::StreamExt;
use futures::future::join_all;
use http::{Method, StatusCode};
use sha2::{Digest, Sha256};
use std::collections::HashMap;
use std::sync::Arc;
use std::time::{Duration, Instant};
use stead_mirror_edge::HEALTH_PATH;
use stead_mirror_fleet::route::file_url;
use stead_mirror_fleet::{Node, Sample};
use stead_net::client::HttpError;

const PROBE_TIMEOUT: Duration = Duration::from_secs(5);
const SAMPLE_TIMEOUT: Duration = Duration::from_secs(30);
const CONCURRENT_SAMPLES: usize = 4;
/// A report that arrives within this time of an event may have been written before it.
const REPORT_LATENCY: Duration = Duration::from_secs(1);

pub async fn run(mirror: Arc<Mirror>) {
    let interval = Duration::from_secs(mirror.settings.probe_interval_secs);
    let probes = async {
        loop {
            _ = mirror.subscribe().wait_for(|snapshot| !snapshot.is_local()).await;
            let view = mirror.view();
            mirror.prober.reconnect();
            let enrolled = view.snapshot.fleet.nodes.iter().filter(|(name, _)| view.snapshot.is_active(name));
            let probes = join_all(enrolled.map(|(name, node)| probe_node(&mirror, &view, name, node)));
            tokio::join!(probes, mirror.discover_members());
            _ = tokio::time::timeout(interval, mirror.probe_now.notified()).await;
        }
    };
    let samples = async {
        let mut audits = HashMap::new();
        loop {
            _ = mirror.subscribe().wait_for(|snapshot| !snapshot.is_local()).await;
            tokio::time::sleep(interval).await;
            audit_fleet(&mirror, &mut audits).await;
        }
    };
    tokio::join!(probes, samples);
}

async fn probe_node(mirror: &Mirror, view: &View, name: &str, node: &Node) {
    mirror.observations.update(name, |node| *node.first_probe.get_or_insert(view.now));
    let http = probe(mirror, name, &node.http_url()).await;
    if mirror.observations.update(name, |node| node.http.add(http.clone())) {
        match http {
            Ok(()) => tracing::info!(node = name, "mirror node is online"),
            Err(error) => tracing::warn!(node = name, error, "mirror node is offline"),
        }
    }
    let certificate = view.report(name).and_then(|report| report.certificate.as_ref()?.not_after);
    match certificate.and(node.https_url()) {
        Some(url) => {
            let https = probe(mirror, name, &url).await;
            mirror.observations.update(name, |node| node.https.add(https));
        }
        None => mirror.observations.update(name, |node| node.https = Default::default()),
    }
}

/// An edge responds with its name, which exposes a DNS record that points elsewhere.
async fn probe(mirror: &Mirror, name: &str, base: &str) -> Result<(), String> {
    match mirror.prober.request(Method::GET, base, HEALTH_PATH, PROBE_TIMEOUT).await {
        Ok((StatusCode::OK, body)) if body.trim_ascii() == name.as_bytes() => Ok(()),
        Ok((StatusCode::OK, _)) => Err(format!("another server responds at {base}")),
        Ok((status, _)) => Err(format!("{base} responds with {status}")),
        Err(error) => Err(format!("{base}: {error}")),
    }
}

/// The progress of sampling one copy.
#[derive(Default)]
struct Audit {
    /// Selects the sample. It advances only after a success, so a bad file is checked until it is repaired.
    cursor: usize,
    verified_at: Option<Instant>,
    /// A mismatch, and when it was first seen.
    suspect: Option<(Instant, Sample)>,
}

async fn audit_fleet(mirror: &Mirror, audits: &mut HashMap<(String, String), Audit>) {
    let view = mirror.view();
    audits.retain(|(node, project), _| view.revision(node, project).is_some());
    for (node, projects) in &view.snapshot.hosted {
        for project in projects.keys() {
            audits.entry((node.clone(), project.clone())).or_default();
        }
    }
    let mut due = Vec::new();
    for ((node, project), audit) in audits {
        if audit.verified_at.is_none_or(|at| at.elapsed().as_secs() >= mirror.settings.sample_interval_secs) {
            due.push(audit_copy(mirror, node, project, audit));
        }
    }
    futures::stream::iter(due).buffer_unordered(CONCURRENT_SAMPLES).count().await;
}

/// Downloads one sample. Returns `None` if that proves nothing.
async fn audit_copy(mirror: &Mirror, name: &str, project: &str, audit: &mut Audit) -> Option<()> {
    let view = mirror.view();
    let observation = view.observations.get(name).filter(|node| node.http.is_up())?;
    view.revision(name, project)?;
    let samples = view.project(name, project)?.samples.iter();
    let samples: Vec<_> = samples.filter(|sample| sample.size <= MAX_BODY_BYTES as u64).collect();
    if let Some(index) = audit.cursor.checked_rem(samples.len()) {
        let expected = &mut consensus(&view, name, project, samples[index]).clone();
        if let Some(record) = view.record(name, project) {
            let file = mirror.recorded_file(&view, project, &record.manifest, &expected.path);
            // A file that the manifest lacks matches no hash.
            expected.sha256 = file.await.ok()?.and_then(|file| file.sha256).unwrap_or_default();
        }
        let base = view.snapshot.fleet.nodes.get(name)?.http_url();
        if !verify(mirror, &base, project, expected).await? {
            audit.suspect.take_if(|(_, sample)| sample != expected);
            let (since, _) = audit.suspect.get_or_insert_with(|| (mirror.instant(), expected.clone()));
            // A sync may just have replaced the file. Only a later report with the same sample rules that out.
            if observation.received.as_ref()?.0 > *since + REPORT_LATENCY {
                mirror
                    .observations
                    .update(name, |node| node.corrupt.insert(project.into(), expected.clone()));
            }
            return Some(());
        }
    }
    *audit = Audit { cursor: audit.cursor.wrapping_add(1), verified_at: Some(view.now), suspect: None };
    mirror.observations.update(name, |node| node.corrupt.remove(project));
    Some(())
}

/// The hash that most nodes with the same revision report for a file. A tie favours the node's own.
fn consensus<'a>(view: &'a View, node: &str, project: &str, own: &'a Sample) -> &'a Sample {
    let copies = view.observations.keys().filter_map(|other| view.project(other, project));
    let votes: Vec<_> = copies
        .filter(|copy| copy.revision.as_deref() == view.revision(node, project))
        .filter_map(|copy| copy.samples.iter().find(|sample| sample.path == own.path))
        .collect();
    let support = |sample: &&Sample| (votes.iter().filter(|vote| *vote == sample).count(), *sample == own);
    votes.iter().copied().max_by_key(support).unwrap_or(own)
}

async fn verify(mirror: &Mirror, base: &str, project: &str, sample: &Sample) -> Option<bool> {
    let path = file_url("", project, &sample.path);
    match mirror.prober.request(Method::GET, base, &path, SAMPLE_TIMEOUT).await {
        Ok((StatusCode::OK, body)) => {
            let digest = stead_runtime::blocking(move || Sha256::digest(body)).await;
            Some(hex::encode(digest) == sample.sha256)
        }
        Ok((StatusCode::SERVICE_UNAVAILABLE | StatusCode::TOO_MANY_REQUESTS, _)) => None,
        Ok(_) | Err(HttpError::TooLarge(_)) => Some(false),
        Err(_) => None,
    }
}
