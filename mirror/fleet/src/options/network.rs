//! Bonded ports in a node's `network` table.

use crate::Network;
use crate::fleet::one_or_many;
use crate::syntax::{Verdict, expect, is_word};
use crate::validate::Checker;
use schemars::JsonSchema;
use serde::{Deserialize, Serialize};
use std::collections::BTreeSet;

const MAX_PORTS: usize = 16;
/// The kernel's modes, except `broadcast`, which sends every packet on every port.
const MODES: &[&str] =
    &["802.3ad", "active-backup", "balance-xor", "balance-rr", "balance-tlb", "balance-alb"];

/// The options in a node's `network` table.
#[derive(Clone, Debug, Default, PartialEq, Eq, Serialize, Deserialize, JsonSchema)]
#[serde(default)]
pub struct NetworkOptions {
    /// Combines several ports into the interface that has the node's addresses.
    pub bond: Option<Bond>,
}

/// A Linux bonding interface.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize, JsonSchema)]
#[serde(default)]
pub struct Bond {
    /// Interface names or permanent MAC addresses.
    #[serde(deserialize_with = "one_or_many")]
    pub ports: Vec<String>,
    /// The kernel's name of the bonding mode.
    pub mode: String,
}

impl Default for Bond {
    fn default() -> Self {
        Self { ports: Vec::new(), mode: MODES[0].into() }
    }
}

impl NetworkOptions {
    pub(crate) fn check(&self, network: &Network, check: &mut Checker) {
        let Some(bond) = &self.bond else { return };
        check.require(
            "interface",
            network.interface.is_none(),
            "cannot be combined with `bond`; list the interface in bond.ports",
        );
        check.require(
            "bond.ports",
            (1..=MAX_PORTS).contains(&bond.ports.len()),
            format_args!("expected 1 to {MAX_PORTS} ports, for example [\"enp1s0f0\", \"enp1s0f1\"]"),
        );
        check.values("bond.ports", &bond.ports, port);
        let distinct: BTreeSet<_> = bond.ports.iter().map(|port| port.to_lowercase()).collect();
        check.require("bond.ports", distinct.len() == bond.ports.len(), "a port is listed twice");
        check.values("bond.mode", [&bond.mode], |mode| {
            expect(MODES.contains(&mode), mode, &format!("one of {}", MODES.join(", ")))
        });
    }
}

fn port(value: &str) -> Verdict {
    let is_octet = |part: &str| part.len() == 2 && part.bytes().all(|byte| byte.is_ascii_hexdigit());
    let is_address = value.len() == 17 && value.split(':').all(is_octet);
    expect(
        is_address || (value.len() <= 15 && is_word(value, "-_.")),
        value,
        "an interface name, or a MAC address such as \"02:00:5e:10:00:01\"",
    )
}
