//! A repository's workflows: one for each file, YAML document and combination of a matrix.

use super::{Facts, Pipeline, StepOptions, substitute, yaml};
use crate::MAX_FILE_BYTES;
use crate::document::{Item, Result};
use std::collections::BTreeMap;
use std::path::Path;
use stead_workload::check_dependencies;

const MAX_WORKFLOWS: usize = 64;

type Variables = BTreeMap<String, String>;

/// Steps that share a workspace.
#[derive(Debug, Default)]
pub struct Workflow {
    /// The document's `name`, or else its file's. The combinations of a matrix share it.
    pub name: String,
    /// The name, with the number of the combination. It is unique.
    pub label: String,
    /// Its steps and conditions.
    pub pipeline: Pipeline,
    /// The options of the steps that have any.
    pub options: BTreeMap<String, StepOptions>,
    /// The values of its combination.
    pub matrix: Variables,
    /// The variables of its steps: the run's, the matrix's and its own.
    pub variables: Variables,
    /// The names of the workflows that must end first.
    pub depends_on: Vec<String>,
    /// The platform that it needs, as a pattern such as `linux/arm64` or `windows/*`.
    pub platform: Option<String>,
    /// Its workspace starts empty.
    pub skips_clone: bool,
    /// It asks for the repository's submodules.
    pub wants_submodules: bool,
    /// The dependencies that need not exist.
    optional: Vec<String>,
    /// Whether it runs after a failure, for each value of `runs_on`.
    runs_on: Vec<bool>,
}

impl Workflow {
    /// Whether it runs, given whether a workflow that it depends on has failed.
    pub fn is_admitted(&self, facts: &Facts<'_>, has_failed: bool) -> bool {
        let admit = |has_failed| facts.admit(&self.pipeline.when, has_failed);
        match self.runs_on.is_empty() {
            true => admit(has_failed),
            false => self.runs_on.contains(&has_failed) && (admit(false) || admit(has_failed)),
        }
    }

    fn read_order(&mut self, root: &Item<'_>) -> Result<()> {
        for item in root.get("depends_on").items() {
            let name = if item.value.is_object() { item.get("name") } else { item.clone() };
            self.depends_on.push(name.required()?);
            if item.get("optional").flag()? {
                self.optional.push(name.required()?);
            }
        }
        for item in root.get("runs_on").items() {
            self.runs_on.extend(item.choice(&[("success", false), ("failure", true)])?);
        }
        Ok(())
    }

    fn read_platform(&mut self, root: &Item<'_>) -> Result<()> {
        let platform = root.get("platform");
        self.platform = match platform.value.is_object() {
            true => Some(format!(
                "{}/{}",
                platform.get("os").text()?.unwrap_or("linux".into()),
                platform.get("arch").text()?.unwrap_or("*".into())
            )),
            false => platform.text()?,
        };
        for (key, value) in root.get("labels").entries().unwrap_or_default() {
            match key.as_str() {
                "platform" => self.platform = value.text()?,
                _ => value.warn("ignored, because any node may run a pipeline"),
            }
        }
        self.platform.take_if(|platform| platform.is_empty());
        Ok(())
    }

    fn read_clone(&mut self, root: &Item<'_>) -> Result<()> {
        let clone = root.get("clone");
        self.skips_clone = root.get("skip_clone").flag()?;
        let steps = match clone.value.is_object() {
            true => clone.entries()?,
            false => clone.items().into_iter().map(|item| (String::new(), item)).collect(),
        };
        for (key, item) in steps {
            let settings = item.value.get("settings").unwrap_or(item.value);
            let image = item.value["image"].as_str().unwrap_or("git");
            let is_custom = item.value.get("commands").is_some() || !image.contains("git");
            self.skips_clone |= key == "disable" && item.flag()?;
            self.wants_submodules |= settings["recursive"] == true;
            if is_custom || settings["lfs"] == true || settings.get("submodule_override").is_some() {
                item.warn("ignored, because the runner clones the repository itself, without LFS files");
            }
        }
        Ok(())
    }
}

fn too_many<T>() -> Result<T> {
    Err(format!("there may be at most {MAX_WORKFLOWS} workflows, counting each combination of a matrix"))
}

/// The combinations of a matrix. Without one, there is a single empty combination.
fn combinations(matrix: &Item<'_>) -> Result<Vec<Variables>> {
    let axes = matrix.entries()?;
    if let Some((_, list)) = axes.iter().find(|(name, _)| name == "include") {
        if axes.len() > 1 || list.items().is_empty() {
            return matrix.error("expected either variables, or include with a list of combinations");
        }
        let read = |item: &Item<'_>| {
            let values = item.entries()?.into_iter();
            values.map(|(name, value)| Ok((name, value.text()?.unwrap_or_default()))).collect()
        };
        return list.items().iter().map(read).collect();
    }
    let mut all = vec![Variables::new()];
    for (name, axis) in axes {
        let values = axis.texts()?;
        if values.is_empty() {
            return axis.error("a value is required");
        } else if all.len() * values.len() > MAX_WORKFLOWS {
            return too_many();
        }
        let with = |base: &Variables, value: &String| {
            let mut combination = base.clone();
            combination.insert(name.clone(), value.clone());
            combination
        };
        all = all.iter().flat_map(|base| values.iter().map(|value| with(base, value))).collect();
    }
    Ok(all)
}

