//! Keeps an app on its public images when the cluster gains a repository of the same name.

use crate::Scheduler;
use std::collections::BTreeSet;
use stead_module::Failure;
use stead_workload::{Deployment, Kind};

/// The repositories that a deployed revision was resolved from.
#[derive(Default)]
pub(crate) struct ImageOrigins(BTreeSet<String>);

impl ImageOrigins {
    pub fn of(deployment: &Deployment) -> Self {
        let images = deployment.services.values().flat_map(|one| one.task.images.values());
        Self(images.map(|image| image.repository.clone()).collect())
    }

    /// Adds the host to a reference whose name has meant a public image so far.
    pub fn qualify(&self, reference: &str) -> String {
        let name = reference.split([':', '@']).next().unwrap_or(reference);
        let has_port = reference[name.len()..].contains('/');
        let was_public =
            ["", "library/"].iter().any(|namespace| self.0.contains(&format!("docker.io/{namespace}{name}")));
        if was_public && !has_port && !self.0.contains(name) {
            return format!("docker.io/{reference}");
        }
        reference.to_owned()
    }
}

impl Scheduler {
    pub(crate) async fn image_origins(&self, kind: Kind, name: &str) -> Result<ImageOrigins, Failure> {
        let state = self.current().await?;
        let Ok(workload) = state.find(kind, name) else {
            return Ok(ImageOrigins::default());
        };
        match self.deployment(workload).await {
            Ok(deployment) => Ok(ImageOrigins::of(&deployment)),
            // A new revision must be able to replace a damaged one.
            Err(failure) => {
                tracing::warn!(
                    name,
                    error = failure.message,
                    "cannot read the images of the deployed revision"
                );
                Ok(ImageOrigins::default())
            }
        }
    }
}
