//! Matches one host's sync commands, URLs and rsync modules by directory.
//!
//! A directory becomes a project only if all of it is public over HTTP or rsync.

use super::command::{Job, Settings};
use super::context::{Context, Place, file_name, join, relative};
use super::nginx::{Pattern, Site};
use super::routes::{self, Known, Route};
use super::rsyncd::Daemon;
use crate::validate::RESERVED;
use crate::{Error, syntax};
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
        place.error(format_args!(
            "the limit is {MAX_ITEMS} commands, modules or directories"
        ))
    };
    let places = jobs
        .iter()
        .map(|job| &job.place)
        .chain(daemon.modules.iter().map(|module| &module.place));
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
    let public: BTreeMap<_, _> = modules
        .chain(routes.iter().map(|route| (&route.path, &route.place)))
        .collect();
    let public_root = root.as_ref().filter(|_| {
        site.select("/")
            .is_some_and(|location| location.blocker.is_none())
    });
    replicas.retain(|replica| {
        let is_public = public.keys().any(|path| relative(&replica.path, path).is_some())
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
            replicas.push(Replica {
                place: place.clone(),
                path: path.clone(),
                ..Replica::default()
            });
        }
    }
    assign_names(&mut replicas, &routes, daemon);
    let mut layout = Layout {
        replicas,
        aliases: Vec::new(),
    };
    layout.add_routes(context, site, &routes);
    layout.add_modules(context, daemon);
    Ok(layout)
}

/// Prefers a top-level URL, then a module name, then a name that hides no other URL or module.
fn assign_names(replicas: &mut [Replica], routes: &[Route], daemon: &Daemon) {
    let urls = routes.iter().map(|route| (route.url.as_str(), &route.path));
    let public: Vec<_> = urls
        .chain(
            daemon
                .modules
                .iter()
                .map(|module| (module.name.as_str(), &module.path)),
        )
        .collect();
    let mut taken: BTreeSet<_> = RESERVED.iter().map(|&name| name.to_owned()).collect();
    for replica in replicas {
        let mut own: Vec<_> = public
            .iter()
            .filter(|(_, path)| **path == replica.path)
            .map(|(name, _)| *name)
            .collect();
        // A real directory is a better name than a symlink to it.
        own.sort_by_key(|name| *name != file_name(&replica.path));
        let base = file_name(&replica.path).replace(|c: char| !c.is_ascii_alphanumeric(), "-");
        let base: String = base.trim_matches('-').chars().take(50).collect();
        let base = if base.is_empty() { "project".into() } else { base };
        let numbered = (2..).map(|number| format!("{base}-{number}"));
        let mut candidates = own
            .iter()
            .map(|&name| name.to_owned())
            .chain([base.clone()])
            .chain(numbered);
        let hides = |name: &str| {
            let mut others = public
                .iter()
                .filter(|(_, path)| relative(path, &replica.path).is_none());
            routes
                .iter()
                .all(|route| route.url != name || route.path != replica.path)
                && (others.any(|(other, _)| relative(&other.to_lowercase(), &name.to_lowercase()).is_some())
                    || routes.iter().any(|route| relative(&route.url, name).is_some()))
        };
        let name = candidates
            .find(|name| syntax::name(name).is_ok() && !hides(name) && taken.insert(name.to_lowercase()));
        replica.name = name.unwrap_or_default();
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
            self.aliases.push(Alias {
                place: place.clone(),
                protocol,
                name: name.into(),
                target,
            });
        }
    }

    fn add_routes(&mut self, context: &mut Context, site: &Site, routes: &[Route]) {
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
            for location in &site.locations {
                let below = relative(location.prefix.trim_start_matches('/'), &route.url)
                    .filter(|below| !below.is_empty());
                let (Some(below), Some(blocker)) = (below, &location.blocker) else {
                    continue;
                };
                let pattern = match location.pattern {
                    Pattern::Prefix { .. } if !below.ends_with('/') => format!("/{}*", join(rest, below)),
                    Pattern::Regex(_) => continue,
                    _ => format!("/{}", join(rest, below)),
                };
                let message = format_args!(
                    "{pattern} is excluded from {}; move it away before adopting",
                    replica.name
                );
                context.report(blocker, message);
                replica.private.push(pattern);
            }
            let target = join(&replica.name, rest);
            self.add_alias(&route.place, "http", &route.url, target);
        }
        for replica in self.replicas.iter().filter(|_| !site.locations.is_empty()) {
            if routes
                .iter()
                .all(|route| relative(&replica.path, &route.path).is_none())
            {
                let message = format_args!(
                    "all of {} becomes public over HTTP, at /{}/",
                    replica.path, replica.name
                );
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
                let moved: Vec<_> = paths.map(|(rest, replica)| rest != replica.name).collect();
                if moved.is_empty() || moved.contains(&true) {
                    context.report(
                        place,
                        format_args!("module {name} not imported: it is neither in a project nor their root"),
                    );
                    continue;
                }
                if moved.len() < self.replicas.len() {
                    context.report(place, format_args!("module {name} now contains every project"));
                }
                self.add_alias(place, "rsync", name, "/".into());
            }
            if comment.is_some() {
                context.report(
                    place,
                    format_args!("the comment of module {name} is not imported"),
                );
            }
        }
        for (name, place) in &daemon.private {
            if self
                .replicas
                .iter()
                .any(|replica| replica.name.eq_ignore_ascii_case(name))
            {
                let message =
                    format_args!("module {name} becomes public, because its project is; or leave rsync off");
                context.report(place, message);
            }
        }
    }
}
