//! Values survive maintenance, failures and changes of program.

use crate::support::{Client, Process, eventually, gc, join, samples, with_kv, without_kv};
use std::cell::Cell;
use stead_example_kv::KvModule;
use stead_node::module::codes;
use stead_node::module::state::Block;
use stead_node::{Builder, Node, recovery};
use tempfile::tempdir;

/// Whether the node stores the first block of each non-empty sample.
fn stored(node: &Node, prefix: &str) -> Vec<bool> {
    let values = samples(prefix).into_iter().skip(1);
    let blocks = values.map(|(_, value)| Block::raw(value[..value.len().min(1 << 20)].to_owned().into()));
    blocks.map(|block| node.context().store.contains(&block.cid)).collect()
}

async fn wait_for_three_voters(node: &Node) {
    eventually("three voters", async || node.cluster().await.unwrap().voters.len() == 3).await;
}

#[tokio::test(flavor = "multi_thread")]
async fn values_survive_gc_rebuilds_a_crash_and_a_restore() {
    let dirs = [(); 5].map(|()| tempdir().unwrap());
    let [a, b, c, backup, restored] = dirs.each_ref().map(|dir| dir.path());
    let first = with_kv(a).start().await.unwrap();
    let second = join(with_kv(b), &first).await.unwrap();
    let mut client = Client::of(&second).await;
    client.fill("kept").await;
    client.fill("deleted").await;

    let late = Process::join(c, &first).await;
    wait_for_three_voters(&first).await;
    let mut other = Client::connect(&late.endpoint).await.authenticate(&first).await;
    other.verify("kept").await;
    for round in 0..5 {
        let request = format!("CAS race-{round} 0 winner");
        let mut responses: [String; 2] = tokio::join!(client.send(&request), other.send(&request)).into();
        responses.sort();
        assert!(responses[0] == "CONFLICT" && responses[1].starts_with("OK"), "{responses:?}");
    }

    // The first `delete` event is a new kind, so it relies on the stored report of the dead member.
    other.fill("before-crash").await;
    drop(late);
    let mut client = Client::of(&second).await;
    client.verify("before-crash").await;
    client.fill("during-outage").await;
    assert_eq!(stored(&second, "deleted"), [true; 3]);
    for (key, _) in samples("deleted") {
        assert_eq!(client.send(&format!("DEL {key}")).await, "OK");
    }
    let third = with_kv(c).start().await.unwrap();
    eventually("repair", async || stored(&third, "during-outage") == [true; 3]).await;

    let nodes = [first, second, third];
    for node in &nodes {
        assert!(node.rebuild_views().await.unwrap().equal);
        eventually("GC", async || gc(node).await.is_ok() && stored(node, "deleted") == [false; 3]).await;
        assert_eq!(stored(node, "kept"), [true; 3]);
    }
    nodes[2].backup(backup).await.unwrap();
    with_kv(restored).restore(backup, None).await.unwrap();
    let restored = with_kv(restored).start().await.unwrap();
    gc(&restored).await.unwrap();
    for node in nodes.iter().chain([&restored]) {
        let mut client = Client::of(node).await;
        for prefix in ["kept", "before-crash", "during-outage"] {
            client.verify(prefix).await;
        }
        assert_eq!(client.get("deleted-100").await, None);
    }
    for node in nodes.into_iter().chain([restored]) {
        node.stop().await.unwrap();
    }
}

#[tokio::test(flavor = "multi_thread")]
async fn gc_spares_concurrent_writes() {
    let [a, b] = [(); 2].map(|()| tempdir().unwrap());
    let first = with_kv(a.path()).start().await.unwrap();
    let second = join(with_kv(b.path()), &first).await.unwrap();
    let (mut client, done) = (Client::of(&second).await, Cell::new(false));
    let write = async {
        for _ in 0..8 {
            // Each round stores blocks that have just become garbage.
            for (key, _) in samples("x") {
                assert_eq!(client.send(&format!("DEL {key}")).await, "OK");
            }
            client.fill("x").await;
            client.verify("x").await;
            assert_eq!([stored(&first, "x"), stored(&second, "x")], [[true; 3]; 2]);
        }
        done.set(true);
    };
    let collect = async |node| {
        while !done.get() {
            gc(node).await.unwrap();
        }
    };
    tokio::join!(write, collect(&first), collect(&second));
    client.verify("x").await;
    second.stop().await.unwrap();
    first.stop().await.unwrap();
}

