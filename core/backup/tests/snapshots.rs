//! Races and damage that need exact timing, against an in-memory source. `tests/cluster/core/test_backup.py` uses real nodes.
#![allow(clippy::unwrap_used, clippy::result_large_err)]

use bytes::Bytes;
use std::collections::{BTreeMap, HashMap};
use std::fs;
use std::path::Path;
use stead_backup::{BackupError, Created, Repository, Root, Source, Verification};
use stead_cron::Calendar;
use stead_event::body::NodeStarted;
use stead_event::{Body, ChainHead, Cid, EventId, NodeId, Position, Principal, Tenant, Timestamp, cids};
use stead_log::purge::Purge;
use stead_log::{Draft, LogPoint, SegmentOptions, SegmentWriter};
use stead_runtime::Rng;
use tempfile::{TempDir, tempdir};

const SEGMENTS: SegmentOptions = SegmentOptions { rotate_bytes: 1 << 20 };

struct Cluster {
    writer: SegmentWriter,
    lines: Vec<Bytes>,
    blocks: HashMap<Cid, Bytes>,
    objects: BTreeMap<String, Cid>,
    captured: Vec<Root>,
    after_capture: Option<fn(&mut Self)>,
    lines_read: usize,
    _log: TempDir,
}

impl Cluster {
    fn new() -> Self {
        let log = tempdir().unwrap();
        Self {
            writer: SegmentWriter::open(
                log.path(),
                &Tenant::main(),
                LogPoint::default(),
                SEGMENTS,
                &stead_runtime::Mirror::NONE,
            )
            .unwrap(),
            lines: Vec::new(),
            blocks: HashMap::new(),
            objects: BTreeMap::new(),
            captured: Vec::new(),
            after_capture: None,
            lines_read: 0,
            _log: log,
        }
    }

    fn log(&mut self, body: Body) {
        let draft = Draft {
            actor: Principal::node(),
            at: Timestamp::default(),
            body,
            cause: None,
            id: EventId::new(0, Rng::seeded(0).bytes()),
        };
        let event = self.writer.push(draft, &NodeId::from_public_key(&[1; 32]));
        self.lines.push(event.unwrap().to_line().unwrap().into());
    }

    /// Logs one line that contains `content`, and collects the previous content at once.
    fn put(&mut self, name: &str, content: &str) -> Cid {
        self.log(Body::from(NodeStarted {
            node: NodeId::from_public_key(&[1; 32]),
            release: content.into(),
        }));
        let cid = cids::raw(content.as_bytes());
        self.blocks.insert(cid, content.to_owned().into());
        if let Some(previous) = self.objects.insert(name.into(), cid) {
            self.blocks.remove(&previous);
        }
        cid
    }

    fn back_up(&mut self, path: &Path) -> Created {
        let repository = Repository::open_or_init(path).unwrap();
        repository.create(self, BTreeMap::new(), Timestamp::default(), &|_| {}).unwrap()
    }
}

impl Source for Cluster {
    fn begin(&mut self) -> Result<BTreeMap<Tenant, ChainHead>, BackupError> {
        let root = |(name, cid): (String, Cid)| Root { cid, partial: name == "pin", name };
        self.captured = self.objects.clone().into_iter().map(root).collect();
        let heads = [(Tenant::main(), self.writer.head())].into();
        if let Some(change) = self.after_capture.take() {
            change(self);
        }
        Ok(heads)
    }

    fn next_root(&mut self) -> Result<Option<Root>, BackupError> {
        Ok(self.captured.pop())
    }

    fn lines(&mut self, _: &Tenant, from: Position, limit: usize) -> Result<Vec<Bytes>, BackupError> {
        let lines: Vec<_> = self.lines.iter().skip(from as usize - 1).take(limit.min(300)).cloned().collect();
        self.lines_read += lines.len();
        Ok(lines)
    }

    fn blocks(&mut self, cids: &[Cid]) -> Result<Vec<Option<Bytes>>, BackupError> {
        Ok(cids.iter().map(|cid| self.blocks.get(cid).cloned()).collect())
    }
}

fn verifies(path: &Path, number: u64) -> bool {
    let check = || {
        let repository = Repository::open_read_only(path)?;
        Verification::new(&repository, &|_| {}).check(&repository.snapshot(number)?)
    };
    check().is_ok_and(|missing| missing.blocks.is_empty())
}

