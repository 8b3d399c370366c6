//! Reads the firewall rules of other programs, and predicts what they do with a packet. It never changes them.
//!
//! A condition that is not understood counts in the packet's favor, so that an unusual rule causes no false alarm.

mod iptables;
mod nftables;

use std::collections::BTreeMap;
use std::net::Ipv4Addr;
use stead_engine::programs::{find, run};

/// The kernel's limit on nested jumps.
const MAX_DEPTH: usize = 16;

/// The first packet of a flow, by the names that nftables has for its fields. Unknown fields are missing.
pub type Packet = BTreeMap<&'static str, String>;

#[derive(Clone)]
struct Condition {
    field: String,
    is_negated: bool,
    /// Any of them must match.
    patterns: Vec<String>,
}

#[derive(Clone, PartialEq)]
enum Verdict {
    Accept,
    Drop,
    Return,
    Jump(String),
    Goto(String),
    /// Destination NAT.
    Translate,
}

struct Rule {
    conditions: Vec<Condition>,
    verdict: Verdict,
}

#[derive(Default)]
struct Chain {
    /// Set for a base chain.
    hook: Option<String>,
    drops_by_default: bool,
    rules: Vec<Rule>,
}

/// A table of iptables or nftables.
#[derive(Default)]
pub struct Table {
    /// The iptables program that manages it, or `nft`.
    pub program: &'static str,
    /// For nftables, with its family.
    pub name: String,
    chains: BTreeMap<String, Chain>,
}

/// Whether an address is in a network with this prefix length.
fn is_in_network(address: &str, network: &str, length: &str) -> Option<bool> {
    let [address, network] = [address, network].map(|text| text.parse::<Ipv4Addr>().ok());
    Some((address?.to_bits() ^ network?.to_bits()).leading_zeros() >= length.parse().ok()?)
}

fn is_in_range(value: &str, first: &str, last: &str) -> Option<bool> {
    let number = |text: &str| text.parse().or(text.parse().map(Ipv4Addr::to_bits)).ok();
    Some((number(first)?..=number(last)?).contains(&number(value)?))
}

/// A pattern is a value, `PREFIX*`, `NETWORK/LENGTH` or `FIRST..LAST`.
fn matches(pattern: &str, value: &str) -> bool {
    let compound = match (pattern.strip_suffix('*'), pattern.split_once('/'), pattern.split_once("..")) {
        (Some(prefix), _, _) => Some(value.starts_with(prefix)),
        (_, Some((network, length)), _) => is_in_network(value, network, length),
        (_, _, Some((first, last))) => is_in_range(value, first, last),
        _ => None,
    };
    compound.unwrap_or_else(|| pattern.eq_ignore_ascii_case(value))
}

impl Condition {
    fn new(field: &str, is_negated: bool, patterns: Vec<String>) -> Self {
        Self { field: field.to_owned(), is_negated, patterns }
    }

    fn unknown() -> Self {
        Self::new("", false, Vec::new())
    }

    fn holds(&self, packet: &Packet) -> Option<bool> {
        let value = packet.get(self.field.as_str())?;
        Some(self.patterns.iter().any(|pattern| matches(pattern, value)) != self.is_negated)
    }
}

impl Table {
    /// `None` if the chain returns without a verdict.
    fn evaluate(&self, chain: &str, packet: &Packet, depth: usize) -> Option<Verdict> {
        for Rule { conditions, verdict } in &self.chains.get(chain).filter(|_| depth < MAX_DEPTH)?.rules {
            let results = || conditions.iter().map(|condition| condition.holds(packet));
            if results().any(|result| result == Some(false)) {
                continue;
            }
            let outcome = match verdict {
                Verdict::Jump(target) | Verdict::Goto(target) => self.evaluate(target, packet, depth + 1),
                Verdict::Return => return None,
                verdict => Some(verdict.clone()),
            };
            let is_final = outcome.is_some() || matches!(verdict, Verdict::Goto(_));
            if is_final && (outcome == Some(Verdict::Accept) || results().all(|result| result.is_some())) {
                return outcome;
            }
        }
        None
    }

    fn base_chains(&self, hook: &str) -> impl Iterator<Item = (&String, &Chain)> {
        self.chains.iter().filter(move |(_, chain)| chain.hook.as_deref() == Some(hook))
    }

    /// The base chain at `hook` that drops or rejects the packet.
    pub fn dropping_chain(&self, hook: &str, packet: &Packet) -> Option<&str> {
        let drops = |(name, chain): &(&String, &Chain)| {
            let verdict = self.evaluate(name, packet, 0);
            verdict.map_or(chain.drops_by_default, |verdict| verdict == Verdict::Drop)
        };
        self.base_chains(hook).find(drops).map(|(name, _)| name.as_str())
    }

    /// Whether it changes the destination of an incoming packet.
    pub fn translates(&self, packet: &Packet) -> bool {
        self.base_chains("prerouting")
            .any(|(name, _)| self.evaluate(name, packet, 0) == Some(Verdict::Translate))
    }

    pub fn has_chain(&self, name: &str) -> bool {
        self.chains.contains_key(name)
    }
}

/// Empty if the program is missing or fails, because the rules serve only for warnings.
async fn dump(program: &str, arguments: &[&(dyn AsRef<std::ffi::OsStr> + Sync)]) -> String {
    if find(program).is_none() {
        return String::new();
    }
    let output = run(program, arguments).await;
    output.inspect_err(|error| tracing::debug!(%error, "cannot read the host's firewall")).unwrap_or_default()
}

/// All IPv4 tables except Stead's.
pub async fn read() -> Vec<Table> {
    let mut tables = nftables::parse(&dump("nft", &[&"--json", &"--terse", &"list", &"ruleset"]).await);
    tables.retain(|table| !["ip stead", "ip stead-forward", "ip stead-relay"].contains(&table.name.as_str()));
    // nft does not show the extensions in the rules of iptables-nft, whose base chains have uppercase names.
    let is_iptables =
        |table: &Table| ["INPUT", "FORWARD", "PREROUTING"].iter().any(|name| table.has_chain(name));
    if tables.iter().any(is_iptables) {
        let saved = iptables::parse("iptables-nft", &dump("iptables-nft-save", &[]).await);
        tables.retain(|table| !saved.iter().any(|other| table.name == format!("ip {}", other.name)));
        tables.extend(saved);
    }
    if std::fs::read_to_string("/proc/net/ip_tables_names").is_ok_and(|names| !names.is_empty()) {
        tables.extend(iptables::parse("iptables-legacy", &dump("iptables-legacy-save", &[]).await));
    }
    tables
}
