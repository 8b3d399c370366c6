//! Transactions refuse events that could lose blocks or break the log.

use serde::{Deserialize, Serialize};
use serde_json::{Value, json};
use std::sync::Arc;
use stead_node::Node;
use stead_node::module::auth::{Caller, Identity};
use stead_node::module::state::{Blob, Block, EventKind, Schema, State, StateError, Table};
use stead_node::module::{Failure, Host, Manifest, Module, async_trait};

const FILES: Table<Option<Blob>> = Table::new("files");

#[derive(Serialize, Deserialize)]
struct Put {
    blob: Option<Blob>,
    note: Value,
}

impl EventKind for Put {
    const KIND: &'static str = "put";
}

#[derive(Serialize, Deserialize)]
struct Undeclared {}

impl EventKind for Undeclared {
    const KIND: &'static str = "undeclared";
}

struct Files;

#[async_trait]
impl Module for Files {
    fn manifest(&self) -> Manifest {
        let schema = Schema::new(1).on::<Put>(|tables, event| match &*event.subject {
            "fail" => Err(StateError::invalid("a bug in the fold")),
            key => tables.put(&FILES, key, &event.data.blob),
        });
        Manifest::new("files", "A test module").always_on().state(schema)
    }

    async fn start(&self, host: &Host) -> Result<(), Failure> {
        host.provide(Arc::new(host.state()));
        Ok(())
    }
}

async fn start(data: &std::path::Path) -> (Node, Arc<State>, Caller) {
    let node = Node::builder(data).module(Files).start().await.unwrap();
    let state = node.service().unwrap();
    (node, state, Caller::new(Identity::local("ana"), Default::default()))
}

#[tokio::test(flavor = "multi_thread")]
async fn events_link_only_to_protected_blocks() {
    let dir = tempfile::tempdir().unwrap();
    let (node, state, caller) = start(dir.path()).await;
    let gc = stead_client::wire::Collect { grace_secs: Some(0), ..Default::default() };
    let content = "abcdefg".repeat(200_000).into_bytes();
    let mut transaction = state.transaction(&caller);
    let small = transaction.put_blob(&b"small"[..]).await.unwrap();
    let blob = transaction.put_blob(&content[..]).await.unwrap();
    let put = |blob| Put { blob, note: Value::Null };
    transaction.append("small", &put(Some(small))).unwrap();
    transaction.append("a", &put(Some(blob))).unwrap();
    assert_eq!(node.collect_garbage(gc.clone()).await.unwrap().deleted, 0);
    let revision = transaction.commit().await.unwrap();

    let mut copy = state.transaction(&caller);
    assert!(copy.append("c", &put(Some(blob))).is_err());
    assert!(copy.put_block(Block::dag_pb(state.read_block(blob.cid).await.unwrap())).await.is_err());
    assert!(copy.put_block(Block { cid: small.cid, bytes: "other".into() }).await.is_err());
    copy.reuse("a", revision, [blob.cid]);
    copy.append("c", &put(Some(blob))).unwrap();

    let mut rename = state.transaction(&caller);
    rename.reuse("a", revision, [blob.cid]);
    rename.append("a", &put(None)).unwrap();
    rename.append("b", &put(Some(blob))).unwrap();
    rename.commit().await.unwrap();
    assert!(matches!(copy.commit().await, Err(StateError::Conflict)));
    assert_eq!(node.collect_garbage(gc).await.unwrap().deleted, 0);
    assert_eq!(state.read_blob(small, None).await.unwrap(), b"small");
    assert_eq!(
        state.read_blob(blob, Some(1_048_570..1_048_580)).await.unwrap(),
        content[1_048_570..1_048_580]
    );
    node.stop().await.unwrap();
}

#[tokio::test(flavor = "multi_thread")]
async fn invalid_events_are_refused_and_a_failed_fold_is_reported() {
    let dir = tempfile::tempdir().unwrap();
    let (node, state, caller) = start(dir.path()).await;
    let commit = async |subject: &str, note| {
        let mut transaction = state.transaction(&caller);
        transaction.append(subject, &Put { blob: None, note })?;
        transaction.commit().await
    };
    let nested = |levels| (0..levels).fold(json!("x"), |inner, _| json!([inner]));
    let revision = commit("a", nested(15)).await.unwrap();
    for note in [nested(16), json!("x".repeat(256 << 10)), json!({ "/": "not a link" })] {
        assert!(matches!(commit("a", note).await, Err(StateError::Invalid(_))));
    }
    assert!(commit(&"a".repeat(1025), Value::Null).await.is_err());
    assert!(state.transaction(&caller).append("a", &Undeclared {}).is_err());
    assert!(state.transaction(&caller).commit().await.is_err());
    assert_eq!(state.read(&caller).await.unwrap().revision("a").unwrap(), revision);
    assert!(node.rebuild_views().await.unwrap().equal);

    assert!(matches!(commit("fail", Value::Null).await, Err(StateError::Unavailable(_))));
    let refused = node.collect_garbage(Default::default()).await.unwrap_err();
    assert!(refused.message.contains("a bug in the fold"), "{refused}");
    node.stop().await.unwrap();
}

#[tokio::test(flavor = "multi_thread")]
async fn combined_transactions_keep_their_own_positions_and_conflicts() {
    let dir = tempfile::tempdir().unwrap();
    let (node, state, caller) = start(dir.path()).await;
    let appender = stead_module::Appender::default();
    let commit = async |subject: String, events: u64, expected: Option<u64>| {
        let mut transaction = state.transaction(&caller);
        if let Some(revision) = expected {
            transaction.expect(&subject, revision);
        }
        for _ in 0..events {
            let note = Value::Null;
            transaction.append(&subject, &Put { blob: None, note })?;
        }
        let (last, tables) = appender.commit(transaction).await?;
        Ok::<_, StateError>((last, tables.revision(&subject)?))
    };
    // Every fourth transaction competes for one subject, and every seventh expects a revision that never exists.
    let results = futures::future::join_all((0..200_u64).map(|number| match number {
        _ if number % 4 == 0 => commit("contested".into(), 1, Some(0)),
        _ if number % 7 == 0 => commit(format!("stale-{number}"), 1, Some(u64::MAX >> 12)),
        _ => commit(format!("own-{number}"), 1 + number % 3, (number % 2 == 0).then_some(0)),
    }))
    .await;
    let mut winners = 0;
    for (number, result) in results.into_iter().enumerate() {
        match result {
            Ok((last, revision)) => {
                assert_eq!(last, revision, "{number}");
                assert!(number % 4 == 0 || number % 7 != 0, "{number}");
                winners += usize::from(number % 4 == 0);
            }
            Err(StateError::Conflict) => assert!(number % 4 == 0 || number % 7 == 0, "{number}"),
            Err(error) => panic!("{number}: {error}"),
        }
    }
    assert_eq!(winners, 1);
    assert!(node.rebuild_views().await.unwrap().equal);
    node.stop().await.unwrap();
}
