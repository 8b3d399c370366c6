//! Chooses the mirror's nginx server, and walks its document root to find the public directories.

use super::context::{Context, MAX_DEPTH, Place, STEP, Text, file_name, join, relative};
use super::nginx::{Pattern, Site};
use super::nginx_syntax::{self, Directive};
use crate::Error;
use std::collections::BTreeSet;

/// A public directory.
pub struct Route {
    pub place: Place,
    /// Without leading or trailing slashes.
    pub url: String,
    pub path: String,
}

/// Directories that other files name.
#[derive(Default)]
pub struct Known {
    /// Destinations of sync commands.
    pub synced: Vec<String>,
    /// Paths of rsync modules.
    pub modules: Vec<String>,
}

impl Known {
    fn all(&self) -> impl Iterator<Item = &String> {
        self.synced.iter().chain(&self.modules)
    }
}

/// Reads the server named `name`, or else the one that publishes the most known directories.
pub fn site(context: &mut Context, text: &Text, name: Option<&str>, known: &Known) -> Result<Site, Error> {
    let block = nginx_syntax::parse(context, text)?;
    let file = Directive { place: text.place(0), name: String::new(), arguments: Vec::new(), block };
    let http = file.children("http").next().unwrap_or(&file);
    let mut best = None;
    for (index, server) in http.children("server").enumerate() {
        let mut unused = BTreeSet::new();
        let site = Site::read(&mut Context::new(context.files, context.on_host, &mut unused), http, server)?;
        context.spend(
            &server.place,
            STEP * (http.block.len() + site.locations.len() * (1 + known.all().count())),
        )?;
        let public = site.locations.iter().filter(|location| location.blocker.is_none());
        let paths: Vec<_> =
            public.filter_map(|location| Some(context.real(location.path.as_ref()?))).collect();
        let overlaps = |a: &str, b: &str| relative(a, b).or(relative(b, a)).is_some();
        let published = known.all().filter(|known| paths.iter().any(|path| overlaps(known, path))).count();
        let named = names(server).any(|(_, other)| Some(other.as_str()) == name);
        let score = (named, !paths.is_empty(), published, std::cmp::Reverse(index));
        if best.as_ref().is_none_or(|(top, _)| score > *top) {
            best = Some((score, server));
        }
    }
    let ((named, ..), chosen) = best.ok_or_else(|| text.place(0).error("found no `server` block"))?;
    if let Some(name) = name.filter(|_| context.on_host && !named) {
        return Err(text.place(0).error(format_args!("found no server named {name}")));
    }
    for other in http.children("server").filter(|server| !std::ptr::eq(*server, chosen)) {
        let name = names(other).next().map_or("_", |(_, name)| name);
        context.report(&other.place, format_args!("server {name} not imported: Stead serves one site"));
    }
    let listeners = http.children("server").flat_map(|server| server.children("listen"));
    let mut secure = listeners.filter(|listen| listen.arguments.iter().any(|argument| argument == "ssl"));
    if let Some(listen) = secure.next().filter(|_| context.on_host) {
        let message =
            "HTTPS beside HTTP needs an edge with --tls-cert or [acme]; see docs/how-to/mirror-migration.md";
        context.report(&listen.place, message);
    }
    let main = name.filter(|_| named).or(names(chosen).next().map(|(_, name)| name.as_str()));
    for (place, other) in names(chosen).filter(|(_, other)| Some(other.as_str()) != main) {
        context.report(
            place,
            format_args!("server name {other} not imported; HTTPS needs a certificate for it"),
        );
    }
    Site::read(context, http, chosen)
}

fn names(server: &Directive) -> impl Iterator<Item = (&Place, &String)> {
    let directives = server.children("server_name");
    directives.flat_map(|directive| directive.arguments.iter().map(|name| (&directive.place, name)))
}

struct Walk<'a, 'b> {
    context: &'a mut Context<'b>,
    site: &'a Site,
    known: &'a Known,
    visited: BTreeSet<String>,
    routes: Vec<Route>,
}

