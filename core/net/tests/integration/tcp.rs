//! The plain TCP server loop.
#![allow(clippy::unwrap_used)] // in tests

use std::time::Duration;
use stead_metrics::Metrics;
use stead_net::{ListenOptions, Listener, Peer, Runtime, serve_tcp};
use stead_runtime::{Clock, TaskKind, Tasks};
use tokio::io::{AsyncReadExt, AsyncWriteExt};
use tokio::net::TcpStream;

/// Sends the client's port, then echoes.
async fn echo(mut stream: stead_net::Stream, peer: Peer) {
    stream.write_u16(peer.remote.unwrap().port()).await.unwrap();
    while let Ok(byte) = stream.read_u8().await {
        stream.write_u8(byte).await.unwrap();
    }
}

#[tokio::test]
async fn connections_are_limited_and_drained() {
    let listener = Listener::bind(([127, 0, 0, 1], 0).into()).await.unwrap();
    let address = listener.address().unwrap();
    let (tasks, metrics) = (Tasks::new(), Metrics::new());
    let open = metrics.connections("echo");
    let runtime = Runtime { clock: Clock::system(), tasks: tasks.clone(), metrics };
    let options =
        ListenOptions { max_connections: 1, drain: Duration::from_secs(2), ..ListenOptions::new("echo") };
    let server = tasks.spawn(TaskKind::Listener, "echo", serve_tcp(listener, options, runtime, echo));

    let mut first = TcpStream::connect(address).await.unwrap();
    assert_eq!(first.read_u16().await.unwrap(), first.local_addr().unwrap().port());
    let mut excess = TcpStream::connect(address).await.unwrap();
    assert!(excess.read_u16().await.is_err());
    first.shutdown().await.unwrap();
    assert!(first.read_u8().await.is_err());
    let mut next = TcpStream::connect(address).await.unwrap();
    next.read_u16().await.expect("the slot is free again");
    assert_eq!(open.get(), 1);

    tasks.shutdown();
    next.write_u8(7).await.unwrap();
    assert_eq!(next.read_u8().await.unwrap(), 7, "served while draining");
    server.await.unwrap();
    assert!(next.read_u8().await.is_err(), "closed after the drain timeout");
    assert_eq!(open.get(), 0);
}
