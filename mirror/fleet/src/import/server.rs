//! Converts the configuration of one nginx and rsync mirror, on the machine that runs it.

use super::context::{Context, Files, Text, join};
use super::document::{Document, base_url, table};
use super::layout::{self, Replica};
use super::nginx::Site;
use super::{Migration, PLACEHOLDER, routes, rsyncd, script};
use crate::Error;
use crate::error::IMPORT;
use std::collections::BTreeSet;

/// The configuration of one mirror.
#[derive(Clone, Debug, Default)]
pub struct Server {
    /// The path of `nginx.conf`, or of a file with `server` blocks.
    pub nginx: Option<String>,
    /// Selects one of several nginx servers.
    pub server_name: Option<String>,
    /// The path of `rsyncd.conf`.
    pub rsyncd: Option<String>,
    /// The paths of shell scripts and crontabs.
    pub scripts: Vec<String>,
    /// A base URL that replaces `$UPSTREAM`, and serves the directories that no script syncs.
    pub upstream: Option<String>,
}

/// Converts one mirror to a fleet file without nodes.
pub fn import_server(server: &Server, files: &dyn Files) -> Result<Migration, Error> {
    let read = |path: &String| {
        let content = files.read(path);
        Text::new(
            path,
            &content.map_err(|reason| Error::new(IMPORT, format!("cannot read {path}: {reason}")))?,
        )
    };
    let mut dropped = BTreeSet::new();
    let context = &mut Context::new(files, true, &mut dropped);
    let base = base_url(server.upstream.as_ref())?;
    let mut jobs = Vec::new();
    for path in &server.scripts {
        let text = read(path)?;
        let found = script::read(context, &text, base)?.jobs;
        if found.is_empty() {
            context.report(&text.place(0), "found no usable rsync command");
        }
        jobs.extend(found);
    }
    let daemon = server.rsyncd.as_ref().map(|path| rsyncd::read(context, &read(path)?));
    let daemon = daemon.transpose()?.unwrap_or_default();
    let site = match &server.nginx {
        Some(path) => {
            let known = layout::known(context, &jobs, &daemon);
            routes::site(context, &read(path)?, server.server_name.as_deref(), &known)?
        }
        None => Site::default(),
    };
    let layout = layout::arrange(context, &jobs, &site, &daemon)?;
    if layout.replicas.is_empty() {
        let reasons: Vec<_> = context.dropped.iter().map(ToString::to_string).collect();
        return Err(Error::new(
            IMPORT,
            format!("found no public directory\n{}", reasons.join("\n")).trim_end(),
        ));
    }

    let mut document = Document::default();
    for replica in layout.replicas {
        add_project(context, &mut document, replica, base);
    }
    document.add_aliases(context, &layout.aliases);
    if let Some(place) = &site.access_log {
        document.offer(context, place, &["serve", "access_log"], true);
    }
    let is_public = site.select("/robots.txt").is_some_and(|location| location.blocker.is_none());
    if let Some(path) = site.path("/robots.txt").filter(|path| is_public && files.resolve(path).is_some()) {
        match read(&path) {
            Ok(text) => document.offer(context, &site.place, &["serve", "robots"], text.content),
            Err(error) => context.report(&site.place, format_args!("/robots.txt not imported: {error}")),
        }
    }
    document.finish(context)
}

fn add_project(context: &mut Context, document: &mut Document, mut replica: Replica, base: Option<&str>) {
    let Replica { place, name, path, settings, subtrees, private, .. } = &mut replica;
    let is_unknown = settings.upstream.is_empty();
    if is_unknown {
        settings.upstream = join(base.unwrap_or(PLACEHOLDER), name);
        context.report(place, format_args!("no command syncs {path}; assuming {}", settings.upstream));
    }
    // Without nodes, filters select the subtrees.
    let mut levels = BTreeSet::new();
    for subtree in subtrees.iter().map(|subtree| format!("/{subtree}/")) {
        levels.extend(subtree.match_indices('/').map(|(end, _)| subtree[..=end].to_owned()));
    }
    let is_selected = |level: &String| subtrees.iter().any(|subtree| subtree == level.trim_matches('/'));
    settings
        .exclude
        .extend(levels.iter().filter(|level| !is_selected(level)).map(|level| format!("{level}*")));
    settings.include.extend(levels.into_iter().skip(1));

    let entries = context.files.entries(path).unwrap_or_default();
    let lists: Vec<_> = entries.iter().filter(|name| name.starts_with("fullfiletimelist-")).collect();
    if let [list] = lists[..] {
        settings.freshness_file.get_or_insert_with(|| list.clone());
    }
    let exclude = [&settings.exclude[..], private].concat();
    document.add_project(context, &replica, &exclude);
    if is_unknown && base.is_none() {
        table(&mut document.file, &["project", &replica.name])["schedule"] = toml_edit::value("manual");
    }
}