#[test]
fn garbage_collection_during_a_backup_moves_it_to_a_newer_position() {
    let (dir, mut cluster) = (tempdir().unwrap(), Cluster::new());
    cluster.put("a", "first");
    cluster.after_capture = Some(|cluster| _ = cluster.put("a", "second"));
    let snapshot = cluster.back_up(dir.path()).snapshot;
    assert_eq!((snapshot.complete, snapshot.position()), (true, 2));
    assert!(verifies(dir.path(), 1));
}

#[test]
fn an_incomplete_snapshot_never_displaces_a_complete_one() {
    let (dir, mut cluster) = (tempdir().unwrap(), Cluster::new());
    let pinned = cluster.put("pin", "never fetched");
    cluster.blocks.remove(&pinned);
    assert!(cluster.back_up(dir.path()).snapshot.complete);
    let corrupt = cluster.put("b", "original");
    cluster.blocks.insert(corrupt, "other bytes".into());
    assert_eq!(cluster.back_up(dir.path()).missing.names, ["b".to_owned()].into());
    let pruned = Repository::open(dir.path()).unwrap().retain(Calendar::default().retention(1), 10).unwrap();
    assert!(pruned.removed.is_empty());
    assert!(verifies(dir.path(), 1) && !verifies(dir.path(), 2));
}

#[test]
fn a_daily_rule_keeps_the_last_complete_snapshot_of_each_day() {
    let (dir, mut cluster) = (tempdir().unwrap(), Cluster::new());
    for hour in [1, 25, 26, 27, 49, 50] {
        let cid = cluster.put("file", &hour.to_string());
        if hour == 27 {
            cluster.blocks.insert(cid, "other bytes".into());
        }
        let repository = Repository::open_or_init(dir.path()).unwrap();
        repository
            .create(&mut cluster, BTreeMap::new(), Timestamp::default().plus_secs(hour * 3600), &|_| {})
            .unwrap();
    }
    let mut calendar = stead_cron::Calendar::default();
    calendar.keep_daily = 2;
    let pruned = Repository::open(dir.path()).unwrap().retain(calendar.retention(1), 1).unwrap();
    assert_eq!(pruned.removed, [1, 2, 5]);
    assert!(verifies(dir.path(), 3) && verifies(dir.path(), 6));
}

#[test]
fn a_long_log_is_copied_incrementally_and_survives_pruning() {
    let (dir, restored, mut cluster) = (tempdir().unwrap(), tempdir().unwrap(), Cluster::new());
    cluster.put("line longer than a block", &"x".repeat(3 << 19));
    for number in 1..2100 {
        cluster.put(&number.to_string(), &number.to_string());
    }
    cluster.back_up(dir.path());
    cluster.put("1", "changed");
    cluster.lines_read = 0;
    let second = cluster.back_up(dir.path());
    assert_eq!(second.copied.blocks, 1);
    assert!(cluster.lines_read < 100, "{}", cluster.lines_read);

    let repository = Repository::open(dir.path()).unwrap();
    assert_eq!(repository.retain(Calendar::default().retention(1), 10).unwrap().removed, [1]);
    repository.restore_log(&second.snapshot, restored.path(), SEGMENTS).unwrap();
    let verified = stead_log::verify(restored.path(), &Tenant::main(), None, &mut |_| {}).unwrap();
    assert_eq!(verified.head, cluster.writer.head());
    drop(repository);
    assert!(verifies(dir.path(), 2));
}

#[test]
fn any_flipped_bit_is_detected_and_the_next_backup_is_intact() {
    for seed in 0..40 {
        let (dir, rng, mut cluster) = (tempdir().unwrap(), Rng::seeded(seed), Cluster::new());
        cluster.put("a", &"content ".repeat(30));
        cluster.back_up(dir.path());
        let path = dir.path().join(["snapshots/00000001", "packs/000001.pack"][seed as usize % 2]);
        let mut bytes = fs::read(&path).unwrap();
        // A pack's header is redundant, so the flip goes into the records at its end.
        let at = bytes.len() - 1 - rng.below(bytes.len().min(1000) as u64) as usize;
        bytes[at] ^= 1 << rng.below(8);
        fs::write(&path, bytes).unwrap();
        assert!(!verifies(dir.path(), 1), "seed {seed}");
        cluster.back_up(dir.path());
        assert!(verifies(dir.path(), 2), "seed {seed}");
    }
}

