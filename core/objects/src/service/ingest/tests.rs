//! Uploads whose chunks go to temporary files.

use super::*;
use futures::future::join_all;
use futures::stream::{self, BoxStream};
use std::sync::atomic::{AtomicUsize, Ordering};
use std::time::Duration;
use stead_metrics::Metrics;
use stead_runtime::{Rng, Space};

/// More than there are turns.
const UPLOADS: usize = 40;
/// Frames of this size straddle the chunks.
const FRAME: usize = 50_000;

/// The chunk holds the whole client pool.
async fn exhausted() -> (Budget, Chunk) {
    let directory = std::env::temp_dir();
    let space = Space::new(&directory, 0);
    let budget = Budget::new(2 * BLOCK_BYTES, &directory, space, &Metrics::new());
    let chunk = Chunk::new(&budget, BLOCK_BYTES).await.unwrap();
    (budget, chunk)
}

async fn receive(budget: &Budget, mut body: BoxStream<'_, Result<Bytes, BodyError>>) -> Vec<u8> {
    let receiver = Receiver {
        body: body.as_mut(),
        frame: Bytes::new(),
        size: 0,
        limit: Limit { announced: None, max: u64::MAX },
        budget,
        cipher: None,
    };
    let (out, mut chunks) = mpsc::channel::<Chunk>(1);
    let store = async {
        let mut stored = Vec::new();
        while let Some(chunk) = chunks.recv().await {
            assert!(chunk.is_spooled() && !chunk.is_empty());
            stored.extend_from_slice(&chunk.load(budget, 0).await.unwrap().0);
        }
        stored
    };
    let (received, stored) = tokio::join!(receiver.run(out, |_| Ok(())), store);
    received.unwrap();
    stored
}

fn frames(bytes: &[u8]) -> impl Stream<Item = Result<Bytes, BodyError>> + Send {
    stream::iter(bytes.chunks(FRAME)).map(|frame| Ok(Bytes::copy_from_slice(frame)))
}

#[tokio::test]
async fn stalled_uploads_keep_no_turn() {
    let (budget, _held) = exhausted().await;
    let rng = Rng::seeded(7);
    let content = Vec::from_iter((0..3 * BLOCK_BYTES / 64).flat_map(|_| rng.bytes::<64>()));
    let stall = || frames(&content[..FRAME]).chain(stream::pending()).boxed();
    let stalled = join_all((0..UPLOADS).map(|_| receive(&budget, stall())));
    let uploads = async {
        for size in [0, 1, BLOCK_BYTES, 2 * BLOCK_BYTES + 77] {
            assert!(receive(&budget, frames(&content[..size]).boxed()).await == content[..size]);
        }
    };
    tokio::select! {
        biased;
        _ = stalled => panic!("the stalled uploads ended"),
        result = tokio::time::timeout(Duration::from_secs(60), uploads) => result.unwrap(),
    }
}

#[tokio::test]
async fn an_upload_takes_no_further_frame_before_its_turn() {
    let (budget, _held) = exhausted().await;
    let turns = Vec::from_iter(std::iter::from_fn(|| budget.spool_turn().now_or_never()));
    let (content, taken) = (vec![7; 5 * FRAME], AtomicUsize::new(0));
    let body = frames(&content).inspect(|_| _ = taken.fetch_add(1, Ordering::Relaxed));
    let mut upload = Box::pin(receive(&budget, body.boxed()));
    let early = tokio::time::timeout(Duration::from_millis(200), &mut upload).await;
    assert!(early.is_err());
    assert_eq!(taken.load(Ordering::Relaxed), 1);
    drop(turns);
    assert!(upload.await == content);
}
