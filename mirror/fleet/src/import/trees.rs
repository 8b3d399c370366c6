//! Groups one host's sync commands into project directories.

use super::command::{Job, Settings};
use super::context::{Context, join, relative};
use super::layout::Replica;
use crate::syntax;
use std::collections::BTreeMap;

/// `root` is the document root, and `modules` are the paths of the rsync modules.
pub fn synced(context: &mut Context, jobs: &[Job], root: Option<&str>, modules: &[String]) -> Vec<Replica> {
    let mut latest = BTreeMap::<_, Job>::new();
    // The last command wins, because the first stage of a two-stage sync omits the indexes.
    for job in jobs.iter().filter(|job| !job.is_file) {
        let (path, mut job) = (context.real(&job.path), job.clone());
        if let Some(earlier) = latest.get(&path) {
            job.settings.schedule = job.settings.schedule.or(earlier.settings.schedule);
            if earlier.settings.upstream != job.settings.upstream {
                context.report(
                    &earlier.place,
                    format_args!("upstream not imported: a later command syncs {path}"),
                );
            }
        }
        latest.insert(path, job);
    }

    let mut replicas = Vec::<Replica>::new();
    for (path, job) in &latest {
        job.dropped.iter().for_each(|message| context.report(&job.place, message));
        if replicas
            .iter()
            .any(|replica| replica.subtrees.iter().any(|subtree| join(&replica.path, subtree) == *path))
        {
            continue;
        }
        // In an inventory, a URL's first segment is the project. On a host, only a module implies a parent.
        let top = root
            .filter(|_| !context.on_host)
            .and_then(|root| Some(join(root, relative(path, root)?.split('/').next()?)));
        let mut parents = top.iter().chain(modules).filter(|parent| Some(parent.as_str()) != root);
        let grouped = parents.find_map(|parent| group(context, &latest, jobs, parent, path));
        replicas.push(grouped.unwrap_or_else(|| Replica {
            place: job.place.clone(),
            path: path.clone(),
            settings: job.settings.clone(),
            ..Replica::default()
        }));
    }

    for job in jobs.iter().filter(|job| job.is_file) {
        let path = context.real(&job.path);
        let owner = replicas.iter_mut().find_map(|replica| {
            let rest = relative(&path, &replica.path)?;
            (join(&replica.settings.upstream, rest) == job.settings.upstream).then_some((replica, rest))
        });
        match owner {
            Some((replica, _)) if replica.subtrees.is_empty() => {}
            Some((replica, rest))
                if replica.settings.freshness_file.is_none() && syntax::path(rest).is_ok() =>
            {
                replica.settings.freshness_file = Some(rest.into());
                context.report(
                    &job.place,
                    format_args!("{rest} becomes freshness.file; it must change with every update"),
                );
            }
            _ => context.report(&job.place, format_args!("{path} not imported: it is a single file")),
        }
    }
    replicas
}

/// Combines the commands below `parent`, if they copy subtrees of one upstream directory in the same way.
fn group(
    context: &Context,
    latest: &BTreeMap<String, Job>,
    jobs: &[Job],
    parent: &str,
    path: &str,
) -> Option<Replica> {
    relative(path, parent).filter(|rest| !rest.is_empty())?;
    let (mut subtrees, mut anchored, mut common) = (Vec::new(), Vec::new(), None);
    for (subtree, job) in latest.iter().filter_map(|(path, job)| Some((relative(path, parent)?, job))) {
        let upstream = job.settings.upstream.strip_suffix(&format!("/{subtree}"))?;
        let (own, exclude): (Vec<_>, _) =
            job.settings.exclude.iter().cloned().partition(|pattern| pattern.starts_with('/'));
        let settings = Settings { upstream: upstream.into(), exclude, ..job.settings.clone() };
        if !settings.include.is_empty() || *common.get_or_insert_with(|| settings.clone()) != settings {
            return None;
        }
        anchored.extend(own.iter().map(|pattern| format!("/{subtree}{pattern}")));
        subtrees.push(subtree.to_owned());
    }
    let mut settings = common?;
    settings.exclude.extend(anchored);
    syntax::upstream(&settings.upstream).and(syntax::disjoint(&subtrees)).ok()?;
    // A sync would delete any other content of the parent.
    let is_synced = |name: &String| {
        jobs.iter().any(|job| relative(&context.real(&job.path), &join(parent, name)).is_some())
    };
    context.files.entries(parent).unwrap_or_default().iter().all(is_synced).then(|| Replica {
        place: latest[path].place.clone(),
        path: parent.into(),
        settings,
        subtrees,
        ..Replica::default()
    })
}
