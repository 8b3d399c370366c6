//! Pools of real pack stores, whose disks are removed, stalled and damaged.

use super::code::{Code, MAX_DATA};
use super::plan::{Planner, Site, Stored, spare};
use super::*;
use crate::backend::{Backend, Key};
use crate::unixfs::LEAF_BYTES;
use crate::{Block, BlockStore, CollectOptions, LocalOptions, ScrubOptions};
use std::collections::BTreeMap;
use std::os::unix::fs::FileExt;
use stead_runtime::{Clock, Rng};

fn block(seed: u64, size: usize) -> Block {
    let pattern: [u8; 251] = Rng::seeded(seed).bytes();
    Block::raw(pattern.repeat(size / 251 + 1)[..size].to_vec().into())
}

/// Disks are numbered from 1, and each is its own failure domain.
struct Machine {
    root: PathBuf,
    pool: Arc<Pool>,
    store: BlockStore,
    open: BTreeMap<usize, Arc<Disk>>,
    stall_limit: Duration,
    lifts_system_limit: bool,
}

impl Machine {
    fn start(root: &Path) -> Self {
        let space = Space::new(root, 0);
        let packs =
            PackStore::open(&root.join("0/blocks"), &root.join("0/state"), LocalOptions::default(), space);
        let pool = Pool::new(packs.unwrap());
        Self {
            root: root.into(),
            store: BlockStore::new(pool.clone(), Clock::system()),
            open: [(0, pool.system().clone())].into(),
            pool,
            stall_limit: Duration::MAX,
            lifts_system_limit: false,
        }
    }

    fn attach(&mut self, disks: &[usize], missing: usize, parity: u8) {
        for number in disks {
            self.open.entry(*number).or_insert_with(|| {
                let path = self.root.join(number.to_string());
                std::fs::create_dir_all(&path).unwrap();
                self.pool.open_disk(&number.to_string(), &path, &path, Owner::new(self.stall_limit)).unwrap()
            });
        }
        let domains = [&[0], disks].concat();
        self.pool.configure(Layout {
            disks: domains.iter().map(|number| self.open[number].clone()).collect(),
            domains,
            missing: vec![PathBuf::new(); missing],
            parity,
            lifts_system_limit: self.lifts_system_limit,
        });
    }

    /// The margin covers the writes of other tests.
    fn system_has_room(&self) -> bool {
        let planner = self.pool.layout().unwrap().planner(false);
        planner.sites[0].room > 4 << 30
    }

    /// Stores a block of each kind.
    fn write(&self, seed: u64) -> Vec<Block> {
        let blocks = [100, 0, 200_000, LEAF_BYTES].map(|size| block(seed, size));
        drop(self.store.append_unsynced(&[(blocks[0].cid, blocks[0].bytes.clone())]).unwrap());
        let mut writer = self.store.writer();
        blocks[1..].iter().for_each(|block| writer.write_blocking(block).unwrap());
        writer.finish_blocking().unwrap();
        blocks.into()
    }

    fn repair(&self) -> Pass {
        self.pool.repair(Repair::Rebuild, &mut |_, _| true).unwrap().unwrap()
    }

    /// Overwrites part of the largest pack of a disk, at this distance from its end.
    fn damage(&self, disk: usize, from_end: u64, length: usize) {
        let files =
            std::fs::read_dir(self.root.join(disk.to_string())).unwrap().map(|entry| entry.unwrap().path());
        let (size, pack) = files.map(|path| (path.metadata().unwrap().len(), path)).max().unwrap();
        let file = std::fs::File::options().write(true).open(pack).unwrap();
        file.write_all_at(&vec![0x5a; length], size - from_end).unwrap();
    }

    fn assert_has(&self, blocks: &[Block]) {
        for block in blocks {
            assert!(self.store.read(&block.cid).unwrap() == block.bytes);
            assert_eq!(self.store.size_of(&block.cid), Some(block.bytes.len() as u64));
        }
    }

    fn collect(&self, roots: &[Block]) -> u64 {
        let options = CollectOptions { grace: Duration::ZERO, ..CollectOptions::default() };
        self.store.collect(|| roots.iter().map(|block| Ok(block.cid)), options).unwrap().deleted
    }
}

#[tokio::test(flavor = "multi_thread")]
async fn a_pool_is_a_backend() {
    for disks in [&[][..], &[1, 2]] {
        let root = tempfile::tempdir().unwrap();
        let mut machine = Machine::start(root.path());
        if !disks.is_empty() {
            // The contract's counters assume one piece for each block.
            machine.attach(disks, 0, 0);
        }
        crate::backend_conformance(machine.pool.clone()).await;
    }
}

