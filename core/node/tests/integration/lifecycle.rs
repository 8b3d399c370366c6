//! Starting and stopping nodes and modules within one process.
#![allow(clippy::unwrap_used)]

use std::net::SocketAddr;
use std::sync::Arc;
use std::time::Duration;
use stead_node::module::{Failure, Host, Manifest, Module, async_trait, codes, net};
use stead_node::{Node, wire};
use tokio::io::{AsyncReadExt, AsyncWriteExt};
use tokio::net::TcpStream;

struct Greeter;
struct LeaderSeen;

#[async_trait]
impl Module for Greeter {
    fn manifest(&self) -> Manifest {
        Manifest::new("greeter", "Greets clients").listen("tcp", 7390)
    }

    async fn start(&self, host: &Host) -> Result<(), Failure> {
        let server = net::serve_tcp(
            host.listener()?,
            host.listen_options(),
            host.runtime(),
            |mut stream, _| async move {
                stream.write_all(b"hello").await.unwrap();
            },
        );
        host.serve("greeter", server);
        let shared = host.clone();
        host.spawn_on_leader("greeter", move || {
            shared.provide(Arc::new(LeaderSeen));
            std::future::pending()
        });
        Ok(())
    }
}

struct Broken;

#[async_trait]
impl Module for Broken {
    fn manifest(&self) -> Manifest {
        Manifest::new("broken", "Fails to start")
    }

    async fn start(&self, _: &Host) -> Result<(), Failure> {
        Err(Failure::new(codes::START, "no engine"))
    }
}

async fn eventually(condition: impl AsyncFn() -> bool) {
    let poll = async {
        while !condition().await {
            tokio::time::sleep(Duration::from_millis(50)).await;
        }
    };
    tokio::time::timeout(Duration::from_secs(60), poll).await.unwrap();
}

async fn enable(node: &Node, names: &[&str]) {
    let change = wire::SetConfig {
        document: format!("[modules]\nenable = {names:?}\n"),
        revision: node.settings().await.unwrap().revision,
        message: String::new(),
        dry_run: false,
    };
    node.set_settings(change).await.unwrap();
}

#[tokio::test(flavor = "multi_thread")]
async fn a_shared_setting_starts_and_stops_a_module() {
    let data = tempfile::tempdir().unwrap();
    let builder = Node::builder(data.path()).module(Greeter).listen("127.0.0.1:0".parse().unwrap());
    let node = builder.start().await.unwrap();
    for _ in 0..2 {
        assert!(node.endpoints().is_empty() && node.service::<LeaderSeen>().is_none());
        assert!(node.context().tasks.list().iter().all(|task| task.name != "greeter"));
        enable(&node, &["greeter"]).await;
        eventually(async || !node.endpoints().is_empty() && node.service::<LeaderSeen>().is_some()).await;
        let address: SocketAddr = node.endpoints()["greeter"].trim_start_matches("tcp://").parse().unwrap();
        assert_ne!(address.port(), 7390);
        let mut greeting = String::new();
        TcpStream::connect(address).await.unwrap().read_to_string(&mut greeting).await.unwrap();
        assert_eq!(greeting, "hello");
        enable(&node, &[]).await;
        eventually(async || node.endpoints().is_empty()).await;
    }
    node.stop().await.unwrap();
}

#[tokio::test(flavor = "multi_thread")]
async fn a_failing_module_stops_the_start_only_if_the_builder_enabled_it() {
    let data = tempfile::tempdir().unwrap();
    let builder = Node::builder(data.path()).module(Broken);
    let failure = builder.clone().enable("broken").start().await.err().unwrap();
    assert_eq!(failure.message, "no engine");

    let node = builder.start().await.unwrap();
    enable(&node, &["broken"]).await;
    eventually(async || {
        node.status().await.unwrap().warnings.iter().any(|warning| warning.what.contains("no engine"))
    })
    .await;
    node.stop().await.unwrap();
}

#[tokio::test(flavor = "multi_thread")]
async fn a_dropped_node_releases_its_directory() {
    let data = tempfile::tempdir().unwrap();
    let builder = Node::builder(data.path());
    let node = builder.clone().start().await.unwrap();
    assert!(!data.path().join("stead.sock").exists());
    assert!(builder.clone().start().await.err().unwrap().is(codes::LOCKED));
    drop(node);
    eventually(async || match builder.clone().start().await {
        Ok(node) => node.stop().await.is_ok(),
        Err(_) => false,
    })
    .await;
}

#[tokio::test(flavor = "multi_thread")]
async fn bad_module_names_create_nothing() {
    let parent = tempfile::tempdir().unwrap();
    let builder = Node::builder(parent.path().join("data")).module(Greeter);
    for invalid in [builder.clone().enable("greter"), builder.module(Greeter)] {
        assert!(invalid.start().await.err().unwrap().is(codes::USAGE));
        assert!(!parent.path().join("data").exists());
    }
}
