//! Compares replicas in plain directories. tests/cluster/core/test_replicas.py does so with running nodes.

use super::*;
use crate::directory::SECRET_KEY;
use std::collections::BTreeMap;
use std::time::Duration;
use stead_runtime::mirror::{Target, essential_files};
use stead_runtime::owner::Owner;
use stead_runtime::{Rng, durable};
use tempfile::{TempDir, tempdir};

const LOG: &str = "log/main/00000000000000000001.jsonl";
const FILES: [&str; 5] = [SECRET_KEY, "keyring", "clock.json", "log/applied", "log/system/1.jsonl.zst"];

type Files = BTreeMap<PathBuf, Vec<u8>>;

struct Replicas {
    root: TempDir,
    mirror: Mirror,
}

impl Replicas {
    /// A data directory, `0`, with two copies.
    fn new() -> Self {
        let root = tempdir().unwrap();
        let mirror = Mirror::new(&root.path().join("0"));
        let this = Self { root, mirror };
        for directory in ["0/log/main", "0/log/system", "1", "2"] {
            fs::create_dir_all(this.root.path().join(directory)).unwrap();
        }

        fs::write(this.path(0, LOG), b"first\n").unwrap();
        this.change(0);
        this.attach(1);
        this.attach(2);
        this
    }

    fn path(&self, replica: u64, name: impl AsRef<Path>) -> PathBuf {
        self.root.path().join(replica.to_string()).join(name)
    }

    fn open(&self, replica: u64, role: Role) -> Replica {
        Replica::open(self.root.path().join(replica.to_string()), Owner::new(Duration::MAX), role)
    }

    fn all(&self) -> [Replica; 3] {
        [self.open(0, Role::Original), self.open(1, Role::Current), self.open(2, Role::Current)]
    }

    fn attach(&self, replica: u64) {
        let new = self.open(replica, Role::Current);
        let (paused, manifest) = fill(&self.mirror, &[self.open(0, Role::Original)], &new).unwrap();
        paused
            .resume(manifest, Some(&Target::new(new.root, Owner::new(Duration::MAX), || panic!("retired"))));
    }

    fn change(&self, round: u64) {
        for name in FILES {
            let content = format!("{name} of round {round}");
            durable::replace(&self.mirror, &self.path(0, name), durable::PRIVATE, content.as_bytes())
                .unwrap();
        }

        let old = fs::read(self.path(0, LOG)).unwrap();
        fs::write(self.path(0, LOG), [&old, format!("line {round}\n").as_bytes()].concat()).unwrap();
        self.mirror.changed_from(&self.path(0, LOG), old.len() as u64).unwrap();
        durable::replace(&self.mirror, &self.path(0, "log/applied"), durable::PRIVATE, &[round as u8])
            .unwrap();
    }

    fn files(&self, replica: u64) -> Files {
        let names = essential_files(&self.path(replica, "")).unwrap().into_iter();
        names.filter_map(|name| Some((name.clone(), fs::read(self.path(replica, name)).ok()?))).collect()
    }

    /// Repairs the data directory, and returns the files that no replica has intact.
    fn repair(&self, replicas: &[Replica]) -> Vec<PathBuf> {
        let comparison = Comparison::new(replicas, true).unwrap();
        comparison.write_to(&replicas[0]).unwrap();
        comparison.damaged
    }

    /// Damages each file in all replicas but one.
    fn damage(&self, rng: &Rng, earlier: &Files) {
        for (name, old) in earlier {
            let spared = rng.below(3);
            for path in (0..3).filter(|replica| *replica != spared).map(|replica| self.path(replica, name)) {
                let mut bytes = fs::read(&path).unwrap();
                let at = rng.below(bytes.len() as u64) as usize;
                match rng.below(4) {
                    0 => bytes[at] ^= 1 << rng.below(8),
                    1 => bytes.truncate(at),
                    2 => bytes.clone_from(old),
                    _ => {
                        fs::remove_file(path).unwrap();
                        continue;
                    }
                }
                fs::write(path, bytes).unwrap();
            }
        }
    }
}