#[test]
fn every_code_restores_a_leaf_and_is_known_by_its_length() {
    let leaf = block(1, LEAF_BYTES).bytes;
    for (data, parity) in (2..=MAX_DATA).flat_map(|data| [(data, 1), (data, 2)]) {
        let code = Code { data, parity };
        let shards = code.encode(&leaf).unwrap();
        for (index, shard) in shards.iter().enumerate() {
            assert_eq!(Code::of_shard(shard.len()), Some((code, index as u8)));
            let rest = shards.iter().cloned().enumerate().cycle().skip(index).take(data.into());
            let mut restored = Vec::new();
            code.decode(&rest.collect(), &mut restored).unwrap();
            assert!(restored == leaf);
        }
    }
}

#[test]
fn the_stored_form_of_shards_does_not_change() {
    let leaf = (0..LEAF_BYTES).map(|at| (at % 251) as u8).collect();
    let shards = [(3, 1), (6, 2)].map(|(data, parity)| Code { data, parity }.encode(&leaf).unwrap().concat());
    assert_eq!(crc_fast::crc32_iscsi(&shards.concat()), 1_865_857_830);
}

#[test]
fn unequal_disks_fill_completely_and_never_share_a_domain() {
    let part = 60 * LEAF_BYTES as u64;
    let sites = [(0, 0), (1, 1), (2, 1), (3, 2), (4, 4), (4, 4)];
    let mut planner = Planner {
        sites: sites.map(|(domain, parts)| Site { domain, is_in_use: true, room: parts * part }).into(),
        parity: 1,
        is_degraded: false,
        lifts_system_limit: false,
    };
    assert_eq!(planner.clone().usable_bytes(), 4 * part);
    let key = Key::of(&block(1, 1).cid).unwrap();
    let leaf = Stored { key, size: LEAF_BYTES as u64, stored_at: 0, pieces: Vec::new() };
    let mut stored = 0;
    while let plan = planner.plan(&leaf)
        && spare(&plan) == Some(1)
    {
        assert_eq!(plan.iter().filter(|piece| piece.disk >= 4).count(), 1);
        for piece in plan {
            planner.sites[piece.disk].room -= leaf.size / u64::from(piece.code.data);
        }
        stored += leaf.size;
    }
    assert!(stored > 39 * part / 10);
}

#[test]
fn seeded_histories_of_failures_lose_nothing() {
    for seed in 0..6 {
        let rng = Rng::seeded(seed);
        let pick = |count: usize| usize::from(rng.bytes::<1>()[0]) % count;
        let root = tempfile::tempdir().unwrap();
        let mut machine = Machine::start(root.path());
        let mut blocks = machine.write(0);
        let mut disks = vec![1, 2];
        let mut shelved = Vec::new();
        let mut parity = 1;
        for step in 3..23 {
            machine.attach(&disks, 0, parity);
            // Two disks need the system disk for a third copy. On a nearly full host, its headroom leaves no room for that.
            if disks.len() <= usize::from(parity) && !machine.system_has_room() {
                disks.push(10_000 + step);
                machine.attach(&disks, 0, parity);
            }
            let pass = machine.repair();
            assert_eq!((pass.survives, pass.unprotected), (parity, 0), "seed {seed}, step {step}");
            assert_eq!(machine.repair().rewritten, 0, "seed {seed}, step {step}");
            match pick(6) {
                0 => disks.push(shelved.pop().unwrap_or(step)),
                1 => parity = 3 - parity,
                2 => {
                    blocks.drain(..pick(blocks.len()));
                    machine.collect(&blocks);
                }
                3 => {
                    drop(machine);
                    std::fs::remove_dir_all(root.path().join("0")).unwrap();
                    machine = Machine::start(root.path());
                    machine.attach(&disks, 0, parity);
                }
                _ => {
                    let lost: Vec<_> = (0..parity).map(|_| disks.remove(pick(disks.len()))).collect();
                    machine.attach(&disks, lost.len(), parity);
                    assert_eq!(machine.pool.protection(), None);
                    machine.repair();
                    for new in 0..2usize.saturating_sub(disks.len()) + pick(3) {
                        disks.push(shelved.pop().unwrap_or(100 * step + new));
                    }
                    shelved.extend(lost);
                }
            }
            blocks.extend(machine.write(pick(8) as u64));
            machine.assert_has(&blocks);
        }
    }
}

