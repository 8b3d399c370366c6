//! Decides from earlier runs which steps `--changed` and `--resume` can leave out, and records this run.

use super::Session;
use super::catalog::{Step, Tier};
use super::inputs::{Graph, Inputs};
use super::passes::Passes;
use super::select::Plan;
use super::tree::Tree;
use crate::package::{VERSION, sha256};
use crate::release::CHECKSUMS;
use crate::tidy::Package;
use crate::{Outcome, paths, process};
use std::collections::BTreeSet;
use std::path::PathBuf;
use std::process::Command;

/// The sources of this run, and the options that every pass depends on.
pub struct History<'a> {
    tree: &'a Tree,
    graph: Graph<'a>,
    options: String,
}

impl<'a> History<'a> {
    pub fn new(tree: &'a Tree, packages: &'a [Package], mut options: String) -> Outcome<Self> {
        options += &process::output(Command::new("rustc").arg("--version"))?;
        // Some tests run only for root.
        options += &rustix::process::geteuid().is_root().to_string();
        options += &prebuilt_digests(|name| std::env::var_os(name).map(PathBuf::from))?;
        Ok(Self { tree, graph: Graph::new(tree, packages), options })
    }

    /// Removes the steps and crates that `changes` and the earlier passes show to be unaffected.
    ///
    /// `is_quick` also leaves out, and lists, the steps that the changes reach only indirectly.
    pub fn narrow(
        &self,
        plan: &mut Plan,
        packages: &mut Vec<&Package>,
        changes: &BTreeSet<String>,
        is_quick: bool,
    ) -> Outcome {
        let is_affected = |name: &str, inputs: &Inputs| -> Outcome<bool> {
            Ok(match passes(name).contains(&self.fingerprint(inputs))? {
                Some(has_passed) => !has_passed,
                None => changes.iter().any(|path| inputs.contains(path)),
            })
        };
        for package in std::mem::take(packages) {
            if is_affected(&package_key(package), &self.graph.of_package(package))? {
                packages.push(package);
            }
        }
        for step in std::mem::take(&mut plan.steps) {
            let name = step.definition.name;
            let inputs = self.graph.of_step(name);
            let is_needed = match name {
                "build" => true,
                // New advisories appear without any change to the sources.
                "advisories" if !is_quick => true,
                "tests" => !packages.is_empty(),
                _ => is_affected(step.name, &inputs)?,
            };
            if !is_needed {
                plan.unaffected += 1;
            } else if is_quick && self.is_indirect(step, &inputs, changes) {
                plan.excluded.push((step.name, "may be affected, needs --changed --all".into()));
            } else {
                plan.steps.push(step);
            }
        }
        if !plan.steps.iter().any(|step| step.definition.needs_binary) {
            plan.steps.retain(|step| step.name != "build");
        }
        Ok(())
    }

    fn is_indirect(&self, step: &Step, inputs: &Inputs, changes: &BTreeSet<String>) -> bool {
        let name = step.definition.name;
        if step.tier != Tier::Default {
            return !changes.iter().any(|path| self.graph.is_subject(name, path));
        }
        let has_changed = |inputs: &Inputs| changes.iter().any(|path| inputs.contains(path));
        has_changed(inputs) && !has_changed(&self.graph.direct_inputs(name))
    }

    /// Whether the step's last run, whose log is still there, passed with exactly these sources and arguments.
    pub fn can_resume(&self, session: &Session) -> Outcome<bool> {
        Ok(last_run(session).contains(&self.exact(session))? == Some(true))
    }

    pub fn start(&self, session: &Session) -> Outcome {
        for (name, inputs) in self.units(session.step, session.packages) {
            passes(&name).forget(&self.fingerprint(&inputs))?;
        }
        last_run(session).clear()
    }

    /// Records a pass, except for inputs that were edited during the run: the step may have seen either version.
    pub fn record(&self, session: &Session) -> Outcome {
        let edited = self.tree.edited_since_read(&paths::root());
        for (name, inputs) in self.units(session.step, session.packages) {
            if !edited.iter().any(|path| inputs.contains(path)) {
                passes(&name).record(&self.fingerprint(&inputs))?;
            }
        }
        if edited.is_empty() {
            last_run(session).record(&self.exact(session))?;
        }
        Ok(())
    }

    /// The Rust tests are remembered by crate.
    fn units(&self, step: &Step, packages: &[&Package]) -> Vec<(String, Inputs)> {
        match step.name {
            "tests" => packages
                .iter()
                .map(|package| (package_key(package), self.graph.of_package(package)))
                .collect(),
            name => vec![(name.to_owned(), self.graph.of_step(step.definition.name))],
        }
    }

    fn fingerprint(&self, inputs: &Inputs) -> String {
        self.tree.fingerprint(&self.options, |path| inputs.contains(path))
    }

    fn exact(&self, session: &Session) -> String {
        let options = format!("{} {:?}", self.options, session.arguments());
        self.tree.fingerprint(&options, |_| true)
    }
}

/// Identifies the program and the release that the tests use instead of building their own.
fn prebuilt_digests(variable: impl Fn(&str) -> Option<PathBuf>) -> Outcome<String> {
    let checksums = variable("STEAD_SITE").map(|site| site.join(VERSION).join(CHECKSUMS));
    let mut digests = String::new();
    for (name, file) in [("STEAD_BIN", variable("STEAD_BIN")), ("STEAD_SITE", checksums)] {
        if let Some(file) = file {
            digests += &sha256(&file).map_err(|error| format!("{name}: {}: {error}", file.display()))?;
        }
    }
    Ok(digests)
}

fn passes(name: &str) -> Passes {
    Passes::new(&paths::logs(), name)
}

fn last_run(session: &Session) -> Passes {
    passes(&format!("{}.last", session.step.name))
}

fn package_key(package: &Package) -> String {
    format!("tests.{}", package.name)
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn a_pass_belongs_to_the_release_that_was_tested() -> Outcome {
        let site = paths::scratch("history-test")?;
        let with_site = || prebuilt_digests(|name| (name == "STEAD_SITE").then(|| site.clone()));
        assert!(with_site().is_err_and(|error| error.to_string().starts_with("STEAD_SITE")));

        std::fs::create_dir(site.join(VERSION))?;
        let mut digests = BTreeSet::from([prebuilt_digests(|_| None)?]);
        for checksums in ["first", "second", "first"] {
            std::fs::write(site.join(VERSION).join(CHECKSUMS), checksums)?;
            digests.insert(with_site()?);
        }
        assert_eq!(digests.len(), 3);
        Ok(())
    }
}
