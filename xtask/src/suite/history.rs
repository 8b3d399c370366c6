//! Decides from earlier runs which steps `--changed` and `--resume` can leave out, and records this run.

use super::Session;
use super::catalog::{Step, Tier};
use super::inputs::{Graph, Inputs};
use super::passes::Passes;
use super::select::Plan;
use super::tree::Tree;
use crate::tidy::Package;
use crate::{Outcome, paths, process};
use sha2::{Digest, Sha256};
use std::collections::BTreeSet;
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
        if let Some(binary) = std::env::var_os("STEAD_BIN") {
            let bytes = std::fs::read(binary).map_err(|error| format!("STEAD_BIN: {error}"))?;
            options += &hex::encode(Sha256::digest(bytes));
        }
        Ok(Self {
            tree,
            graph: Graph::new(tree, packages),
            options,
        })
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
                plan.excluded
                    .push((step.name, "may be affected, needs --changed --all".into()));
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

fn passes(name: &str) -> Passes {
    Passes::new(&paths::logs(), name)
}

fn last_run(session: &Session) -> Passes {
    passes(&format!("{}.last", session.step.name))
}

fn package_key(package: &Package) -> String {
    format!("tests.{}", package.name)
}
