//! The errors of this crate.

use std::path::PathBuf;

/// Why consensus does not start or stop.
#[derive(Debug, thiserror::Error)]
pub enum ClusterError {
    /// A file could not be read or written.
    #[error("{what}: {source}")]
    Io {
        /// The operation and its target.
        what: String,
        /// The system's words.
        source: std::io::Error,
    },
    /// Stored consensus state is not what was written, and going on would lose acknowledged writes.
    #[error("{0}")]
    Damaged(#[from] Damage),
    /// The directory was written by a newer version.
    #[error("{what} has format {found}, but this release supports up to {known}; run a newer release")]
    Newer {
        /// Which file.
        what: String,
        /// The format it names.
        found: u16,
        /// The newest that is read here.
        known: u16,
    },
    /// The machine's files are behind or ahead of the write-ahead log in a way that cannot be bridged.
    #[error("{0}")]
    Diverged(String),
    /// The disk is full, and something that was acknowledged is not applied yet.
    #[error("the disk is full: cannot apply the latest acknowledged writes")]
    Full,
    /// A stop was requested during startup.
    #[error("this node was stopped during startup")]
    Stopped,
    /// Raft itself has failed.
    #[error("consensus failed: {0}")]
    Raft(String),
    /// The mesh between nodes.
    #[error("cluster network: {0}")]
    Mesh(String),
    /// The cluster has no leader, so nothing can be committed.
    #[error("no leader: {0}")]
    NoLeader(String),
    /// Another node's release is too old for a rolling upgrade. The message names the next step.
    #[error("{0}")]
    Outdated(String),
    /// This node was approved, but has stopped catching up.
    #[error("the join is incomplete: {cause}")]
    JoinStalled {
        /// The cause, as far as this node can tell.
        cause: String,
        /// The next step for the operator.
        next: String,
    },
    /// The operation is not allowed in the current state.
    #[error("{0}")]
    Refused(String),
}

/// The prefix of [`ClusterError::NoLeader`]. Peers match on this text, so it must not change.
const NO_LEADER: &str = "no leader: ";

impl ClusterError {
    /// Converts a peer's refusal.
    pub(crate) fn answered(why: String) -> Self {
        match why.strip_prefix(NO_LEADER) {
            Some(why) => Self::NoLeader(why.to_owned()),
            None => Self::Refused(why),
        }
    }

    pub(crate) fn io(what: impl Into<String>) -> impl FnOnce(std::io::Error) -> Self {
        let what = what.into();
        move |source| Self::Io { what, source }
    }
}

/// A record of the write-ahead log that is not what was written.
#[derive(Clone, Debug, PartialEq, Eq, thiserror::Error)]
#[error("{}: the record at byte {offset}{} is damaged: {why}. {advice}", file.display(), entry(index))]
pub struct Damage {
    /// Which file.
    pub file: PathBuf,
    /// The byte offset in the file.
    pub offset: u64,
    /// Which Raft entry it should have held, where that is known.
    pub index: Option<u64>,
    /// The defect.
    pub why: String,
    /// The next step for the operator.
    pub advice: String,
}

fn entry(index: &Option<u64>) -> String {
    index.map_or_else(String::new, |index| format!(" (Raft entry {index})"))
}

pub(crate) fn raft_error(error: impl std::fmt::Display) -> ClusterError {
    ClusterError::Raft(error.to_string())
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn that_nobody_leads_is_the_same_whoever_says_it() {
        let said = ClusterError::NoLeader("too few voters answer".into()).to_string();
        let heard = ClusterError::answered(said);
        assert!(matches!(&heard, ClusterError::NoLeader(why) if why == "too few voters answer"), "{heard:?}");
        let refused = ClusterError::answered("this is the only node".into());
        assert!(matches!(refused, ClusterError::Refused(_)), "{refused:?}");
    }
}
