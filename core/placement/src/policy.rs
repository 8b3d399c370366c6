//! Redundancy policies: the number of copies of a block, and the write quorum.
//!
//! A [`Policy`] round-trips through the text that users type, such as `3`, `2 strict` and `4+2`.

use serde::{Deserialize, Serialize};
use std::fmt;
use std::str::FromStr;

/// Replication or erasure coding.
#[derive(Clone, Copy, Debug, PartialEq, Eq, PartialOrd, Ord, Hash, Serialize, Deserialize)]
#[serde(rename_all = "lowercase")]
pub enum Redundancy {
    /// The number of replicas, from 1 to 5.
    Replicas(u8),
    /// Data and parity pieces, `k+m`: any `k` of them are enough.
    Erasure {
        /// Data pieces.
        k: u8,
        /// Parity pieces.
        m: u8,
    },
}

/// The maximum number of replicas.
pub const MAX_REPLICAS: u8 = 5;
/// Pieces of an erasure code at most.
pub const MAX_PIECES: u8 = 32;

/// The rule for acknowledging a write.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq, PartialOrd, Ord, Hash, Serialize, Deserialize)]
#[serde(rename_all = "lowercase")]
pub enum Writes {
    /// When every copy is written.
    Strict,
    /// When most copies are written; with pieces, when half of the parity is, rounded up.
    #[default]
    Majority,
    /// When as much is written as a reader needs.
    Fewest,
}

/// The redundancy policy of a bucket or a volume.
#[derive(Clone, Copy, Debug, PartialEq, Eq, PartialOrd, Ord, Hash)]
pub struct Policy {
    redundancy: Redundancy,
    writes: Writes,
}

/// A policy that is none.
#[derive(Clone, Debug, PartialEq, Eq, thiserror::Error)]
#[error(
    "invalid redundancy {0:?}: expected a replica count from 1 to {MAX_REPLICAS} (`3`) or data and parity \
     shards (`4+2`, at most {MAX_PIECES} in total), optionally followed by `strict`, `majority` or `fewest`"
)]
pub struct PolicyError(pub String);

impl Policy {
    /// Replication with a majority quorum.
    pub fn replicas(count: u8) -> Result<Self, PolicyError> {
        Self::new(Redundancy::Replicas(count), Writes::Majority)
    }

    /// `k` data pieces and `m` parity pieces, with writes by majority.
    pub fn erasure(k: u8, m: u8) -> Result<Self, PolicyError> {
        Self::new(Redundancy::Erasure { k, m }, Writes::Majority)
    }

    /// Validates and creates a policy.
    pub fn new(redundancy: Redundancy, writes: Writes) -> Result<Self, PolicyError> {
        let policy = Self { redundancy, writes };
        let fits = match redundancy {
            Redundancy::Replicas(count) => (1..=MAX_REPLICAS).contains(&count),
            Redundancy::Erasure { k, m } => k > 0 && m > 0 && k.saturating_add(m) <= MAX_PIECES,
        };
        fits.then_some(policy).ok_or_else(|| PolicyError(policy.to_string()))
    }

    /// Replication or erasure coding.
    pub fn redundancy(&self) -> Redundancy {
        self.redundancy
    }

    /// The rule for acknowledging a write.
    pub fn writes(&self) -> Writes {
        self.writes
    }

    /// Copies or pieces that are stored.
    pub fn stored(&self) -> usize {
        match self.redundancy {
            Redundancy::Replicas(count) => count.into(),
            Redundancy::Erasure { k, m } => usize::from(k) + usize::from(m),
        }
    }

    /// Copies or pieces that a reader needs.
    pub fn to_read(&self) -> usize {
        match self.redundancy {
            Redundancy::Replicas(_) => 1,
            Redundancy::Erasure { k, .. } => k.into(),
        }
    }

    /// Copies or pieces that a writer needs.
    pub fn to_write(&self) -> usize {
        match (self.writes, self.redundancy) {
            (Writes::Strict, _) => self.stored(),
            (Writes::Majority, Redundancy::Replicas(count)) => most_of(count.into()),
            (Writes::Majority, Redundancy::Erasure { k, m }) => usize::from(k) + usize::from(m).div_ceil(2),
            (Writes::Fewest, _) => self.to_read(),
        }
    }

    /// The write quorum if only `placed` copies or pieces could be placed.
    pub fn to_write_of(&self, placed: usize) -> usize {
        match (self.writes, self.redundancy) {
            (Writes::Majority, Redundancy::Replicas(count)) => most_of(placed.min(count.into())),
            _ => self.to_write(),
        }
    }

    /// Stored bytes for one byte of data.
    pub fn overhead(&self) -> f64 {
        self.stored() as f64 / self.to_read() as f64
    }
}

/// The minimum majority quorum for this number of copies. With two, one suffices: there is no third node, and repair
/// makes the other copy later.
pub fn most_of(copies: usize) -> usize {
    if copies <= 2 { 1 } else { copies / 2 + 1 }
}

impl fmt::Display for Policy {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        match self.redundancy {
            Redundancy::Replicas(count) => write!(f, "{count}")?,
            Redundancy::Erasure { k, m } => write!(f, "{k}+{m}")?,
        }
        match self.writes {
            Writes::Strict => f.write_str(" strict"),
            Writes::Majority => Ok(()),
            Writes::Fewest => f.write_str(" fewest"),
        }
    }
}

impl FromStr for Policy {
    type Err = PolicyError;

    fn from_str(text: &str) -> Result<Self, PolicyError> {
        let wrong = || PolicyError(text.to_owned());
        let (amount, writes) = match text.trim().split_once(char::is_whitespace) {
            None => (text.trim(), Writes::Majority),
            Some((amount, word)) => match word.trim() {
                "strict" => (amount, Writes::Strict),
                "majority" => (amount, Writes::Majority),
                "fewest" => (amount, Writes::Fewest),
                _ => return Err(wrong()),
            },
        };
        let number = |text: &str| text.trim().parse::<u8>().map_err(|_| wrong());
        let redundancy = match amount.split_once('+') {
            None => Redundancy::Replicas(number(amount)?),
            Some((k, m)) => Redundancy::Erasure { k: number(k)?, m: number(m)? },
        };
        Self::new(redundancy, writes).map_err(|_| wrong())
    }
}

impl Serialize for Policy {
    fn serialize<S: serde::Serializer>(&self, serializer: S) -> Result<S::Ok, S::Error> {
        serializer.collect_str(self)
    }
}

impl<'de> Deserialize<'de> for Policy {
    fn deserialize<D: serde::Deserializer<'de>>(deserializer: D) -> Result<Self, D::Error> {
        let text = String::deserialize(deserializer)?;
        text.parse().map_err(serde::de::Error::custom)
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn what_is_typed_reads_back() {
        for (text, stored, read, write) in [
            ("1", 1, 1, 1),
            ("2", 2, 1, 1),
            ("2 strict", 2, 1, 2),
            ("3", 3, 1, 2),
            ("3 fewest", 3, 1, 1),
            ("4+2", 6, 4, 5),
            ("4+2 strict", 6, 4, 6),
            ("2+1 fewest", 3, 2, 2),
        ] {
            let policy: Policy = text.parse().expect(text);
            assert_eq!(policy.to_string(), text);
            assert_eq!(
                (policy.stored(), policy.to_read(), policy.to_write()),
                (stored, read, write),
                "{text}"
            );
        }
        for text in ["", "0", "6", "0+1", "3+0", "30+3", "-1", "3 often", "2+1+1", "300+1"] {
            assert!(text.parse::<Policy>().is_err(), "{text}");
        }
    }
}
