//! The redirector: HTTP redirects, Metalink documents and mirror lists.
//!
//! Edges sync independently, so a client may hold an index that names files which some edges lack. Whenever the
//! edges differ, the redirector therefore asks its choice for the file with `HEAD`. It does the same if that edge
//! has not responded within the last second, so a failed edge loses its clients before the monitor notices.
//! If the edges have different versions of the file, their [`Agreement`] orders them first.

use crate::agreement::Agreement;
use crate::errors::UNAVAILABLE;
use crate::indexes;
use crate::metalink::{self, Sources, Version, file_name};
use crate::public::{PLAIN_TEXT, Response, respond, text};
use crate::rotation::{REPORT_OVERDUE_SECS, View};
use crate::service::Mirror;
use crate::wire::Origin;
use futures::future::{join, join_all};
use http::header::{LINK, LOCATION};
use http::{HeaderMap, HeaderName, HeaderValue, Method, StatusCode};
use parking_lot::Mutex;
use percent_encoding::percent_decode_str;
use std::collections::{HashMap, HashSet};
use std::hash::{BuildHasher, RandomState};
use std::path::Path;
use std::time::{Duration, Instant};
use stead_mirror_edge::Site;
use stead_mirror_fleet::SyncState;
use stead_mirror_fleet::options::Aliases;
use stead_mirror_fleet::route::{self, Choice, Client, Link, file_url};
use stead_net::Peer;
use tokio::sync::Semaphore;
use tokio::time::timeout;

pub const MAX_PATH_BYTES: usize = 4096;
const CHECK_TIMEOUT: Duration = Duration::from_secs(2);
/// Enough to send a request whose response is not needed.
const HINT_TIMEOUT: Duration = Duration::from_millis(200);
/// How long a response shows that an edge is up, and how long a failure demotes it.
const UP_TTL: Duration = Duration::from_secs(1);
const DOWN_TTL: Duration = Duration::from_secs(5);
const MAX_CHECKS_PER_REQUEST: usize = 4;
/// Beyond this, requests are redirected unchecked.
const MAX_CONCURRENT_CHECKS: usize = 64;
const MAX_CACHED_FILES: usize = 100_000;
/// Alternatives in the `Link` headers of a redirect (RFC 6249).
const MAX_DUPLICATES: usize = 3;

#[derive(Clone, Copy, PartialEq)]
pub enum Format {
    Redirect,
    Metalink,
    List,
}

/// Recent results of `HEAD` requests.
pub struct FileChecks {
    /// When each node was last checked, and whether it responded.
    nodes: Mutex<HashMap<String, (Instant, bool)>>,
    /// Hashes of the node, revision and path of files that exist.
    files: Mutex<HashSet<u64>>,
    hasher: RandomState,
    permits: Semaphore,
    /// Limits the Metalink requests that wait for edges.
    metalinks: Semaphore,
}

impl Default for FileChecks {
    fn default() -> Self {
        Self {
            nodes: Default::default(),
            files: Default::default(),
            hasher: Default::default(),
            permits: Semaphore::new(MAX_CONCURRENT_CHECKS),
            metalinks: Semaphore::new(MAX_CONCURRENT_CHECKS),
        }
    }
}

enum Presence {
    Present,
    Missing,
    Unreachable,
}

/// One client's request for a path.
struct Lookup<'a> {
    mirror: &'a Mirror,
    view: &'a View,
    project: &'a str,
    path: &'a str,
    https: bool,
}

