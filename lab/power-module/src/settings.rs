//! `[power]`: what is measured, and the UPS that feeds this node.

use serde::{Deserialize, Serialize};
use std::net::SocketAddr;
use std::time::Duration;
use stead_module::settings::{Section, Values};
use stead_placement::Start;
use stead_power::wake::CardAddress;
use stead_power::{Breaker, Limits, Nut, Source};

/// Sources of one node; each is a question every few seconds.
const MAX_SOURCES: usize = 64;
/// Places that magic packets are sent to besides this machine's networks.
const MAX_PLACES: usize = 16;
/// Maximum number of published MAC addresses. Every membership entry repeats them.
const MAX_CARDS: usize = 4;

/// When a node sleeps.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq, Deserialize, Serialize)]
#[serde(rename_all = "lowercase")]
pub enum Sleep {
    /// Never by itself.
    #[default]
    Never,
    /// When nobody uses it and nothing that is promised needs it.
    Idle,
}

stead_module::settings! {
    /// Power meters, UPS shutdown, Wake-on-LAN and sleep.
    pub struct Power in "power" {
        /// Power meters to poll: `shelly URL`, `tasmota URL`, `nut HOST[:PORT]`, `rapl`, `hwmon` or `ipmi`
        /// ([power.md](power.md)). Credentials are part of the address.
        local sources: Vec<String> = Vec::new(), format("list of up to 64 sources"), secret();
        /// Poll interval. Nothing is polled unless a source or a UPS is set.
        shared every_seconds: u64 = 10, range(1, 3600);
        /// Rating (volts times amperes) of the circuit breaker that supplies all sources. The node warns when the load
        /// nears the breaker's continuous limit. 0 means no breaker.
        local breaker_watts: u64 = 0, range(0, 100_000);
        /// The UPS that supplies this node, and its NUT server. The node stops when the UPS runs low.
        local ups: Option<String> = None, format("`NAME@HOST[:PORT]`"), secret();
        /// The nodes on this UPS, by name or by at least eight characters of their id, least important first. They
        /// stop in this order, except that a voter stops last. Use the same list on each. Empty means only this node.
        local ups_nodes: Vec<String> = Vec::new(), format("list of nodes");
        /// On battery, nodes stop below this charge.
        shared stop_below_percent: u64 = 30, range(0, 100);
        /// On battery, nodes stop below this remaining runtime.
        shared stop_below_seconds: u64 = 300, range(0, 86_400);
        /// Time allowed for one node to stop before the next begins.
        shared stop_seconds: u64 = 30, range(1, 3600);
        /// Time that the state of a UPS last seen on battery may be unknown before nodes stop. Losing contact with a
        /// UPS on mains power never stops a node.
        shared unknown_grace_seconds: u64 = 120, range(0, 86_400);
        /// The MAC address that wakes this machine, if not that of one of its wired interfaces. The string `"none"`
        /// means that it cannot be woken ([power.md](power.md#waking-machines)).
        local wake_mac: Option<String> = None, format("MAC address or `\"none\"`");
        /// Destinations for Wake-on-LAN packets in addition to the local networks, such as `["10.0.1.255:9"]`.
        local wake_to: Vec<SocketAddr> = Vec::new(), format("list of up to 16 addresses with ports");
        /// Delay between waking two groups of nodes, so that the first group's power draw can settle.
        shared start_seconds: u64 = 30, range(1, 3600);
        /// This machine's measured peak draw while it boots. 0 uses the planner's catalogue value for its model.
        local start_watts: u64 = 0, range(0, 100_000);
        /// This machine's peak draw while it runs. 0 uses the planner's catalogue value for its model.
        local run_watts: u64 = 0, range(0, 100_000);
        /// Whether the machine suspends when the node is idle ([power.md](power.md#sleeping)).
        local sleep: Sleep = Sleep::Never, format("`never` or `idle`");
        /// Time without reads or writes by clients, or reads by other members, before the machine suspends.
        local sleep_after_minutes: u64 = 30, range(0, 10_080);
        /// The command that suspends the machine.
        local sleep_command: String = "systemctl suspend".into(), format("`sh` command");
    }
    check Self::validate;
}

/// The UPS that feeds a node.
#[derive(Clone, Debug)]
pub struct FedBy {
    /// Its name at its server.
    pub name: String,
    /// The server, as readings name it.
    pub source: String,
}

impl Power {
    fn validate(&self) -> Result<(), String> {
        self.card().map_err(|error| format!("power.wake_mac: {error}"))?;
        if self.wake_to.len() > MAX_PLACES {
            return Err(format!("power.wake_to has more than {MAX_PLACES} addresses"));
        }
        if self.ups.is_none() && !self.ups_nodes.is_empty() {
            return Err("power.ups_nodes requires power.ups".into());
        }
        self.build().map(drop)
    }

