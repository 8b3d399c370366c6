//! Pipeline files in the step syntax of Drone and Woodpecker.

use crate::document::{Document, Item, Result, rewrite, step_order};
use std::collections::BTreeMap;
use stead_workload::check_dependencies;

const MAX_STEPS: usize = 100;
/// The events of Drone and Woodpecker. Only the first two occur here.
const EVENTS: &str = "push manual cron custom deployment promote pull_request pull_request_closed pull_request_metadata release rollback tag";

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

/// A step or a service.
#[derive(Debug, Default)]
pub struct Step {
    /// Its name, which is also a service's host name.
    pub name: String,
    /// The image, or a built-in step such as `stead/deploy`.
    pub image: String,
    /// Shell commands. Without them, the image's own command runs.
    pub commands: Vec<String>,
    /// Replaces the image's entrypoint.
    pub entrypoint: Option<Vec<String>>,
    /// Environment variables. A plugin's settings are here as `PLUGIN_NAME`, with lists joined by commas.
    pub environment: BTreeMap<String, String>,
    /// Environment variables whose values are the secrets of these names.
    pub secrets: BTreeMap<String, String>,
    /// The steps that must end first.
    pub depends_on: Vec<String>,
    /// Alternatives, of which one must match. Empty means that all earlier steps have succeeded.
    pub when: Vec<Filter>,
    /// It keeps running while later steps run.
    pub detached: bool,
    /// Its failure does not fail the pipeline.
    pub may_fail: bool,
    /// It needs all capabilities.
    pub privileged: bool,
}

