//! Version negotiation for clusters with mixed releases.
//!
//! - Add a field with `#[serde(default)]`. Its absence must mean the old behaviour; older nodes ignore it.
//! - Add a request without a version change if the caller can handle a refusal.
//! - If a request replaces another, increment [`PROTOCOL_VERSION`] and extend [`downgrade`].
//! - Remove a field or request only after two releases that do not send it.

use super::wire::Request;
use std::borrow::Cow;

/// Sent in every handshake. A missing version means 0.
///
/// 1: `ListAt`. 2: `ProposeAll` (older nodes get one `Propose` each). 3: `RemoveAt`. 4: `Verify`. 5: `Features`.
pub(super) const PROTOCOL_VERSION: u16 = 5;

/// Converts a request for a peer with an older protocol version.
pub(super) fn downgrade(request: &Request, version: u16) -> Cow<'_, Request> {
    match request {
        // That release lists without checking the membership.
        Request::ListAt(after, _) if version < 1 => Cow::Owned(Request::List(*after)),
        // That release removes unconditionally.
        Request::RemoveAt(node, _) if version < 3 => Cow::Owned(Request::Remove(node.clone())),
        same => Cow::Borrowed(same),
    }
}

#[cfg(test)]
mod tests {
    use super::*;
    use stead_event::NodeId;

    #[test]
    fn an_older_leader_is_asked_to_remove_a_node_as_it_knows_it() {
        let request = Request::RemoveAt(NodeId("a".into()), (1, 7));
        assert!(matches!(&*downgrade(&request, 2), Request::Remove(node) if node.0 == "a"));
        assert!(matches!(
            &*downgrade(&request, PROTOCOL_VERSION),
            Request::RemoveAt(..)
        ));
    }
}
