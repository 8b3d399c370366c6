//! Nodes and a client for the tests.

use std::path::Path;
use std::process::{Child, Command, Stdio};
use std::time::Duration;
use stead_example_kv::KvModule;
use stead_node::wire::{Collect, Collected};
use stead_node::{Builder, Failure, Node};
use tokio::io::{AsyncBufReadExt, AsyncWriteExt, BufReader};
use tokio::net::TcpStream;

pub fn without_kv(data: &Path) -> Builder {
    Node::builder(data).listen("127.0.0.1:0".parse().unwrap())
}

pub fn with_kv(data: &Path) -> Builder {
    without_kv(data).module(KvModule).enable("kv")
}

pub async fn join(builder: Builder, member: &Node) -> Result<Node, Failure> {
    let (sender, mut codes) = tokio::sync::mpsc::unbounded_channel();
    let ticket = member.ticket().await?.parse().unwrap();
    let start = builder.join(ticket, move |code| sender.send(code.to_owned()).unwrap()).start();
    let approve = async {
        match codes.recv().await {
            Some(code) => member.approve(&code).await.map(drop),
            None => Ok(()),
        }
    };
    Ok(tokio::try_join!(start, approve)?.0)
}

/// Runs GC with no grace period.
pub async fn gc(node: &Node) -> Result<Collected, Failure> {
    node.collect_garbage(Collect { dry_run: false, grace_secs: Some(0), retention_secs: Some(0) }).await
}

pub async fn eventually(name: &str, mut condition: impl AsyncFnMut() -> bool) {
    let poll = async {
        while !condition().await {
            tokio::time::sleep(Duration::from_millis(100)).await;
        }
    };
    tokio::time::timeout(Duration::from_secs(90), poll).await.expect(name);
}

/// The `kv` program. Dropping it sends SIGKILL.
pub struct Process {
    child: Child,
    pub endpoint: String,
}

impl Process {
    pub async fn join(data: &Path, member: &Node) -> Self {
        let mut command = Command::new(env!("CARGO_BIN_EXE_kv"));
        command.arg(data).arg("127.0.0.1:0").arg(member.ticket().await.unwrap());
        let mut process =
            Self { child: command.stdout(Stdio::piped()).spawn().unwrap(), endpoint: String::new() };
        let mut lines =
            std::io::BufRead::lines(std::io::BufReader::new(process.child.stdout.take().unwrap()));
        let mut next = |prefix| lines.next().unwrap().unwrap().strip_prefix(prefix).unwrap().to_owned();
        member.approve(&next("approval code: ")).await.unwrap();
        process.endpoint = next("listening on: ");
        process
    }
}

impl Drop for Process {
    fn drop(&mut self) {
        let _ = self.child.kill();
        let _ = self.child.wait();
    }
}

pub struct Client(pub BufReader<TcpStream>);

impl Client {
    pub async fn connect(endpoint: &str) -> Self {
        Self(BufReader::new(TcpStream::connect(endpoint.trim_start_matches("tcp://")).await.unwrap()))
    }

    /// Connects to a node as the administrator.
    pub async fn of(node: &Node) -> Self {
        Self::connect(&node.endpoints()["kv"]).await.authenticate(node).await
    }

    pub async fn authenticate(mut self, member: &Node) -> Self {
        let root = &member.root().credential;
        let request = format!("AUTH {} {}", root.access_key, root.secret_key);
        eventually("a quorum", async || self.send(&request).await == "OK").await;
        self
    }

    pub async fn send(&mut self, request: &str) -> String {
        self.0.write_all(format!("{request}\n").as_bytes()).await.unwrap();
        let mut response = String::new();
        self.0.read_line(&mut response).await.unwrap();
        response.trim_end_matches('\n').to_owned()
    }

    /// Returns the new revision.
    pub async fn set(&mut self, key: &str, value: &str) -> u64 {
        let response = self.send(&format!("SET {key} {value}")).await;
        response.strip_prefix("OK ").expect(&response).parse().unwrap()
    }

    pub async fn get(&mut self, key: &str) -> Option<String> {
        let response = self.send(&format!("GET {key}")).await;
        (response != "NONE")
            .then(|| response.strip_prefix("VALUE ").expect(&response).split_once(' ').unwrap().1.to_owned())
    }

    /// Stores an empty value, an inline block, a replicated block and a tree of blocks.
    pub async fn fill(&mut self, prefix: &str) {
        for (key, value) in samples(prefix) {
            self.set(&key, &value).await;
        }
    }

    pub async fn verify(&mut self, prefix: &str) {
        for (key, value) in samples(prefix) {
            assert!(self.get(&key).await == Some(value), "{key} differs");
        }
    }
}

pub fn samples(prefix: &str) -> [(String, String); 4] {
    [0, 100, 70_000, 1_200_000].map(|size| {
        let key = format!("{prefix}-{size}");
        let value = key.repeat(size / key.len());
        (key, value)
    })
}
