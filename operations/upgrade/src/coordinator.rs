//! The leader's worker: advances the rollout, and discards packages that no rollout uses.

use crate::plan::Step;
use crate::service::{POLL_INTERVAL, Upgrades, internal_caller};
use crate::state::{Advanced, Ended, PackagesDiscarded, Phase};
use std::sync::Arc;
use stead_module::Failure;

const UNUSED_PACKAGE_SECS: i64 = 3600;

pub async fn run(upgrades: Arc<Upgrades>) {
    loop {
        tokio::time::sleep(POLL_INTERVAL).await;
        if let Err(failure) = advance(&upgrades).await {
            tracing::warn!(error = failure.message, "cannot advance the upgrade");
        }
    }
}

/// Each write expects the revision that it is based on, so a stale leader changes nothing.
async fn advance(upgrades: &Upgrades) -> Result<(), Failure> {
    // The node reports unreadable tables itself.
    let Ok(snapshot) = upgrades.read_local() else {
        return Ok(());
    };
    let (caller, revision) = (internal_caller(), snapshot.revision);
    let Some(rollout) = snapshot.running() else {
        let latest = snapshot.packages.iter().map(|package| package.uploaded).max();
        if latest.is_some_and(|at| at.plus_secs(UNUSED_PACKAGE_SECS) < upgrades.host.context().now()) {
            upgrades.append(&caller, revision, &PackagesDiscarded {}).await?;
            tracing::info!("discarded unused upgrade packages");
        }
        return Ok(());
    };
    if let Step::Update(next) = upgrades.survey().await?.next_step(rollout) {
        let rollout = *next;
        let state = rollout.state;
        let node = rollout.current.clone();
        let error = rollout.error.clone();
        match rollout.state {
            Phase::Running => upgrades.append(&caller, revision, &Advanced { rollout }).await?,
            _ => upgrades.append(&caller, revision, &Ended { rollout }).await?,
        }
        tracing::info!(?state, node, error, "the upgrade changed state");
    }
    Ok(())
}
