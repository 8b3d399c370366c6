//! Three nodes in one process, with real files and a network that tests can cut.

mod damage;
mod simulation;

use crate::rpc::Operation;
use crate::{Descriptor, JournalError, Journals, LEASE, Takeover, Writer};
use bytes::Bytes;
use futures::FutureExt;
use parking_lot::Mutex;
use std::collections::{BTreeMap, BTreeSet};
use std::path::PathBuf;
use std::sync::Arc;
use std::time::Duration;
use stead_event::NodeId;
use stead_runtime::{Clock, ManualTime, Rng, Space, Tasks};

const STOPPED: Takeover =
    Takeover { writer_stopped: true, writer_unreachable: false, accept_loss: false, is_restored: false };

fn id(node: usize) -> NodeId {
    NodeId(node.to_string().repeat(64))
}

struct Lab {
    dir: tempfile::TempDir,
    time: Arc<ManualTime>,
    online: Arc<Mutex<BTreeMap<NodeId, Arc<Journals>>>>,
}

impl Lab {
    /// Node 0 writes a journal with three replicas.
    async fn new() -> (Self, Descriptor, Writer) {
        let lab =
            Self { dir: tempfile::tempdir().unwrap(), time: ManualTime::new(0), online: Arc::default() };
        (0..3).for_each(|node| lab.start(node, 0));
        let journal = lab.node(0).create_on(Operation::Create, &[id(0), id(1), id(2)], 3, 3).await.unwrap();
        let writer = Writer::start(lab.node(0), journal.clone());
        (lab, journal, writer)
    }

    fn start(&self, node: usize, reserve: u64) {
        let online = self.online.clone();
        let journals = Journals {
            node: id(node),
            lease: LEASE,
            restored_at: 0,
            threads: Some(&crate::rpc::THREADS),
            dir: self.dir.path().join(node.to_string()),
            space: Space::new(self.dir.path(), reserve),
            mirror: stead_runtime::Mirror::NONE,
            clock: Clock::from_source(self.time.clone()),
            rng: Rng::system(),
            tasks: Tasks::new(),
            transport: Box::new(move |peer, id, operation| {
                let target = online.lock().get(&peer).cloned();
                async move {
                    let target = target.ok_or_else(|| JournalError::unavailable("offline"))?;
                    target.request(&peer, &id, operation).await
                }
                .boxed()
            }),
            loaded: Mutex::default(),
        };
        self.online.lock().insert(id(node), Arc::new(journals));
    }

    /// Returns once no request is using the node's files.
    async fn stop(&self, node: usize) {
        let journals = self.online.lock().remove(&id(node)).unwrap();
        while Arc::strong_count(&journals) > 1 {
            tokio::time::sleep(Duration::from_millis(1)).await;
        }
    }

    fn node(&self, node: usize) -> Arc<Journals> {
        self.online.lock()[&id(node)].clone()
    }

    fn files(&self, node: usize, journal: &Descriptor) -> BTreeSet<PathBuf> {
        let entries = std::fs::read_dir(self.dir.path().join(node.to_string()).join(&journal.id));
        entries
            .into_iter()
            .flatten()
            .map(|entry| entry.unwrap().path())
            .filter(|path| !path.ends_with(crate::segments::WATERMARK_FILE))
            .collect()
    }

    async fn recover(
        &self,
        node: usize,
        journal: &Descriptor,
        checkpoint: u64,
    ) -> Result<Vec<Bytes>, JournalError> {
        let journals = self.node(node);
        journals.read(&journals.seal(journal, STOPPED).await?, checkpoint).await
    }
}

async fn write(writer: &Writer, record: &[u8]) -> Result<(), JournalError> {
    writer.flush(writer.append(&[record]).0 + 1).await
}

#[tokio::test]
async fn flushed_records_survive_restarts_checkpoints_and_the_loss_of_the_writer() {
    for seed in 0..6 {
        let (rng, (lab, journal, writer)) = (Rng::seeded(seed), Lab::new().await);
        let (mut records, mut flushed, mut offline) = (Vec::new(), 0, None);
        for _ in 0..60 {
            match rng.below(10) {
                0 => match offline.take() {
                    Some(node) => lab.start(node, 0),
                    None => lab.stop(*offline.insert(1 + rng.below(2) as usize)).await,
                },
                1 => writer.truncate(rng.below(records.len() as u64 + 1)),
                2 | 3 => {
                    flushed = records.len();
                    writer.flush(flushed as u64).await.unwrap();
                }
                _ => records.push(writer.append(&[&rng.bytes::<8>().repeat(1 + rng.below(2000) as usize)]).1),
            }
        }
        let checkpoint = writer.pending().start as usize;
        drop(writer);
        lab.stop(0).await;
        offline.into_iter().for_each(|node| lab.start(node, 0));
        let recovered = lab.recover(1, &journal, checkpoint as u64).await.unwrap();
        assert!(checkpoint + recovered.len() >= flushed, "seed {seed}");
        assert!(records[checkpoint..].starts_with(&recovered), "seed {seed}");
    }
}

