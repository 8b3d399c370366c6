//! Freezes several volumes at once, so that their snapshots show one moment.

use crate::service::Volumes;
use futures::future::join_all;
use parking_lot::Mutex;
use std::collections::{BTreeMap, BTreeSet};
use std::sync::Arc;
use std::time::{Duration, Instant};
use stead_event::NodeId;
use stead_module::Failure;

/// A file system thaws by itself after this time, so a caller that has crashed cannot block an app.
const MAX_FROZEN: Duration = Duration::from_secs(30);

stead_module::requests! {
    /// Keeps a volume frozen for the holder of a token.
    VolumeFreeze { volume: String, token: String } -> ();
    VolumeThaw { volume: String, token: String } -> ();
}

/// Keeps a file system frozen until its last clone is dropped.
pub(crate) type Freeze = Arc<Mutex<Box<dyn Send>>>;

/// The volumes that this node keeps frozen, by name and token.
#[derive(Default)]
pub(crate) struct Freezes(Mutex<BTreeMap<(String, String), Freeze>>);

impl Freezes {
    pub(crate) fn find(&self, volume: &str) -> Option<Freeze> {
        self.0.lock().iter().find(|((name, _), _)| name == volume).map(|(_, freeze)| freeze.clone())
    }
}

/// Volumes that stay frozen until this value is dropped.
#[must_use = "dropping it thaws the volumes"]
pub struct FrozenGroup {
    volumes: Arc<Volumes>,
    token: String,
    /// Each volume, with the node that has attached it.
    members: Vec<(String, NodeId)>,
    /// The time of the freeze. `None` if a volume could not be frozen.
    since: Option<Instant>,
}

impl FrozenGroup {
    /// Whether all volumes are still frozen, so that their checkpoints show one moment.
    pub fn is_intact(&self) -> bool {
        let now = self.volumes.host.context().clock.instant();
        self.members.is_empty() || self.since.is_some_and(|since| now - since < MAX_FROZEN)
    }
}

impl Drop for FrozenGroup {
    fn drop(&mut self) {
        for (volume, node) in self.members.drain(..) {
            let host = self.volumes.host.clone();
            let request = VolumeThaw { volume, token: self.token.clone() };
            self.volumes.host.spawn("thaw a volume", async move {
                if let Err(error) = host.request(&node, &request, MAX_FROZEN).await {
                    tracing::warn!(volume = request.volume, %error, "cannot thaw a volume before its time limit");
                }
            });
        }
    }
}

impl Volumes {
    pub(crate) fn serve_freezes(self: &Arc<Self>) {
        self.host.handle(self, |this, VolumeFreeze { volume, token }| async move {
            let Some(freeze) = this.freeze(&volume).await.map_err(|error| error.to_string())? else {
                return Ok(());
            };
            let key = (volume, token);
            this.freezes.0.lock().insert(key.clone(), freeze);

            let volumes = this.clone();
            this.host.spawn("expire a freeze", async move {
                tokio::time::sleep(MAX_FROZEN).await;
                volumes.freezes.0.lock().remove(&key);
            });
            Ok(())
        });
        self.host.handle(self, |this, VolumeThaw { volume, token }| async move {
            this.freezes.0.lock().remove(&(volume, token));
            Ok(())
        });
    }

    /// Holds the writes to the mounted volumes among `names`, on whichever nodes they are.
    ///
    /// Once all are frozen, none can have a write that followed a write which another lacks.
    pub async fn freeze_together(self: &Arc<Self>, names: &BTreeSet<String>) -> Result<FrozenGroup, Failure> {
        self.host.context().caught_up().await?;
        let selected = self.list()?.into_iter().filter(|(name, _)| names.contains(name));
        let attached = selected.filter_map(|(name, volume)| Some((name, volume.attachment?.journal.writer)));
        let mut members = Vec::from_iter(attached);

        // A single volume is frozen by its own checkpoint.
        if members.len() < 2 {
            members.clear();
        }
        let token = hex::encode(self.host.context().rng.bytes::<8>());
        let since = Some(self.host.context().clock.instant());
        let mut group = FrozenGroup { volumes: self.clone(), token, members, since };

        let mut requests = Vec::new();
        for (volume, node) in &group.members {
            let request = VolumeFreeze { volume: volume.clone(), token: group.token.clone() };
            requests.push(async move {
                let result = self.host.request(node, &request, MAX_FROZEN).await;
                if let Err(error) = &result {
                    tracing::warn!(volume, %error, "cannot freeze a volume together with the others of its app");
                }
                result.is_ok()
            });
        }

        // A broken file system must not prevent the update that may repair it, so the caller decides.
        let results = join_all(requests).await;
        if results.contains(&false) {
            group.since = None;
        }
        Ok(group)
    }
}
