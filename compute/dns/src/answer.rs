//! Decides whether a query is answered from the zone, forwarded or refused.

use crate::Server;
use crate::location::Location;
use crate::message::{CLASS_INTERNET, Query, Reply, Transport};
use crate::zone::{Lookup, Zone};
use simple_dns::rdata::{NS, RData, SOA};
use simple_dns::{CLASS, Name, PacketFlag, QTYPE, RCODE, ResourceRecord, TYPE};
use std::net::IpAddr;
use tokio::sync::OwnedSemaphorePermit;

/// For all records and for negative answers. Clients follow a failover after this time.
const TTL_SECS: u32 = 5;

pub enum Action {
    Drop,
    Reply(Vec<u8>),
    Forward(Query, OwnedSemaphorePermit),
}

fn record<'a>(owner: Name<'a>, data: RData<'a>) -> ResourceRecord<'a> {
    ResourceRecord::new(owner, CLASS::IN, TTL_SECS, data)
}

fn address_records<'a>(owner: &Name<'a>, addresses: &[IpAddr]) -> Vec<ResourceRecord<'a>> {
    let data = |address: &IpAddr| match *address {
        IpAddr::V4(address) => RData::A(address.into()),
        IpAddr::V6(address) => RData::AAAA(address.into()),
    };
    addresses.iter().map(|address| record(owner.clone(), data(address))).collect()
}

/// No server copies the zone, so only the negative TTL matters.
fn start_of_authority(apex: &str) -> RData<'_> {
    RData::SOA(SOA {
        mname: Name::new_unchecked(apex),
        rname: Name::new_unchecked("nobody.invalid"),
        serial: 1,
        refresh: 3600,
        retry: 600,
        expire: 86_400,
        minimum: TTL_SECS,
    })
}

fn asks_for(query: &Query, record_type: impl Into<QTYPE>) -> bool {
    query.record_type == u16::from(record_type.into())
}

/// Whether the answer tells a client where to connect.
fn asks_for_location(query: &Query) -> bool {
    let types = [TYPE::A, TYPE::AAAA, TYPE::CNAME, TYPE::HTTPS, TYPE::SVCB];
    asks_for(query, QTYPE::ANY) || types.into_iter().any(|record_type| asks_for(query, record_type))
}

/// `server` is the address at which `client` has asked. Returns `None` if another server is responsible.
fn from_zone<'a>(zone: &'a Zone, query: &Query, client: IpAddr, server: IpAddr) -> Option<Reply<'a>> {
    let (apex, owner) = (zone.apex.as_deref(), &query.owner);
    let (code, found, apex) = match zone.lookup(&query.name) {
        Lookup::Found(found) => (RCODE::NoError, found, apex),
        Lookup::Missing => (RCODE::NameError, None, apex),
        // The domain's other records, such as those for mail, stay visible.
        Lookup::Override(found) if asks_for_location(query) => (RCODE::NoError, Some(found), None),
        Lookup::Override(_) | Lookup::Outside => return None,
    };

    // This node was removed. A failure, unlike an empty answer, makes the client ask its next server.
    if !zone.own().is_online {
        return Some(Reply::new(RCODE::ServerFailure));
    }

    let location = Location::of_client(&zone.members, zone.own(), client.to_canonical(), server);
    let resolved = found.and_then(|found| zone.resolve(found, &location));

    let mut reply = Reply::new(code);
    reply.flags = PacketFlag::AUTHORITATIVE_ANSWER;
    reply.answers = address_records(owner, &resolved.map(|(_, addresses)| addresses).unwrap_or_default());
    reply.answers.retain(|answer| asks_for(query, QTYPE::ANY) || asks_for(query, answer.rdata.type_code()));
    let Some(apex) = apex else { return Some(reply) };
    if query.name == apex && asks_for(query, TYPE::SOA) {
        reply.answers.push(record(owner.clone(), start_of_authority(apex)));
    } else if query.name == apex && asks_for(query, TYPE::NS) {
        for member in zone.name_servers(&location) {
            let name = Name::new_unchecked(&format!("{}.{apex}", zone.labels[&member.id])).into_owned();
            reply.additional.extend(address_records(&name, &location.select(member, &member.report.own)));
            reply.answers.push(record(owner.clone(), RData::NS(NS(name))));
        }
    }
    if reply.answers.is_empty() {
        reply.authority.push(record(Name::new_unchecked(apex), start_of_authority(apex)));
    }
    Some(reply)
}

impl Server {
    /// Never waits, so that slow upstream servers cannot delay the cluster's own names.
    pub(crate) fn decide(
        &self,
        packet: &[u8],
        client: IpAddr,
        server: IpAddr,
        transport: Transport,
    ) -> Action {
        let Some(query) = Query::parse(packet) else {
            self.queries.count("malformed");
            return Action::Drop;
        };
        let (may_query, may_forward) = {
            let access = self.access.lock();
            // The overlay's resolver keeps containers on internal networks from sending queries out.
            let is_container = self.network.is_overlay(client);
            (access.may_query(client), access.may_forward(client) && !is_container)
        };
        let is_transfer = asks_for(&query, QTYPE::AXFR) || asks_for(&query, QTYPE::IXFR);
        let zone = self.zone();
        let (result, mut reply) = if let Some(code) = query.unsupported() {
            ("refused", Reply::new(code))
        } else if self.forwarder.is_probe(&query) {
            ("answered", crate::forward::probe_reply(&query))
        } else if !may_query || is_transfer || query.class != CLASS_INTERNET {
            ("refused", Reply::new(RCODE::Refused))
        } else if let Some(reply) = from_zone(&zone, &query, client, server) {
            ("answered", reply)
        } else if !may_forward || !query.wants_recursion {
            ("refused", Reply::new(RCODE::Refused))
        } else if let Some(permit) = self.forwarder.admit() {
            return Action::Forward(query, permit);
        } else {
            ("overloaded", Reply::new(RCODE::ServerFailure))
        };
        self.queries.count(result);
        reply.flags.set(PacketFlag::RECURSION_AVAILABLE, may_forward);
        query.reply(reply, transport).map_or(Action::Drop, Action::Reply)
    }

    /// Returns the reply for the client.
    pub(crate) async fn forward(&self, query: &Query, transport: Transport) -> Option<Vec<u8>> {
        if let Some(response) = self.forwarder.resolve(query, transport).await {
            self.queries.count("forwarded");
            return query.relay(response, transport);
        }
        self.queries.count("failed");
        let mut reply = Reply::new(RCODE::ServerFailure);
        reply.flags = PacketFlag::RECURSION_AVAILABLE;
        query.reply(reply, transport)
    }
}
