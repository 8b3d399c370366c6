//! Pipeline files in the syntax of Drone and Woodpecker.
//!
//! [`parse`] reads one document. [`parse_workflows`] reads a repository's files, with their documents and matrices.

mod expression;
mod filter;
mod pattern;
mod step;
mod substitute;
#[cfg(test)]
mod tests;
mod workflow;
mod yaml;

pub use filter::{Facts, Filter, admits, names_event};
pub use pattern::matches_pattern;
pub use step::{Step, StepOptions};
pub use workflow::{Workflow, parse_workflows};

use crate::document::{Document, Result};
use std::collections::BTreeMap;

/// A parsed pipeline.
#[derive(Debug, Default)]
pub struct Pipeline {
    /// The services, and then the steps.
    pub steps: Vec<Step>,
    /// Trigger conditions for the whole pipeline.
    pub when: Vec<Filter>,
    /// Every key that has no effect.
    pub warnings: Vec<String>,
}

/// Reads the steps and conditions. The caller must have read all other keys that it supports.
fn read(
    document: &Document,
    text: &str,
    deferred: &BTreeMap<String, String>,
) -> Result<(Pipeline, BTreeMap<String, StepOptions>)> {
    let root = document.root();
    for key in ["kind", "type", "name", "variables"] {
        root.get(key);
    }
    warn_about(&root, &["node", "volumes", "workspace"]);
    let (mut steps, options) = step::read_all(&root, text)?;
    for step in &mut steps {
        let is_used = |name: &str| {
            let mut scripts = step.commands.iter().chain(step.entrypoint.iter().flatten());
            scripts.any(|script| script.contains(name))
        };
        let used = deferred.iter().filter(|(name, _)| is_used(name));
        let used = Vec::from_iter(used.map(|(name, value)| (name.clone(), value.clone())));
        step.environment.extend(used);
    }
    let when = filter::read_workflow(&root)?;
    let mut warnings = document.warnings();
    for path in document.unread() {
        match document.suggest(&path) {
            hint if hint.is_empty() => warnings.push(format!("{path}: not supported")),
            hint => return Err(format!("{path}: unknown key{hint}")),
        }
    }
    warnings.sort();
    let pipeline = Pipeline { steps, when, warnings };
    Ok((pipeline, options))
}

/// Reports valid keys that have no effect here, so that they are not mistaken for typos.
fn warn_about(item: &crate::document::Item<'_>, keys: &[&str]) {
    for value in keys.iter().map(|key| item.get(key)) {
        if value.exists() {
            value.warn("not supported");
        }
    }
}

/// Parses and validates a pipeline. Steps run in order, unless any has `depends_on`.
pub fn parse(text: &str, variables: &BTreeMap<String, String>) -> Result<Pipeline> {
    let (mut document, text) = yaml::parse(text)?;
    let deferred = substitute::apply(&mut document.value, variables)?;
    if document.root().get("matrix").exists() {
        return Err("matrix: not supported".into());
    }
    let (mut pipeline, options) = read(&document, &text, &deferred)?;
    let ignored = |name| format!("step {name}: directory and command are not supported");
    pipeline.warnings.extend(options.keys().map(ignored));
    Ok(pipeline)
}

/// Parses workflows, and evaluates their conditions. No input may panic.
pub fn fuzz(text: &str) {
    let variables = BTreeMap::from([("CI_COMMIT_TAG".to_owned(), "v1/\u{e9}".to_owned())]);
    let changed = ["a/b/c.d".to_owned()];
    for workflow in parse_workflows(&[("ci.yml".into(), text.into())], &variables).unwrap_or_default() {
        let mut facts = Facts::new(&workflow.variables);
        facts.changed_files = Some(&changed);
        workflow.is_admitted(&facts, false);
    }
}
