//! A node of an earlier release, which knows neither `ListAt` nor that greetings say what is spoken: written down as it was.

use super::{LIMIT, RpcHandler, mesh};
use crate::mesh::{ALPN, Reply, Request, frame, transport};
use iroh::endpoint::{Connection, presets};
use iroh::{Endpoint, EndpointAddr, PublicKey, SecretKey, TransportAddr};
use serde::{Deserialize, Serialize};
use std::sync::Arc;
use std::sync::atomic::AtomicBool;
use stead_event::{Cid, NodeId, cids};

#[derive(Clone, Copy, Debug, PartialEq, Serialize, Deserialize)]
struct Incarnation {
    start: u64,
    lot: u64,
}

#[derive(Debug, Serialize, Deserialize)]
enum OldAsk {
    Hail(Incarnation),
    List(Option<Cid>),
}

#[derive(Debug, Serialize, Deserialize)]
enum OldReply {
    Hail(Incarnation),
    List(Vec<Cid>, Option<Cid>),
    Refused(String),
    Done,
}

const OLD: Incarnation = Incarnation { start: 3, lot: 9 };

async fn endpoint(key: u8) -> Endpoint {
    let builder = Endpoint::builder(presets::Minimal)
        .secret_key(SecretKey::from_bytes(&[key; 32]))
        .alpns(vec![ALPN.to_vec()])
        .clear_ip_transports()
        .clear_relay_transports()
        .clear_address_lookup()
        .transport_config(transport())
        .bind_addr("127.0.0.1:0")
        .expect("is an address");
    builder.bind().await.expect("has a port")
}

/// Answers as that release did.
async fn answer(connection: Connection) {
    while let Ok((mut send, mut receive)) = connection.accept_bi().await {
        let reply = match frame::read::<OldAsk>(&mut receive, frame::MAX).await {
            Ok(OldAsk::Hail(_)) => OldReply::Hail(OLD),
            Ok(OldAsk::List(_)) => OldReply::List(vec![cids::raw(b"a block")], None),
            Err(error) => OldReply::Refused(error.to_string()),
        };
        frame::write(&mut send, &reply).await.expect("is written");
        send.finish().expect("ends");
    }
}

#[tokio::test(flavor = "multi_thread")]
async fn an_older_node_is_asked_in_the_form_that_it_knows() {
    let older = endpoint(7).await;
    let name = NodeId::from_public_key(older.id().as_bytes());
    let new = mesh(8).await;
    new.learn(&name, older.bound_sockets());
    let answering = async {
        // The first is only to find out whether this node is there.
        while let Some(incoming) = older.accept().await {
            answer(incoming.await.expect("connects")).await;
        }
    };
    let asking = async {
        let listed = new.request(&name, &Request::ListAt(None, (4, 2)), LIMIT).await;
        assert!(
            matches!(&listed, Ok(Reply::List(names, None)) if names.len() == 1),
            "{listed:?}"
        );
        // What it has no older form for, it refuses, and goes on.
        assert!(new.request(&name, &Request::Drill(1), LIMIT).await.is_err());
        assert!(new.request(&name, &Request::List(None), LIMIT).await.is_ok());
    };
    tokio::select! {
        () = answering => panic!("the connection ended"),
        () = asking => {}
    }
}

#[tokio::test(flavor = "multi_thread")]
async fn an_older_node_understands_what_a_newer_one_answers_to_its_greeting() {
    let new = mesh(9).await;
    new.serve(Arc::new(RpcHandler(AtomicBool::new(true))));
    let older = endpoint(10).await;
    let key = new.own().public_key().expect("is a key");
    let key = PublicKey::from_bytes(&key).expect("is a key");
    let address = EndpointAddr::from_parts(key, new.addresses().into_iter().map(TransportAddr::Ip));
    let connection = older.connect(address, ALPN).await.expect("connects");
    for (request, good) in [(OldAsk::Hail(OLD), "Hail"), (OldAsk::List(None), "Done")] {
        let (mut send, mut receive) = connection.open_bi().await.expect("opens");
        frame::write(&mut send, &request).await.expect("is written");
        send.finish().expect("ends");
        let reply: OldReply = frame::read(&mut receive, frame::MAX)
            .await
            .expect("is understood");
        assert!(format!("{reply:?}").starts_with(good), "{request:?}: {reply:?}");
    }
}

struct WithModuleState;

#[async_trait::async_trait]
impl crate::mesh::Service for WithModuleState {
    fn is_member(&self, _node: &NodeId) -> bool {
        true
    }

    fn refused(&self) {}

    fn superseded(&self, _by: &NodeId, _why: &str) {}

    fn requires_feature_reports(&self) -> bool {
        true
    }

    async fn answer(&self, _from: NodeId, _request: Request) -> Reply {
        Reply::Done
    }
}

#[tokio::test(flavor = "multi_thread")]
async fn an_older_node_gets_no_requests_once_the_log_has_module_state() {
    let older = endpoint(11).await;
    let name = NodeId::from_public_key(older.id().as_bytes());
    let new = mesh(12).await;
    new.serve(Arc::new(WithModuleState));
    new.learn(&name, older.bound_sockets());
    let serving = async {
        while let Some(incoming) = older.accept().await {
            answer(incoming.await.expect("connects")).await;
        }
    };
    tokio::select! {
        () = serving => panic!("the endpoint closed"),
        reply = new.request(&name, &Request::List(None), LIMIT) => {
            assert!(format!("{reply:?}").contains("upgrade this node"), "{reply:?}");
        }
    }
}
