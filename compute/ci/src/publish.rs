//! The built-in steps `stead/image` and `stead/deploy`.
//!
//! They have the node's authority, so every name is checked against the pipeline's grants, and every file is resolved
//! within the workspace.

use crate::builtin::{Settings, relative};
use crate::runner::{Runner, failed};
use serde_json::Value;
use std::collections::BTreeMap;
use std::io;
use std::path::Path;
use stead_cli::client::Client;
use stead_compose::pipeline::Step;
use stead_compose::{Application, MAX_FILE_BYTES, Source};
use stead_engine::archive;
use stead_module::Failure;
use stead_workload::Build;

/// Reads a mapping, which a step gets as JSON, or a list of `NAME=VALUE`.
fn arguments(text: &str) -> Option<BTreeMap<String, String>> {
    let Ok(mapping) = serde_json::from_str::<BTreeMap<String, Value>>(text) else {
        let pairs = text.split_terminator(',').map(|pair| pair.split_once('='));
        return pairs.map(|pair| pair.map(|(name, value)| (name.into(), value.into()))).collect();
    };
    let scalar = |(name, value)| match value {
        Value::String(text) => Some((name, text)),
        Value::Number(_) | Value::Bool(_) => Some((name, value.to_string())),
        _ => None,
    };
    mapping.into_iter().map(scalar).collect()
}

impl Runner<'_> {
    fn require_app(&self, app: &str) -> Result<(), Failure> {
        let pipeline = &self.run.assignment.pipeline;
        match pipeline.trusted || pipeline.apps.iter().any(|granted| granted == app) {
            true => Ok(()),
            false => {
                Err(failed(format!("the pipeline may not change {app}; add `--app {app}` to `stead ci add`")))
            }
        }
    }

    /// Checks the name under which the image is stored, which lacks a registry's host.
    fn require_image(&self, tag: &str) -> Result<(), Failure> {
        let name = stead_builds::image_name(tag)?;
        self.require_app(name.split(['/', ':']).next().unwrap_or_default())
    }

    /// Keeps a build within the workspace. A step may still change links, so the build resolves them again.
    fn confine(&self, build: &mut Build) -> Result<(), Failure> {
        let workspace = &self.run.workspace;
        let inside = Path::new(&build.context).strip_prefix(workspace);
        let inside = inside
            .map_err(|_| failed(format!("the build context {} is outside the workspace", build.context)))?;
        archive::locate(workspace, inside)
            .map_err(|error| Failure::io(format_args!("the build context {}", inside.display()), &error))?;
        build.root = Some(workspace.display().to_string());
        Ok(())
    }

    fn describe_build(&self, step: &Step, settings: &Settings<'_>) -> Result<Build, Failure> {
        let (workspace, mut build) = (&self.run.workspace, Build::default());
        let context = match settings.optional("context").filter(|path| !matches!(*path, "." | "./")) {
            Some(path) => workspace.join(relative(path)?),
            None => workspace.clone(),
        };
        build.context = context.display().to_string();
        // As in the Docker plugins of Drone and Woodpecker, it is not relative to the context.
        let dockerfile = settings.optional("dockerfile").map(relative).transpose()?;
        build.dockerfile = dockerfile.map(|path| workspace.join(path).display().to_string());
        build.target = settings.optional("target").map(str::to_owned);
        build.args =
            arguments(settings.get("args")).ok_or_else(|| failed("args must map names to single values"))?;
        let secret = |variable: &String| Some((variable.clone(), settings.0.get(variable)?.clone()));
        build.secrets = step.secrets.keys().filter_map(secret).collect();
        self.confine(&mut build).map(|()| build)
    }

    pub async fn build_image(
        &self,
        client: &Client,
        step: &Step,
        settings: &Settings<'_>,
    ) -> Result<String, Failure> {
        let tag = settings.get("tag");
        self.require_image(tag)?;
        let digest = match settings.optional("from") {
            Some(base) => {
                stead_images::client::build(client, &self.run.workspace, base, &settings.list("copy"), tag)
                    .await?
            }
            None => {
                let build = self.describe_build(step, settings)?;
                stead_builds::build(self.run.global, &build, tag, |line| self.print(step, line)).await?
            }
        };
        Ok(format!("built {tag} ({digest})"))
    }

    fn load(
        &self,
        app: &str,
        file: &str,
        variables: &BTreeMap<String, String>,
    ) -> Result<Application, Failure> {
        let workspace = &self.run.workspace;
        let path = workspace.join(relative(file)?);
        let read = |path: &Path| {
            let inside = path
                .strip_prefix(workspace)
                .map_err(|_| format!("{} is outside the workspace", path.display()))?;
            match archive::read_text(workspace, inside, MAX_FILE_BYTES as u64) {
                Err(error) if error.kind() == io::ErrorKind::NotFound => Ok(None),
                text => text.map(Some).map_err(|error| format!("{}: {error}", inside.display())),
            }
        };
        let source = Source {
            directory: path.parent().unwrap_or(workspace),
            overrides: &[],
            name: Some(app),
            variables: variables.clone(),
            read: &read,
        };
        let text = read(&path).and_then(|text| text.ok_or_else(|| "it does not exist".to_owned()));
        text.and_then(|text| stead_compose::load(&text, &source))
            .map_err(|problem| failed(format!("{file}: {problem}")))
    }

    pub async fn deploy(&self, step: &Step, settings: &Settings<'_>) -> Result<String, Failure> {
        let (pipeline, app) = (&self.run.assignment.pipeline, settings.get("app"));
        self.require_app(app)?;
        let mut application =
            self.load(app, settings.optional("file").unwrap_or("compose.yaml"), settings.0)?;
        for warning in &application.warnings {
            self.print(step, &format!("warning: {warning}"));
        }
        let deployment = &application.deployment;
        let refused = deployment.privilege(app).or_else(|| {
            let mut secrets = deployment.services.values().flat_map(|one| one.task.secrets());
            let secret = secrets.find(|name| !pipeline.secrets.contains(name));
            secret.map(|name| format!("it uses the secret {name}"))
        });
        if let Some(reason) = refused.filter(|_| !pipeline.trusted) {
            return Err(failed(format!("the pipeline may not deploy {app}, because {reason}")));
        }
        for (service, build) in &mut application.builds {
            self.require_image(&format!("{app}/{}", service.to_lowercase()))?;
            self.confine(build)?;
        }
        let (printer, label) = (&self.run.printer, self.label(step));
        let allow_unmounted = settings.get("allow_unmounted") == "true";
        stead_apps::up(self.run.global, application, allow_unmounted, &|line| printer.line(&label, line))
            .await?;
        Ok(format!("deployed {app}"))
    }
}
