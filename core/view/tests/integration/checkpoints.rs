//! State checkpoints, and logs without their first segments. `tests/cluster/core/test_log_archive.py` uses real nodes.

use crate::modules::{NOTES, Set, keys, schema, set};
use crate::support::{Node, copy_tree, create, delete, moment, options, put, store};
use bytes::Bytes;
use ed25519_dalek::SigningKey;
use std::collections::BTreeMap;
use std::fs;
use std::path::{Path, PathBuf};
use stead_event::{Body, Position, Tenant, cids};
use stead_log::Machine;
use stead_log::archive::{self, Record};
use stead_log::purge::{self, Purge};
use stead_view::modules::{EventKind, Modules, Schema};
use stead_view::names::{close_body, prune_body};
use stead_view::{Engine, RebuildReport, Views, rebuild_offline};
use stead_view::{
    LineRules, PendingReader, check_replay, create_checkpoint, install_checkpoint, last_checkpoint,
};
use tempfile::tempdir;

/// An event kind of the module `resources`, whose payload only the core reads.
#[derive(serde::Serialize, serde::Deserialize)]
struct Marker<const INDEX: usize> {}

impl<const INDEX: usize> EventKind for Marker<INDEX> {
    const KIND: &'static str = [archive::CHECKPOINTED, archive::ROTATED, purge::KIND][INDEX];
}

fn modules(notes: Schema) -> Modules {
    let resources = Schema::new(1)
        .on::<Marker<0>>(|_, _| Ok(()))
        .on::<Marker<1>>(|_, _| Ok(()))
        .on::<Marker<2>>(|_, _| Ok(()));
    Modules::new([("notes", notes), (purge::MODULE, resources)]).unwrap()
}

fn open_with(data: &Path, notes: Schema) -> Node {
    Node::with_modules(options(data), modules(notes))
}

fn open(data: &Path) -> Node {
    open_with(data, schema())
}

fn rebuild(data: &Path) -> RebuildReport {
    rebuild_offline(data, &modules(schema()), &mut |_, _| {}).unwrap()
}

fn append_to(node: &mut Node, tenant: &Tenant, body: Body) {
    let mut append = node.compose(Vec::new(), vec![body]);
    append.tenant = tenant.clone();
    node.batch(vec![append]).remove(0).unwrap();
}

/// Leaves `kept` from position 2 and `busy` from position 34. All states of `secret` are pruned.
fn fill(node: &mut Node) {
    append_to(node, &Tenant::system(), create("first"));
    node.append(create("box"));
    node.append(put("box", "kept", "old"));
    node.append(put("box", "secret", "x"));
    node.append(delete("box", "secret", None));
    for number in 0..30 {
        node.append(put("box", "busy", &number.to_string()));
    }
    node.append(prune_body(moment(1000)));
}

/// Appends a checkpoint's event. With `drop`, it archives all of the main log before a new segment.
fn announce(node: &mut Node, rules: &LineRules, drop: bool) -> Record {
    let mut archived = BTreeMap::new();
    if drop {
        archived.insert(Tenant::main(), node.tail.head(&Tenant::main()));
        node.append(archive::rotation_body().unwrap());
    }
    let path = node.data.join("state/new");
    let logs = create_checkpoint(&node.views, &archived, rules, None, &path, &mut |_, _| {}).unwrap();
    let bytes = Bytes::from(fs::read(path).unwrap());
    let root = cids::raw(&bytes);
    let record = Record::sign(&SigningKey::from_bytes(&[7; 32]), logs, None, root, bytes.len() as u64);
    let _pin = node.store.append_unsynced(&[(root, bytes)]).unwrap();
    let previous = last_checkpoint(&node.views).unwrap().map_or(0, |file| file.first);
    append_to(node, &Tenant::system(), record.body(previous).unwrap());
    node.engine.checkpoint().unwrap();
    record
}

fn checkpoint(node: &mut Node, rules: &LineRules, drop: bool) -> PathBuf {
    let record = announce(node, rules, drop);
    assert!(install_checkpoint(&node.views, &node.store, &record).unwrap());
    archive::path(&node.data.join("log"), &record)
}

fn dropped(data: &Path) -> (Node, PathBuf) {
    let mut node = open(data);
    fill(&mut node);
    let file = checkpoint(&mut node, &LineRules::default(), true);
    node.append(put("box", "later", "y"));
    (node, file)
}

fn local_positions(node: &Node) -> Vec<Position> {
    let mut positions = Vec::new();
    let read =
        |after: Option<&u64>| archive::read_kept(&node.tail, &Tenant::main(), after.unwrap_or(&0) + 1, 9);
    while let lines = read(positions.last()).unwrap()
        && !lines.is_empty()
    {
        positions.extend(lines.iter().map(|line| line.seq));
    }
    positions
}