#[test]
fn copies_become_shards_and_a_drain_narrows_them() {
    let root = tempfile::tempdir().unwrap();
    let mut machine = Machine::start(root.path());
    let blocks = machine.write(1);
    for (disks, leaf_percent) in [(&[1][..], 200), (&[1, 2, 3, 4], 133), (&[1, 2, 3], 150)] {
        if disks.len() == 3 {
            machine.open[&4].set_draining(true);
            assert_eq!(machine.repair().stranded, 0);
        }
        machine.attach(disks, 0, 1);
        assert_eq!(machine.repair().survives, 1);
        assert_eq!((machine.pool.stat().bytes - 2 * 200_100) * 100 / LEAF_BYTES as u64, leaf_percent);
        machine.assert_has(&blocks);
    }
    assert_eq!(machine.collect(&[]), 4);
    assert_eq!(machine.pool.stat().bytes, 0);
}

#[test]
fn a_drain_that_met_a_stall_is_incomplete() {
    let root = tempfile::tempdir().unwrap();
    let mut machine = Machine::start(root.path());
    machine.attach(&[1], 0, 0);
    machine.write(1);
    drop(machine);
    let mut machine = Machine::start(root.path());
    machine.stall_limit = Duration::from_millis(1);
    machine.attach(&[1], 0, 0);
    machine.open[&1].set_draining(true);
    let (_release, released) = std::sync::mpsc::channel::<()>();
    assert!(machine.open[&1].owner.submit(move || released.recv()).wait().is_err());
    assert!(machine.repair().stranded > 0);
}

#[test]
fn scrub_rebuilds_a_damaged_shard() {
    let root = tempfile::tempdir().unwrap();
    let mut machine = Machine::start(root.path());
    machine.attach(&[1, 2, 3], 0, 1);
    let blocks = machine.write(1);
    machine.damage(2, 1000, 3);
    let mut damaged = Vec::new();
    let mut single_pack_from = Some(0);
    while single_pack_from.is_some() {
        let report = machine
            .store
            .scrub_blocking(ScrubOptions { single_pack_from, ..Default::default() }, |_| {})
            .unwrap();
        damaged.extend(report.damaged.iter().map(|damage| damage.cid));
        single_pack_from = report.next;
    }
    assert_eq!(damaged, [Some(blocks[3].cid)]);
    assert!(!machine.store.is_damaged(&blocks[3].cid).unwrap());
    machine.attach(&[2, 3], 1, 1);
    machine.assert_has(&blocks);
}

#[test]
fn one_scrub_clears_an_overwritten_range() {
    let root = tempfile::tempdir().unwrap();
    let mut machine = Machine::start(root.path());
    machine.attach(&[1, 2, 3], 0, 1);
    let blocks: Vec<_> = (0..6).flat_map(|seed| machine.write(seed)).collect();
    machine.damage(2, 2 << 20, 1 << 20);

    let scrub = || machine.store.scrub_blocking(ScrubOptions::default(), |_| {}).unwrap().damaged;
    assert!(!scrub().is_empty());
    assert_eq!(scrub(), []);

    machine.attach(&[2, 3], 1, 1);
    machine.assert_has(&blocks);
}

#[test]
fn verification_repairs_from_the_leaving_disk() {
    let root = tempfile::tempdir().unwrap();
    let mut machine = Machine::start(root.path());
    machine.attach(&[1, 2, 3], 0, 1);
    let blocks = machine.write(1);
    machine.damage(2, 1000, 3);

    assert!(machine.pool.verify(Some(&root.path().join("1")), &mut |_, _| true).unwrap());
    machine.attach(&[2, 3], 0, 1);
    machine.assert_has(&blocks);
}

#[test]
fn a_copy_with_a_valid_checksum_and_wrong_bytes_replaces_nothing() {
    let root = tempfile::tempdir().unwrap();
    let mut machine = Machine::start(root.path());
    machine.attach(&[1, 2], 0, 0);
    let good = block(1, 200_000);
    let key = Key::of(&good.cid).unwrap();
    machine.open[&1].packs.store_record(key, &good.bytes, 0).unwrap();
    machine.open[&2].packs.store_record(key, &block(2, 200_000).bytes, 0).unwrap();

    machine.open[&1].set_draining(true);
    assert!(machine.repair().stranded > 0);

    // The first pass has found the wrong copy.
    assert_eq!(machine.repair().stranded, 0);
    machine.attach(&[2], 0, 0);
    machine.assert_has(&[good]);
}