/// Conditions that must all hold: for `branch`, `event` or `status`, the patterns to include and to exclude.
#[derive(Debug, Default)]
pub struct Filter(BTreeMap<&'static str, [Vec<String>; 2]>);

/// Matches a pattern in which `*` stands for any text.
fn matches_pattern(pattern: &str, text: &str) -> bool {
    let Some((first, tail)) = pattern.split_once('*') else {
        return pattern == text;
    };
    let (middle, last) = tail.rsplit_once('*').unwrap_or(("", tail));
    let rest = text.strip_prefix(first).and_then(|rest| rest.strip_suffix(last));
    rest.and_then(|rest| {
        middle
            .split('*')
            .try_fold(rest, |rest, part| Some(rest.split_once(part)?.1))
    })
    .is_some()
}

/// Whether the filters admit a run. Unless a filter names a status, it requires that nothing has failed.
pub fn admits(filters: &[Filter], branch: &str, event: &str, has_failed: bool) -> bool {
    let facts = [
        ("branch", branch),
        ("event", event),
        ("status", if has_failed { "failure" } else { "success" }),
    ];
    let holds = |filter: &Filter, (key, value): (&str, &str)| match filter.0.get(key) {
        None => key != "status" || !has_failed,
        Some([include, exclude]) => {
            let matches = |pattern: &String| matches_pattern(pattern, value);
            (include.is_empty() || include.iter().any(matches)) && !exclude.iter().any(matches)
        }
    };
    let default = [Filter::default()];
    let filters = if filters.is_empty() { &default } else { filters };
    filters
        .iter()
        .any(|filter| facts.iter().all(|fact| holds(filter, *fact)))
}

/// Refuses a pattern that matches no possible value, because a typo would skip a step or run an excluded one.
fn check_pattern(key: &str, pattern: &str) -> Result<()> {
    let (known, expected) = match key {
        "event" => (EVENTS, "push or manual"),
        "status" => ("success failure", "success or failure"),
        _ => return Ok(()),
    };
    match known.split(' ').any(|value| matches_pattern(pattern, value)) {
        true => Ok(()),
        false => Err(format!("unknown {key} {pattern:?}; expected {expected}")),
    }
}

fn filters(list: &Item<'_>) -> Result<Vec<Filter>> {
    let mut filters = Vec::new();
    for item in list.items() {
        let mut filter = Filter::default();
        for (key, value) in item.entries()? {
            // Ignoring a condition could run a deployment that should not run.
            let Some(key) = ["branch", "event", "status"]
                .into_iter()
                .find(|known| *known == key)
            else {
                return value.error("only branch, event and status are supported");
            };
            let patterns = match value.value.is_object() {
                true => [value.get("include").texts()?, value.get("exclude").texts()?],
                false => [value.texts()?, Vec::new()],
            };
            for pattern in patterns.iter().flatten() {
                check_pattern(key, pattern).or_else(|problem| value.error(problem))?;
            }
            filter.0.insert(key, patterns);
        }
        filters.push(filter);
    }
    Ok(filters)
}

fn step(item: &Item<'_>, name: String, is_service: bool) -> Result<Step> {
    let mut step = Step {
        name,
        image: item.get("image").text()?.unwrap_or_default(),
        commands: item.get("commands").texts()?,
        entrypoint: item.get("entrypoint").command()?,
        depends_on: item.get("depends_on").texts()?,
        when: filters(&item.get("when"))?,
        detached: item.get("detach").flag()? || is_service,
        may_fail: item
            .get("failure")
            .choice(&[("ignore", true), ("fail", false)])?
            .unwrap_or(false),
        privileged: item.get("privileged").flag()?,
        ..Step::default()
    };
    let settings = item.get("settings").entries()?.into_iter().map(|(key, value)| {
        (
            format!("PLUGIN_{}", key.to_uppercase().replace(['-', '.'], "_")),
            value,
        )
    });
    let environment = item.get("environment");
    if environment.value.is_array() {
        step.environment.extend(
            environment
                .pairs()?
                .into_iter()
                .map(|(key, value)| (key, value.unwrap_or_default())),
        );
    }
    for (key, value) in environment
        .entries()
        .unwrap_or_default()
        .into_iter()
        .chain(settings)
    {
        match value.value.get("from_secret") {
            Some(_) => step.secrets.insert(key, value.get("from_secret").required()?),
            None => step.environment.insert(
                key,
                value
                    .texts()
                    .map_or_else(|_| value.value.to_string(), |texts| texts.join(",")),
            ),
        };
    }
    let is_valid = step.name.len() <= 63 && !step.name.contains(char::is_control);
    match (is_valid, step.image.is_empty() && step.commands.is_empty()) {
        (true, false) => Ok(step),
        (false, _) => item.error("a name has at most 63 printable characters"),
        (_, true) => item.error("a step needs an image or commands"),
    }
}

/// Replaces `${NAME}` for the given variables and `$$`. The shell expands everything else.
fn substitute(text: &str, variables: &BTreeMap<String, String>) -> Result<String> {
    let part = |part: &str| {
        let mut pieces = part.split("${");
        let first = pieces.next().unwrap_or_default().to_owned();
        pieces.fold(first, |output, piece| {
            let known = piece.split_once('}').and_then(|(expression, rest)| {
                let (name, length) = expression
                    .split_once(":0:")
                    .map_or((expression, Some(usize::MAX)), |(name, length)| {
                        (name, length.parse().ok())
                    });
                Some(variables.get(name)?.chars().take(length?).collect::<String>() + rest)
            });
            output + &known.unwrap_or_else(|| format!("${{{piece}"))
        })
    };
    Ok(text.split("$$").map(part).collect::<Vec<_>>().join("$"))
}

/// Parses and validates a pipeline. Steps run in order, unless any has `depends_on`.
pub fn parse(text: &str, variables: &BTreeMap<String, String>) -> Result<Pipeline> {
    let mut document = Document::parse_verbatim(text)?;
    rewrite(&mut document.value, "", &mut |text| substitute(text, variables))?;
    let root = document.root();
    if root.get("matrix").exists() {
        return Err("matrix: not supported".into());
    }
    for key in ["kind", "type", "name", "variables"] {
        root.get(key);
    }
    let (mut steps, mut services, mut is_graph) = (Vec::<Step>::new(), Vec::new(), false);
    for section in ["services", "steps"] {
        let list = root.get(section);
        let mut named = match list.value.is_object() {
            true => list.entries()?,
            false => list
                .items()
                .into_iter()
                .map(|item| Ok((item.get("name").required()?, item)))
                .collect::<Result<_>>()?,
        };
        if list.value.is_object() {
            let order = step_order(text);
            named.sort_by_key(|(name, _)| order.iter().position(|key| key == name));
        }
        for (name, item) in named {
            if steps.iter().any(|other| other.name == name) || steps.len() == MAX_STEPS {
                return item.error(format!(
                    "names must be unique, and there may be at most {MAX_STEPS} steps"
                ));
            }
            is_graph |= item.get("depends_on").exists();
            let mut step = step(&item, name, section == "services")?;
            step.depends_on.extend(services.iter().cloned());
            services.extend((section == "services").then(|| step.name.clone()));
            steps.push(step);
        }
    }
    if steps.iter().all(|step| step.detached) {
        return Err("steps: there must be at least one step".into());
    }
    for index in (1..steps.len()).filter(|_| !is_graph) {
        steps[index].depends_on = vec![steps[index - 1].name.clone()];
    }
    check_dependencies(
        steps
            .iter()
            .map(|step| {
                (
                    step.name.as_str(),
                    step.depends_on.iter().map(String::as_str).collect(),
                )
            })
            .collect(),
    )?;
    let when = filters(&root.get("when").or(root.get("trigger")))?;
    let mut warnings = Vec::new();
    for path in document.unread() {
        match document.suggest(&path) {
            hint if hint.is_empty() => warnings.push(format!("{path}: not supported")),
            hint => return Err(format!("{path}: unknown key{hint}")),
        }
    }
    Ok(Pipeline {
        steps,
        when,
        warnings,
    })
}