fn remove_views(data: &Path) {
    fs::remove_file(data.join("state/views.redb")).unwrap();
}

#[test]
fn only_the_needed_lines_outlast_their_segments() {
    let data = tempdir().unwrap();
    let (mut node, _) = dropped(data.path());
    let main = Tenant::main();
    assert_eq!(local_positions(&node), [1, 2, 34, 36, 37]);
    assert_eq!(archive::first_point(&data.path().join("log"), &main).unwrap().segment, 36);
    assert_eq!(stead_log::verify(&data.path().join("log"), &main, None, &mut |_| {}).unwrap().head.seq, 37);

    // A follower gets no line after a gap.
    assert_eq!(node.tail.read(&main, 1, 9).unwrap().len(), 2);
    let error = node.tail.read(&main, 3, 9).unwrap_err().to_string();
    assert!(error.contains("the local log starts at 36"), "{error}");
    // The pruned states stood at positions 3 to 33, so no time may lead to one before the end of that range.
    assert_eq!(node.views.position_at(moment(10)).unwrap(), 33);
    assert_eq!(node.views.position_at(moment(2)).unwrap(), 1);

    node.append(delete("box", "kept", None));
    node.append(prune_body(moment(2000)));
    checkpoint(&mut node, &LineRules::default(), true);
    assert_eq!(local_positions(&node), [1, 34, 36, 37, 40]);
}

#[test]
fn a_reader_and_an_object_keep_the_lines_that_they_need() {
    let data = tempdir().unwrap();
    let mut node = open(data.path());
    fill(&mut node);
    // A checkpoint that archives nothing omits these lines, and the next one must find them in the segments.
    checkpoint(&mut node, &LineRules::default(), false);
    let reader = PendingReader {
        position: 30,
        matches: Box::new(|kind, stream| (kind, stream) == ("object.put", "bucket/box")),
    };
    let rules = LineRules {
        readers: vec![(Tenant::main(), reader)],
        origins: vec![|_| Some(7)],
        ..LineRules::default()
    };
    checkpoint(&mut node, &rules, true);
    assert_eq!(local_positions(&node), [1, 2, 7, 31, 32, 33, 34, 36]);
}

#[test]
fn every_kind_of_rebuild_starts_from_the_checkpoint() {
    let data = tempdir().unwrap();
    let (node, file) = dropped(data.path());
    check_replay(&node.views, None, &mut |_, _| {}).unwrap();
    let expected = node.views.dump_hash().unwrap();
    drop(node);
    let report = rebuild(data.path());
    assert_eq!((report.equal, report.events), (true, 2));

    remove_views(data.path());
    assert_eq!(
        Views::offline(data.path(), 1 << 20, modules(schema())).unwrap().0.dump_hash().unwrap(),
        expected
    );
    assert_eq!(open(data.path()).views.dump_hash().unwrap(), expected);

    // As after a restore, only the lines and the blocks are there.
    remove_views(data.path());
    fs::remove_file(file).unwrap();
    fs::remove_file(data.path().join("log/applied")).unwrap();
    let node = open(data.path());
    assert_eq!(node.views.dump_hash().unwrap(), expected);
    assert_eq!(local_positions(&node), [1, 2, 34, 36, 37]);
}

#[test]
fn a_missing_damaged_or_foreign_checkpoint_is_never_used() {
    let [data, other] = [(); 2].map(|()| tempdir().unwrap());
    let (_, file) = dropped(data.path());
    let mut stranger = open(other.path());
    stranger.append(create("another"));
    fill(&mut stranger);
    let foreign = fs::read(checkpoint(&mut stranger, &LineRules::default(), true)).unwrap();
    let mut damaged = fs::read(&file).unwrap();
    damaged[20] ^= 1;

    for content in [None, Some(damaged), Some(foreign)] {
        let copy = tempdir().unwrap();
        copy_tree(&data.path().join("log"), &copy.path().join("log"));
        let file = copy.path().join("log").join(file.file_name().unwrap());
        content.map_or_else(|| fs::remove_file(&file), |bytes| fs::write(&file, bytes)).unwrap();
        let error = Engine::open(options(copy.path()), store(copy.path()), Default::default())
            .err()
            .unwrap()
            .to_string();
        assert!(error.contains("the state checkpoint cannot replace them"), "{error}");
    }
}

#[test]
fn a_whole_log_replaces_a_damaged_checkpoint() {
    let data = tempdir().unwrap();
    let mut node = open(data.path());
    fill(&mut node);
    let file = checkpoint(&mut node, &LineRules::default(), false);
    drop(node);
    assert_eq!(rebuild(data.path()).events, 1);
    let mut bytes = fs::read(&file).unwrap();
    bytes[20] ^= 1;
    fs::write(file, bytes).unwrap();
    let report = rebuild(data.path());
    assert_eq!((report.equal, report.events), (true, 37));
}

