//! A restored cluster that runs and sends nothing until it is promoted, because the original may still be in use.

use crate::{Failure, Host, Manifest, Registry};
use std::path::{Path, PathBuf};
use stead_runtime::Mirror;
use tokio::sync::watch;

/// In the data directory from a restore with `--drill` until the promotion.
pub const FILE: &str = "drill";

struct Outbound;

/// The service of a node that started as a drill.
pub struct Drill {
    data: PathBuf,
    mirror: Mirror,
    active: watch::Sender<bool>,
}

impl Drill {
    /// `None` unless the data directory is a drill.
    pub fn open(data: &Path, mirror: &Mirror) -> Option<Self> {
        // A drill that is mistaken for the original cluster would contact external services.
        let is_drill = data.join(FILE).try_exists().unwrap_or_else(|error| {
            tracing::warn!(%error, "cannot check the drill marker; assuming a drill");
            true
        });
        is_drill.then(|| Self {
            data: data.to_owned(),
            mirror: mirror.clone(),
            active: watch::Sender::new(true),
        })
    }

    /// Ends the drill permanently. Blocking.
    pub fn promote(&self) -> Result<(), Failure> {
        let path = self.data.join(FILE);
        let removed = stead_runtime::durable::remove_if_present(&self.mirror, &path)
            .and_then(|()| std::fs::File::open(&self.data)?.sync_all());
        removed.map_err(|error| Failure::io(format_args!("cannot remove {}", path.display()), &error))?;
        self.active.send_replace(false);
        Ok(())
    }
}

impl Manifest {
    /// Declares that the module runs users' code, or contacts other systems by itself. During a drill, an optional module
    /// stays off, and the workers of an always-on module wait.
    #[must_use]
    pub fn outbound(self) -> Self {
        self.declare(Outbound)
    }

    /// Whether it declares [`Self::outbound`].
    pub fn is_outbound(&self) -> bool {
        self.declared::<Outbound>().next().is_some()
    }
}

impl Registry {
    /// Whether the cluster is a drill.
    pub fn is_drill(&self) -> bool {
        self.service::<Drill>().is_some_and(|drill| *drill.active.borrow())
    }

    /// Refuses an action during a drill.
    pub fn require_promoted(&self, action: &str) -> crate::resources::Result {
        match self.is_drill() {
            true => Err(crate::resources::conflict(
                format!("a restore drill cannot {action}"),
                "if it replaces the original cluster, run `stead backup promote`",
            )),
            false => Ok(()),
        }
    }

    /// Returns once the cluster is not a drill.
    pub async fn promoted(&self) {
        if let Some(drill) = self.service::<Drill>() {
            let _ = drill.active.subscribe().wait_for(|active| !active).await;
        }
    }
}

impl Host {
    pub(crate) fn is_outbound(&self) -> bool {
        self.registry()
            .manifests()
            .iter()
            .any(|manifest| manifest.name == self.name() && manifest.is_outbound())
    }
}