/// Responds to a request for `PROJECT/PATH`. Returns `None` for an unknown project.
pub async fn route(
    mirror: &Mirror,
    site: &Site,
    peer: Peer,
    headers: &HeaderMap,
    format: Format,
    target: &str,
) -> Option<Response> {
    let Some(target) = normalize(target) else {
        return Some(text(StatusCode::BAD_REQUEST, "invalid path"));
    };
    let view = &mirror.view();
    let aliases = &view.snapshot.options.aliases;
    // Links use the project's own path, which an edge serves even before it has received a new alias.
    let resolved = aliases.resolve(target.as_bytes());
    let resolved = resolved.and_then(|path| String::from_utf8(path).ok());
    let (project, path) = Aliases::split(resolved.as_ref().unwrap_or(&target));
    if !view.snapshot.fleet.projects.contains_key(project) {
        return alias_parent(aliases, &target).filter(|_| format == Format::Redirect);
    }
    if format == Format::Metalink && file_name(path).is_empty() {
        return Some(text(StatusCode::BAD_REQUEST, "a Metalink needs the path of a file"));
    }
    if view.snapshot.is_local() {
        let url = file_url(&mirror.base_url(headers), project, path);
        let link = Link { url, country: None };
        return Some(match format {
            Format::Metalink => metalink::local(site, project, path, link).await,
            _ => render(format, path, &[link]),
        });
    }
    let address = peer.remote?.ip();
    let Origin { asn, location } = mirror.geo.read().lookup(address);
    let https = stead_net::listen::is_secure(headers);
    let lookup = Lookup { mirror, view, project, path, https };
    Some(lookup.respond(&Client { address, asn, location }, format).await)
}

impl<'a> Lookup<'a> {
    async fn respond(&self, client: &Client, format: Format) -> Response {
        let Self { view, project, path, .. } = *self;
        let mut choices = route::rank(client, view.candidates(project, path, self.https));
        let outage = choices.is_empty()
            && view.snapshot.hosted.keys().any(|node| view.is_assigned(node, project, path));

        let (agreement, index) = self.agreements(format, &choices).await;
        index.as_ref().unwrap_or(&agreement).sort(&mut choices);
        if format == Format::Metalink {
            // A Metalink links only accepted versions, so the check must begin with those.
            sort_by_version(&mut choices, &agreement);
        }

        self.verify(&mut choices).await;
        let Some(best) = choices.first().copied() else {
            return self.without_node(format, outage);
        };

        match format {
            Format::Metalink => return self.metalink(choices, &agreement).await,
            // A client may combine ranges from all links.
            Format::Redirect => choices.retain(|choice| match agreement.listed(best.name) {
                Some(_) => agreement.is_shared(choice.name, best.name),
                None => self.revision(choice) == self.revision(&best),
            }),
            Format::List => {}
        }
        let links: Vec<_> = choices.iter().map(|choice| self.link(choice)).collect();
        self.count(render(format, path, &links), best.name, best.reason.as_str())
    }