#[test]
fn a_crash_at_any_step_of_the_removal_loses_nothing() {
    let [data, before] = [(); 2].map(|()| tempdir().unwrap());
    let mut node = open(data.path());
    fill(&mut node);
    let record = announce(&mut node, &LineRules::default(), true);
    node.copy_as_killed(before.path());
    assert!(install_checkpoint(&node.views, &node.store, &record).unwrap());
    let entries = fs::read_dir(before.path().join("log/main")).unwrap();
    let mut segments = Vec::from_iter(entries.map(|entry| entry.unwrap().file_name()));
    segments.sort();
    assert!(segments.len() > 3);

    for removed in 0..segments.len() {
        let copy = tempdir().unwrap();
        copy_tree(before.path(), copy.path());
        if removed > 0 {
            let [from, to] = [&data, &copy].map(|data| archive::path(&data.path().join("log"), &record));
            fs::copy(from, to).unwrap();
        }
        for name in &segments[..removed] {
            fs::remove_file(copy.path().join("log/main").join(name)).unwrap();
        }
        remove_views(copy.path());
        let restarted = open(copy.path());
        assert_eq!(restarted.views.dump_hash().unwrap(), node.views.dump_hash().unwrap());
        archive::remove_archived(&restarted.tail, &stead_runtime::Mirror::NONE).unwrap();
        assert_eq!(restarted.lines(), node.lines());
    }
}

#[test]
fn a_new_schema_version_is_folded_from_the_events_that_remain() {
    let upgraded = || {
        Schema::new(2)
            .on::<Set>(|tables, event| tables.put(&NOTES, "new", &cids::raw(event.subject.as_bytes())))
    };
    for (is_routine, drop_segments) in [(false, true), (true, false), (true, true)] {
        let data = tempdir().unwrap();
        let mut node = open_with(data.path(), schema());
        fill(&mut node);
        node.append(set("old", None));
        let mut rules = LineRules::default();
        rules.routine.extend(is_routine.then_some(("notes", "set")));
        checkpoint(&mut node, &rules, drop_segments);
        drop(node);

        let found = keys(&open_with(data.path(), upgraded()).views);
        if is_routine && drop_segments {
            assert!(found.unwrap_err().to_string().contains("out of date"));
            assert_eq!(keys(&open_with(data.path(), schema()).views).unwrap(), ["old"]);
        } else {
            assert_eq!(found.unwrap(), ["new"]);
        }
    }
}

#[test]
fn a_tenant_that_was_purged_since_does_not_return_with_the_checkpoint() {
    let data = tempdir().unwrap();
    let mut node = open(data.path());
    let tenant: Tenant = "acme".parse().unwrap();
    fill(&mut node);
    append_to(&mut node, &tenant, create("own"));
    checkpoint(&mut node, &LineRules::default(), true);
    append_to(&mut node, &tenant, close_body());
    append_to(&mut node, &Tenant::system(), Purge { tenant, position: 2 }.body().unwrap());
    stead_view::remove_purged_logs(&node.views).unwrap();
    check_replay(&node.views, None, &mut |_, _| {}).unwrap();
    let file = checkpoint(&mut node, &LineRules::default(), false);
    assert_eq!(archive::StateFile::open(&file).unwrap().manifest().logs.len(), 2);
}

#[test]
fn a_member_behind_the_local_log_continues_after_the_checkpoint() {
    let source_data = tempdir().unwrap();
    let (source, file) = dropped(source_data.path());
    for (entries, with_views) in [(0, true), (0, false), (5, false)] {
        let data = tempdir().unwrap();
        let mut member = open(data.path());
        member.engine.apply(source.entries[..entries].to_vec()).unwrap();
        let bytes = Bytes::from(fs::read(&file).unwrap());
        let _pin = member.store.append_unsynced(&[(cids::raw(&bytes), bytes)]).unwrap();
        if with_views {
            member.engine.stage(source.engine.export().unwrap()).unwrap();
        }
        let system = member.tail.head(&Tenant::system()).seq + 1;
        let mut chunks =
            [(Tenant::system(), system), (Tenant::main(), 36)].into_iter().map(|(tenant, from)| {
                let lines = source.tail.read(&tenant, from, 99).unwrap();
                (tenant, lines.into_iter().map(|line| line.bytes).collect())
            });
        member.engine.install_snapshot(&mut || Ok(chunks.next()), source.engine.applied()).unwrap();

        assert_eq!(member.views.dump_hash().unwrap(), source.views.dump_hash().unwrap());
        assert_eq!(local_positions(&member), local_positions(&source));
        assert_eq!(member.lines(), source.lines());
        drop(member);
        assert!(rebuild(data.path()).equal);
    }
}
