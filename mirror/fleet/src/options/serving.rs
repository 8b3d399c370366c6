//! The `[serve]` table.

use crate::validate::Checker;
use crate::{Rate, Size, client_network};
use ipnet::IpNet;
use schemars::JsonSchema;
use serde::{Deserialize, Deserializer, Serialize, de};
use serde_json::Value;
use std::collections::BTreeMap;
use std::net::IpAddr;

const MAX_PREFIXES: usize = 1000;
const MAX_ROBOTS_BYTES: usize = 16 << 10;
const MIN_LOG_BYTES: u64 = 1_000_000;
/// 1 Mbit/s. At lower rates, a network's concurrent downloads would time out.
const MIN_RATE: u64 = 125_000;

/// Options of the HTTP and rsync servers.
#[derive(Clone, Debug, Default, PartialEq, Eq, Serialize, Deserialize, JsonSchema)]
#[serde(default)]
pub struct Serving {
    /// The traffic class of outgoing packets.
    pub dscp: Option<Dscp>,
    /// The download rate of each client /24 or /48.
    pub rate_limit: Option<RateLimit>,
    /// Rates that replace `rate_limit`. All clients in a prefix share its rate.
    #[schemars(with = "Option<BTreeMap<String, String>>")]
    pub prefix_limits: Option<BTreeMap<IpNet, RateLimit>>,
    /// Whether requests are logged.
    pub access_log: Option<bool>,
    /// The disk space for the access log, including its rotated files.
    pub access_log_size: Option<Size>,
    /// Whether the access log has only the /24 or /48 of each client.
    pub access_log_anonymize: Option<bool>,
    /// The text of `/robots.txt`.
    pub robots: Option<String>,
}

impl Serving {
    /// The network whose rate a client shares, and that rate. `None` if the client is unlimited.
    pub fn limit(&self, client: IpAddr) -> Option<(IpNet, Rate)> {
        let prefixes = self.prefix_limits.iter().flatten();
        let listed = prefixes.filter(|(prefix, _)| prefix.contains(&client.to_canonical()));
        match listed.max_by_key(|(prefix, _)| prefix.prefix_len()) {
            Some((prefix, limit)) => Some((*prefix, limit.0?)),
            None => self.rate_limit?.0.map(|rate| (client_network(client), rate)),
        }
    }

    /// Takes the keys that are not set from `defaults`.
    pub(crate) fn or(&self, defaults: &Self) -> Self {
        let (own, defaults) = (self.clone(), defaults.clone());
        Self {
            dscp: own.dscp.or(defaults.dscp),
            rate_limit: own.rate_limit.or(defaults.rate_limit),
            prefix_limits: own.prefix_limits.or(defaults.prefix_limits),
            access_log: own.access_log.or(defaults.access_log),
            access_log_size: own.access_log_size.or(defaults.access_log_size),
            access_log_anonymize: own.access_log_anonymize.or(defaults.access_log_anonymize),
            robots: own.robots.or(defaults.robots),
        }
    }

    pub(crate) fn check(&self, check: &mut Checker) {
        let is_usable = |limit: &RateLimit| limit.0.is_none_or(|rate| rate.0 >= MIN_RATE);
        check.require(
            "rate_limit",
            self.rate_limit.as_ref().is_none_or(is_usable),
            "must be at least 1 Mbit/s",
        );
        for (index, (prefix, limit)) in self.prefix_limits.iter().flatten().enumerate() {
            let problem = if index == MAX_PREFIXES {
                format!("the limit is {MAX_PREFIXES} prefixes")
            } else if *prefix != prefix.trunc() {
                format!("{prefix} has host bits set; did you mean {}?", prefix.trunc())
            } else if prefix.addr() != prefix.addr().to_canonical() {
                format!("write {prefix} as an IPv4 prefix")
            } else if !is_usable(limit) {
                format!("the rate of {prefix} must be at least 1 Mbit/s")
            } else {
                continue;
            };
            check.require("prefix_limits", false, problem);
        }
        check.require(
            "access_log_size",
            self.access_log_size.is_none_or(|size| size.0 >= MIN_LOG_BYTES),
            "must be at least 1 MB",
        );
        check.require(
            "robots",
            self.robots.as_ref().is_none_or(|text| text.len() <= MAX_ROBOTS_BYTES),
            "the limit is 16 KiB",
        );
    }
}