    /// What is to be asked, and which UPS of it feeds this node.
    pub fn build(&self) -> Result<(Vec<Source>, Option<FedBy>), String> {
        let mut sources = Vec::new();
        for text in &self.sources {
            let source: Source = text.parse().map_err(|error| format!("power.sources: {error}"))?;
            if sources.iter().any(|known: &Source| known.name() == source.name()) {
                return Err(format!("power.sources lists {} twice", source.name()));
            }
            sources.push(source);
        }
        let fed_by = match &self.ups {
            None => None,
            Some(text) => {
                let (name, server) = text
                    .split_once('@')
                    .filter(|(name, _)| !name.is_empty())
                    .ok_or("power.ups must be NAME@HOST, as for upsc")?;
                let nut: Nut = server.parse().map_err(|error| format!("power.ups: {error}"))?;
                let source = nut.name();
                if !sources.iter().any(|known| known.name() == source) {
                    sources.push(Source::Nut(nut));
                }
                Some(FedBy { name: name.to_owned(), source })
            }
        };
        if sources.len() > MAX_SOURCES {
            return Err(format!("power.sources has more than {MAX_SOURCES} sources"));
        }
        Ok((sources, fed_by))
    }

    /// The card by which this machine is woken, where that is said; `Some(None)` where it cannot be woken.
    pub fn card(&self) -> Result<Option<Option<CardAddress>>, String> {
        match self.wake_mac.as_deref() {
            None => Ok(None),
            Some("none") => Ok(Some(None)),
            Some(address) => address.parse().map(|address| Some(Some(address))),
        }
    }

    /// When what is behind the UPS is to stop.
    pub fn limits(&self) -> Limits {
        Limits {
            charge_percent: self.stop_below_percent as f64,
            runtime: Duration::from_secs(self.stop_below_seconds),
            grace: Duration::from_secs(self.unknown_grace_seconds),
        }
    }

    /// The breaker, where one is named.
    pub fn breaker(&self) -> Option<Breaker> {
        (self.breaker_watts > 0).then_some(Breaker { rated_watts: self.breaker_watts as f64 })
    }
}

/// Overrides the detected values with the configured ones.
pub(crate) fn wake_facts(values: &Values, detected: Start) -> Start {
    // The node has already validated the values, including the range of the watts.
    let power = Power::read(values).unwrap_or_default();
    let watts = |configured: u64, detected| {
        if configured > 0 { configured as u32 } else { detected }
    };
    let valid = detected.cards.into_iter().filter(|card| card.parse::<CardAddress>().is_ok());
    Start {
        cards: match power.card() {
            Ok(Some(card)) => card.iter().map(ToString::to_string).collect(),
            _ => valid.take(MAX_CARDS).collect(),
        },
        start_watts: watts(power.start_watts, detected.start_watts),
        run_watts: watts(power.run_watts, detected.run_watts),
        breaker_watts: power.breaker().map_or(0, |breaker| breaker.continuous_watts() as u32),
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn a_ups_is_asked_once_and_wrong_sources_are_refused_by_name() {
        let power = Power {
            sources: vec!["nut ups.lan".into(), "rapl".into()],
            ups: Some("rack@ups.lan:3493".into()),
            ..Power::default()
        };
        let (sources, fed_by) = power.build().unwrap();
        assert_eq!((sources.len(), fed_by.unwrap().name.as_str()), (2, "rack"));
        let wrong = |power: Power| power.validate().unwrap_err();
        let sources = |text: &str| Power { sources: vec![text.into(), "rapl".into()], ..Power::default() };
        assert!(wrong(sources("modbus 10.0.0.5")).starts_with("power.sources: modbus"));
        assert!(wrong(sources("rapl")).contains("twice"));
        let ups = |text: &str| Power { ups: Some(text.into()), ..Power::default() };
        assert!(wrong(ups("rack")).contains("NAME@HOST"));
        assert!(wrong(ups("@ups.lan")).contains("NAME@HOST"));
        let nodes = Power { ups_nodes: vec!["shed".into()], ..Power::default() };
        assert!(wrong(nodes).contains("power.ups"));
        let card = |text: &str| Power { wake_mac: Some(text.into()), ..Power::default() };
        assert!(wrong(card("ff:ff:ff:ff:ff:ff")).starts_with("power.wake_mac"));
        assert_eq!(card("a4:bb:6d:00:11:22").validate(), Ok(()));
        assert_eq!(card("none").card(), Ok(Some(None)));
        let hidden = format!("{:?}", sources("shelly http://a:s3cret@10.0.0.5"));
        assert!(!hidden.contains("s3cret"), "{hidden}");
    }
}
