//! The properties that a node publishes in its membership record.

use crate::Domains;
use serde::{Deserialize, Serialize};

/// A node's failure domains, capacity and power data.
#[derive(Clone, Debug, Default, PartialEq, Eq, Serialize, Deserialize)]
pub struct Facts {
    /// Its failure domains.
    #[serde(default)]
    pub domains: Domains,
    /// Its capacity in bytes; zero if not set.
    #[serde(default)]
    pub capacity: u64,
    /// Its Wake-on-LAN addresses and power draw.
    #[serde(default)]
    pub start: Start,
}

/// The data that other members need to power a node on. Every membership entry includes it, so it must stay small.
#[derive(Clone, Debug, Default, PartialEq, Eq, Serialize, Deserialize)]
pub struct Start {
    /// The MAC addresses of its wired network cards.
    #[serde(default)]
    pub cards: Vec<String>,
    /// Its peak power draw during startup, in watts.
    #[serde(default)]
    pub start_watts: u32,
    /// Its peak power draw while running, in watts.
    #[serde(default)]
    pub run_watts: u32,
    /// The continuous rating of its circuit breaker, in watts; zero if not set.
    #[serde(default)]
    pub breaker_watts: u32,
}