#[tokio::test(flavor = "multi_thread")]
async fn a_member_without_the_module_refuses_gc_and_loses_nothing() {
    let dirs = [(); 4].map(|()| tempdir().unwrap());
    let [a, b, c, backup] = dirs.each_ref().map(|dir| dir.path());
    let first = with_kv(a).start().await.unwrap();
    let second = join(without_kv(b).name("plain"), &first).await.unwrap();
    let response = Client::of(&first).await.send("SET a 1").await;
    assert!(response.contains("plain") && response.contains("support for kv/set"), "{response}");
    gc(&second).await.unwrap();
    second.stop().await.unwrap();

    let second = with_kv(b).start().await.unwrap();
    Client::of(&second).await.fill("before").await;
    let refused = join(without_kv(c), &first).await.err().unwrap();
    assert!(refused.message.contains("kv/set"), "{refused}");
    second.stop().await.unwrap();

    let second = without_kv(b).start().await.unwrap();
    let mut client = Client::of(&first).await;
    client.fill("meanwhile").await;
    assert_eq!(client.send("CAS before-100 0 x").await, "CONFLICT");
    let reason = "module kv has state in the log";
    for refused in [gc(&second).await.err().unwrap(), second.backup(backup).await.err().unwrap()] {
        assert!(refused.is(codes::MODULE_STATE) && refused.message.contains(reason), "{refused}");
    }
    assert!(second.doctor().await.checks.iter().any(|check| check.message.contains(reason)));
    second.stop().await.unwrap();

    let second = with_kv(b).start().await.unwrap();
    let mut client = Client::of(&second).await;
    gc(&second).await.unwrap();
    for prefix in ["before", "meanwhile"] {
        assert_eq!(stored(&second, prefix), [true; 3]);
        client.verify(prefix).await;
    }
    second.stop().await.unwrap();
    first.stop().await.unwrap();
}

#[tokio::test(flavor = "multi_thread")]
async fn a_disabled_module_keeps_its_data_and_any_program_restores_it() {
    let dirs = [(); 3].map(|()| tempdir().unwrap());
    let [data, backup, restored] = dirs.each_ref().map(|dir| dir.path());
    let node = with_kv(data).start().await.unwrap();
    Client::of(&node).await.fill("x").await;
    node.stop().await.unwrap();

    let node = without_kv(data).module(KvModule).start().await.unwrap();
    assert!(node.endpoints().is_empty());
    assert_eq!(gc(&node).await.unwrap().deleted, 0);
    node.backup(backup).await.unwrap();
    node.stop().await.unwrap();
    without_kv(restored).restore(backup, None).await.unwrap();
    for marker in [data.join("format"), backup.join("stead-backup"), restored.join("format")] {
        assert_eq!(std::fs::read_to_string(marker).unwrap(), "2\n");
    }

    for dir in [data, restored] {
        let node = with_kv(dir).start().await.unwrap();
        Client::of(&node).await.verify("x").await;
        node.stop().await.unwrap();
    }
}

#[tokio::test(flavor = "multi_thread")]
async fn the_recovery_report_names_lost_values() {
    let [a, b] = [(); 2].map(|()| tempdir().unwrap());
    let first = with_kv(a.path()).start().await.unwrap();
    let second = join(with_kv(b.path()), &first).await.unwrap();
    Client::of(&second).await.fill("x").await;
    second.stop().await.unwrap();
    first.stop().await.unwrap();
    let directory = recovery::hold(b.path()).unwrap();
    let report = async |program: Builder| {
        recovery::losses(&directory, &program.registry().unwrap(), |_, _| {}).await.unwrap()
    };
    assert_eq!(report(with_kv(b.path())).await.lost.objects, 0);
    assert!(report(without_kv(b.path())).await.unchecked.unwrap().contains("module kv"));
    for pack in std::fs::read_dir(b.path().join("blocks")).unwrap() {
        std::fs::remove_file(pack.unwrap().path()).unwrap();
    }
    let lost = report(with_kv(b.path())).await.names;
    assert!(lost.iter().any(|name| name.key == "main/values/x-70000"), "{lost:?}");
}