#[test]
fn one_intact_replica_of_each_file_is_enough_for_a_start_and_a_scrub() {
    for seed in 0..8 {
        let rng = Rng::seeded(seed);
        let replicas = Replicas::new();
        let earlier = replicas.files(0);
        replicas.change(1);
        let expected = replicas.files(0);

        replicas.damage(&rng, &earlier);
        let all = replicas.all();
        if seed % 2 == 0 {
            assert_eq!(replicas.repair(&all), Vec::<PathBuf>::new(), "seed {seed}");
            assert_eq!(replicas.files(0), expected, "seed {seed}");
            continue;
        }

        for (number, replica) in (0..).zip(&all) {
            for (name, listed) in replicas.mirror.manifest().unwrap().files {
                let checked = check_file(&replicas.mirror, &all, replica, (&name, listed), || true);
                assert_ne!(checked.unwrap(), Checked::Lost, "seed {seed}");
            }
            assert_eq!(replicas.files(number), expected, "seed {seed}");
        }
    }
}

#[test]
fn a_file_that_is_damaged_everywhere_is_reported() {
    let replicas = Replicas::new();
    for replica in 0..3 {
        fs::write(replicas.path(replica, SECRET_KEY), b"wrong").unwrap();
    }
    assert_eq!(replicas.repair(&replicas.all()), [Path::new(SECRET_KEY)]);
}

#[test]
fn an_outdated_copy_repairs_what_it_shares_and_rolls_nothing_back() {
    let replicas = Replicas::new();
    replicas.mirror.detach_all();
    replicas.change(1);
    let expected = replicas.files(0);

    let log = fs::read(replicas.path(0, LOG)).unwrap();
    fs::write(replicas.path(0, LOG), [b"F", &log[1..]].concat()).unwrap();
    assert!(
        replicas.repair(&[replicas.open(0, Role::Original), replicas.open(1, Role::Outdated)]).is_empty()
    );
    assert_eq!(replicas.files(0), expected);
}

#[test]
fn a_new_copy_does_not_inherit_damage() {
    let replicas = Replicas::new();
    let expected = replicas.files(0);
    fs::write(replicas.path(0, SECRET_KEY), b"wrong").unwrap();
    fs::remove_file(replicas.path(0, LOG)).unwrap();

    fs::create_dir(replicas.path(3, "")).unwrap();
    drop(fill(&replicas.mirror, &replicas.all(), &replicas.open(3, Role::Current)).unwrap());
    assert_eq!(replicas.files(3), expected);
}

#[test]
fn the_operators_edits_stay() {
    let replicas = Replicas::new();
    for name in ["stead.toml", "countries.mmdb"] {
        fs::write(replicas.path(0, name), b"old").unwrap();
    }
    fs::create_dir(replicas.path(3, "")).unwrap();
    replicas.attach(3);

    fs::write(replicas.path(0, "stead.toml"), b"edited").unwrap();
    fs::remove_file(replicas.path(0, "countries.mmdb")).unwrap();
    fs::write(replicas.path(0, "keyring"), b"keyring of round 0, and a restored key").unwrap();
    let expected = replicas.files(0);

    let all = [replicas.open(0, Role::Original), replicas.open(3, Role::Current)];
    assert!(replicas.repair(&all).is_empty());
    assert_eq!(replicas.files(0), expected);

    // Missing settings could shorten a retention.
    fs::remove_file(replicas.path(0, "stead.toml")).unwrap();
    assert!(replicas.repair(&all).is_empty());
    assert_eq!(fs::read(replicas.path(0, "stead.toml")).unwrap(), b"old");
}

#[test]
fn keys_that_differ_without_a_checksum_are_disputed() {
    let replicas = Replicas::new();
    fs::write(replicas.path(0, SECRET_KEY), b"wrong").unwrap();
    let mut all = replicas.all();
    all.iter_mut().for_each(|replica| replica.manifest = None);

    let comparison = Comparison::new(&all, true).unwrap();
    assert_eq!(comparison.damaged, [Path::new(SECRET_KEY)]);

    let (manifest, _) = comparison.write_to(&all[0]).unwrap();
    assert!(matches!(manifest.files[Path::new(SECRET_KEY)], Listed::Editable(_)));
}