/// A rate, or `"none"`.
#[derive(Clone, Copy, Debug, PartialEq, Eq, Serialize, Deserialize, JsonSchema)]
#[serde(try_from = "String", into = "String")]
#[schemars(with = "String")]
pub struct RateLimit(Option<Rate>);

impl TryFrom<String> for RateLimit {
    type Error = String;

    fn try_from(text: String) -> Result<Self, String> {
        let rate = (text != "none").then(|| text.parse()).transpose();
        rate.map(Self).map_err(|error| format!("{error}, or \"none\""))
    }
}

impl From<RateLimit> for String {
    fn from(limit: RateLimit) -> Self {
        limit.0.map_or_else(|| "none".into(), |rate| rate.to_string())
    }
}

/// A Differentiated Services code point: a name such as `"cs1"`, or a number from 0 to 63.
#[derive(Clone, Copy, Debug, PartialEq, Eq, Serialize, JsonSchema)]
pub struct Dscp(u8);

impl Dscp {
    /// The value of the IPv4 TOS or IPv6 traffic class field.
    pub fn traffic_class(self) -> u8 {
        self.0 << 2
    }

    fn parse(text: &str) -> Option<Self> {
        let value = match text.to_ascii_lowercase().as_bytes() {
            b"le" => 1,
            b"ef" => 46,
            [b'c', b's', class @ b'0'..=b'7'] => 8 * (class - b'0'),
            [b'a', b'f', class @ b'1'..=b'4', drop @ b'1'..=b'3'] => 8 * (class - b'0') + 2 * (drop - b'0'),
            _ => text.parse().ok()?,
        };
        (value < 64).then_some(Self(value))
    }
}

impl<'de> Deserialize<'de> for Dscp {
    fn deserialize<D: Deserializer<'de>>(deserializer: D) -> Result<Self, D::Error> {
        let value = Value::deserialize(deserializer)?;
        Self::parse(value.as_str().unwrap_or(&value.to_string())).ok_or_else(|| {
            de::Error::custom(format!(
                "invalid DSCP {value}; expected \"cs0\" to \"cs7\", \"af11\" to \"af43\", \"ef\", \"le\" \
                 or a number from 0 to 63"
            ))
        })
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn dscp_names_have_their_standard_values() {
        for (name, value) in [("cs0", 0), ("le", 1), ("CS1", 8), ("af11", 10), ("af43", 38), ("63", 63)] {
            assert_eq!(Dscp::parse(name), Some(Dscp(value)));
        }
        for name in ["cs8", "af14", "64", "-1", ""] {
            assert_eq!(Dscp::parse(name), None);
        }
    }

    #[test]
    fn the_longest_prefix_decides_the_limit() {
        let text =
            "rate_limit = '1 MB/s'\nprefix_limits = { '10.0.0.0/8' = '2 MB/s', '10.1.0.0/16' = 'none' }";
        let serving: Serving = toml::from_str(text).unwrap();
        let limit = |client: &str| {
            let (network, rate) = serving.limit(client.parse().unwrap())?;
            Some((network.to_string(), rate.0))
        };
        assert_eq!(limit("::ffff:10.2.0.1"), Some(("10.0.0.0/8".into(), 2_000_000)));
        assert_eq!(limit("10.1.0.1"), None);
        assert_eq!(limit("2001:db8:1:2::1"), Some(("2001:db8:1::/48".into(), 1_000_000)));
    }
}
