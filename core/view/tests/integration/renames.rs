//! Renamed directories against a model that moves every key.

use crate::model::every_page;
use crate::support::{Node, create, delete, put, versioned, via};
use proptest::prelude::*;
use std::collections::{BTreeMap, BTreeSet};
use stead_event::body::{BucketConfigured, Versioning};
use stead_event::{Body, Position};
use stead_view::names::{FOLDER_QUOTA_DOCUMENT, folder_counts, quotas_below};
use stead_view::{DirectoryRename, ListQuery, Names, VersionQuery, rebuild_offline};

/// ETags by key.
type Keys = BTreeMap<String, String>;

#[derive(Clone, Debug)]
enum Step {
    Put(String),
    Delete(prop::sample::Index),
    Rename(String, String),
}

#[derive(Default)]
struct Model {
    keys: Keys,
    past: BTreeMap<Position, Keys>,
    /// The ETags of all states that were ever written.
    written: BTreeSet<String>,
}

fn directory() -> impl Strategy<Value = String> {
    // The neighbours of the slash in byte order, and an empty segment.
    let name = prop::sample::select(&["a/", "a/", "a/", "b/", "b/", "a./", "a0/", "/"][..]);
    prop::collection::vec(name, 1..4).prop_map(|names| names.concat())
}

fn step() -> impl Strategy<Value = Step> {
    let name = prop::sample::select(&["", "a", "a0", "z"][..]);
    prop_oneof![
        3 => (directory(), name).prop_map(|(directory, name)| Step::Put(directory + name)),
        2 => any::<prop::sample::Index>().prop_map(Step::Delete),
        8 => (directory(), directory()).prop_map(|(from, to)| Step::Rename(from, to)),
    ]
}

fn rename(from: &str, to: &str) -> Body {
    DirectoryRename::new("b", from, to, via()).into_body().unwrap()
}

fn play(node: &mut Node, steps: &[Step]) -> Model {
    let mut model = Model::default();
    node.append(create("b"));
    for folder in ["*", "a/", "a/b/", "b/a/a/"] {
        node.append(Body::from(BucketConfigured {
            bucket: "b".into(),
            name: format!("{FOLDER_QUOTA_DOCUMENT}{folder}"),
            document: Some("{}".into()),
            via: via(),
        }));
    }
    for (number, step) in steps.iter().enumerate() {
        let keys = &mut model.keys;
        match step {
            Step::Put(key) => {
                node.append(put("b", key, &number.to_string()));
                keys.insert(key.clone(), format!("etag-{number}"));
                model.written.insert(format!("etag-{number}"));
            }
            Step::Delete(_) if keys.is_empty() => {}
            Step::Delete(index) => {
                let key = keys.keys().nth(index.index(keys.len())).unwrap().clone();
                node.append(delete("b", &key, None));
                keys.remove(&key);
            }
            Step::Rename(from, to) => {
                let exists = |prefix: &String| keys.keys().any(|key| key.starts_with(prefix));
                let is_valid = exists(from) && !exists(to) && !to.starts_with(from);
                assert_eq!(node.try_append(Vec::new(), vec![rename(from, to)]).is_ok(), is_valid, "{step:?}");
                let moved = |key: String| match key.strip_prefix(from) {
                    Some(rest) if is_valid => format!("{to}{rest}"),
                    _ => key,
                };
                *keys = std::mem::take(keys).into_iter().map(|(key, etag)| (moved(key), etag)).collect();
            }
        }
        model.past.insert(node.head(), model.keys.clone());
    }
    model
}

fn listing(keys: &Keys, prefix: &str, delimiter: Option<&str>) -> Vec<(String, Option<String>)> {
    let rows = keys.iter().filter(|(key, _)| key.starts_with(prefix)).map(|(key, etag)| {
        match delimiter.and_then(|delimiter| key[prefix.len()..].find(delimiter)) {
            Some(at) => (key[..=prefix.len() + at].to_owned(), None),
            None => (key.clone(), Some(etag.clone())),
        }
    });
    rows.collect::<BTreeSet<_>>().into_iter().collect()
}

fn check_states(names: &Names, model: &Model, prefix: &str, max: usize) {
    for folder in quotas_below(names, "b", "").unwrap() {
        let objects = model.keys.keys().filter(|key| key.starts_with(&folder)).count();
        assert_eq!(folder_counts(names, "b", &folder).unwrap().objects, objects as u64, "{folder}");
    }
    let all = BTreeSet::from_iter(model.past.values().flat_map(Keys::keys));
    for delimiter in [None, Some("/"), Some("0")] {
        let found = every_page(|query| names.list("b", query).unwrap(), prefix, delimiter, max);
        assert_eq!(found, listing(&model.keys, prefix, delimiter));
    }
    for (position, keys) in model.past.iter().rev().step_by(5) {
        for delimiter in [None, Some("/")] {
            let list = |query: &ListQuery| names.list_at("b", query, *position).unwrap();
            assert_eq!(
                every_page(list, prefix, delimiter, max),
                listing(keys, prefix, delimiter),
                "at {position}"
            );
        }
        for key in &all {
            let found = names.object_at("b", key, *position).unwrap();
            assert_eq!(found.as_ref().map(|record| &record.etag), keys.get(*key), "{key} at {position}");
            if let Some(record) = found {
                let (present, until) = names.follow_state("b", key, record.seq).unwrap().unwrap();
                assert_eq!(present, names.current_key("b", key, *position).unwrap());
                assert!(until >= *position, "{key} at {position}");
            }
        }
    }
    for key in all {
        let found = names.object("b", key).unwrap();
        assert_eq!(found.as_ref().map(|record| &record.etag), model.keys.get(key), "{key}");
    }
    let references = names.all_references().map(Result::unwrap);
    let current = references.filter(|reference| reference.kind.name() == "object");
    assert!(BTreeSet::from_iter(current.map(|reference| reference.key)).iter().eq(model.keys.keys()));
}

