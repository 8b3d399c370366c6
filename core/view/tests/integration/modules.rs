//! Module state: folding, revisions, roots, and programs that lack a module or have another version of it.

use crate::support::{Node, create, options, put, via};
use serde::{Deserialize, Serialize};
use std::path::Path;
use stead_event::body::Envelope;
use stead_event::{Body, Cid, Tenant, cids};
use stead_log::Machine;
use stead_view::modules::{EventKind, Modules, Schema, StateError, Table};
use stead_view::names::ReferenceCursor;
use stead_view::{Views, rebuild_offline};
use tempfile::tempdir;

pub const NOTES: Table<Cid> = Table::new("notes");

#[derive(Serialize, Deserialize)]
pub struct Set {
    text: Cid,
}

impl EventKind for Set {
    const KIND: &'static str = "set";
}

#[derive(Serialize, Deserialize)]
struct Delete {}

impl EventKind for Delete {
    const KIND: &'static str = "delete";
    const DELETES: bool = true;
}

pub fn schema() -> Schema {
    Schema::new(1)
        .on::<Set>(|tables, event| tables.put(&NOTES, event.subject, &event.data.text))
        .on::<Delete>(|tables, event| tables.remove(&NOTES, event.subject))
}

fn modules(schema: Schema) -> Modules {
    Modules::new([("notes", schema)]).unwrap()
}

fn open(data: &Path, schema: Schema) -> Node {
    Node::with_modules(options(data), modules(schema))
}

fn event<E: EventKind>(subject: &str, data: E, expect: Option<u64>) -> Body {
    let envelope = Envelope {
        data: ipld_core::serde::to_ipld(data).unwrap(),
        deletes: E::DELETES,
        expect: Vec::from_iter(expect.map(|revision| (subject.to_owned(), revision))),
        kind: E::KIND.into(),
        subject: subject.into(),
        via: via(),
    };
    envelope.into_ext("notes").unwrap().into()
}

pub fn set(key: &str, expect: Option<u64>) -> Body {
    event(key, Set { text: cids::raw(key.as_bytes()) }, expect)
}

pub fn keys(views: &Views) -> Result<Vec<String>, StateError> {
    let rows = views.module("notes", &Tenant::main())?.scan(&NOTES, b"", None, 100)?;
    Ok(rows.into_iter().map(|(key, _)| String::from_utf8(key).unwrap()).collect())
}

fn roots(views: &Views) -> Result<Vec<Cid>, String> {
    let roots = views.names().unwrap().reachable(None).unwrap();
    roots.map(|root| root.map_err(|error| error.to_string())).collect()
}

#[test]
fn a_fold_sees_the_earlier_changes_of_its_batch() {
    const COUNTS: Table<(usize, bool)> = Table::new("counts");
    let counting = Schema::new(1)
        .on::<Set>(|tables, event| {
            let existed = tables.get(&NOTES, &event.subject)?.is_some();
            tables.put(&NOTES, &event.subject, &event.data.text)?;
            let count = tables.scan(&NOTES, b"", None, 100)?.len();
            tables.put(&COUNTS, event.position.to_be_bytes(), &(count, existed))?;
            tables.put(&NOTES, event.subject, &event.data.text)
        })
        .on::<Delete>(|tables, event| tables.remove(&NOTES, event.subject));
    let dir = tempdir().unwrap();
    let mut node = open(dir.path(), counting);
    let (before, delete) =
        (node.views.module("notes", &Tenant::main()).unwrap(), |key| event(key, Delete {}, None));
    let batch =
        vec![set("a", None), set("a", None), set("b", None), delete("a"), set("a", None), delete("b")];
    node.try_append(vec![], batch).unwrap();
    let after = node.views.module("notes", &Tenant::main()).unwrap();
    let counts = after.scan(&COUNTS, b"", None, 100).unwrap().into_iter().map(|(_, row)| row);
    assert_eq!(Vec::from_iter(counts), [(1, false), (1, true), (2, false), (2, false)]);
    assert_eq!(roots(&node.views).unwrap(), [cids::raw(b"a")]);
    assert!(!before.has_kind("set") && before.scan(&NOTES, b"", None, 1).unwrap().is_empty());
    node.try_append(vec![], vec![delete("a")]).unwrap();
    assert_eq!(roots(&node.views).unwrap(), []);
}

#[test]
fn a_node_without_the_module_writes_the_same_log() {
    let dirs = [(); 2].map(|()| tempdir().unwrap());
    let mut nodes = [open(dirs[0].path(), schema()), Node::open(dirs[1].path())];
    for (bodies, accepted) in [
        (vec![set("a", Some(0))], true),
        (vec![set("a", Some(0))], false),
        (vec![set("a", Some(1))], true),
        (vec![set("b", None), set("a", Some(1))], false),
        (vec![event("a", Delete {}, Some(2))], true),
        (vec![set("a", Some(3))], false),
        (vec![set("a", Some(0))], true),
    ] {
        for node in &mut nodes {
            assert_eq!(node.try_append(vec![], bodies.clone()).is_ok(), accepted, "{bodies:?}");
        }
    }
    assert_eq!(nodes[0].lines(), nodes[1].lines());
    assert_eq!(roots(&nodes[0].views).unwrap(), [cids::raw(b"a")]);
    assert!(roots(&nodes[1].views).unwrap_err().contains("module notes has state"));
}

