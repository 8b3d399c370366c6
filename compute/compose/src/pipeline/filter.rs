//! The conditions of `when` and `trigger`. An unknown one is an error, because ignoring it could run a deployment.

use super::expression::Expression;
use super::pattern::{matches_path, matches_pattern};
use crate::document::{Item, Result};
use std::collections::BTreeMap;

/// The events of Drone and Woodpecker. Only the first five occur here.
const EVENTS: &str = "push manual tag pull_request cron custom deployment promote pull_request_closed pull_request_metadata release rollback";
/// The conditions that are patterns, each with the variable that it tests.
const VARIABLES: [(&str, &str); 11] = [
    ("branch", "CI_COMMIT_BRANCH"),
    ("event", "CI_PIPELINE_EVENT"),
    ("ref", "CI_COMMIT_REF"),
    ("repo", "CI_REPO"),
    ("tag", "CI_COMMIT_TAG"),
    ("cron", "CI_PIPELINE_CRON"),
    ("platform", "CI_SYSTEM_PLATFORM"),
    ("instance", "CI_SYSTEM_HOST"),
    ("action", "DRONE_BUILD_ACTION"),
    ("environment", "CI_PIPELINE_DEPLOY_TARGET"),
    ("target", "CI_PIPELINE_DEPLOY_TARGET"),
];

#[derive(Debug, Default)]
struct Patterns {
    include: Vec<String>,
    exclude: Vec<String>,
}

#[derive(Debug)]
struct Paths {
    patterns: Patterns,
    /// A commit message with this text passes the condition.
    ignore_message: Option<String>,
    on_empty: bool,
}

/// Conditions that must all hold.
#[derive(Debug, Default)]
pub struct Filter {
    /// By their key in [`VARIABLES`].
    patterns: BTreeMap<&'static str, Patterns>,
    status: Option<Patterns>,
    paths: Option<Paths>,
    matrix: Vec<(String, Patterns)>,
    expression: Option<Expression>,
    excludes_local: bool,
}

/// The properties of a run that conditions test.
#[derive(Clone, Copy, Debug)]
pub struct Facts<'a> {
    /// The `CI_` variables, and those of the matrix and the step.
    pub variables: &'a BTreeMap<String, String>,
    /// The files that a push or pull request changes. Without them, path conditions hold.
    pub changed_files: Option<&'a [String]>,
    /// The run is not on the cluster.
    pub is_local: bool,
}

impl Patterns {
    fn read(item: &Item<'_>) -> Result<Self> {
        let (include, exclude) = match item.value.is_object() {
            true => (item.get("include").texts()?, item.get("exclude").texts()?),
            false => (item.texts()?, Vec::new()),
        };
        Ok(Self { include, exclude })
    }

    /// Refuses a pattern that matches no possible value, because a typo would skip a step or run an excluded one.
    fn read_choices(item: &Item<'_>, key: &str, known: &str, expected: &str) -> Result<Self> {
        let patterns = Self::read(item)?;
        let is_unknown = |pattern: &&String| !known.split(' ').any(|value| matches_pattern(pattern, value));
        match patterns.include.iter().chain(&patterns.exclude).find(is_unknown) {
            Some(pattern) => item.error(format!("unknown {key} {pattern:?}; expected {expected}")),
            None => Ok(patterns),
        }
    }

    fn admit(&self, value: &str, matches: fn(&str, &str) -> bool) -> bool {
        let matches = |pattern: &String| matches(pattern, value);
        (self.include.is_empty() || self.include.iter().any(matches)) && !self.exclude.iter().any(matches)
    }
}

impl Paths {
    fn read(item: &Item<'_>) -> Result<Self> {
        let on_empty = item.get("on_empty");
        Ok(Self {
            patterns: Patterns::read(item)?,
            ignore_message: item.get("ignore_message").text()?,
            on_empty: !on_empty.exists() || on_empty.flag()?,
        })
    }

    fn admit(&self, facts: &Facts<'_>) -> bool {
        let message = facts.get("CI_COMMIT_MESSAGE").to_lowercase();
        let is_ignored = |text: &String| !text.is_empty() && message.contains(&text.to_lowercase());
        self.ignore_message.iter().any(is_ignored)
            || facts.changed_files.is_none_or(|files| match files {
                [] => self.on_empty,
                files => files.iter().any(|file| self.patterns.admit(file, matches_path)),
            })
    }
}

