//! Decides which lines are *routine*: a checkpoint keeps their effect, but not the lines themselves.
//!
//! Every event that a node writes regularly by itself must be routine, or the checkpoint grows without limit.

use super::LineRules;
use crate::names::{self, SNAPSHOT_DOCUMENT};
use stead_event::{Body, EventError, Via};
use stead_log::Line;

/// The prefixes of the core's routine kinds.
const ROUTINE_KINDS: [&str; 5] = ["object.", "upload.", "lock.", "ipfs.rooted", "log.sealed"];
/// The prefixes of the bucket documents that the node maintains: snapshots, pins and the positions of webhooks.
///
/// A client's change to one stays, because a restore from the trash finds a webhook by its first position.
const ROUTINE_DOCUMENTS: [&str; 2] = [SNAPSHOT_DOCUMENT, "notification-cursor/"];
/// The protocols of changes that no client has requested.
const UNATTENDED_PROTOCOLS: [&str; 5] = ["", "notify", "pins", "schedule", "tls"];

pub(super) enum Class {
    Permanent,
    Routine,
    /// A routine event of this module.
    OfModule(&'static str),
}

fn is_unattended(via: &Via) -> bool {
    UNATTENDED_PROTOCOLS.contains(&via.protocol.as_str())
}

pub(super) fn classify(rules: &LineRules, kind: &str, line: &Line) -> Result<Class, EventError> {
    // This avoids decoding most lines.
    if ROUTINE_KINDS.iter().any(|prefix| kind.starts_with(prefix)) {
        return Ok(Class::Routine);
    }

    let is_routine = match line.event()?.body {
        Body::BucketConfigured(set) => {
            is_unattended(&set.via) && ROUTINE_DOCUMENTS.iter().any(|prefix| set.name.starts_with(prefix))
        }
        Body::Ext(ext) => match ext.envelope() {
            Some(envelope) => {
                let unattended = rules.unattended.iter().filter(|_| is_unattended(&envelope.via));
                let mut declared = rules.routine.iter().chain(unattended);
                let rule = declared.find(|(module, kind)| *module == ext.owner && *kind == envelope.kind);
                return Ok(rule.map_or(Class::Permanent, |(module, _)| Class::OfModule(module)));
            }
            None => names::is_routine(&ext),
        },
        _ => false,
    };
    Ok(if is_routine { Class::Routine } else { Class::Permanent })
}
