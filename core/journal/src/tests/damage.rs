//! Damaged, torn, deleted and copied replicas.

use super::*;
use crate::frame;
use crate::segments::WATERMARK_FILE;
use std::fs;

const RECORDS: usize = 10;
const FRAME_BYTES: usize = 700 + frame::HEADER_BYTES;

fn record(number: usize) -> Vec<u8> {
    vec![1 + number as u8; FRAME_BYTES - frame::HEADER_BYTES]
}

/// A journal on one or two nodes, whose writer has stopped.
async fn written(replicas: usize) -> (Lab, Descriptor) {
    let (lab, ..) = Lab::new().await;
    let journal =
        lab.node(0).create_on(Operation::Create, &[id(0), id(1)], replicas, replicas).await.unwrap();
    let writer = Writer::start(lab.node(0), journal.clone());
    (0..RECORDS).for_each(|number| drop(writer.append(&[&record(number)])));
    writer.flush(RECORDS as u64).await.unwrap();
    (lab, journal)
}

impl Lab {
    /// Changes a node's segment while the node is stopped.
    async fn edit(&self, node: usize, journal: &Descriptor, change: impl FnOnce(&mut Vec<u8>)) -> PathBuf {
        self.stop(node).await;
        let path = self.files(node, journal).pop_first().unwrap();
        let mut bytes = fs::read(&path).unwrap();
        change(&mut bytes);
        fs::write(&path, bytes).unwrap();
        self.start(node, 0);
        path
    }
}

#[tokio::test]
async fn any_damage_is_refused_until_the_loss_is_accepted() {
    for seed in 0..30 {
        let (rng, (lab, journal)) = (Rng::seeded(seed), written(1).await);
        let victim = seed as usize % RECORDS;
        let within = [frame::HEADER_BYTES, FRAME_BYTES][rng.below(2) as usize];
        let at = victim * FRAME_BYTES + rng.below(within as u64) as usize;
        let damage = |bytes: &mut Vec<u8>| match seed % 3 {
            0 => bytes[at] ^= 1 << rng.below(8),
            1 => bytes[at..at + 512].fill(0),
            _ => bytes.truncate(at),
        };
        lab.edit(0, &journal, damage).await;
        // A restart must not forget the damage.
        for _ in 0..2 {
            let error = lab.recover(0, &journal, 0).await.unwrap_err().to_string();
            assert!(error.contains(&format!(" {} of 10 writes", RECORDS - victim)), "seed {seed}: {error}");
            lab.edit(0, &journal, |_| {}).await;
        }
        let sealed = lab.node(0).seal(&journal, Takeover { accept_loss: true, ..STOPPED }).await.unwrap();
        assert_eq!(lab.node(0).read(&sealed, 0).await.unwrap().len(), victim);
    }
}

#[tokio::test]
async fn a_flipped_bit_is_found_without_a_watermark_and_is_harmless_before_the_checkpoint() {
    let (lab, journal) = written(1).await;
    let segment = lab.edit(0, &journal, |bytes| bytes[FRAME_BYTES + 20] ^= 1).await;
    fs::remove_file(segment.with_file_name(WATERMARK_FILE)).unwrap();
    assert!(lab.recover(0, &journal, 0).await.is_err());
    assert_eq!(lab.recover(0, &journal, 2).await.unwrap().len(), RECORDS - 2);
}

#[tokio::test]
async fn a_write_that_reached_only_some_sectors_is_not_damage() {
    for sectors in 0..32 {
        let (lab, journal) = written(1).await;
        let frames =
            (RECORDS..RECORDS + 3).flat_map(|number| frame::encode(number as u64, &[&record(number)]));
        let start = RECORDS * FRAME_BYTES;
        let torn = frames.zip(start..).filter(|(_, at)| sectors >> (at / 512 - start / 512) & 1 == 1);
        lab.edit(0, &journal, |bytes| torn.for_each(|(byte, at)| bytes[at] = byte)).await;
        assert!(lab.recover(0, &journal, 0).await.unwrap().len() >= RECORDS, "{sectors:b}");
    }
}

#[tokio::test]
async fn replicas_that_are_damaged_in_different_places_repair_each_other() {
    let (lab, journal) = written(2).await;
    for (node, victim) in [(0, 2), (1, 4), (0, 6), (1, 9)] {
        lab.edit(node, &journal, |bytes| bytes[victim * FRAME_BYTES + 20] ^= 1).await;
    }
    assert_eq!(lab.recover(2, &journal, 0).await.unwrap(), Vec::from_iter((0..RECORDS).map(record)));
}

#[tokio::test]
async fn a_deleted_replica_acknowledges_nothing() {
    let (lab, journal, writer) = Lab::new().await;
    lab.stop(2).await;
    write(&writer, b"first").await.unwrap();
    fs::remove_dir_all(lab.node(1).dir.join(&journal.id)).unwrap();
    let flush = tokio::time::timeout(Duration::from_millis(300), write(&writer, b"second"));
    assert!(flush.await.is_err());
}