impl Filter {
    fn read(item: &Item<'_>) -> Result<Self> {
        let mut filter = Self::default();
        for (key, value) in item.entries()? {
            match key.as_str() {
                "status" => {
                    filter.status =
                        Some(Patterns::read_choices(&value, &key, "success failure", "success or failure")?)
                }
                "event" => {
                    let expected = "push, manual, tag, pull_request or cron";
                    let patterns = Patterns::read_choices(&value, &key, EVENTS, expected)?;
                    filter.patterns.insert("event", patterns);
                }
                "path" | "paths" => filter.paths = Some(Paths::read(&value)?),
                "evaluate" => filter.expression = value.parse(Expression::parse)?,
                "local" => filter.excludes_local = !value.flag()?,
                "matrix" => filter.read_matrix(&value)?,
                _ => match VARIABLES.iter().find(|(known, _)| *known == key) {
                    Some((key, _)) => drop(filter.patterns.insert(key, Patterns::read(&value)?)),
                    None => {
                        let known = VARIABLES.map(|(key, _)| key).join(", ");
                        return value.error(format!(
                            "unknown condition; expected {known}, status, path, matrix, local or evaluate"
                        ));
                    }
                },
            }
        }
        Ok(filter)
    }

    fn read_matrix(&mut self, item: &Item<'_>) -> Result<()> {
        if item.value.get("exclude").is_some() {
            return item.error("exclude is not supported here; use evaluate");
        }
        let wanted = match item.value.get("include") {
            Some(_) => item.get("include"),
            None => item.clone(),
        };
        for (name, value) in wanted.entries()? {
            self.matrix.push((name, Patterns::read(&value)?));
        }
        Ok(())
    }

    fn names_event(&self, event: &str) -> bool {
        let patterns = self.patterns.get("event");
        patterns.is_some_and(|patterns| patterns.include.iter().any(|named| named == event))
    }

    fn holds(&self, facts: &Facts<'_>, has_failed: bool) -> bool {
        let event = facts.get("CI_PIPELINE_EVENT");
        let matches = |(key, variable): &(&str, &str)| {
            let applies = match *key {
                "branch" => event != "tag",
                "tag" | "cron" => event == *key,
                _ => true,
            };
            // `{event: [push, tag], branch: main}` admits tags, but `{branch: main}` does not.
            (!applies && self.names_event(event))
                || (self.patterns.get(key))
                    .is_none_or(|patterns| patterns.admit(facts.get(variable), matches_pattern))
        };
        let status = if has_failed { "failure" } else { "success" };
        VARIABLES.iter().all(matches)
            && (self.status.as_ref()).map_or(!has_failed, |patterns| patterns.admit(status, matches_pattern))
            && self.matrix.iter().all(|(name, patterns)| patterns.admit(facts.get(name), matches_pattern))
            && self.expression.iter().all(|expression| expression.holds(facts.variables))
            && self.paths.iter().all(|paths| paths.admit(facts))
            && !(self.excludes_local && facts.is_local)
    }
}

impl<'a> Facts<'a> {
    /// A run on the cluster, whose changed files are not known.
    pub fn new(variables: &'a BTreeMap<String, String>) -> Self {
        Self { variables, changed_files: None, is_local: false }
    }

    fn get(&self, name: &str) -> &str {
        self.variables.get(name).map_or("", String::as_str)
    }

    /// Whether any of the filters holds. Unless a filter names a status, it requires that nothing has failed.
    pub fn admit(&self, filters: &[Filter], has_failed: bool) -> bool {
        (filters.is_empty() && !has_failed) || filters.iter().any(|filter| filter.holds(self, has_failed))
    }
}

/// Whether the filters admit a run. Unless a filter names a status, it requires that nothing has failed.
///
/// [`Facts::admit`] also knows the values that the other conditions test.
pub fn admits(filters: &[Filter], branch: &str, event: &str, has_failed: bool) -> bool {
    let variables = BTreeMap::from([
        ("CI_COMMIT_BRANCH".into(), branch.into()),
        ("CI_COMMIT_REF".into(), format!("refs/heads/{branch}")),
        ("CI_PIPELINE_EVENT".into(), event.into()),
    ]);
    Facts::new(&variables).admit(filters, has_failed)
}

/// Whether a filter includes an event by its name.
pub fn names_event(filters: &[Filter], event: &str) -> bool {
    filters.iter().any(|filter| filter.names_event(event))
}

pub fn read(list: &Item<'_>) -> Result<Vec<Filter>> {
    list.items().iter().map(Filter::read).collect()
}

/// The conditions of a whole document, including the older key `branches`.
pub fn read_workflow(root: &Item<'_>) -> Result<Vec<Filter>> {
    let (mut filters, branches) = (read(&root.get("when").or(root.get("trigger")))?, root.get("branches"));
    if branches.exists() {
        filters.resize_with(filters.len().max(1), Filter::default);
        for filter in &mut filters {
            if filter.patterns.insert("branch", Patterns::read(&branches)?).is_some() {
                return branches.error("when also has a branch condition; keep one");
            }
        }
    }
    Ok(filters)
}
