//! Finds the files and the directory from which Compose created a project's containers.

use super::Project;
use super::host::Container;
use crate::app::load::FileOptions;
use std::path::{Path, PathBuf};
use stead_module::Failure;

/// Returns the paths in a label, as Compose saw them.
fn listed(container: &Container, label: &str) -> Vec<PathBuf> {
    let directory = Path::new(container.label("project.working_dir"));
    let resolve = |name: &Path| {
        // Compose 1 records `-f deploy/compose.yaml` as it was typed, with `deploy` as the directory.
        let rest = name.parent().filter(|parent| directory.ends_with(parent)).and(name.file_name());
        directory.join(rest.map_or(name, Path::new))
    };
    container.label(label).split_terminator(',').map(Path::new).map(resolve).collect()
}

impl Project<'_> {
    /// Compose does not update the labels of unchanged services, so the others may lack a later override.
    fn newest(&self) -> Option<&Container> {
        self.own().max_by_key(|one| &one.created)
    }

    /// Portainer runs Compose in its own container, so a path may be in one of that container's mounts.
    fn in_mounts(&self, path: &Path) -> Vec<PathBuf> {
        let mounts = self.containers.iter().flat_map(|one| &one.mount_points);
        let found = mounts.filter_map(|(target, mount)| {
            let rest = path.strip_prefix(target).ok()?;
            Some(self.host.data(mount).ok()?.join(rest))
        });
        found.collect()
    }

    /// Finds the files that a label lists.
    pub fn files(&self, label: &str) -> Result<Vec<PathBuf>, Failure> {
        let mut files = Vec::new();
        for path in self.newest().into_iter().flat_map(|one| listed(one, label)) {
            let on_host = self.host.locate(&path)?;
            let mut candidates = std::iter::once(on_host.clone()).chain(self.in_mounts(&path));
            files.push(candidates.find(|path| path.is_file()).unwrap_or(on_host));
        }
        Ok(files)
    }

    /// Finds the base of the project's relative paths, on the host or in Portainer like its first file.
    fn directory(&self) -> Result<Option<PathBuf>, Failure> {
        let Some(container) = self.newest() else {
            return Ok(None);
        };
        let directory = Path::new(container.label("project.working_dir"));

        match listed(container, "project.config_files").first() {
            Some(file) if directory.is_absolute() && self.host.locate(file)?.is_file() => {
                self.host.locate(directory).map(Some)
            }
            Some(file) if file.parent() != Some(directory) => {
                Ok(self.in_mounts(directory).into_iter().find(|path| path.is_dir()))
            }
            _ => Ok(None),
        }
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

    /// Fills in the options that the user has not set.
    pub fn complete(&self, options: &mut FileOptions) -> Result<(), Failure> {
        let advice = "name the project's Compose files with -f; `stead app import` lists the projects";
        if options.file.is_empty() {
            options.file = self.files("project.config_files")?;
            let default = options.file.first().and_then(|file| file.parent());
            let recorded = self.directory()?.filter(|directory| Some(directory.as_path()) != default);
            options.project_directory = options.project_directory.take().or(recorded);
        }

        if options.file.is_empty() {
            let message = format!("Docker has no record of the files of project {}", self.name);
            return Err(Failure::usage(message).next(advice));
        }
        for file in &options.file {
            file.metadata().map_err(|error| Failure::io(file.display(), &error).next(advice))?;
        }

        if options.env_file.is_empty() {
            let files = self.files("project.environment_file")?;
            options.env_file = files.iter().map(|file| file.display().to_string()).collect();
        }
        options.name.get_or_insert_with(|| self.name.to_owned());
        Ok(())
    }
}