#[tokio::test]
async fn a_lease_delays_the_takeover_and_a_seal_fences_the_writer_across_restarts() {
    let (lab, journal, writer) = Lab::new().await;
    write(&writer, b"first").await.unwrap();
    writer.lease().await.unwrap();
    let early = lab.node(1).seal(&journal, Takeover::default()).await;
    assert_eq!(early.unwrap_err(), JournalError::Leased);
    // A heartbeat can renew the lease between the two steps.
    for attempt in 0.. {
        lab.time.sleep(LEASE);
        match lab.node(1).seal(&journal, Takeover::default()).await {
            Ok(_) => break,
            Err(error) => assert!(attempt < 100, "{error}"),
        }
    }
    for node in [1, 2] {
        lab.stop(node).await;
        lab.start(node, 0);
    }
    assert_eq!(write(&writer, b"second").await, Err(JournalError::Sealed));
    assert_eq!(writer.lease().await, Err(JournalError::Sealed));
    assert_eq!(lab.recover(2, &journal, 0).await.unwrap(), ["first"]);
}

#[tokio::test(start_paused = true)]
async fn a_spare_replica_batches_its_records_and_delays_no_commit() {
    let (lab, journal, writer) = Lab::new().await;
    let end = |node| lab.node(node).replica(&journal.id).unwrap().lock().end;
    let started = tokio::time::Instant::now();
    for _ in 0..200 {
        write(&writer, b"record").await.unwrap();
    }
    // Virtual time advances only while every task waits for a timer.
    assert_eq!(started.elapsed(), Duration::ZERO);
    assert!(end(1).min(end(2)) < 200);
    tokio::time::sleep(Duration::from_millis(20)).await;
    assert_eq!([0, 1, 2].map(end), [200; 3]);
}

#[tokio::test]
async fn recovery_needs_a_quorum_unless_loss_is_accepted() {
    let (lab, journal, writer) = Lab::new().await;
    lab.stop(2).await;
    write(&writer, b"first").await.unwrap();
    drop(writer);
    lab.stop(0).await;
    // A replica whose files are gone does not count as an empty one.
    std::fs::remove_dir_all(lab.dir.path().join("2")).unwrap();
    lab.start(2, 0);
    let error = lab.recover(1, &journal, 0).await.unwrap_err();
    assert!(error.to_string().starts_with("1 of 2 required"), "{error}");
    let force = Takeover { accept_loss: true, ..STOPPED };
    let sealed = lab.node(2).seal(&journal, force).await.unwrap();
    assert_eq!(lab.node(2).read(&sealed, 0).await.unwrap(), ["first"]);
}

#[tokio::test]
async fn checkpoints_free_segments_and_another_replica_covers_damage() {
    let (lab, journal, writer) = Lab::new().await;
    lab.stop(2).await;
    for byte in 0..20 {
        write(&writer, &vec![byte; 1 << 20]).await.unwrap();
    }
    assert_eq!(lab.files(1, &journal).len(), 3);
    writer.truncate(10);
    write(&writer, b"last").await.unwrap();
    assert_eq!(lab.files(1, &journal).len(), 2);
    drop(writer);
    lab.stop(0).await;
    let damage = |node| std::fs::write(lab.files(node, &journal).first().unwrap(), b"damaged").unwrap();
    damage(1);
    [0, 2].into_iter().for_each(|node| lab.start(node, 0));
    let records = lab.recover(1, &journal, 10).await.unwrap();
    assert_eq!((records.len(), records[0][0], &records[10][..]), (11, 10, &b"last"[..]));
    damage(0);
    let error = lab.recover(1, &journal, 10).await.unwrap_err();
    assert!(error.to_string().starts_with("cannot read journal record 10"), "{error}");
}

#[tokio::test]
async fn full_disks_fail_flushes_but_keep_the_lease() {
    let (lab, _, writer) = Lab::new().await;
    for node in [1, 2] {
        lab.stop(node).await;
        lab.start(node, u64::MAX);
    }
    assert_eq!(write(&writer, b"first").await, Err(JournalError::Full));
    lab.time.sleep(LEASE);
    writer.lease().await.unwrap();
    writer.truncate(1);
    writer.switch(lab.node(0).create_on(Operation::Create, &[id(1), id(2), id(0)], 1, 2).await.unwrap());
    write(&writer, b"second").await.unwrap();
    assert_eq!(lab.recover(1, &writer.descriptor(), 1).await.unwrap(), ["second"]);
}

#[tokio::test]
async fn the_sweep_keeps_current_and_new_journals_and_a_stale_writer_revives_none() {
    let (lab, journal, writer) = Lab::new().await;
    lab.stop(2).await;
    write(&writer, b"first").await.unwrap();
    let node = lab.node(1);
    node.create_on(Operation::Create, &[id(1)], 1, 1).await.unwrap();
    let sweep = async |ids: &[String]| {
        node.sweep(async { Ok::<_, JournalError>(ids.iter().cloned().collect()) }).await
    };
    assert_eq!(sweep(std::slice::from_ref(&journal.id)).await, Ok(2));
    assert_eq!(sweep(&[]).await, Ok(1));
    let flush = tokio::time::timeout(Duration::from_millis(300), write(&writer, b"second"));
    assert!(!matches!(flush.await, Ok(Ok(()))));
    assert!(lab.files(1, &journal).is_empty());
    lab.time.sleep(Duration::from_secs(3600));
    assert_eq!(sweep(&[]).await, Ok(0));
}