#[tokio::test]
async fn state_survives_a_crash_a_snapshot_install_and_rebuilds() {
    let [dir, crashed, joined] = [(); 3].map(|()| tempdir().unwrap());
    let mut node = open(dir.path(), schema());
    node.append(set("a", Some(0)));
    node.engine.checkpoint().unwrap();
    node.append(set("b", Some(0)));
    node.copy_as_killed(crashed.path());
    let hash = node.views.dump_hash().unwrap();
    assert!(hash.contains_key("modules.state"));

    let (offline, tail) = Views::offline(crashed.path(), 1 << 20, modules(schema())).unwrap();
    assert_eq!(keys(&offline).unwrap(), ["a", "b"]);
    let lines = tail.read(&Tenant::main(), 1, 10).unwrap();
    let mut lines = Some((Tenant::main(), lines.into_iter().map(|line| line.bytes).collect()));
    let mut joiner = open(joined.path(), schema());
    joiner.engine.install_snapshot(&mut || Ok(lines.take()), node.engine.applied()).unwrap();
    assert_eq!(joiner.views.dump_hash().unwrap(), hash);

    let mut replayed = open(crashed.path(), schema());
    replayed.engine.apply(node.entries[1..].to_vec()).unwrap();
    assert_eq!(replayed.views.dump_hash().unwrap(), hash);

    assert_eq!(node.views.rebuild(|_, _| {}).await.unwrap().tables, hash);
    drop(node);
    assert_eq!(rebuild_offline(dir.path(), &modules(schema()), &mut |_, _| {}).unwrap().tables, hash);
}

#[test]
fn tables_are_rebuilt_after_another_program_used_the_directory() {
    let dir = tempdir().unwrap();
    let mut node = open(dir.path(), schema());
    node.append(set("a", None));
    let entries = node.entries.clone();
    drop(node);
    Node::recover(dir.path(), &entries).append(set("b", None));
    let (offline, _) = Views::offline(dir.path(), 1 << 20, modules(schema())).unwrap();
    assert_eq!(keys(&offline).unwrap(), ["a", "b"]);
    assert_eq!(keys(&open(dir.path(), schema()).views).unwrap(), ["a", "b"]);

    let upper = Schema::new(2)
        .on::<Set>(|tables, event| tables.put(&NOTES, event.subject.to_uppercase(), &event.data.text));
    assert_eq!(keys(&open(dir.path(), upper).views).unwrap(), ["A", "B"]);
    assert_eq!(keys(&open(dir.path(), schema()).views).unwrap(), ["a", "b"]);

    rebuild_offline(dir.path(), &Default::default(), &mut |_, _| {}).unwrap();
    assert_eq!(keys(&open(dir.path(), schema()).views).unwrap(), ["a", "b"]);
}

#[test]
fn a_failed_fold_blocks_reads_and_gc_until_it_is_corrected() {
    for (broken, cause) in [
        (Schema::new(1).on::<Set>(|_, _| panic!("bug")), "the fold panicked"),
        (Schema::new(1).on::<Set>(|_, _| Err(StateError::invalid("bug"))), "bug"),
        (Schema::new(1), "unknown event kind \"set\""),
    ] {
        let dir = tempdir().unwrap();
        let mut node = open(dir.path(), broken);
        for body in [set("a", None), set("b", None), create("photos")] {
            node.append(body);
        }
        let expected = format!("module notes failed on event 1 of tenant main: {cause}");
        assert_eq!(keys(&node.views).unwrap_err().to_string(), expected);
        assert_eq!(roots(&node.views).unwrap_err(), expected);
        assert_eq!(node.views.names().unwrap().buckets().unwrap().len(), 1);
        drop(node);
        assert_eq!(keys(&open(dir.path(), schema()).views).unwrap(), ["a", "b"]);
    }
}

#[test]
fn tenants_have_separate_tables_and_share_the_reference_list() {
    let dir = tempdir().unwrap();
    let mut node = open(dir.path(), schema());
    for body in
        [create("photos"), put("photos", "cat", "meow"), set("a", None), set("ab", None), set("b", None)]
    {
        node.append(body);
    }
    let mut other = node.compose(vec![], vec![set("a", Some(0)), set("z", None)]);
    other.tenant = "lab".parse().unwrap();
    assert!(node.batch(vec![other])[0].is_ok());
    assert_eq!(keys(&node.views).unwrap(), ["a", "ab", "b"]);
    let reader = node.views.module("notes", &Tenant::main()).unwrap();
    assert_eq!(reader.scan(&NOTES, b"a", Some(b"a"), 9).unwrap(), [(b"ab".to_vec(), cids::raw(b"ab"))]);

    let (mut labels, mut next) = (Vec::new(), Some(ReferenceCursor::default()));
    while let Some(cursor) = next {
        let page;
        (page, next) = node.views.names().unwrap().references(&cursor, 1).unwrap();
        labels.extend(page.iter().map(|reference| reference.label().replace("module:notes/", "")));
    }
    assert_eq!(
        labels,
        ["photos/cat", "lab/notes/a", "lab/notes/z", "main/notes/a", "main/notes/ab", "main/notes/b"]
    );
}

#[test]
fn ambiguous_declarations_are_rejected() {
    assert!(Modules::new([("clock", schema())]).is_err());
    assert!(Modules::new([("notes", schema()), ("notes", schema())]).is_err());
    assert!(Modules::new([("notes", schema().on::<Set>(|_, _| Ok(())))]).is_err());
}
