//! Keeps a later install from losing the mounts and settings that `app import` took from Docker.

use super::import::{Selection, label};
use super::review;
use serde::{Deserialize, Serialize};
use std::collections::{BTreeMap, BTreeSet};
use std::path::Path;
use stead_compose::Application;
use stead_module::{Failure, codes};
use stead_scheduler::cli::Remote;
use stead_workload::settings;
use stead_workload::{Mount, MountKind, VolumeOrigin};

/// This record is stored in plain text, so it must never have the value of a setting.
#[derive(Default, Serialize, Deserialize)]
#[serde(default)]
pub struct Imported {
    /// See [`Selection::protected`].
    pub protected: BTreeSet<String>,
    /// The entries of `volumes` that select the imported data, by service.
    mounts: BTreeMap<String, Vec<String>>,
    /// No install has shown yet that the files reproduce the containers' settings.
    has_unconfirmed_settings: bool,
}

/// A mount in Compose's short syntax. Mounts with equal entries get the same volume.
fn entry(app: &str, directory: &Path, mount: &Mount) -> String {
    let Mount { source, target, .. } = mount;
    if mount.kind == MountKind::Bind {
        let path = Path::new(".").join(label(Path::new(source), directory));
        return format!("{}:{target}", path.display());
    }
    if VolumeOrigin::Anonymous.matches(app, source) {
        return target.clone();
    }
    let key = source.strip_prefix(&format!("{app}.")).unwrap_or(source);
    format!("{key}:{target}")
}

impl Imported {
    pub fn new(app: &Application, directory: &Path, selection: &Selection) -> Self {
        let mut imported = Self::default();
        for (service, definition) in &app.deployment.services {
            for mount in &definition.task.mounts {
                let source = Path::new(&mount.source);
                let is_copied = selection.docker.get(source).is_some_and(|data| data.exists());
                // The node adds an image's volumes without an entry in the files.
                if !is_copied || VolumeOrigin::Image.matches(&app.name, &mount.source) {
                    continue;
                }
                if mount.kind == MountKind::Bind {
                    imported.protected.insert(label(source, directory));
                }
                let entries = imported.mounts.entry(service.clone()).or_default();
                entries.push(entry(&app.name, directory, mount));
            }
        }
        imported.has_unconfirmed_settings = !settings(&app.deployment).is_empty();
        imported
    }

    /// Refuses a project that differs from the import, unless `accept` is set. Returns the next record.
    pub async fn check(
        mut self,
        remote: &Remote<'_>,
        app: &Application,
        directory: &Path,
        accept: bool,
    ) -> Result<Self, Failure> {
        let mut fixes = Vec::new();
        for (service, definition) in &app.deployment.services {
            let Some(entries) = self.mounts.get_mut(service) else {
                continue;
            };
            entries.retain(|expected| {
                let mut mounts = definition.task.mounts.iter();
                let is_kept = mounts.any(|mount| entry(&app.name, directory, mount) == *expected);
                if !is_kept {
                    fixes.push(format!("put {expected:?} in the `volumes` of service {service}"));
                }
                is_kept
            });
        }
        if self.has_unconfirmed_settings {
            let comparison = review::compare(remote, &app.name, &app.deployment).await;
            match comparison.changed_settings {
                Some(names) => fixes.extend(names.iter().map(|name| format!("restore {name}"))),
                None => fixes.push("check the variables yourself, since no revision is readable".into()),
            }
            self.has_unconfirmed_settings = false;
        }
        if fixes.is_empty() || accept {
            return Ok(self);
        }
        let problem = format!("the files lack what Docker's containers had: {}", fixes.join("; "));
        let next = "edit the files, or run `stead app install --accept-changes`; see docs/how-to/apps.md";
        Err(Failure::new(codes::CONFLICT, problem).next(next))
    }
}