#[test]
fn protection_leaves_protected_blocks_alone() {
    let root = tempfile::tempdir().unwrap();
    let mut machine = Machine::start(root.path());
    machine.attach(&[1, 2], 0, 1);
    machine.write(1);
    machine.attach(&[1, 2, 3], 0, 1);

    let pass = machine.pool.repair(Repair::Protect, &mut |_, _| true).unwrap().unwrap();
    assert_eq!((pass.rewritten, pass.deferred), (0, 1));
    assert_eq!(machine.repair().rewritten, 1);
}

#[test]
fn the_shards_of_a_vacating_disk_move_to_the_data_directory() {
    let root = tempfile::tempdir().unwrap();
    let mut machine = Machine::start(root.path());
    machine.attach(&[1, 2, 3], 0, 1);
    let blocks = machine.write(1);
    let stored = machine.pool.stat().bytes;

    machine.open[&1].vacate();
    machine.lifts_system_limit = true;
    machine.attach(&[1, 2, 3], 0, 1);
    assert_eq!(machine.repair().survives, 1);
    assert!(machine.open[&1].is_empty());
    assert_eq!(machine.pool.stat().bytes, stored);

    // The shards stay in use after the limit has returned.
    machine.pool.sync(crate::backend::SyncMode::Full).unwrap();
    drop(machine);
    let mut machine = Machine::start(root.path());
    machine.attach(&[2], 1, 1);
    machine.assert_has(&blocks[3..]);
    machine.attach(&[2, 3], 0, 1);
    assert_eq!(machine.collect(&blocks), 0);
    assert_eq!(machine.collect(&[]), 4);
    assert_eq!(machine.pool.stat().bytes, 0);
}

#[test]
fn a_read_tells_an_offline_disk_from_damage() {
    let root = tempfile::tempdir().unwrap();
    let mut machine = Machine::start(root.path());
    machine.attach(&[1, 2, 3], 0, 1);
    let leaf = machine.write(1)[3].cid;

    machine.attach(&[1], 2, 1);
    assert!(machine.store.read(&leaf).unwrap_err().is_unavailable());
    machine.attach(&[1], 0, 1);
    assert!(matches!(machine.store.read(&leaf), Err(BlockError::Damaged { .. })));
    machine.attach(&[1, 2], 1, 1);
    assert!(matches!(machine.store.read(&block(2, 1).cid), Err(BlockError::NotFound(_))));
}

#[test]
fn an_upload_survives_one_stalled_disk_and_reports_a_second_failure() {
    let root = tempfile::tempdir().unwrap();
    let mut machine = Machine::start(root.path());
    machine.attach(&[1, 2], 0, 1);
    machine.stall_limit = Duration::from_secs(2);
    machine.attach(&[1, 2, 3], 0, 1);
    let leaves = [1, 2].map(|seed| block(seed, LEAF_BYTES));
    let [first, second] = leaves.each_ref().map(|leaf| {
        let mut writer = machine.store.writer();
        writer.write_blocking(leaf).unwrap();
        writer
    });
    let (_release, released) = std::sync::mpsc::channel::<()>();
    assert!(machine.open[&3].owner.submit(move || released.recv()).wait().is_err());
    first.finish_blocking().unwrap();
    machine.assert_has(&leaves);
    machine.open[&2].fail(&"test");
    assert!(second.finish_blocking().is_err());
    machine.assert_has(&machine.write(3));
}

#[test]
fn only_a_pool_refuses_imports_with_the_codec_of_shards() {
    let root = tempfile::tempdir().unwrap();
    let mut machine = Machine::start(root.path());
    let ordinary = block(1, 1).cid;
    let reserved = Key::of(&ordinary).unwrap().with_codec(code::SLOTS[0]).cid();
    machine.store.check_codec(&reserved).unwrap();
    machine.attach(&[1], 0, 1);
    machine.store.check_codec(&ordinary).unwrap();
    assert!(machine.store.check_codec(&reserved).is_err());
}

#[test]
fn an_older_block_with_the_codec_of_shards_stays_readable_on_any_disk() {
    let root = tempfile::tempdir().unwrap();
    let mut machine = Machine::start(root.path());
    machine.attach(&[1, 2], 0, 1);
    let old = block(1, 200_000);
    let key = Key::of(&old.cid).unwrap().with_codec(code::SLOTS[0]);
    machine.open[&1].packs.put(&[(key, &old.bytes)], 0).unwrap();
    assert!(machine.store.read(&key.cid()).unwrap() == old.bytes);

    machine.pool.repair(Repair::Rebuild, &mut |_, _| true).unwrap().unwrap();
    machine.attach(&[2], 1, 1);
    assert!(machine.store.read(&key.cid()).unwrap() == old.bytes);
}
