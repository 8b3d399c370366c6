//! Locates a client, and selects the nodes and addresses that it can reach.
//!
//! The [placement rule](stead_module::roles::choose) then picks one of those nodes. All of this depends only on the
//! members' reports, so all nodes at a site give a client the same answer.

use crate::machine::{Addresses, Link};
use crate::members::Member;
use crate::report::{CONSOLE, Listener};
use ipnet::IpNet;
use std::net::IpAddr;
use stead_module::roles::{Candidate, Fit};

/// The evidence that a client can reach a node, from weakest to strongest.
#[derive(Clone, Copy, PartialEq, Eq, PartialOrd, Ord)]
enum Reach {
    /// The node has a private address at another site.
    Unknown,
    /// It is at another site, and has a public address or has answered a probe.
    Routed,
    /// It is at the client's site, in a network that may be separate.
    Site,
    Direct,
}

/// A client's place among the members.
pub struct Location<'a> {
    /// A member in the client's network, or else the one that it has asked.
    anchor: &'a Member,
    /// The anchor's networks in which the client can reach every address.
    networks: &'a [IpNet],
    /// Multicast DNS can give only addresses in those networks.
    is_multicast: bool,
}

/// Global IPv6 addresses do not count, because home routers block connections to them.
fn is_public(address: &IpAddr) -> bool {
    let IpAddr::V4(address) = address else {
        return false;
    };
    let is_carrier_nat = matches!(address.octets(), [100, 64..=127, ..]);
    !address.is_private() && !address.is_loopback() && !address.is_link_local() && !is_carrier_nat
}

impl<'a> Location<'a> {
    /// A client in a member's main network.
    pub fn near(anchor: &'a Member) -> Self {
        let networks = anchor.report.links.first().map(Vec::as_slice).unwrap_or_default();
        Self { anchor, networks, is_multicast: false }
    }

    /// The clients that hear a member's multicast DNS on one of its links.
    pub fn on_link(anchor: &'a Member, link: &'a Link) -> Self {
        Self { anchor, networks: link, is_multicast: true }
    }

    /// A client that has sent a query to the address `server` of the member `own`.
    pub fn of_client(members: &'a [Member], own: &'a Member, client: IpAddr, server: IpAddr) -> Self {
        // Without a route to another site, a client with one of its private addresses must be somewhere else.
        let is_connected =
            |member: &&Member| own.site.contains(&member.id) || own.report.reached.contains(&member.id);
        let others = members.iter().filter(|member| member.is_online).filter(is_connected);
        let known = [own].into_iter().chain(others).find_map(|member| Self::within(member, client));

        // VPN devices and containers ask at an internal address, and reach the main network through this node.
        known.or_else(|| Self::within(own, server)).unwrap_or_else(|| Self::near(own))
    }

    fn within(anchor: &'a Member, address: IpAddr) -> Option<Self> {
        anchor.report.links.iter().find_map(|link| {
            let index = link.iter().position(|network| network.contains(&address))?;
            // A client that asks over IPv6 also needs an IPv4 address on its link.
            let networks = if address.is_ipv4() { &link[index..=index] } else { &link[..] };
            Some(Self { anchor, networks, is_multicast: false })
        })
    }

    fn contains(&self, answer: &Addresses) -> bool {
        answer.iter().any(|address| self.networks.iter().any(|network| network.contains(address)))
    }

    /// Whether a router must connect the client's network to a member of the same site.
    ///
    /// The anchor reaches that member, and without a shared network it does so from its main one.
    fn has_router_to(&self, member: &Member) -> bool {
        let anchor = &self.anchor.report;
        let is_main =
            anchor.links.first().is_none_or(|main| self.networks.iter().all(|own| main.contains(own)));

        let addresses = member.report.links.iter().flatten().map(IpNet::addr);
        let mut addresses = addresses.chain(member.report.own.iter().flatten().copied());
        is_main && !addresses.any(|address| anchor.is_on_link(&address))
    }

    /// `None` if the client cannot be given any of the answers.
    fn reach(&self, member: &Member, answers: &[Addresses], serves_smb: bool) -> Option<Reach> {
        let is_local = self.anchor.site.contains(&member.id);
        if is_local && answers.iter().any(|answer| self.contains(answer)) {
            return Some(Reach::Direct);
        }
        if self.is_multicast {
            return None;
        }

        let is_routed =
            self.anchor.report.reached.contains(&member.id) || answers.iter().flatten().any(is_public);
        Some(match (is_local, is_routed) {
            (true, _) if self.has_router_to(member) => Reach::Direct,
            (true, _) => Reach::Site,
            // No node at the client's site could serve SMB in its place.
            (false, true) if serves_smb => Reach::Direct,
            (false, true) => Reach::Routed,
            (false, false) => Reach::Unknown,
        })
    }

    /// Whether a member is at the client's site, or is known to be reachable from there.
    pub fn reaches(&self, member: &Member) -> bool {
        self.reach(member, &member.report.own, false) > Some(Reach::Unknown)
    }

    /// The best of a member's answers for this client.
    pub fn select(&self, member: &Member, answers: &[Addresses]) -> Addresses {
        let best = match self.anchor.site.contains(&member.id) {
            true => answers.iter().find(|answer| self.contains(answer)),
            false => answers.iter().find(|answer| answer.iter().any(is_public)),
        };
        best.or(answers.first().filter(|_| !self.is_multicast)).cloned().unwrap_or_default()
    }

    /// The online members with a listener of `module` that the client is most likely to reach.
    pub fn candidates<'m>(
        &self,
        members: &'m [Member],
        module: &str,
        apex: Option<&str>,
    ) -> Vec<Candidate<'m>> {
        let mut found = Vec::new();
        for member in members.iter().filter(|member| member.is_online) {
            let report = &member.report;
            let Some(Listener { answers, fit, held_since }) = report.listeners.get(module) else { continue };

            let serves_smb = module == CONSOLE && apex.is_some() && report.smb_name.as_deref() == apex;
            let is_floating =
                report.floating.is_some_and(|address| self.select(member, answers).contains(&address));
            let fit = if serves_smb || is_floating { Fit::Preferred } else { *fit };

            if let Some(reach) = self.reach(member, answers, serves_smb) {
                found.push((reach, Candidate { node: &member.id, fit, holds: false }, *held_since));
            }
        }

        let best = found.iter().map(|(reach, ..)| *reach).max();
        found.retain(|(reach, ..)| Some(*reach) == best);

        // A node that was cut off has claimed the names on its own. The earlier claim is the one that clients know.
        let first_claim = |fit: Fit| {
            found
                .iter()
                .filter(|(_, other, _)| other.fit == fit)
                .filter_map(|(.., held_since)| *held_since)
                .min()
        };
        let with_claim = found.iter().map(|&(_, candidate, held_since)| Candidate {
            holds: held_since.is_some() && held_since == first_claim(candidate.fit),
            ..candidate
        });
        with_claim.collect()
    }
}
