//! Matches one host's sync commands, URLs and rsync modules by directory.
//!
//! A directory becomes a project only if all of it is public over HTTP or rsync.

use super::audit;
use super::command::{Job, Settings};
use super::context::{Context, Place, join, relative};
use super::nginx::{Pattern, Site};
use super::routes::{self, Known, Route};
use super::rsyncd::{Daemon, Module};
use crate::Error;
use std::collections::{BTreeMap, BTreeSet};

/// The limit for the sync commands, modules and public directories of one host.
const MAX_ITEMS: usize = 2000;

/// One host's copy of a project.
#[derive(Clone, Default)]
pub struct Replica {
    pub place: Place,
    pub name: String,
    pub path: String,
    /// The upstream is empty if no command syncs the directory.
    pub settings: Settings,
    /// If not empty, only these directories are synced.
    pub subtrees: Vec<String>,
    pub description: Option<String>,
    /// Patterns of the files that nginx does not serve.
    pub private: Vec<String>,
    /// The positions of unconverted rules that may restrict access.
    pub restrictions: BTreeSet<String>,
}

pub struct Alias {
    pub place: Place,
    /// `http` or `rsync`.
    pub protocol: &'static str,
    pub name: String,
    pub target: String,
}

#[derive(Default)]
pub struct Layout {
    pub replicas: Vec<Replica>,
    pub aliases: Vec<Alias>,
}

pub fn known(context: &Context, jobs: &[Job], daemon: &Daemon) -> Known {
    let directories = jobs.iter().filter(|job| !job.is_file);
    Known {
        synced: directories.map(|job| context.real(&job.path)).collect(),
        modules: daemon.modules.iter().map(|module| module.path.clone()).collect(),
    }
}

pub fn arrange(context: &mut Context, jobs: &[Job], site: &Site, daemon: &Daemon) -> Result<Layout, Error> {
    let too_many = |place: &Place| {
        place.error(format_args!("the limit is {MAX_ITEMS} commands, modules or directories"))
    };
    let places = jobs.iter().map(|job| &job.place).chain(daemon.modules.iter().map(|module| &module.place));
    if let Some(place) = places.into_iter().nth(MAX_ITEMS) {
        return Err(too_many(place));
    }
    let root = site.path("/").map(|path| context.real(&path));
    let mut known = known(context, jobs, daemon);
    let mut replicas = super::trees::synced(context, jobs, root.as_deref(), &known.modules);
    known.synced = replicas.iter().map(|replica| replica.path.clone()).collect();
    let routes = routes::discover(context, site, &known)?;
    if let Some(route) = routes.get(MAX_ITEMS) {
        return Err(too_many(&route.place));
    }

    let modules = daemon.modules.iter().map(|module| (&module.path, &module.place));
    let public: BTreeMap<_, _> =
        modules.chain(routes.iter().map(|route| (&route.path, &route.place))).collect();
    let public_root =
        root.as_ref().filter(|_| site.select("/").is_some_and(|location| location.blocker.is_none()));
    replicas.retain(|replica| {
        // An enclosing module does not override nginx's restrictions.
        let in_root = root.as_ref().is_some_and(|root| relative(&replica.path, root).is_some());
        let contains = |path: &String| relative(&replica.path, path).is_some();
        let is_public = routes.iter().any(|route| contains(&route.path))
            || known.modules.iter().any(|path| *path == replica.path || (contains(path) && !in_root))
            || public_root == Some(&replica.path);
        if !is_public {
            context.report(
                &replica.place,
                format_args!("{} not imported: not all of it is public", replica.path),
            );
        }
        is_public
    });
    // Parents sort first. A directory that contains others is a project only if no command or URL divides it.
    for (&path, &place) in &public {
        let overlaps = |other: &String| relative(path, other).or(relative(other, path)).is_some();
        let divided = routes.iter().all(|route| route.path != *path)
            && routes.iter().any(|route| overlaps(&route.path));
        if !divided && Some(path) != root.as_ref() && !replicas.iter().any(|replica| overlaps(&replica.path))
        {
            replicas.push(Replica { place: place.clone(), path: path.clone(), ..Replica::default() });
        }
    }
    replicas.retain(|Replica { place, path, .. }| {
        let is_private = context.files.is_private_directory(path);
        if is_private {
            context.report(place, format_args!("{path} not imported: it is not world-readable"));
        }
        !is_private
    });
    if context.on_host {
        audit::restrictions(context, &mut replicas, site, &routes, daemon);
        audit::exclusions(context, &mut replicas);
    }
    super::names::assign(&mut replicas, &routes, daemon);
    let mut layout = Layout { replicas, aliases: Vec::new() };
    layout.add_routes(context, site, &routes);
    layout.add_modules(context, daemon);
    Ok(layout)
}

