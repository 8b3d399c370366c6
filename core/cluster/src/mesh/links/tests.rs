//! The scheduler on simulated links, and real links between loopback addresses.

use super::connect::{ALPN, Hello, exchange_hello};
use super::monitor::select;
use super::path::Path;
use super::schedule::{Class, Scheduler};
use super::segment::{Assembler, Kind};
use super::*;
use crate::mesh::tests::{LIMIT, RpcHandler, mesh};
use crate::mesh::{MeshError, find};
use bytes::Bytes;
use iroh::{EndpointAddr, TransportAddr};
use std::collections::VecDeque;

const MIB: usize = 1 << 20;

/// Sends 1 MiB messages one at a time over links with these rates, in bytes per millisecond. Link 0 drops
/// everything during `outage`. Returns the delivery times in milliseconds.
fn simulate(rates: &[usize], messages: usize, outage: std::ops::Range<u64>) -> Vec<u64> {
    let (start, rtt) = (Instant::now(), Duration::from_millis(1));
    let (mut scheduler, mut assembler) = (Scheduler::default(), Assembler::default());
    scheduler.paths.extend((0..rates.len()).map(|id| (id, Path::new(rtt, start))));
    let mut wires = Vec::from_iter(rates.iter().map(|_| (0, VecDeque::new())));
    let data = Bytes::from_iter((0..MIB).map(|index| (index % 251) as u8));
    let (mut delivered, mut pushed) = (Vec::new(), 0);
    for millisecond in 0..600_000 {
        if delivered.len() == messages {
            return delivered;
        }
        if pushed == delivered.len() {
            scheduler.push(vec![data.slice(..7), data.slice(7..)], Kind::Request, Class::BlockRead);
            pushed += 1;
        }
        let now = start + Duration::from_millis(millisecond);
        for transmit in scheduler.poll(now) {
            wires[transmit.path].1.push_back(transmit);
        }
        for (path, (credit, queue)) in wires.iter_mut().enumerate() {
            let is_idle = queue.is_empty() || (path == 0 && outage.contains(&millisecond));
            *credit = if is_idle { 0 } else { *credit + rates[path] };
            while queue.front().is_some_and(|next| next.segment.size() <= *credit) {
                let transmit = queue.pop_front().unwrap();
                *credit -= transmit.segment.size();
                scheduler.acknowledge(path, transmit.id, rtt, now);
                if let Some(pieces) = assembler.insert(transmit.segment).unwrap() {
                    assert!(pieces.concat() == data);
                    delivered.push(millisecond);
                }
            }
        }
    }
    panic!("only {} messages were delivered", delivered.len());
}

#[test]
fn throughput_approaches_the_sum_of_the_links() {
    for rates in
        [&[2500, 2500][..], &[250, 2500], &[25_000, 25], &[12_500, 12_500, 12_500], &[12_500, 125_000]]
    {
        let elapsed = simulate(rates, 100, 0..0)[99];
        let share = (100 * MIB) as f64 / elapsed as f64 / rates.iter().sum::<usize>() as f64;
        assert!(share > 0.85, "{rates:?}: {share}");
        let fastest = simulate(&[*rates.iter().max().unwrap()], 100, 0..0)[99];
        assert!(fastest as f64 / elapsed as f64 > 0.95, "{rates:?}: {elapsed} ms, alone {fastest} ms");
    }
}

#[test]
fn a_stalled_link_delays_one_message_and_is_used_again() {
    let times = simulate(&[12_500, 12_500], 100, 500..3000);
    let gaps = Vec::from_iter(times.windows(2).map(|pair| pair[1] - pair[0]));
    assert!(gaps.iter().all(|gap| *gap < 400), "{gaps:?}");
    assert!(gaps.iter().filter(|gap| **gap > 100).count() == 1 && gaps[98] < 50, "{gaps:?}");
}

#[test]
fn a_cancelled_reply_is_not_sent() {
    let (mut scheduler, now) = (Scheduler::default(), Instant::now());
    scheduler.paths.insert(0, Path::new(Duration::ZERO, now));
    for request in [1, 2] {
        scheduler.push(vec![vec![0; MIB].into()], Kind::Reply(request), Class::BlockRead);
    }
    scheduler.cancel_reply(1);
    let sent = scheduler.poll(now);
    assert!(!sent.is_empty() && sent.iter().all(|sent| sent.segment.kind == Kind::Reply(2)));
}

fn adapter(name: &str, subnet: u8, host: u8) -> Adapter {
    Adapter::new(name.into(), subnet.into(), [127, 0, subnet, host].into(), 24)
}