#[test]
fn a_damaged_manifest_is_pruned_only_behind_a_complete_snapshot() {
    let dir = tempdir().unwrap();
    let mut cluster = Cluster::new();
    let prune = || Repository::open(dir.path()).unwrap().retain(Calendar::default().retention(5), 10);
    for content in ["first", "second"] {
        cluster.put("a", content);
        cluster.back_up(dir.path());
    }

    fs::write(dir.path().join("snapshots/00000002"), "damaged").unwrap();
    assert!(matches!(prune(), Err(BackupError::Damaged(_))));

    cluster.back_up(dir.path());
    assert_eq!(prune().unwrap().removed, [2]);
    assert!(verifies(dir.path(), 1) && verifies(dir.path(), 3));
}

#[test]
fn a_writer_excludes_other_commands() {
    let dir = tempdir().unwrap();
    let _writer = Repository::open_or_init(dir.path()).unwrap();
    assert!(matches!(Repository::open(dir.path()), Err(BackupError::Refused(_))));
    assert!(matches!(Repository::open_read_only(dir.path()), Err(BackupError::Refused(_))));
}

/// A cluster with a system log and a tenant, whose logs are two instances of [`Cluster`].
struct Tenants {
    system: Cluster,
    acme: Option<Cluster>,
    purges_after_capture: bool,
}

impl Tenants {
    fn new(name: &str) -> Self {
        let [mut system, mut acme] = [Cluster::new(), Cluster::new()];
        system.put("a", name);
        acme.put("a", "private");
        Self { system, acme: Some(acme), purges_after_capture: false }
    }

    fn purge(&mut self) {
        self.acme = None;
        let purge = Purge { tenant: "acme".parse().unwrap(), position: 1 };
        self.system.log(purge.body().unwrap());
    }

    /// Returns the number of logs in the new snapshot.
    fn back_up(&mut self, path: &Path) -> Result<usize, BackupError> {
        let repository = Repository::open_or_init(path)?;
        let created = repository.create(self, BTreeMap::new(), Timestamp::default(), &|_| {})?;
        Ok(created.snapshot.positions().count())
    }
}

impl Source for Tenants {
    fn begin(&mut self) -> Result<BTreeMap<Tenant, ChainHead>, BackupError> {
        let mut heads = BTreeMap::from([(Tenant::system(), self.system.writer.head())]);
        if let Some(acme) = &self.acme {
            heads.insert("acme".parse().unwrap(), acme.writer.head());
        }
        if std::mem::take(&mut self.purges_after_capture) {
            self.purge();
        }
        Ok(heads)
    }

    fn next_root(&mut self) -> Result<Option<Root>, BackupError> {
        Ok(None)
    }

    fn lines(&mut self, tenant: &Tenant, from: Position, limit: usize) -> Result<Vec<Bytes>, BackupError> {
        match (tenant.as_str(), &mut self.acme) {
            ("system", _) => self.system.lines(tenant, from, limit),
            (_, Some(acme)) => acme.lines(tenant, from, limit),
            (_, None) => Ok(Vec::new()),
        }
    }

    fn blocks(&mut self, cids: &[Cid]) -> Result<Vec<Option<Bytes>>, BackupError> {
        self.system.blocks(cids)
    }
}

#[test]
fn a_log_may_disappear_only_through_a_purge() {
    let dir = tempdir().unwrap();
    let mut cluster = Tenants::new("own");
    assert_eq!(cluster.back_up(dir.path()).unwrap(), 2);
    cluster.acme = None;
    assert!(matches!(cluster.back_up(dir.path()), Err(BackupError::Refused(_))));
    let mut other = Tenants::new("other");
    other.purge();
    assert!(matches!(other.back_up(dir.path()), Err(BackupError::Refused(_))));
    cluster.purge();
    assert_eq!(cluster.back_up(dir.path()).unwrap(), 1);
    assert_eq!(cluster.back_up(dir.path()).unwrap(), 1);
    assert!((1..=3).all(|number| verifies(dir.path(), number)));
}

#[test]
fn a_purge_during_a_backup_moves_it_to_a_newer_position() {
    let dir = tempdir().unwrap();
    let mut cluster = Tenants::new("own");
    cluster.purges_after_capture = true;
    assert_eq!(cluster.back_up(dir.path()).unwrap(), 1);
    assert!(verifies(dir.path(), 1));
}