/// Adds the workflows of one document.
fn read_document(
    text: &str,
    default_name: &str,
    variables: &Variables,
    all: &mut Vec<Workflow>,
) -> Result<()> {
    let (mut document, _) = yaml::parse(text)?;
    substitute::apply(&mut document.value, variables)?;
    let root = document.root();
    if matches!(root.value["kind"].as_str(), Some("signature" | "secret")) {
        return Ok(());
    }
    let name = root.get("name").text()?.unwrap_or(default_name.into());
    if name.len() > 200 || name.contains(char::is_control) || all.iter().any(|other| other.name == name) {
        return Err(format!(
            "the workflow name {name:?} must be unique, and have at most 200 printable characters"
        ));
    }
    let combinations = combinations(&root.get("matrix"))?;
    if all.len() + combinations.len() > MAX_WORKFLOWS {
        return too_many();
    }
    for (index, matrix) in combinations.iter().enumerate() {
        let mut workflow = Workflow {
            name: name.clone(),
            label: match combinations.len() {
                1 => name.clone(),
                _ => format!("{name}#{}", index + 1),
            },
            matrix: matrix.clone(),
            variables: matrix.clone(),
            ..Workflow::default()
        };
        workflow.variables.extend(variables.clone());
        let number = (all.len() + 1).to_string();
        for (key, value) in [
            ("CI_WORKFLOW_NAME", &name),
            ("CI_WORKFLOW_NUMBER", &number),
            ("CI_JOB_NUMBER", &number),
            ("DRONE_STAGE_NAME", &name),
            ("DRONE_STAGE_NUMBER", &number),
        ] {
            workflow.variables.insert(key.into(), value.clone());
        }
        let (mut document, text) = yaml::parse(text)?;
        let deferred = substitute::apply(&mut document.value, &workflow.variables)?;
        let root = document.root();
        root.get("matrix");
        workflow.read_order(&root)?;
        workflow.read_platform(&root)?;
        workflow.read_clone(&root)?;
        (workflow.pipeline, workflow.options) = super::read(&document, &text, &deferred)?;
        all.push(workflow);
    }
    Ok(())
}

fn read_file(path: &str, text: &str, variables: &Variables, all: &mut Vec<Workflow>) -> Result<()> {
    if text.len() > MAX_FILE_BYTES {
        return Err(format!("the file exceeds {} KiB", MAX_FILE_BYTES >> 10));
    }
    let stem = Path::new(path).file_stem().unwrap_or_default().to_string_lossy();
    let stem = stem.trim_start_matches('.');
    let text = text.replace("\r\n", "\n").replace('\r', "\n");
    for (index, document) in yaml::documents(&text).enumerate() {
        match index {
            0 => read_document(&document, stem, variables, all)?,
            1..=MAX_WORKFLOWS => read_document(&document, &format!("{stem}-{}", index + 1), variables, all)?,
            _ => return too_many(),
        }
    }
    Ok(())
}

/// Parses pairs of a file's path and its text. Each workflow follows those that it depends on.
pub fn parse_workflows(files: &[(String, String)], variables: &Variables) -> Result<Vec<Workflow>> {
    let mut pending = Vec::new();
    for (path, text) in files {
        read_file(path, text, variables, &mut pending).map_err(|problem| format!("{path}: {problem}"))?;
    }
    let names = Vec::from_iter(pending.iter().map(|workflow| workflow.name.clone()));
    let Some(first) = names.first() else {
        let paths = Vec::from_iter(files.iter().map(|(path, _)| path.as_str()));
        return Err(format!("{}: there must be at least one step", paths.join(", ")));
    };
    // One file of a folder can be run by itself.
    let is_alone = files.len() == 1 && names.iter().all(|name| name == first);
    for workflow in &mut pending {
        if is_alone && !std::mem::take(&mut workflow.depends_on).is_empty() {
            workflow.pipeline.warnings.push("depends_on: ignored, because there is no other workflow".into());
        }
        workflow.depends_on.retain(|name| names.contains(name) || !workflow.optional.contains(name));
    }
    let graph =
        pending.iter().map(|one| (one.name.as_str(), one.depends_on.iter().map(String::as_str).collect()));
    check_dependencies(graph.collect()).map_err(|problem| format!("workflows: {problem}"))?;
    let mut ordered = Vec::new();
    while let Some(index) =
        pending.iter().position(|one| pending.iter().all(|other| !one.depends_on.contains(&other.name)))
    {
        ordered.push(pending.remove(index));
    }
    match pending.first() {
        Some(workflow) => Err(format!("workflows: the dependencies of {} form a cycle", workflow.label)),
        None => Ok(ordered),
    }
}
