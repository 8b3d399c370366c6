//! The `[alias]` table.

use crate::Fleet;
use crate::error::unknown;
use crate::syntax::{Verdict, disjoint, expect, is_word, path};
use crate::validate::Checker;
use schemars::JsonSchema;
use serde::{Deserialize, Serialize};
use std::collections::{BTreeMap, BTreeSet};

const MAX_ALIASES: usize = 5000;
/// No valid alias is longer.
const MAX_PATH_BYTES: usize = 500;
/// The first path segments that edges and the redirector use themselves.
const ROUTES: &[&str] =
    &[".well-known", "_stead", "api", "edge", "metalink", "mirrorlist", "robots.txt", "status", "trigger"];

/// Additional public names of projects and their directories. Each value is `PROJECT` or `PROJECT/DIRECTORY`.
#[derive(Clone, Debug, Default, PartialEq, Eq, Serialize, Deserialize, JsonSchema)]
#[serde(default)]
pub struct Aliases {
    /// By URL path, without leading or trailing slashes.
    pub http: BTreeMap<String, String>,
    /// By rsync module name. The value can also be [`Self::ROOT`].
    pub rsync: BTreeMap<String, String>,
}

impl Aliases {
    /// The target of an rsync module that contains every project.
    pub const ROOT: &str = "/";

    /// Splits a target into the project and the directory, which may be empty.
    pub fn split(target: &str) -> (&str, &str) {
        target.split_once('/').unwrap_or((target, ""))
    }

    /// Replaces the alias at the start of a decoded URL path, which has no leading slash.
    pub fn resolve(&self, path: &[u8]) -> Option<Vec<u8>> {
        if self.http.is_empty() {
            return None;
        }
        (1..=path.len().min(MAX_PATH_BYTES))
            .filter(|end| matches!(path.get(*end), None | Some(b'/')))
            .find_map(|end| {
                let target = self.http.get(str::from_utf8(&path[..end]).ok()?)?;
                Some([target.as_bytes(), &path[end..]].concat())
            })
    }

    /// The entries that HTTP aliases of `served` projects add to a directory. The root is the empty string.
    pub fn children(&self, directory: &str, served: impl Fn(&str) -> bool) -> BTreeSet<&str> {
        let prefix = format!("{directory}/");
        let aliases = self.http.iter();
        aliases
            .filter(|(_, target)| served(Self::split(target).0))
            .filter_map(|(alias, _)| alias.strip_prefix(prefix.trim_start_matches('/')))
            .map(|rest| Self::split(rest).0)
            .collect()
    }

    pub(crate) fn check(&self, fleet: &Fleet, check: &mut Checker) {
        if self.http.len() + self.rsync.len() > MAX_ALIASES {
            return check.require("", false, format_args!("the limit is {MAX_ALIASES} aliases"));
        }
        if let Err(problem) = disjoint(self.http.keys()) {
            check.require("http", false, problem);
        }
        for (alias, target) in &self.http {
            check.enter(&["alias", "http", alias]);
            check.values("", [alias], |alias| url_path(fleet, alias));
            check.values("", [target], |target| project_path(fleet, target));
        }
        // rsync merges modules whose names differ only in case.
        let projects = fleet.projects.keys();
        let mut modules: BTreeMap<_, _> = projects.map(|name| (name.to_lowercase(), name)).collect();
        for (alias, target) in &self.rsync {
            check.enter(&["alias", "rsync", alias]);
            check.values("", [alias], module_name);
            if let Some(other) = modules.insert(alias.to_lowercase(), alias) {
                check.require("", false, format_args!("the module {other:?} already exists"));
            }
            if target != Self::ROOT {
                check.values("", [target], |target| module_path(fleet, target));
            }
        }
    }
}

fn url_path(fleet: &Fleet, alias: &str) -> Verdict {
    expect(!alias.starts_with('/'), alias, "a path without a leading slash")?;
    path(alias)?;
    match Aliases::split(alias).0 {
        first if ROUTES.contains(&first) => Err(format!("the path /{first} is reserved")),
        first if fleet.projects.contains_key(first) => Err(format!("the path /{first}/ is a project")),
        _ => Ok(()),
    }
}

fn module_name(name: &str) -> Verdict {
    if name.eq_ignore_ascii_case("global") {
        return Err("this name is reserved".into());
    }
    expect(
        is_word(name, "-_.+"),
        name,
        "up to 63 letters, digits, `-`, `_`, `.` or `+`, starting with a letter or digit",
    )
}

fn project_path(fleet: &Fleet, target: &str) -> Verdict {
    expect(path(target).is_ok(), target, "PROJECT or PROJECT/DIRECTORY")?;
    match Aliases::split(target).0 {
        project if fleet.projects.contains_key(project) => Ok(()),
        project => Err(unknown("project", project, fleet.projects.keys())),
    }
}

/// `rsyncd.conf` expands `%NAME%` and trims values.
fn module_path(fleet: &Fleet, target: &str) -> Verdict {
    project_path(fleet, target)?;
    expect(
        !target.contains('%') && target.trim() == target,
        target,
        "a directory without `%` or trailing spaces",
    )
}