/// Every state must belong to a current or a deleted key, and be readable under its original key.
fn check_history(names: &Names, model: &Model, max: usize) {
    let (mut keys, mut after) = (Vec::from_iter(model.keys.keys().cloned()), None);
    loop {
        let deleted;
        (deleted, after) = names.list_deleted("b", "", after.as_deref(), max).unwrap();
        keys.extend(deleted.into_iter().filter(|key| !model.keys.contains_key(key)));
        if after.is_none() {
            break;
        }
    }
    let mut found = Vec::new();
    for key in keys {
        let states = names.versions("b", &key).unwrap();
        assert_eq!(states[0].listed.then_some(&states[0].etag), model.keys.get(&key));
        for state in states.into_iter().filter(|state| !state.marker) {
            let original = names.original_key("b", &key, state.seq).unwrap();
            assert_eq!(model.past[&state.seq][&original], state.etag);
            found.push(state.etag);
        }
    }
    found.sort();
    assert!(found.iter().eq(&model.written), "{found:?}");
}

proptest! {
    #![proptest_config(ProptestConfig { cases: 40, rng_seed: proptest::test_runner::RngSeed::Fixed(1), ..ProptestConfig::default() })]

    #[test]
    fn renamed_directories_match_moved_keys(
        steps in prop::collection::vec(step(), 20..150),
        prefix in prop::sample::select(&["", "", "a", "a/", "b/a"][..]),
        max in 1usize..6,
    ) {
        let directory = tempfile::tempdir().unwrap();
        let mut node = Node::open(directory.path());
        let model = play(&mut node, &steps);
        let names = node.views.names().unwrap();
        check_states(&names, &model, prefix, max);
        check_history(&names, &model, max);
        drop((names, node));
        let report = rebuild_offline(directory.path(), &Default::default(), &mut |_, _| {}).unwrap();
        prop_assert!(report.equal);
    }
}

#[test]
fn a_rename_is_refused_once_a_directory_has_changed_or_the_bucket_is_versioned() {
    let directory = tempfile::tempdir().unwrap();
    let mut node = Node::open(directory.path());
    for body in
        [create("b"), put("b", "a/1", "1"), put("b", "a/2", "2"), rename("a/", "c/"), put("b", "a/3", "3")]
    {
        node.append(body);
    }
    let mut one_key = DirectoryRename::new("b", "c/", "d/", via());
    one_key.keys = Some(1);
    assert!(node.try_append(Vec::new(), vec![one_key.into_body().unwrap()]).is_err());
    node.append(versioned("b", Versioning::Enabled));
    assert!(node.try_append(Vec::new(), vec![rename("c/", "d/")]).is_err());
    node.append(put("b", "c/1", "4"));
    let names = node.views.names().unwrap();
    let (mut query, mut found) = (VersionQuery { max: 1, ..VersionQuery::default() }, Vec::new());
    loop {
        let page = names.list_versions("b", &query).unwrap();
        found.extend(page.versions.iter().map(|entry| format!("{} {}", entry.key, entry.record.etag)));
        let Some((key, version)) = page.next else { break };
        (query.key_marker, query.version_marker) = (Some(key), version);
    }
    assert_eq!(found, ["a/3 etag-3", "c/1 etag-4", "c/1 etag-1", "c/2 etag-2"]);
    // The location of the new directory is not a key.
    assert_eq!(
        names.object("b", &names.locations("b", None).unwrap().unwrap().locate("a/3").unwrap()).unwrap(),
        None
    );
}

#[test]
fn a_directory_is_modified_only_when_its_entries_change() {
    let data = tempfile::tempdir().unwrap();
    let mut node = Node::open(data.path());
    node.append(create("b"));
    let steps: [(Body, &[&str]); 8] = [
        (put("b", "a/x", "1"), &["", "a/"]),
        (put("b", "a/x", "2"), &[]),
        (put("b", "a/", ""), &[]),
        (put("b", "a/d/x", "1"), &["a/", "a/d/"]),
        (delete("b", "a/missing", None), &[]),
        (rename("a/d/", "d/"), &["", "a/"]),
        (delete("b", "a/x", None), &["a/"]),
        (delete("b", "d/x", None), &[""]),
    ];
    for (body, expected) in steps {
        let (_, position) = node.append(body);
        let names = node.views.names().unwrap();
        let bucket = names.bucket("b").unwrap().unwrap().id;
        let locations = names.locations("b", None).unwrap().unwrap();
        for directory in ["", "a/", "a/d/", "d/"] {
            let location = locations.locate(directory).unwrap();
            let modified = stead_view::names::directory_modified(&names, bucket, &location).unwrap();
            let has_changed = modified.is_some_and(|(changed, _)| changed == position);
            assert_eq!(has_changed, expected.contains(&directory), "{directory:?} at {position}");
        }
    }
}
