//! Reads every pack back and checks each block against its hash.

use crate::catalog::Catalog;
use crate::state::{PACKS, PLACEMENT, Pack, PackChecked, ScanRequested, pack_key};
use crate::store::Store;
use crate::worker::Worker;
use std::sync::Arc;
use std::time::Duration;
use stead_block::{Damage, ScrubOptions, ScrubReport};
use stead_event::cids;
use stead_module::state::StateError;
use stead_runtime::{Shutdown, blocking};
use tokio::time::Instant;

/// Scrubs all stores. With a worker, the findings are recorded and the leader replaces what has another copy.
pub async fn run(
    catalog: &Catalog,
    worker: Option<&Worker>,
    options: &ScrubOptions,
) -> Result<ScrubReport, StateError> {
    let (mut report, started) = (ScrubReport::default(), Instant::now());
    for store in catalog.stores() {
        let mut after = None;
        loop {
            let packs = catalog.refresh()?.packs(store.row.id, after.as_ref())?;
            for pack in &packs {
                if options.shutdown.as_ref().is_some_and(Shutdown::is_set) {
                    return Ok(report);
                }
                check(catalog, worker, &store, pack, &mut report).await?;
                if let Some(rate) = options.bytes_per_second {
                    tokio::time::sleep_until(
                        started + Duration::from_secs_f64(report.bytes as f64 / rate.max(1) as f64),
                    )
                    .await;
                }
            }
            after = packs.into_iter().next_back();
            if after.is_none() {
                break;
            }
        }
    }
    if let Some(worker) = worker.filter(|_| !catalog.is_empty()) {
        if !report.damaged.is_empty() || catalog.refresh()?.progress.failed > 0 {
            let mut transaction = worker.transaction();
            transaction.append(PLACEMENT, &ScanRequested {})?;
            transaction.commit().await?;
        }
        worker.probe_everywhere(true).await;
    }
    Ok(ScrubReport { complete: true, ..report })
}

async fn check(
    catalog: &Catalog,
    worker: Option<&Worker>,
    store: &Arc<Store>,
    pack: &Pack,
    report: &mut ScrubReport,
) -> Result<(), StateError> {
    let (bytes, blocks, decoder) =
        (store.get(pack.id(), None).await?.unwrap_or_default(), pack.blocks()?, store.clone());
    let verify = move || {
        let results = blocks.into_iter().map(|(digest, place)| {
            let (cid, data) =
                (cids::from_digest(cids::RAW, digest), decoder.extract(&digest, &place, &bytes));
            (digest, place, data.is_some_and(|data| cids::verify(&cid, &data)))
        });
        Vec::from_iter(results)
    };
    let results = blocking(verify).await;
    // GC may have dropped the pack meanwhile.
    if let Some(worker) = worker.filter(|_| results.iter().any(|(.., intact)| !intact)) {
        worker.host.context().log().caught_up().await?;
    }
    let (tables, id) = (catalog.tables()?, store.row.id);
    if tables.get(&PACKS, pack_key(id, &pack.id()))?.is_none() {
        return Ok(());
    }
    let (mut damaged, mut changed) = (Vec::new(), false);
    for (digest, place, intact) in results {
        let current = tables.get(&crate::state::BLOCKS, crate::state::block_key(&digest, id))?;
        let Some(current) = current.filter(|current| current.is_at(&place)) else {
            continue;
        };
        report.blocks += 1;
        report.bytes += u64::from(place.length);
        changed |= current.damaged == intact;
        if !intact {
            damaged.push(place.after.0);
            let why = "its external store has lost it or returned wrong bytes";
            report.damaged.push(Damage {
                cid: Some(cids::from_digest(cids::RAW, digest)),
                pack: 0,
                offset: 0,
                why,
            });
        }
    }
    if let Some(worker) = worker.filter(|_| changed) {
        let mut transaction = worker.transaction();
        transaction.append(PLACEMENT, &PackChecked { store: id, pack: pack.id().0.into(), damaged })?;
        transaction.commit().await?;
    }
    Ok(())
}
