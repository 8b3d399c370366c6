//! Compares listings with the file system on random trees.

use super::*;
use crate::materialize::materialize;
use proptest::prelude::*;
use proptest::test_runner::RngSeed;

/// Each step replaces a path with a file, a directory, a link or nothing.
fn steps() -> impl Strategy<Value = Vec<(String, u8, String)>> {
    let name = "(a|a-b|a\\.|b|c|d)";
    let path = proptest::string::string_regex(&format!("{name}(/{name}){{0,3}}")).unwrap();
    let target = proptest::string::string_regex(&format!("(\\.\\./){{0,2}}{name}(/{name})?")).unwrap();
    prop::collection::vec((path, 0..6u8, target), 0..150)
}

fn edit(root: &Path, steps: &[(String, u8, String)]) {
    for (path, kind, target) in steps {
        let (path, file) = (Path::new(path), root.join(path));
        for directory in parents(path).collect::<Vec<_>>().into_iter().rev() {
            let directory = root.join(directory);
            if !directory.symlink_metadata().is_ok_and(|found| found.is_dir()) {
                crate::store::remove(&directory).unwrap();
                fs::create_dir(directory).unwrap();
            }
        }
        crate::store::remove(&file).unwrap();
        match kind {
            0 => fs::create_dir(file).unwrap(),
            1 if is_safe_link(path, target.as_ref()) => std::os::unix::fs::symlink(target, file).unwrap(),
            1 | 2 => {}
            _ => fs::write(file, target).unwrap(),
        }
    }
}

fn scanned(mut listing: Listing, root: &Path) -> Listing {
    listing.scan(root).unwrap();
    listing
}

fn rows(listing: &Listing) -> Vec<(Key, Arc<Record>)> {
    listing.iter().collect::<Result<_>>().unwrap()
}

proptest! {
    #![proptest_config(ProptestConfig { rng_seed: RngSeed::Fixed(1), cases: 24, ..ProptestConfig::default() })]

    #[test]
    fn the_manifest_hash_is_independent_of_history(first in steps(), second in steps()) {
        let tree = tempfile::tempdir().unwrap();
        let scope = pages::Scope::default();
        let mut updated = pages::Root::default();
        let mut old = Listing::default();
        for steps in [first, second] {
            edit(tree.path(), &steps);
            let mut new = scanned(Listing::default(), tree.path());
            Hashes::default().fill(&mut new, tree.path()).unwrap();
            let mut fresh = pages::Root::default();
            for (root, before) in [(&mut updated, old), (&mut fresh, Listing::default())] {
                let mut changed = new.differences(&before).unwrap();
                changed.insert(Path::new("").into());
                root.update(&new, &scope, &changed).unwrap();
            }
            let hash = pages::hash_of(&fresh.encode().unwrap());
            prop_assert_eq!(pages::Root::parse(&updated.encode().unwrap(), &hash).unwrap().0, fresh.0);
            prop_assert!(pages::Root::parse(&[0], &hash).is_err());
            old = new;
        }
    }

    #[test]
    fn listings_follow_the_files_and_reproduce_them(first in steps(), second in steps()) {
        let [source, copy] = [(); 2].map(|()| tempfile::tempdir().unwrap());
        let (source, copy) = (source.path(), copy.path());
        edit(source, &first);
        let records = scanned(Listing::default(), source);
        let old = Listing::new(Manifest::write(tempfile::tempfile().unwrap(), records.iter()).unwrap().into());
        materialize(copy, &Listing::default(), &old, &[source]).unwrap();
        prop_assert!(scanned(old.clone(), copy).changes.is_empty());

        edit(source, &second);
        let (new, expected) = (scanned(old.clone(), source), rows(&scanned(Listing::default(), source)));
        prop_assert_eq!(&rows(&new), &expected);
        let (mut refreshed, edited) = (old.clone(), old.differences(&new).unwrap());
        refreshed.refresh(source, &edited).unwrap();
        prop_assert_eq!(&rows(&refreshed), &expected);
        materialize(copy, &old, &new, &[source]).unwrap();
        prop_assert_eq!(&rows(&scanned(old, copy)), &expected);

        let root = source.canonicalize().unwrap();
        for (path, ..) in first.iter().chain(&second) {
            let ours = resolve(&new, path.as_ref()).unwrap();
            let kernel = root.join(path).canonicalize().ok().filter(|found| *found != root);
            prop_assert_eq!(ours.record.map(|_| root.join(ours.path)), kernel);
        }
    }
}

#[test]
fn links_may_climb_to_the_root_and_then_descend() {
    for (path, target, safe) in [
        ("ubuntu", ".", true),
        ("core/os/a", "../../pool/a", true),
        ("core/a", "./../a", true),
        ("a", "/a", false),
        ("a", "../stage/b", false),
        ("core/a", "../..", false),
        ("a", "ubuntu/..", false),
    ] {
        assert_eq!(is_safe_link(path.as_ref(), target.as_ref()), safe, "{path} -> {target}");
    }
}