impl Replica {
    /// Excludes the restricted locations below `url`, at which nginx serves the replica's `directory`.
    fn hide_private(&mut self, context: &mut Context, site: &Site, url: &str, directory: &str) {
        let base = format!("/{url}/").replace("//", "/");
        for location in &site.locations {
            let below = location.prefix.strip_prefix(&base).filter(|below| !below.is_empty());
            let (Some(below), Some(blocker)) = (below, &location.blocker) else {
                continue;
            };
            let pattern = match location.pattern {
                Pattern::Prefix { .. } if !below.ends_with('/') => format!("/{}*", join(directory, below)),
                Pattern::Regex(_) => continue,
                _ => format!("/{}", join(directory, below)),
            };
            let caveat = if self.settings.include.is_empty() { "" } else { " unless `include` matches" };
            let message = format!("{pattern} is excluded from {}{caveat}", self.name);
            context.report(blocker, format_args!("{message}; move it away before adopting"));
            if !self.private.contains(&pattern) {
                self.private.push(pattern);
            }
        }
    }
}

impl Layout {
    /// The innermost replica that contains a path, and the rest of the path.
    fn find<'a>(&mut self, path: &'a str) -> Option<(&mut Replica, &'a str)> {
        let containing = self.replicas.iter_mut().filter_map(|replica| {
            let rest = relative(path, &replica.path)?;
            Some((replica, rest))
        });
        containing.min_by_key(|(_, rest)| rest.len())
    }

    fn add_alias(&mut self, place: &Place, protocol: &'static str, name: &str, target: String) {
        if name != target {
            self.aliases.push(Alias { place: place.clone(), protocol, name: name.into(), target });
        }
    }

    fn add_routes(&mut self, context: &mut Context, site: &Site, routes: &[Route]) {
        let root = site.path("/").map(|path| context.real(&path));
        if let Some((replica, rest)) = root.as_ref().and_then(|root| self.find(root)) {
            replica.hide_private(context, site, "", rest);
        }
        for route in routes {
            let nested = self.replicas.iter().filter(|replica| replica.path != route.path);
            for (rest, replica) in
                nested.filter_map(|replica| Some((relative(&replica.path, &route.path)?, replica)))
            {
                let message = format_args!(
                    "/{}/{rest}/ moves to /{}/: projects cannot be nested",
                    route.url, replica.name
                );
                context.report(&replica.place, message);
            }
            let Some((replica, rest)) = self.find(&route.path) else {
                context.report(
                    &route.place,
                    format_args!("/{}/ not imported: it contains other projects", route.url),
                );
                continue;
            };
            replica.hide_private(context, site, &route.url, rest);
            let target = join(&replica.name, rest);
            self.add_alias(&route.place, "http", &route.url, target);
        }
        for replica in self.replicas.iter().filter(|_| !site.locations.is_empty()) {
            if routes.iter().all(|route| relative(&replica.path, &route.path).is_none()) {
                let message =
                    format_args!("all of {} becomes public over HTTP, at /{}/", replica.path, replica.name);
                context.report(&replica.place, message);
            }
        }
    }

    fn add_modules(&mut self, context: &mut Context, daemon: &Daemon) {
        for module in &daemon.modules {
            let (place, name) = (&module.place, &module.name);
            let mut comment = module.comment.clone();
            if let Some((replica, rest)) = self.find(&module.path) {
                if rest.is_empty() && (replica.description.is_none() || replica.description == comment) {
                    replica.description = comment.take();
                }
                let target = join(&replica.name, rest);
                self.add_alias(place, "rsync", name, target);
            } else {
                let paths = self
                    .replicas
                    .iter()
                    .filter_map(|replica| Some((relative(&replica.path, &module.path)?, replica)));
                let contained: Vec<_> = paths.collect();
                let obstacle = match contained.iter().find(|(rest, replica)| *rest != replica.name) {
                    Some((rest, Replica { name: project, .. })) => Some(format!(
                        "a module with several projects serves each under its name, so {rest}/ would move to {project}/"
                    )),
                    None => contained.is_empty().then(|| "it contains no imported project".into()),
                };
                if let Some(obstacle) = obstacle {
                    context.report(place, format_args!("module {name} not imported: {obstacle}"));
                    continue;
                }
                if contained.len() < self.replicas.len() {
                    context.report(place, format_args!("module {name} now contains every project"));
                }
                for entry in context.files.entries(&module.path).unwrap_or_default() {
                    if self.replicas.iter().all(|replica| replica.name != entry) {
                        context.report(place, format_args!("module {name} no longer contains {entry}"));
                    }
                }
                self.add_alias(place, "rsync", name, "/".into());
            }
            if comment.is_some() {
                context.report(place, format_args!("the comment of module {name} is not imported"));
            }
        }
        for Module { place, name, path, .. } in &daemon.private {
            for replica in &self.replicas {
                let overlaps = relative(path, &replica.path).or(relative(&replica.path, path)).is_some();
                if overlaps && !path.is_empty() {
                    let project = &replica.name;
                    let message = format!("files of the restricted module {name} become public");
                    context.report(place, format_args!("{message} in the module {project}"));
                }
            }
        }
    }
}
