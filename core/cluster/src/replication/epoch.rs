//! Tracks the current placement epoch.

use super::Replication;
use crate::inspect::BlockPlacement;
use crate::placement::{Classes, Placement, PlacementEpoch};
use parking_lot::Mutex;
use std::sync::Arc;

/// The current epoch, and the lock that orders replica confirmations and evictions.
///
/// A node confirms a replica only while it is an owner. It evicts one only if the epoch has not changed since it
/// asked the owners. [`stead_placement::rules`] explains why two nodes therefore never rely on each other.
#[derive(Default)]
pub(crate) struct Epochs(Mutex<State>);

#[derive(Default)]
struct State {
    current: Option<Arc<PlacementEpoch>>,
    classes: Arc<Classes>,
    count: u64,
}

impl Replication {
    pub(crate) fn epoch(&self) -> Arc<PlacementEpoch> {
        self.current(&mut self.epochs.0.lock())
    }

    /// Runs `act` while the epoch cannot change.
    pub(crate) fn with_epoch<T>(&self, act: impl FnOnce(&PlacementEpoch) -> T) -> T {
        let mut state = self.epochs.0.lock();
        let epoch = self.current(&mut state);
        act(&epoch)
    }

    /// Sets the storage classes, starting a new epoch if they changed.
    pub(crate) fn set_classes(&self, classes: Classes) {
        let mut state = self.epochs.0.lock();
        if *state.classes != classes {
            state.classes = Arc::new(classes);
            state.current = None;
        }
    }

    fn current(&self, state: &mut State) -> Arc<PlacementEpoch> {
        let membership = self.consensus.membership_id();
        if let Some(epoch) = state.current.as_ref().filter(|epoch| epoch.membership == membership) {
            return epoch.clone();
        }
        state.count += 1;
        let epoch = Arc::new(PlacementEpoch {
            number: state.count,
            membership,
            placement: Placement::new(&self.consensus.members()),
            classes: state.classes.clone(),
        });
        state.current = Some(epoch.clone());
        epoch
    }

    pub(crate) fn block_placement(&self) -> Option<BlockPlacement> {
        (!self.consensus.alone()).then(|| BlockPlacement(self.epoch()))
    }
}
