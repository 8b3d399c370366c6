//! Chooses project names, which are also a URL and an rsync module.

use super::context::{file_name, relative};
use super::layout::Replica;
use super::routes::Route;
use super::rsyncd::Daemon;
use crate::syntax;
use crate::validate::RESERVED;
use std::collections::BTreeSet;

/// Prefers the last segment of a URL, then a module's name. A name never hides another URL or module.
pub fn assign(replicas: &mut [Replica], routes: &[Route], daemon: &Daemon) {
    let urls = routes.iter().map(|route| (route.url.as_str(), &route.path));
    let public: Vec<_> =
        urls.chain(daemon.modules.iter().map(|module| (module.name.as_str(), &module.path))).collect();
    let mut taken: BTreeSet<_> = RESERVED.iter().map(|&name| name.to_owned()).collect();
    for replica in replicas {
        let mut own: Vec<_> = public
            .iter()
            .filter(|(_, path)| **path == replica.path)
            .map(|(name, _)| file_name(name))
            .collect();
        // A real directory is a better name than a symlink to it.
        let is_top_level = |name: &str| routes.iter().any(|route| route.url == name);
        own.sort_by_key(|name| (!is_top_level(name), *name != file_name(&replica.path)));
        let base = file_name(&replica.path).replace(|c: char| !c.is_ascii_alphanumeric(), "-");
        let base: String = base.trim_matches('-').chars().take(50).collect();
        let base = if base.is_empty() { "project".into() } else { base };
        let numbered = (2..).map(|number| format!("{base}-{number}"));
        let mut candidates = own.iter().map(|&name| name.to_owned()).chain([base.clone()]).chain(numbered);
        let hides = |name: &str| {
            let mut others = public.iter().filter(|(_, path)| relative(path, &replica.path).is_none());
            routes.iter().all(|route| route.url != name || route.path != replica.path)
                && (others.any(|(other, _)| relative(&other.to_lowercase(), &name.to_lowercase()).is_some())
                    || routes.iter().any(|route| relative(&route.url, name).is_some()))
        };
        let name = candidates
            .find(|name| syntax::name(name).is_ok() && !hides(name) && taken.insert(name.to_lowercase()));
        replica.name = name.unwrap_or_default();
    }
}
