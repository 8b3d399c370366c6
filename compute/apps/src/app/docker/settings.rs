//! Recovers the files, profiles, variables and images with which Compose created a project's containers.

use super::Project;
use crate::app::load::FileOptions;
use serde_json::Value;
use std::path::{Path, PathBuf};
use stead_compose::Application;
use stead_module::Failure;

const DIFFERS: &str = "comes from the container; put its value in the files before the next `app install`";

impl Project<'_> {
    /// Finds the files that a label lists.
    pub fn files(&self, label: &str) -> Result<Vec<PathBuf>, Failure> {
        // Compose does not update the labels of unchanged services, so they may lack a later override.
        let Some(container) = self.own().max_by_key(|one| &one.created) else {
            return Ok(Vec::new());
        };
        let mut files = Vec::new();
        for name in container.label(label).split_terminator(',') {
            let path = Path::new(container.label("project.working_dir")).join(name);
            let on_host = self.host.locate(&path)?;
            // Portainer runs Compose in its own container, so the path is in one of that container's mounts.
            let mounts = self.containers.iter().flat_map(|one| &one.mount_points);
            let in_mounts = mounts.filter_map(|(target, mount)| {
                let rest = path.strip_prefix(target).ok()?;
                Some(self.host.data(mount).ok()?.join(rest))
            });
            let mut candidates = std::iter::once(on_host.clone()).chain(in_mounts);
            files.push(candidates.find(|path| path.is_file()).unwrap_or(on_host));
        }
        Ok(files)
    }

    /// Finds a file that the project refers to. Only the files of `options` can lead outside the host's root.
    pub fn locate(&self, options: &FileOptions, path: &Path) -> Result<PathBuf, Failure> {
        if let Ok(on_host) = path.strip_prefix(&self.host.root) {
            return self.host.locate(Path::new("/").join(on_host));
        }
        let is_beside = |file: &PathBuf| {
            let directory = Path::new(".").join(file).with_file_name("").canonicalize();
            path == file.as_path() || directory.is_ok_and(|directory| path.starts_with(directory))
        };
        let is_env_file = options.env_file.iter().any(|file| path == Path::new(file));
        if is_env_file || options.file.iter().any(is_beside) {
            return Ok(path.to_owned());
        }
        self.host.locate(path)
    }

    /// Fills in the options that the user has not set, and returns the text of the Compose files.
    pub fn complete(&self, options: &mut FileOptions) -> Result<String, Failure> {
        let advice = "name the project's Compose files with -f; `stead app import` lists the projects";
        if options.file.is_empty() {
            options.file = self.files("project.config_files")?;
        }
        if options.file.is_empty() {
            let message = format!("Docker has no record of the files of project {}", self.name);
            return Err(Failure::usage(message).next(advice));
        }
        if options.env_file.is_empty() {
            let files = self.files("project.environment_file")?;
            options.env_file = files.iter().map(|file| file.display().to_string()).collect();
        }
        options.name.get_or_insert_with(|| self.name.to_owned());
        let infers_profiles = options.profile.is_empty();
        let mut texts = Vec::new();
        for file in &options.file {
            let text = stead_cli::read_text(file, stead_compose::MAX_FILE_BYTES);
            let text = text.map_err(|failure| failure.next(advice))?;
            // The Compose parser reports syntax errors later.
            let document: Value = serde_saphyr::from_str(&text).unwrap_or_default();
            for container in self.own().filter(|_| infers_profiles) {
                let profile = &document["services"][container.label("service")]["profiles"][0];
                options.profile.extend(profile.as_str().map(str::to_owned));
            }
            texts.push(text);
        }
        options.profile.sort();
        options.profile.dedup();
        Ok(texts.join("\n"))
    }

    /// Applies the containers' values, because the files lack the variables of the shell that ran Compose.
    pub fn restore_settings(&self, app: &mut Application, text: &str, pin: bool) -> Result<(), Failure> {
        let words = Vec::from_iter(text.split(|c: char| !c.is_alphanumeric() && c != '_'));
        for (service, definition) in &mut app.deployment.services {
            let mut warn = |text: &str| app.warnings.push(format!("service {service}: {text}"));
            let Some(container) = self.container(service) else {
                warn("it has no container, so its image version and anonymous volumes are unknown");
                continue;
            };
            let task = &mut definition.task;
            let list = |key: &str| serde_json::from_value::<Vec<String>>(container.config[key].clone()).ok();
            let mut report = |key: &str| warn(&format!("{key} {DIFFERS}"));
            let variables = list("Env").unwrap_or_default();
            for (name, value) in variables.iter().filter_map(|pair| pair.split_once('=')) {
                // The other variables are defaults of the image.
                let is_declared = task.environment.contains_key(name) || words.contains(&name);
                if is_declared && task.environment.get(name).is_none_or(|own| own != value) {
                    task.environment.insert(name.to_owned(), value.to_owned());
                    report(name);
                }
            }
            for (own, key) in [(&mut task.command, "Cmd"), (&mut task.entrypoint, "Entrypoint")] {
                if own.is_some() && list(key).is_some() && *own != list(key) {
                    *own = list(key);
                    report(key);
                }
            }
            let user = container.config["User"].as_str();
            if task.user.is_some() && task.user.as_deref() != user {
                task.user = user.map(str::to_owned);
                report("User");
            }
            if !pin {
                continue;
            }
            // A tag may have moved to a version that cannot read the data, or that converts it.
            let Some(digest) = self.host.digest(container, app.builds.contains_key(service))? else {
                warn("its image has no registry digest, so it is pulled or built again and may differ");
                continue;
            };
            let image = container.config["Image"].as_str().unwrap_or_default();
            if image.trim_end_matches(":latest") != task.image.trim_end_matches(":latest") {
                warn(&format!("the image {image} {DIFFERS}"));
            }
            task.image = format!("{}@{digest}", image.split('@').next().unwrap_or(image));
            app.builds.remove(service);
        }
        Ok(())
    }
}