#[test]
fn adapters_keep_their_address_and_outlive_their_removal() {
    let (first, alias, second) = (adapter("a", 1, 1), adapter("a", 1, 9), adapter("b", 2, 1));
    assert_eq!(select(&[], &[first.clone(), alias.clone()]), []);
    let both = [first.clone(), second.clone()];
    assert_eq!(select(&both, &[alias.clone(), first]), both);
    assert_eq!(select(&both, std::slice::from_ref(&alias)), [alias, second]);
}

async fn until(condition: impl Fn() -> bool) {
    let waiting = async {
        while !condition() {
            tokio::time::sleep(Duration::from_millis(20)).await;
        }
    };
    tokio::time::timeout(LIMIT * 6, waiting).await.expect("the condition holds");
}

fn links_up(mesh: &Mesh) -> usize {
    mesh.link_status().iter().filter(|link| link.state == LinkState::Up).count()
}

/// A client and a server with two links, and the server's handler.
async fn bonded() -> (Arc<Mesh>, Arc<Mesh>, Arc<RpcHandler>) {
    let (client, server, handler) = (mesh(1).await, mesh(2).await, Arc::new(RpcHandler(true.into())));
    client.serve(Arc::new(RpcHandler(true.into())));
    server.serve(handler.clone());
    for (mesh, host) in [(&client, 1), (&server, 2)] {
        mesh.start_links(Arc::new(move || vec![adapter("a", 1, host), adapter("b", 2, host)]));
    }
    client.learn(server.own(), server.addresses());
    client.reach(server.own()).await.expect("connects");
    until(|| links_up(&client) == 2 && links_up(&server) == 2).await;
    (client, server, handler)
}

#[tokio::test(flavor = "multi_thread")]
async fn links_carry_requests_without_the_main_connection_and_reconnect() {
    let (client, server, _) = bonded().await;
    let block = Bytes::from(vec![7; 4 * MIB]);
    let put = Request::Put(vec![(stead_event::cids::raw(&block), block)]);
    client.open(server.own()).expect("is open").close(0_u32.into(), b"");
    assert!(matches!(client.request(server.own(), &put, LIMIT).await, Ok(Reply::Done)));
    let received = server.link_status().into_iter().map(|link| link.received_bytes);
    assert!(received.sum::<u64>() >= 4 * MIB as u64);
    assert!(client.process(server.own()).is_some() && client.traffic(server.own()).is_some());

    let session = server.session(client.own());
    client.links.disconnect(server.own());
    client.reach(server.own()).await.expect("connects");
    until(|| links_up(&client) == 2 && links_up(&server) == 2).await;
    assert!(matches!(client.request(server.own(), &put, LIMIT).await, Ok(Reply::Done)));
    assert_ne!(server.session(client.own()), session, "the peer is verified again");
}

#[tokio::test(flavor = "multi_thread")]
async fn links_refuse_isolated_and_removed_members() {
    let (client, server, handler) = bonded().await;
    let request = || client.request(server.own(), &Request::ReadIndex, LIMIT);
    server.cut_off(LIMIT * 60);
    assert!(matches!(request().await, Err(MeshError::Lost { .. })));
    server.end_isolation();
    assert!(matches!(request().await, Ok(Reply::Done)));

    handler.0.store(false, Ordering::SeqCst);
    assert!(request().await.is_err());
    until(|| server.link_status().is_empty() && links_up(&client) == 0).await;
    assert!(matches!(request().await, Err(MeshError::Refused { .. })));
}

#[tokio::test(flavor = "multi_thread")]
async fn a_link_requires_the_known_key_process_and_epoch() {
    let (client, server, _) = bonded().await;
    let address = TransportAddr::Ip(server.links.addresses()[0].address);
    let address = EndpointAddr::from_parts(find::public_key(server.own()).unwrap(), [address]);
    let (process, epoch) = (client.incarnation(), server.links.peers.lock()[client.own()].epoch);
    for (key, hello, accepted) in [
        (3, Hello { process, epoch }, false),
        (1, Hello { process: Incarnation::new(9), epoch }, false),
        (1, Hello { process, epoch: epoch + 1 }, false),
        (1, Hello { process, epoch }, true),
    ] {
        let builder = find::endpoint_builder(([127, 0, 0, 1], 0).into(), crate::mesh::transport()).unwrap();
        let endpoint = builder.secret_key(iroh::SecretKey::from_bytes(&[key; 32])).bind().await.unwrap();
        let reply = match endpoint.connect(address.clone(), ALPN).await {
            Ok(connection) => exchange_hello(&connection, hello).await,
            Err(_) => None,
        };
        assert_eq!(reply.is_some(), accepted);
        endpoint.close().await;
    }
}
