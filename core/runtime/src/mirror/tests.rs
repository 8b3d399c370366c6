//! Copies of a small data directory.

use super::*;
use crate::owner::Owner;
use std::os::unix::fs::FileExt;
use std::sync::atomic::AtomicBool;
use std::time::Duration;
use tempfile::{TempDir, tempdir};

struct Pair {
    data: TempDir,
    copy: TempDir,
    mirror: Mirror,
    retired: Arc<AtomicBool>,
}

impl Pair {
    fn new() -> Self {
        let data = tempdir().unwrap();
        let copy = tempdir().unwrap();
        let mirror = Mirror::new(data.path());
        let retired = Arc::new(AtomicBool::new(false));

        let flag = retired.clone();
        let on_retire = move || flag.store(true, Ordering::SeqCst);
        let target = Target::new(copy.path().into(), Owner::new(Duration::MAX), on_retire);
        mirror.pause().unwrap().resume(Manifest::default(), Some(&target));
        Self { data, copy, mirror, retired }
    }

    fn put(&self, name: &str, bytes: &[u8]) -> PathBuf {
        let path = self.data.path().join(name);
        fs::create_dir_all(path.parent().unwrap()).unwrap();
        durable::replace(&self.mirror, &path, durable::PRIVATE, bytes).unwrap();
        path
    }

    /// Checks that both replicas have the same manifest, and that it covers exactly these bytes of these files.
    fn assert_holds(&self, files: &[(&str, &[u8])]) {
        let listed = |(name, bytes): &(&str, &[u8])| {
            let mut sum = Sum::default();
            sum.extend(bytes);
            (PathBuf::from(name), Listed::File(sum))
        };
        let expected =
            Manifest { position: self.mirror.position(), files: files.iter().map(listed).collect() };

        for root in [self.data.path(), self.copy.path()] {
            assert_eq!(Manifest::read(root).unwrap().unwrap(), expected);
            for (name, bytes) in files {
                assert!(fs::read(root.join(name)).unwrap().starts_with(bytes), "{name}");
            }
        }
    }
}

#[test]
fn only_essential_files_are_copied_and_listed() {
    let pair = Pair::new();
    let essential = ["node.key", "log/applied", "log/main/1.jsonl.zst", "tenants/acme/journal/db/1/sealed"];
    let other = ["lock", "pool.json", "keyring.damaged", "state/views.redb", "journal/db/1/synced"];
    for name in essential.iter().chain(&other) {
        pair.put(name, b"content");
    }

    pair.assert_holds(&essential.map(|name| (name, &b"content"[..])));
    assert!(other.iter().all(|name| !pair.copy.path().join(name).exists()));
}

#[test]
fn the_manifest_follows_each_kind_of_change() {
    let pair = Pair::new();
    let wal = pair.put("raft/1.wal", &[0; 64]);
    let file = fs::File::options().write(true).open(&wal).unwrap();
    for (offset, records) in [(0, b"one"), (3, b"two"), (3, b"TWO")] {
        file.write_all_at(records, offset).unwrap();
        pair.mirror.appended(&wal, offset, (records, &[0; 4]), unchanged).unwrap();
    }

    let log = pair.put("log/main/1.jsonl", b"a\n");
    fs::write(&log, b"a\nb\nc\n").unwrap();
    pair.mirror.changed_from(&log, 2).unwrap();
    pair.mirror.truncate(&log, 4, || fs::File::options().write(true).open(&log)?.set_len(4)).unwrap();

    let vote = pair.put("raft/vote", b"old");
    pair.mirror.write(&vote, || fs::write(&vote, b"new")).unwrap();

    let journal = pair.put("journal/db/1/sealed", b"").with_file_name("");
    pair.mirror.remove(&journal, || fs::remove_dir_all(&journal)).unwrap();

    pair.assert_holds(&[("raft/1.wal", b"oneTWO"), ("log/main/1.jsonl", b"a\nb\n"), ("raft/vote", b"new")]);
    assert!(!pair.copy.path().join("journal/db/1").exists());
}

#[test]
fn damage_to_the_original_reaches_neither_the_copy_nor_the_manifest() {
    let pair = Pair::new();
    let log = pair.put("log/main/1.jsonl", b"a\n");
    fs::write(&log, b"X\nb\n").unwrap();
    pair.mirror.changed_from(&log, 2).unwrap();

    let mut intact = Sum::default();
    intact.extend(b"a\nb\n");
    assert_eq!(pair.mirror.manifest().unwrap().files[Path::new("log/main/1.jsonl")], Listed::File(intact));

    fs::remove_file(&log).unwrap();
    assert!(pair.mirror.changed_from(&log, 0).is_err());
    assert!(!pair.retired.load(Ordering::SeqCst));
    assert_eq!(fs::read(pair.copy.path().join("log/main/1.jsonl")).unwrap(), b"a\nb\n");
}

#[test]
fn a_missing_copy_is_retired_and_not_created_again() {
    let pair = Pair::new();
    fs::remove_dir_all(&pair.copy).unwrap();
    pair.put("log/applied", b"new");

    assert!(pair.retired.load(Ordering::SeqCst));
    assert!(!pair.copy.path().exists());
}

#[test]
fn a_detached_copy_stays_current_and_receives_no_changes() {
    let pair = Pair::new();
    pair.mirror.detach_all();
    pair.put("log/applied", b"new");

    assert!(!pair.retired.load(Ordering::SeqCst));
    assert!(essential_files(pair.copy.path()).unwrap().is_empty());
    assert!(Manifest::read(pair.copy.path()).unwrap().unwrap().position < pair.mirror.position());
}

#[test]
fn a_directory_without_copies_has_no_manifest() {
    let data = tempdir().unwrap();
    durable::replace(&Mirror::new(data.path()), &data.path().join("node.key"), 0o600, b"key").unwrap();

    assert_eq!(fs::read_dir(&data).unwrap().count(), 1);
    assert!(Mirror::NONE.pause().is_err());
}
