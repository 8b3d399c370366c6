//! The budget with synthetic blocks and real temporary files.

use super::*;
use futures::{StreamExt, TryStreamExt, stream};
use stead_runtime::Tasks;

fn budget(mib: usize, disk_reserve: u64) -> Budget {
    let directory = std::env::temp_dir();
    Budget::new(mib << 20, &directory, Space::new(&directory, disk_reserve), &Metrics::new())
}

/// Block `n` consists of the byte `n`.
async fn download(budget: &Budget, blocks: u8) -> Download {
    let source = stream::iter(0..blocks).zip(stream::repeat(budget.clone())).then(|(n, budget)| async move {
        let work = budget.work(BLOCK_BYTES).await;
        Ok(Batch { pieces: vec![vec![n; BLOCK_BYTES].into()], memory: BLOCK_BYTES, work })
    });
    let length = u64::from(blocks) << 20;
    Download::start(source.boxed(), Some(length), budget, &Tasks::new()).await.unwrap()
}

async fn verify(download: Download, blocks: u8) {
    let frames: Vec<_> = download.map_ok(|frame| frame.to_vec()).try_collect().await.unwrap();
    let expected: Vec<_> = (0..blocks).map(|n| vec![n; BLOCK_BYTES]).collect();
    assert!(frames.concat() == expected.concat());
}

async fn until(condition: impl Fn() -> bool) {
    let poll = async {
        while !condition() {
            tokio::time::sleep(Duration::from_millis(1)).await;
        }
    };
    tokio::time::timeout(Duration::from_secs(60), poll).await.unwrap();
}

#[tokio::test]
async fn a_lone_download_reads_ahead_in_memory() {
    let budget = budget(64, 0);
    let download = download(&budget, 8).await;
    until(|| budget.0.metrics.used.get() == 3 << 20).await;
    verify(download, 8).await;
    assert_eq!(budget.0.metrics.spooled.get(), 0);
}

#[tokio::test]
async fn stalled_downloads_block_nobody_and_return_their_memory() {
    let budget = budget(8, 0);
    let mut stalled = Vec::new();
    for _ in 0..10 {
        stalled.push(download(&budget, 3).await);
    }
    assert_eq!(budget.0.metrics.used.get(), 3 << 20);
    let before = budget.0.metrics.spooled.get();
    verify(download(&budget, 20).await, 20).await;
    assert!(budget.0.metrics.spooled.get() - before < 20 << 20, "a fast download returns to memory");
    drop(stalled);
    until(|| budget.0.metrics.used.get() == 0).await;
}

#[tokio::test]
async fn on_a_full_disk_downloads_wait_and_uploads_fail() {
    let budget = budget(2, u64::MAX);
    let stalled = download(&budget, 1).await;
    assert!(matches!(Chunk::new(&budget, BLOCK_BYTES).await, Err(ObjectError::Full)));
    let release = async {
        until(|| budget.0.metrics.waits.get() > 0).await;
        drop(stalled);
    };
    let (waiting, ()) = tokio::join!(download(&budget, 3), release);
    verify(waiting, 3).await;
    assert_eq!(budget.0.metrics.spooled.get(), 0);
}

#[tokio::test]
async fn work_larger_than_the_pool_runs_alone() {
    let budget = budget(2, 0);
    let _lease = budget.work(100 << 20).await;
    assert!(budget.0.work.try_acquire(1).is_none());
}
