//! Purges and compactions, with restarts, rebuilds and snapshots around them.

use crate::engine::testing::{create, marker, open};
use crate::engine::{Engine, PendingReplay};
use crate::purge::ROWS_PER_EVENT;
use crate::{Views, names};
use crate::{compact, log_bytes, pending_purges, purged_events, remove_purged_logs};
use std::path::Path;
use std::sync::atomic::Ordering;
use stead_event::body::{BucketConfigured, BucketCreated, Envelope, LogSealed};
use stead_event::{Body, Ipld, NodeId, Tenant, Timestamp, Via, cids};
use stead_log::{Append, Committed, Draft, Machine, Tail};

/// It sorts after `system`, so the order of a rebuild matters.
fn tenant() -> Tenant {
    "zeta".parse().unwrap()
}

fn append(log: Tenant, bodies: impl IntoIterator<Item = Body>) -> Append {
    let template = create(1).appends.remove(0);
    let draft = |body| Draft { body, ..template.events[0].clone() };
    Append { tenant: log, events: bodies.into_iter().map(draft).collect(), ..template.clone() }
}

/// Returns whether all appends were accepted.
fn apply(engine: &mut Engine, appends: Vec<Append>) -> bool {
    let entry = Committed { term: 0, marker: marker(engine.applied().index + 1), appends };
    engine.apply(vec![entry]).unwrap()[0].iter().all(Result::is_ok)
}

fn bucket() -> Body {
    Body::from(BucketCreated { owner: None, bucket: "box".into(), via: Via::default() })
}

fn document(number: usize, bytes: usize) -> Body {
    Body::from(BucketConfigured {
        bucket: "box".into(),
        name: format!("document{number}"),
        document: Some("x".repeat(bytes)),
        via: Via::default(),
    })
}

fn module_event() -> Body {
    let envelope = Envelope {
        data: Ipld::Null,
        deletes: false,
        expect: Vec::new(),
        kind: "set".into(),
        subject: "note".into(),
        via: Via::default(),
    };
    envelope.into_ext("notes").unwrap().into()
}

fn sealed() -> Append {
    let sealed = LogSealed {
        cid: cids::raw(b"segment"),
        first: 1,
        head: cids::dag_json(b"{}"),
        last: 2,
        node: NodeId("aa".repeat(32)),
        signature: String::new(),
        signed_at: Timestamp::default(),
        size: 1000,
        tenant: tenant(),
    };
    append(Tenant::system(), [sealed.into()])
}

/// Gives `main` and the tenant a bucket. The tenant also gets documents, a module's event and a sealed segment.
fn fill(engine: &mut Engine, documents: usize, bytes: usize) {
    let own = (0..documents).map(|number| document(number, bytes));
    let appends = vec![
        append(Tenant::main(), [bucket(), module_event()]),
        append(tenant(), [bucket(), module_event()].into_iter().chain(own)),
        sealed(),
    ];
    assert!(apply(engine, appends));
}

fn close() -> Append {
    append(tenant(), [names::close_body()])
}

/// Closes and purges the tenant as GC does, and returns the number of purge events.
fn purge(engine: &mut Engine, views: &Views) -> usize {
    assert!(pending_purges(views).unwrap().is_empty());
    assert!(apply(engine, vec![close()]));
    let mut events = 0;
    while let Some(purge) = pending_purges(views).unwrap().pop() {
        assert!(apply(engine, vec![append(Tenant::system(), [purge.body().unwrap()])]));
        events += 1;
    }
    events
}

fn event_count(engine: &Engine) -> u64 {
    let listed: u64 = engine.heads().iter().map(|(_, position)| position).sum();
    listed + purged_events(engine).load(Ordering::SeqCst)
}