/// Finds the public directories. It enters only those that group several projects, such as `/pub/`.
pub fn discover(context: &mut Context, site: &Site, known: &Known) -> Result<Vec<Route>, Error> {
    let mut walk = Walk { context, site, known, visited: BTreeSet::new(), routes: Vec::new() };
    for location in site.locations.iter().filter(|location| !matches!(location.pattern, Pattern::Regex(_))) {
        walk.visit(location.prefix.trim_matches('/'), &[])?;
    }
    Ok(walk.routes)
}

impl Walk<'_, '_> {
    /// `parents` are the real paths of the enclosing directories.
    fn visit(&mut self, url: &str, parents: &[&str]) -> Result<(), Error> {
        let (site, files) = (self.site, self.context.files);
        self.context
            .spend(&site.place, STEP + site.locations.len() + self.routes.len() + self.known.all().count())?;
        if !self.visited.insert(url.into()) || url == "robots.txt" {
            return Ok(());
        }
        let as_directory = format!("/{url}/").replace("//", "/");
        let path = site.path(&as_directory).map(|path| self.context.real(&path));
        let entries = path.as_ref().and_then(|path| files.entries(&format!("{path}/")));
        let is_synced = path.as_ref().is_some_and(|path| self.known.synced.contains(path));
        let is_directory = entries.is_some() || is_synced;
        let request = if is_directory || path.is_none() { as_directory } else { format!("/{url}") };
        let Some(location) = site.select(&request) else {
            return Ok(());
        };
        if let Some(blocker) = &location.blocker {
            self.context
                .report(blocker, format_args!("{request} not imported: nginx does not serve it to everyone"));
            return Ok(());
        }
        let place = &location.place;
        if !url.is_empty() && path.as_ref().is_some_and(|path| files.is_private_directory(path)) {
            self.context.report(place, format_args!("/{url}/ not imported: it is not world-readable"));
            return Ok(());
        }
        let inside_route = self
            .routes
            .iter()
            .any(|route| relative(url, &route.url).is_some_and(|rest| Some(join(&route.path, rest)) == path));
        let Some(path) = path.filter(|_| is_directory) else {
            if !inside_route && (location.has_own_path || !parents.is_empty()) {
                self.context.report(
                    place,
                    format_args!("{request} not imported: it is not a directory of a project"),
                );
            }
            return Ok(());
        };
        let is_link = parents.last().is_some_and(|parent| join(parent, file_name(url)) != path);
        if inside_route || (is_link && !site.follows_symlinks && !location.has_own_path) {
            return Ok(());
        }
        let in_tree = self.known.synced.iter().any(|tree| relative(&path, tree).is_some());
        let is_internal = !in_tree && (file_name(url).starts_with('.') || file_name(url) == "lost+found");
        if is_internal || parents.len() > MAX_DEPTH || parents.contains(&path.as_str()) {
            self.context
                .report(place, format_args!("{request} not imported: it is hidden, or a symlink loop"));
            return Ok(());
        }

        let entries = entries.unwrap_or_default();
        self.context.spend(place, STEP * entries.len())?;
        let target =
            |name: &str| files.resolve(&join(&path, name)).filter(|real| relative(real, &path).is_none());
        let links: Vec<_> = entries.iter().filter_map(|name| Some((name, target(name)?))).collect();
        let contains = |others: &[String]| others.iter().any(|other| relative(other, &path).is_some());
        let is_group = contains(&self.known.synced)
            || (contains(&self.known.modules) && !self.known.modules.contains(&path))
            || (!links.is_empty() && links.len() == entries.len());
        let parents = [parents, &[path.as_str()]].concat();
        if url.is_empty() || (is_group && !in_tree) {
            return entries.iter().try_for_each(|name| self.visit(&join(url, name), &parents));
        }
        for (name, _) in links {
            self.context
                .report(place, format_args!("/{url}/{name} not imported: the symlink leaves its project"));
        }
        self.routes.push(Route { place: place.clone(), url: url.into(), path });
        Ok(())
    }
}
