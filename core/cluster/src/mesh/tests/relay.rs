//! When a relay is asked. This one is only a port: that two nodes speak through a real one is not tried here.

use super::{LIMIT, RpcHandler, mesh, mesh_by};
use crate::mesh::{MeshError, Relay, Reply, Request, find};
use iroh::TransportAddr;
use std::sync::Arc;
use std::sync::atomic::AtomicBool;
use tokio::io::AsyncReadExt;
use tokio::net::TcpListener;

async fn port() -> (TcpListener, Relay) {
    let port = TcpListener::bind("127.0.0.1:0").await.expect("has a port");
    let url = format!("http://{}", port.local_addr().expect("is bound"));
    (port, url.parse().expect("is an address"))
}

/// Returns when somebody wants to be connected; that it is only measured before does not count.
async fn wanted(port: &TcpListener) {
    loop {
        let (mut stream, _) = port.accept().await.expect("goes on");
        let mut begin = [0; 10];
        if stream.read_exact(&mut begin).await.is_ok() && begin == *b"GET /relay" {
            return;
        }
    }
}

#[test]
fn a_relay_is_a_web_address_and_nothing_behind_it() {
    for good in ["https://relay.example.org", "http://10.0.0.1:3340"] {
        assert_eq!(good.parse::<Relay>().expect(good).to_string(), good);
    }
    let wrong = [
        "",
        "relay.example.org",
        "relay.example.org:443",
        "ftp://relay.example.org",
        "https://",
        "https://relay.example.org/path",
        "https://relay.example.org/?token=a",
        "https://me:secret@relay.example.org",
    ];
    for wrong in wrong {
        assert!(wrong.parse::<Relay>().is_err(), "{wrong}");
    }
}

#[tokio::test(flavor = "multi_thread")]
async fn a_node_whose_addresses_do_not_answer_is_asked_for_at_the_relay() {
    let (port, relay) = port().await;
    let asking = mesh_by(1, Some(relay)).await;
    let nowhere = mesh(2).await.own().clone();
    let (asked, wanted) = tokio::join!(
        asking.request(&nowhere, &Request::ReadIndex, LIMIT),
        tokio::time::timeout(LIMIT, wanted(&port)),
    );
    assert!(matches!(asked, Err(MeshError::Unreachable { .. })), "{asked:?}");
    wanted.expect("the relay is asked");
}

#[tokio::test(flavor = "multi_thread")]
async fn a_node_that_answers_at_its_address_is_reached_there_also_where_a_relay_is_set() {
    let (_port, relay) = port().await;
    let (there, asking) = (mesh(1).await, mesh_by(2, Some(relay)).await);
    there.serve(Arc::new(RpcHandler(AtomicBool::new(true))));
    asking.learn(there.own(), there.addresses());
    let key = find::public_key(there.own()).expect("is a key");
    let way = asking.route_to(there.own(), key).await;
    assert!(matches!(way, Ok(TransportAddr::Ip(_))), "{way:?}");
    let asked = asking.request(there.own(), &Request::ReadIndex, LIMIT).await;
    assert!(matches!(asked, Ok(Reply::Done)), "{asked:?}");
}
