//! Copies of a small data directory.

use super::*;
use crate::durable;
use crate::owner::Owner;
use std::fs;
use std::os::unix::fs::{FileExt, MetadataExt};
use std::sync::atomic::{AtomicBool, Ordering};
use std::time::Duration;
use tempfile::{TempDir, tempdir};

const ESSENTIAL: [&str; 6] = [
    "node.key",
    "raft/1.wal",
    "log/applied",
    "log/main/1.jsonl.zst",
    "log/main/9.jsonl",
    "tenants/acme/journal/db/1/0.v1",
];
const OTHER: [&str; 5] = ["lock", "pool.json", "state/views.redb", "blocks/1.pack", "journal/db/1/synced"];

fn data_directory() -> TempDir {
    let data = tempdir().unwrap();
    for name in ESSENTIAL.iter().chain(&OTHER) {
        let path = data.path().join(name);
        fs::create_dir_all(path.parent().unwrap()).unwrap();
        fs::write(path, name).unwrap();
    }
    data
}

fn attach(mirror: &Mirror, previous: Option<&Path>) -> io::Result<(TempDir, Arc<AtomicBool>)> {
    let copy = tempdir()?;
    let retired = Arc::new(AtomicBool::new(false));
    let flag = retired.clone();
    let on_retire = move || flag.store(true, Ordering::SeqCst);
    mirror.attach(&Target::new(copy.path().into(), Owner::new(Duration::MAX), on_retire), previous)?;
    Ok((copy, retired))
}

fn content(root: &TempDir) -> Vec<(Option<Vec<u8>>, PathBuf)> {
    let names = essential_files(root.path()).unwrap().into_iter();
    names.map(|name| (fs::read(root.path().join(&name)).ok(), name)).collect()
}

#[test]
fn a_copy_has_only_the_essential_files_and_reuses_sealed_segments() {
    let data = data_directory();
    let mirror = Mirror::new(data.path());
    let (first, _) = attach(&mirror, None).unwrap();
    let (second, _) = attach(&mirror, Some(first.path())).unwrap();
    for name in ESSENTIAL {
        let path = second.path().join(name);
        assert_eq!(fs::read_to_string(&path).unwrap(), name);
        assert_eq!(path.metadata().unwrap().nlink() == 2, name.ends_with("zst"));
    }
    assert!(OTHER.iter().all(|name| !second.path().join(name).exists()));
}

#[test]
fn copies_that_are_attached_during_writes_miss_nothing() {
    let data = data_directory();
    let mirror = Mirror::new(data.path());
    let copies = std::thread::scope(|scope| {
        let attaching = scope.spawn(|| [(); 3].map(|()| attach(&mirror, None).unwrap().0));
        let path = data.path().join("raft/1.wal");
        let wal = fs::File::options().write(true).open(&path).unwrap();
        for round in (0u64..).take_while(|round| *round < 5 || !attaching.is_finished()) {
            let bytes = round.to_le_bytes();
            wal.write_all_at(&bytes, round * 8).unwrap();
            mirror.written(&path, round * 8, &[&bytes], || Ok(())).unwrap();
            durable::replace(&mirror, &data.path().join((round + 1).to_string()), 0o600, &bytes).unwrap();
            durable::remove_if_present(&mirror, &data.path().join(round.to_string())).unwrap();
        }
        attaching.join().unwrap()
    });
    for copy in &copies {
        assert_eq!(content(copy), content(&data));
    }
}

#[test]
fn a_missing_copy_is_retired_and_not_created_again() {
    let data = data_directory();
    let mirror = Mirror::new(data.path());
    let (copy, retired) = attach(&mirror, None).unwrap();
    fs::remove_dir_all(&copy).unwrap();
    durable::replace(&mirror, &data.path().join("log/applied"), 0o600, b"new").unwrap();
    assert!(retired.load(Ordering::SeqCst));
    assert!(!copy.path().exists());
}

#[test]
fn losing_the_original_does_not_harm_the_copy() {
    let data = data_directory();
    let mirror = Mirror::new(data.path());
    let (copy, retired) = attach(&mirror, None).unwrap();
    let before = content(&copy);
    fs::remove_dir_all(data.path().join("log")).unwrap();
    assert!(mirror.changed_from(&data.path().join("log/main/9.jsonl"), 0).is_err());
    assert!(attach(&mirror, None).is_err());
    assert!(!retired.load(Ordering::SeqCst));
    assert_eq!(content(&copy), before);
}

#[test]
fn a_detached_copy_stays_current_and_receives_no_changes() {
    let data = data_directory();
    let mirror = Mirror::new(data.path());
    let (copy, retired) = attach(&mirror, None).unwrap();
    let before = content(&copy);

    mirror.clone().detach_all();
    durable::replace(&mirror, &data.path().join("log/applied"), 0o600, b"new").unwrap();

    assert!(!retired.load(Ordering::SeqCst));
    assert_eq!(content(&copy), before);
}

#[test]
fn a_copy_cannot_be_attached_without_a_mirror() {
    assert!(attach(&Mirror::NONE, None).is_err());
}