fn assert_purged(engine: &mut Engine, views: &Views, tail: &Tail) {
    let kept = [Tenant::main(), Tenant::system()];
    assert_eq!(tail.tenants(), kept);
    let heads = views.names().unwrap().heads().unwrap();
    assert_eq!(Vec::from_iter(heads.into_iter().map(|(name, _)| name)), kept);
    assert!(views.of(&tenant()).names().unwrap().buckets().unwrap().is_empty());
    assert_eq!(views.names().unwrap().buckets().unwrap().len(), 1);
    assert_eq!(log_bytes(views, &tenant()).unwrap(), 0);
    let modules = views.module_status().unwrap();
    assert!(modules.iter().all(|status| status.tenant != tenant()));
    assert!(modules.iter().any(|status| status.tenant == Tenant::main()));
    assert!(!apply(engine, vec![append(tenant(), [bucket()])]));
    let report = crate::engine::rebuild(&views.shared, &mut |_, _| {}).unwrap();
    assert_eq!(report.different, [""; 0]);
}

/// Copies a directory as a crash of the process leaves it.
fn crash_copy(data: &Path) -> tempfile::TempDir {
    fn copy(from: &Path, to: &Path) {
        std::fs::create_dir_all(to).unwrap();
        for entry in std::fs::read_dir(from).unwrap().map(Result::unwrap) {
            match entry.path().is_dir() {
                true => copy(&entry.path(), &to.join(entry.file_name())),
                false => drop(std::fs::copy(entry.path(), to.join(entry.file_name())).unwrap()),
            }
        }
    }
    let directory = tempfile::tempdir().unwrap();
    copy(data, directory.path());
    directory
}

#[test]
fn a_purge_removes_the_log_and_the_rows_and_keeps_the_event_count() {
    let data = tempfile::tempdir().unwrap();
    let (mut engine, views, tail) = open(data.path(), "aa");
    fill(&mut engine, 20, 500);
    assert!(log_bytes(&views, &tenant()).unwrap() > 2000);
    let before = event_count(&engine);
    assert_eq!(purge(&mut engine, &views), 1);
    assert_eq!(event_count(&engine), before + 2);
    assert!(apply(&mut engine, vec![sealed()]));
    assert_purged(&mut engine, &views, &tail);
    assert_eq!(remove_purged_logs(&views).unwrap(), [tenant()]);
    assert!(!data.path().join("log/zeta").exists());
    assert!(remove_purged_logs(&views).unwrap().is_empty());

    drop((engine, views, tail));
    let (mut engine, views, tail) = open(data.path(), "aa");
    assert_eq!(event_count(&engine), before + 3);
    assert_purged(&mut engine, &views, &tail);
    assert!(!data.path().join("log/zeta").exists());
}

#[test]
fn a_crash_before_the_checkpoint_keeps_the_log() {
    let data = tempfile::tempdir().unwrap();
    let (mut engine, views, _) = open(data.path(), "aa");
    fill(&mut engine, 20, 500);
    engine.checkpoint().unwrap();
    let hashes = views.dump_hash().unwrap();
    purge(&mut engine, &views);
    let crashed = crash_copy(data.path());
    std::fs::remove_dir_all(crashed.path().join("state")).unwrap();
    let (mut engine, views, tail) = open(crashed.path(), "aa");
    assert_eq!(views.dump_hash().unwrap(), hashes);
    purge(&mut engine, &views);
    assert_purged(&mut engine, &views, &tail);
}

#[test]
fn files_that_outlive_the_checkpoint_are_ignored() {
    let data = tempfile::tempdir().unwrap();
    let (mut engine, views, _) = open(data.path(), "aa");
    fill(&mut engine, 20, 500);
    purge(&mut engine, &views);
    engine.checkpoint().unwrap();
    let count = event_count(&engine);
    for lost in [&[][..], &["state/views.redb"], &["log/applied"], &["state/views.redb", "log/applied"]] {
        let crashed = crash_copy(data.path());
        for file in lost {
            std::fs::remove_file(crashed.path().join(file)).unwrap();
        }
        assert!(PendingReplay::read(crashed.path()).unwrap().is_none(), "{lost:?}");
        let (offline, _) = Views::offline(crashed.path(), 1 << 20, Default::default()).unwrap();
        assert_eq!(offline.dump_hash().unwrap(), views.dump_hash().unwrap(), "{lost:?}");
        let (mut engine, views, tail) = open(crashed.path(), "aa");
        assert_eq!(event_count(&engine), count, "{lost:?}");
        assert_purged(&mut engine, &views, &tail);
        assert_eq!(remove_purged_logs(&views).unwrap(), [tenant()]);
    }
}