    /// The agreements on the file and on the index of its repository. Reads manifests only if the response needs them.
    async fn agreements(
        &self,
        format: Format,
        choices: &[Choice<'_>],
    ) -> (Agreement<'a>, Option<Agreement<'a>>) {
        let Self { mirror, view, project, path, .. } = *self;
        let needs_hash = format == Format::Metalink;
        if choices.is_empty() || !(needs_hash || self.may_differ(choices).await) {
            return (Agreement::default(), None);
        }

        let file = async {
            if file_name(path).is_empty() {
                return Agreement::default();
            }
            mirror.agreement(view, project, path, choices, needs_hash).await
        };
        let paths = self.index_paths(format);
        let lookups =
            join_all(paths.iter().map(|index| mirror.agreement(view, project, index, choices, false)));

        // The lookups run concurrently, so that a slow edge delays the request only once.
        let (file, candidates) = join(file, lookups).await;
        (file, candidates.into_iter().find(Agreement::is_listed))
    }

    /// The indexes that may order the edges in place of the file, so that a client gets its metadata from one tree.
    fn index_paths(&self, format: Format) -> Vec<String> {
        // A Metalink has the hash of the file itself.
        if format == Format::Metalink {
            return Vec::new();
        }

        let mut paths = indexes::above(self.path);
        if format == Format::List {
            let apt = self.view.snapshot.fleet.projects[self.project].apt.as_ref();
            let suite = apt.and_then(|apt| apt.suites.first()).filter(|_| self.path.is_empty());
            paths.extend(suite.map(|suite| format!("dists/{suite}/InRelease")));
            paths.push(Path::new(self.path).join("repodata/repomd.xml").display().to_string());
        }
        paths
    }

    /// Whether another node may have a better version of the path than the first choice.
    async fn may_differ(&self, choices: &[Choice<'_>]) -> bool {
        let tree = |choice: &Choice| {
            let recorded = self.view.record(choice.name, self.project).map(|record| &record.manifest);
            recorded.or(self.view.manifest(choice.name, self.project)).map(|manifest| &manifest.hash)
        };
        if choices.iter().all(|choice| tree(choice) == tree(&choices[0])) {
            return false;
        }
        if !is_immutable(self.path) {
            return true;
        }

        // Most requests are for packages, which are spread over all pages of the manifests. `HEAD` costs far less.
        let Ok(_permit) = self.mirror.file_checks.permits.try_acquire() else {
            return false;
        };
        !matches!(self.check(&choices[0], false).await, Presence::Present)
    }

    /// Links every node that has an accepted version of the file.
    async fn metalink(&self, mut choices: Vec<Choice<'_>>, agreement: &Agreement<'_>) -> Response {
        let permit = timeout(CHECK_TIMEOUT, self.mirror.file_checks.metalinks.acquire()).await;
        let Ok(_permit) = permit else {
            return self.without_node(Format::Metalink, true);
        };

        // The check may have changed the order.
        sort_by_version(&mut choices, agreement);
        let best = choices[0];
        if agreement.listed(best.name).is_none() {
            return self.unlisted_metalink(&choices, !agreement.is_listed()).await;
        }

        let mut sources = Sources::default();
        for choice in &choices {
            if let Some((_, version)) = agreement.accepted(choice.name) {
                let index = sources.add_version(version.clone());
                sources.add_link(index, self.link(choice));
            } else if agreement.accepted(best.name).is_none() && agreement.is_shared(choice.name, best.name) {
                // The edges disagree, so the document has no hash. A client may still combine ranges.
                sources.add_link(0, self.link(choice));
            }
        }

        // The result is not needed: a digest request makes the edge check the file and repair it.
        _ = timeout(HINT_TIMEOUT, self.version(&best)).await;
        let response = sources.response(file_name(self.path));
        self.count(response, best.name, best.reason.as_str())
    }

    /// Asks the best nodes about a file that their manifests lack, such as a retained package.
    ///
    /// The document has a hash only if they all agree, and no record contradicts them by omitting the file.
    async fn unlisted_metalink(&self, choices: &[Choice<'_>], allows_hash: bool) -> Response {
        let asked = &choices[..choices.len().min(MAX_CHECKS_PER_REQUEST)];
        let results = join_all(asked.iter().map(|choice| self.version(choice))).await;
        let outage = results.iter().any(|result| matches!(result, Err(StatusCode::SERVICE_UNAVAILABLE)));
        let found: Vec<_> =
            asked.iter().zip(results).filter_map(|(choice, result)| Some((choice, result.ok()?))).collect();
        let Some((best, version)) = found.first() else {
            return self.without_node(Format::Metalink, outage);
        };

        // A client may combine ranges from all links. Without a hash, only the time tells versions apart.
        let is_same = |other: &Version| match version.sha256 {
            Some(_) => other.content() == version.content(),
            None => other == version,
        };
        let same = found.iter().filter(|(_, other)| is_same(other));
        let links: Vec<_> = same.map(|(choice, _)| self.link(choice)).collect();

        let mut sources = Sources::unverified(&links);
        let has_record = choices.iter().any(|choice| self.view.record(choice.name, self.project).is_some());
        if allows_hash && !has_record && version.sha256.is_some() && links.len() == found.len() {
            sources.add_version(version.clone());
        }
        let response = sources.response(file_name(self.path));
        self.count(response, best.name, best.reason.as_str())
    }

    async fn version(&self, choice: &Choice<'_>) -> Result<Version, StatusCode> {
        let path = file_url("", self.project, self.path);
        let has_manifest = self.view.manifest(choice.name, self.project).is_some();
        let mut version =
            Version::fetch(&self.mirror.prober, &self.base(choice), &path, has_manifest).await?;
        if let (None, Some(copy)) = (&version.sha256, self.view.project(choice.name, self.project)) {
            let mut samples = copy.samples.iter();
            let sample = samples.find(|sample| sample.path == self.path && sample.size == version.size);
            version.sha256 = sample.map(|sample| sample.sha256.clone());
        }
        Ok(version)
    }

    fn link(&self, choice: &Choice) -> Link {
        Link {
            url: file_url(&self.base(choice), self.project, self.path),
            country: choice.node.location.country.clone(),
        }
    }

    fn without_node(&self, format: Format, outage: bool) -> Response {
        let fallback = self.view.snapshot.fleet.projects[self.project].fallback.as_deref();
        if let Some(base) = fallback.filter(|url| !self.https || url.starts_with("https:")) {
            let path = file_url("", "", self.path);
            let url = format!("{}/{}", base.trim_end_matches('/'), path.trim_start_matches('/'));
            self.count(render(format, self.path, &[Link { url, country: None }]), "", "fallback")
        } else if outage {
            let protocol = if self.https { "HTTPS" } else { "HTTP" };
            let message = format!("{}: no healthy {protocol} mirror has a fresh copy", UNAVAILABLE.code);
            self.count(text(StatusCode::SERVICE_UNAVAILABLE, message), "", "unavailable")
        } else {
            self.count(text(StatusCode::NOT_FOUND, "no mirror has this file"), "", "missing")
        }
    }

    fn count(&self, mut response: Response, node: &str, reason: &'static str) -> Response {
        let labels = [("project", self.project), ("node", node), ("reason", reason)];
        self.mirror.redirects.get_or_create(&labels.map(|(key, value)| (key, value.into()))).inc();
        response.headers_mut().insert("x-stead-route", HeaderValue::from_static(reason));
        response
    }

    fn revision(&self, choice: &Choice) -> Option<&str> {
        self.view.revision(choice.name, self.project)
    }

    fn base(&self, choice: &Choice) -> String {
        let https = choice.node.https_url().filter(|_| self.https);
        https.unwrap_or_else(|| choice.node.http_url())
    }

    /// Moves a node that has the file to the front, and removes those found to lack it.
    async fn verify(&self, choices: &mut Vec<Choice<'_>>) {
        let Ok(_permit) = self.mirror.file_checks.permits.try_acquire() else {
            return;
        };
        let mut settled = choices.iter().all(|choice| {
            self.revision(choice) == self.revision(&choices[0])
                && self
                    .view
                    .project(choice.name, self.project)
                    .is_some_and(|copy| copy.state != SyncState::Syncing && copy.pending_deletion.is_none())
                && self.view.report_age_secs(choice.name) < Some(REPORT_OVERDUE_SECS)
                // A copy of subtrees has only some of the files outside them.
                && self.view.is_assigned(choice.name, self.project, self.path)
        });
        let (mut unreachable, mut missing) = (Vec::new(), Vec::new());
        for _ in 0..MAX_CHECKS_PER_REQUEST.min(choices.len()) {
            match self.check(&choices[0], settled).await {
                Presence::Present => return,
                Presence::Unreachable => unreachable.push(choices.remove(0)),
                Presence::Missing => {
                    missing.push(self.revision(&choices.remove(0)));
                    choices.sort_by_key(|choice| {
                        let is_assigned = self.view.is_assigned(choice.name, self.project, self.path);
                        (missing.contains(&self.revision(choice)), !is_assigned)
                    });
                    settled = false;
                }
            }
        }
        // A node that is merely slow is better than an error.
        choices.append(&mut unreachable);
        choices.retain(|choice| !missing.contains(&self.revision(choice)));
    }

    /// If the fleet is `settled`, no other node can have a file that this one lacks.
    async fn check(&self, choice: &Choice<'_>, settled: bool) -> Presence {
        let (checks, path) = (&self.mirror.file_checks, file_url("", self.project, self.path));
        let file = checks.hasher.hash_one((choice.name, self.revision(choice), &path));
        let known = settled || checks.files.lock().contains(&file);
        match checks.nodes.lock().get(choice.name) {
            Some((at, true)) if known && at.elapsed() < UP_TTL => return Presence::Present,
            Some((at, false)) if at.elapsed() < DOWN_TTL => return Presence::Unreachable,
            _ => {}
        }
        // A digest request makes the edge consult its manifest, so that a stray file counts as missing.
        let has_manifest = self.view.manifest(choice.name, self.project).is_some();
        let response = self
            .mirror
            .prober
            .exchange(Method::HEAD, &self.base(choice), &path, has_manifest, CHECK_TIMEOUT)
            .await;
        // Other statuses depend on the path, so a client could use them to demote a node.
        let status = response
            .ok()
            .map(|(parts, _)| parts.status)
            .filter(|status| *status != StatusCode::SERVICE_UNAVAILABLE);
        checks.nodes.lock().insert(choice.name.into(), (self.mirror.instant(), status.is_some()));
        match status {
            None => Presence::Unreachable,
            Some(status) if status.is_server_error() => Presence::Unreachable,
            Some(status) if status.is_client_error() => Presence::Missing,
            Some(_) => {
                let mut files = checks.files.lock();
                if files.len() >= MAX_CACHED_FILES {
                    files.clear();
                }
                files.insert(file);
                Presence::Present
            }
        }
    }
}

/// Puts the nodes with accepted versions first, from the newest version to the oldest.
fn sort_by_version(choices: &mut [Choice<'_>], agreement: &Agreement<'_>) {
    choices.sort_by_cached_key(|choice| {
        let position = agreement.accepted(choice.name).map_or(usize::MAX, |(position, _)| position);
        (position, agreement.standing(choice.name))
    });
}

/// Whether a file's name includes its version or hash, so that an update never replaces its content.
fn is_immutable(path: &str) -> bool {
    const SUFFIXES: [&str; 6] = [".deb", ".udeb", ".rpm", ".drpm", ".apk", ".pkg.tar.zst"];
    path.split('/').any(|part| part == "by-hash") || SUFFIXES.iter().any(|suffix| path.ends_with(suffix))
}

/// Lists a directory that exists only as a parent of aliases. No single edge needs to have all of them.
fn alias_parent(aliases: &Aliases, target: &str) -> Option<Response> {
    let directory = target.trim_end_matches('/');
    let names = aliases.children(directory, |_| true);
    let link = |name: &&str| {
        let url = file_url("", "", &format!("{directory}/{name}/"));
        let (url, name) = (url.trim_start_matches('/'), quick_xml::escape::escape(*name));
        format!("<li><a href=\"/{url}\">{name}/</a>\n")
    };
    let title = format!("Index of /{}/", quick_xml::escape::escape(directory));
    let links: String = names.iter().map(link).collect();
    let page = format!("<!doctype html>\n<title>{title}</title>\n<h1>{title}</h1>\n<ul>\n{links}</ul>\n");
    (!directory.is_empty() && !names.is_empty())
        .then(|| respond(StatusCode::OK, "text/html; charset=utf-8", page))
}

fn render(format: Format, path: &str, links: &[Link]) -> Response {
    match format {
        Format::Metalink => Sources::unverified(links).response(file_name(path)),
        Format::List => respond(StatusCode::OK, PLAIN_TEXT, route::mirror_list(links)),
        Format::Redirect => {
            let mut response = respond(StatusCode::FOUND, PLAIN_TEXT, "");
            for (rank, Link { url, .. }) in links.iter().enumerate().take(1 + MAX_DUPLICATES) {
                let (name, value) = match rank {
                    0 => (LOCATION, url.clone()),
                    _ => (LINK, format!("<{url}>; rel=duplicate; pri={rank}")),
                };
                add_header(&mut response, name, value);
            }
            response
        }
    }
}

fn add_header(response: &mut Response, name: HeaderName, value: String) {
    if let Ok(value) = HeaderValue::try_from(value) {
        response.headers_mut().append(name, value);
    }
}

/// Decodes a path and drops empty and `.` segments. Refuses `..`, which would defeat the subtree check.
fn normalize(encoded: &str) -> Option<String> {
    let path = percent_decode_str(encoded).decode_utf8().ok()?;
    let mut segments: Vec<_> = path.split('/').filter(|segment| !matches!(*segment, "" | ".")).collect();
    if path.len() > MAX_PATH_BYTES || path.contains(char::is_control) || segments.contains(&"..") {
        return None;
    }
    segments.extend(path.ends_with('/').then_some(""));
    Some(segments.join("/"))
}

#[cfg(test)]
mod tests {
    use super::normalize;

    #[test]
    fn paths_are_normalized_or_refused() {
        assert_eq!(normalize("demo//./a%20b%2Bc/").unwrap(), "demo/a b+c/");
        for path in ["demo/a/../b", "demo/a%2f%2e%2e", "demo/%0d%0a", "demo/%ff", &"a".repeat(5000)] {
            assert_eq!(normalize(path), None, "{path}");
        }
    }
}
