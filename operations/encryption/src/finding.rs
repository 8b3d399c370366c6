//! The result for a device or a file system, and how the results of several combine.

use std::fmt;

#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum State {
    Encrypted,
    /// Nothing reaches a disk, except through swap.
    NotOnDisk,
    Unknown,
    Partial,
    Plain,
}

impl fmt::Display for State {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.write_str(match self {
            Self::Encrypted => "encrypted",
            Self::NotOnDisk => "not on disk",
            Self::Unknown => "unknown",
            Self::Partial => "partly encrypted",
            Self::Plain => "not encrypted",
        })
    }
}

#[derive(Clone, Debug)]
pub struct Finding {
    pub state: State,
    /// The layers from the top down, or the reason for an unknown state.
    pub detail: String,
}

impl Finding {
    pub fn new(state: State, detail: impl Into<String>) -> Self {
        let detail = detail.into();
        Self { state, detail }
    }

    pub fn unknown(reason: impl Into<String>) -> Self {
        Self::new(State::Unknown, reason)
    }

    /// Adds a layer that stores its data here, and does not encrypt it.
    pub fn under(self, layer: &str) -> Self {
        Self::new(self.state, format!("{layer} on {}", self.detail))
    }

    /// The result for data that is spread over all `parts`. One plain part exposes it, whatever the others
    /// are.
    pub fn combine(mut parts: Vec<Self>) -> Self {
        if parts.len() <= 1 {
            return parts.pop().unwrap_or_else(|| Self::unknown("no visible device"));
        }
        let has = |state| parts.iter().any(|part| part.state == state);
        let state = match has(State::Partial) || has(State::Plain) && has(State::Encrypted) {
            true => State::Partial,
            false => [State::Plain, State::Unknown, State::Encrypted]
                .into_iter()
                .find(|state| has(*state))
                .unwrap_or(State::NotOnDisk),
        };
        let describe = |part: &Self| match part.state == state {
            true => part.detail.clone(),
            false => format!("{} [{}]", part.detail, part.state),
        };
        Self::new(state, Vec::from_iter(parts.iter().map(describe)).join(" + "))
    }
}
