//! Steps and services, and their order.

use super::filter::{self, Filter};
use crate::document::{Item, Result, step_order};
use std::collections::BTreeMap;
use stead_workload::check_dependencies;

const MAX_STEPS: usize = 100;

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

/// Settings of a step that [`Step`] cannot hold.
#[derive(Debug, Default, PartialEq)]
pub struct StepOptions {
    /// The working directory, from the workspace.
    pub directory: Option<String>,
    /// For a service: replaces the arguments of the image's entrypoint.
    pub command: Option<Vec<String>>,
}

impl Step {
    fn set_variables<'a>(&mut self, variables: impl IntoIterator<Item = (String, Item<'a>)>) -> Result<()> {
        for (key, value) in variables {
            self.secrets.remove(&key);
            match value.value.get("from_secret") {
                Some(_) => self.secrets.insert(key, value.get("from_secret").required()?),
                None => {
                    let texts = value.texts();
                    let text = texts.map_or_else(|_| value.value.to_string(), |texts| texts.join(","));
                    self.environment.insert(key, text)
                }
            };
        }
        Ok(())
    }

    fn read_environment(&mut self, environment: &Item<'_>) -> Result<()> {
        if environment.value.is_array() {
            let pairs = environment.pairs()?.into_iter();
            self.environment.extend(pairs.map(|(key, value)| (key, value.unwrap_or_default())));
        }
        self.set_variables(environment.entries().unwrap_or_default())
    }

    fn read_secrets(&mut self, list: &Item<'_>) -> Result<()> {
        for item in list.items() {
            let (source, target) = match item.value.is_object() {
                true => (item.get("source").required()?, item.get("target").required()?),
                false => (item.required()?, item.required()?),
            };
            self.secrets.insert(variable_name(&target), source);
        }
        Ok(())
    }
}

fn variable_name(key: &str) -> String {
    key.to_uppercase().replace(['-', '.'], "_")
}

fn read(root: &Item<'_>, item: &Item<'_>, name: String, is_service: bool) -> Result<Step> {
    let failure = item.get("failure").choice(&[("ignore", true), ("fail", false), ("always", false)])?;
    let mut step = Step {
        name,
        image: item.get("image").text()?.unwrap_or_default(),
        commands: item.get("commands").texts()?,
        entrypoint: item.get("entrypoint").command()?,
        depends_on: item.get("depends_on").texts()?,
        when: filter::read(&item.get("when"))?,
        detached: item.get("detach").flag()? || is_service,
        may_fail: failure.unwrap_or(false),
        privileged: item.get("privileged").flag()?,
        ..Step::default()
    };
    step.read_environment(&root.get("environment"))?;
    step.read_environment(&item.get("environment"))?;
    let settings = item.get("settings").entries()?.into_iter();
    step.set_variables(settings.map(|(key, value)| (format!("PLUGIN_{}", variable_name(&key)), value)))?;
    step.read_secrets(&item.get("secrets"))?;
    // A service's name is a host name.
    let limit = if step.detached { 63 } else { 200 };
    let is_valid = step.name.len() <= limit && !step.name.contains(char::is_control);
    match (is_valid, step.image.is_empty() && step.commands.is_empty()) {
        (true, false) => Ok(step),
        (false, _) => item.error(format!("a name has at most {limit} printable characters")),
        (_, true) => item.error("a step needs an image or commands"),
    }
}

fn read_options(item: &Item<'_>, step: &Step) -> Result<StepOptions> {
    Ok(StepOptions {
        directory: item.get("directory").text()?,
        // In any other step, it is more likely a typo of `commands`.
        command: match step.detached && step.commands.is_empty() {
            true => item.get("command").command()?,
            false => None,
        },
    })
}

/// The entries of a list or mapping of steps, in the order of the file.
fn named<'a>(list: &Item<'a>, prefix: &str, text: &str) -> Result<Vec<(String, Item<'a>)>> {
    if list.value.is_object() {
        let order = step_order(&format!("\n{text}").replace("\npipeline:", "\nsteps:"));
        let mut entries = list.entries()?;
        entries.sort_by_key(|(name, _)| order.iter().position(|key| key == name));
        return Ok(entries);
    }
    let name = |(index, item): (usize, Item<'a>)| {
        let name = item.get("name").text()?.filter(|name| !name.is_empty());
        Ok((name.unwrap_or_else(|| format!("{prefix}-{}", index + 1)), item))
    };
    list.items().into_iter().enumerate().map(name).collect()
}

/// Makes each step wait for the previous one. Consecutive steps of one group run in parallel.
fn chain(steps: &mut [Step], groups: &[Option<String>]) {
    let (mut previous, mut current) = (Vec::new(), Vec::new());
    for (index, step) in steps.iter_mut().enumerate() {
        if index == 0 || groups[index].is_none() || groups[index] != groups[index - 1] {
            previous = std::mem::take(&mut current);
        }
        step.depends_on.clone_from(&previous);
        current.push(step.name.clone());
    }
}

/// Returns the services and steps, and the options of those that have any.
pub fn read_all(root: &Item<'_>, text: &str) -> Result<(Vec<Step>, BTreeMap<String, StepOptions>)> {
    let (mut steps, mut options) = (Vec::<Step>::new(), BTreeMap::new());
    let (mut services, mut groups, mut is_graph) = (Vec::new(), Vec::new(), false);
    let main = if root.get("steps").exists() { "steps" } else { "pipeline" };
    for (section, prefix) in [("services", "service"), (main, "step")] {
        for (name, item) in named(&root.get(section), prefix, text)? {
            if steps.iter().any(|other| other.name == name) || steps.len() == MAX_STEPS {
                return item
                    .error(format!("names must be unique, and there may be at most {MAX_STEPS} steps"));
            }
            is_graph |= item.get("depends_on").exists();
            groups.push(item.get("group").text()?);
            let mut step = read(root, &item, name, section == "services")?;
            options.insert(step.name.clone(), read_options(&item, &step)?);
            step.depends_on.extend(services.iter().cloned());
            services.extend((section == "services").then(|| step.name.clone()));
            steps.push(step);
        }
    }
    if steps.iter().all(|step| step.detached) {
        return Err("steps: there must be at least one step".into());
    }
    if !is_graph {
        chain(&mut steps, &groups);
    }
    // Drone has an implicit step of this name.
    if !options.contains_key("clone") {
        steps.iter_mut().for_each(|step| step.depends_on.retain(|name| name != "clone"));
    }
    let graph =
        steps.iter().map(|step| (step.name.as_str(), step.depends_on.iter().map(String::as_str).collect()));
    check_dependencies(graph.collect())?;
    options.retain(|_, options| *options != StepOptions::default());
    Ok((steps, options))
}