#[test]
fn members_that_missed_the_purge_reach_the_same_state() {
    let data = tempfile::tempdir().unwrap();
    let (mut leader, leader_views, leader_tail) = open(data.path(), "aa");
    fill(&mut leader, 20, 500);
    purge(&mut leader, &leader_views);
    let lines = leader_tail.read(&Tenant::system(), 2, 1).unwrap();
    let purge_event = lines[0].event().unwrap().body;
    for way in ["one batch", "lines", "all lines", "views"] {
        let data = tempfile::tempdir().unwrap();
        let (mut member, views, tail) = open(data.path(), "bb");
        match way {
            "one batch" | "lines" => fill(&mut member, 20, 500),
            "views" => member.stage(leader.export().unwrap()).unwrap(),
            _ => {}
        }
        if way == "one batch" {
            let purge = append(Tenant::system(), [purge_event.clone()]);
            assert!(apply(&mut member, vec![close(), purge]));
        } else {
            let mut missing = Vec::new();
            for (log, _) in leader.heads() {
                let lines = leader_tail.read(&log, tail.head(&log).seq + 1, 100).unwrap();
                missing.push((log, Vec::from_iter(lines.into_iter().map(|line| line.bytes))));
            }
            member.install_snapshot(&mut || Ok(missing.pop()), leader.applied()).unwrap();
        }
        assert_eq!(member.heads(), leader.heads(), "{way}");
        assert_eq!(event_count(&member), event_count(&leader), "{way}");
        assert_eq!(views.dump_hash().unwrap(), leader_views.dump_hash().unwrap(), "{way}");
        assert_purged(&mut member, &views, &tail);
    }
}

#[test]
fn a_large_tenant_is_purged_in_steps_and_its_pages_are_returned() {
    let data = tempfile::tempdir().unwrap();
    let (mut engine, views, tail) = open(data.path(), "aa");
    // Large segments keep the number of files small.
    engine.core.lock().options.rotate_bytes = 1 << 30;
    fill(&mut engine, ROWS_PER_EVENT + 1, 1000);
    // Pages at the end of the file keep it from shrinking by itself.
    assert!(apply(&mut engine, vec![append(Tenant::main(), [document(0, 100_000)])]));
    engine.checkpoint().unwrap();
    assert!(compact(&views, false).unwrap().is_none());
    assert_eq!(purge(&mut engine, &views), 2);
    engine.checkpoint().unwrap();
    let hashes = views.dump_hash().unwrap();
    let full_disk = crash_copy(data.path());

    let reader = views.names().unwrap();
    let sizes = compact(&views, false).unwrap().unwrap();
    assert!(sizes.after_bytes * 4 < sizes.before_bytes, "{sizes:?}");
    assert_eq!(reader.buckets().unwrap().len(), 1);
    assert_eq!(views.dump_hash().unwrap(), hashes);
    assert!(compact(&views, false).unwrap().is_none());
    assert_purged(&mut engine, &views, &tail);

    let (engine, views, _) = open(full_disk.path(), "aa");
    let reader = views.names().unwrap();
    assert!(!engine.core.lock().compact_in_place().unwrap());
    drop(reader);
    assert!(engine.core.lock().compact_in_place().unwrap());
    let length = full_disk.path().join("state/views.redb").metadata().unwrap().len();
    assert!(length * 4 < sizes.before_bytes, "{length}");
    assert_eq!(views.dump_hash().unwrap(), hashes);
    let crashed = crash_copy(full_disk.path());
    std::fs::remove_file(crashed.path().join("log/applied")).unwrap();
    let (restarted, views, _) = open(crashed.path(), "aa");
    assert_eq!(restarted.applied(), engine.applied());
    assert_eq!(views.dump_hash().unwrap(), hashes);
}
