//! Compares the existing trees with the converted rules, to find files that would be exposed or lost.

use super::context::{Context, Files, Place, join, relative};
use super::layout::Replica;
use super::nginx::Site;
use super::routes::Route;
use super::rsyncd::Daemon;
use crate::{Project, Selection, syntax};
use regex_lite::Regex;
use std::collections::BTreeSet;

/// The number of paths that a warning lists.
const MAX_EXAMPLES: usize = 5;

/// An unconverted rule that may restrict access.
#[derive(Clone)]
pub struct Restriction {
    pub place: Place,
    pub name: String,
    pub extent: Extent,
}

/// The files that a restriction applies to.
#[derive(Clone)]
pub enum Extent {
    /// All files whose URL starts with the prefix. An empty prefix also stands for a whole rsync module.
    Prefix(String),
    /// The files whose URL matches.
    Regex(Regex),
    /// The files of a module that these rsync patterns exclude.
    Excluded(Vec<String>),
}

impl Extent {
    /// Whether it applies to files in `directory`, which clients see at `base`. `base` has both slashes.
    fn affects(&self, files: &dyn Files, base: &str, directory: &str) -> bool {
        let exists = |select: &dyn Fn(&str) -> bool| !find(files, directory, select).is_empty();
        match self {
            Self::Prefix(prefix) => base.starts_with(prefix) || prefix.starts_with(base),
            Self::Regex(regex) => {
                exists(&|path| !path.ends_with('/') && regex.is_match(&format!("{base}{path}")))
            }
            Self::Excluded(patterns) => {
                let is_excluded = filter(patterns, &[]);
                exists(&|path| is_excluded(&format!("{}{path}", &base[1..])))
            }
        }
    }
}

/// Tests a relative path, which ends with a slash if it is a directory.
fn filter(exclude: &[String], include: &[String]) -> impl Fn(&str) -> bool + use<> {
    let project = Project { exclude: exclude.into(), include: include.into(), ..Project::default() };
    move |path| !Selection::default().covers(&project, path)
}

/// Finds the topmost selected paths, and stops after one more than [`MAX_EXAMPLES`]. It follows no symlinks.
fn find(files: &dyn Files, root: &str, select: &dyn Fn(&str) -> bool) -> Vec<String> {
    let mut found = Vec::new();
    let children = |parent: &str, names: Vec<String>| -> Vec<String> {
        names.iter().rev().map(|name| join(parent, name)).collect()
    };
    let mut pending = children("", files.entries(root).unwrap_or_default());
    while let Some(path) = pending.pop().filter(|_| found.len() <= MAX_EXAMPLES) {
        let absolute = join(root, &path);
        let entries =
            files.entries(&absolute).filter(|_| files.resolve(&absolute).is_none_or(|real| real == absolute));
        let shown = format!("{path}{}", if entries.is_some() { "/" } else { "" });
        if select(&shown) {
            found.push(shown);
        } else {
            pending.extend(children(&path, entries.unwrap_or_default()));
        }
    }
    found
}

/// Records the restrictions that may apply to each replica.
pub fn restrictions(
    context: &mut Context,
    replicas: &mut [Replica],
    site: &Site,
    routes: &[Route],
    daemon: &Daemon,
) {
    let root = site.path("/").map(|path| context.real(&path));
    let urls = routes.iter().map(|route| (route.url.as_str(), &route.path));
    let urls = urls.chain(root.iter().map(|path| ("", path)));
    let mut views: Vec<_> = urls.map(|(url, path)| (url, path, &site.restrictions)).collect();
    views.extend(daemon.modules.iter().map(|module| ("", &module.path, &module.restrictions)));
    for replica in replicas {
        // The document root repeats most routes, and each check may search a whole tree.
        let mut checked = BTreeSet::new();
        for &(url, path, rules) in &views {
            let (url, directory) = match (relative(&replica.path, path), relative(path, &replica.path)) {
                (Some(rest), _) => (join(url, rest), &replica.path),
                (_, Some(_)) => (url.into(), path),
                _ => continue,
            };
            let base = format!("/{url}/").replace("//", "/");
            if !checked.insert((base.clone(), directory, rules.as_ptr())) {
                continue;
            }
            for Restriction { place, name, extent } in rules {
                let position = format!("{}:{}", place.file, place.line);
                if !replica.restrictions.contains(&position)
                    && extent.affects(context.files, &base, directory)
                {
                    replica.restrictions.insert(position);
                    let message = format!("`{name}` may restrict {}", replica.path);
                    context.report(place, format_args!("{message}, but Stead would serve it to everyone"));
                }
            }
        }
    }
}

/// Reports existing files that the sync command excludes, and excludes nested projects from their parents.
pub fn exclusions(context: &mut Context, replicas: &mut [Replica]) {
    let paths: Vec<_> = replicas.iter().map(|replica| replica.path.clone()).collect();
    for Replica { place, path, settings, .. } in replicas {
        let nested = paths.iter().filter_map(|other| relative(other, path));
        let nested: Vec<_> = nested.filter(|rest| !rest.is_empty()).map(|rest| format!("{rest}/")).collect();
        let is_excluded = filter(&settings.exclude, &settings.include);
        // Parents of nested projects are searched, not reported.
        let is_local = |file: &str| {
            is_excluded(file)
                && !nested.iter().any(|project| {
                    file.starts_with(project) || (file.ends_with('/') && project.starts_with(file))
                })
        };
        if !settings.exclude.is_empty() {
            let mut local = find(context.files, path, &is_local);
            if let Some(last) = local.get_mut(MAX_EXAMPLES) {
                *last = "and more".into();
            }
            if !local.is_empty() {
                let message = format!("{path} has excluded files, which Stead will not serve");
                context.report(place, format_args!("{message}: {}", local.join(", ")));
            }
        }
        let missing = nested.iter().filter(|project| !is_excluded(project));
        let patterns = missing.map(|project| format!("/{project}"));
        settings.exclude.extend(patterns.filter(|pattern| syntax::pattern(pattern).is_ok()));
    }
}
