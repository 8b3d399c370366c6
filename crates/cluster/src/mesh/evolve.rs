//! Nodes of two releases in one cluster: what is new is said in the older form to a node that knows no other.
//!
//! How messages change:
//!
//! - A field is added with `#[serde(default)]`, and its absence means what was so before there was one. Who does not know
//!   it passes over it.
//! - A question to which a refusal is an answer as well is added alone: an older node refuses it, and says so.
//! - A question that takes the place of another counts [`SPEAKS`] up, and [`spoken`] says what an older node is asked.
//! - No field and no question is taken away before two releases that do not say it any more.

use super::wire::Ask;
use std::borrow::Cow;

/// The form of questions that this release speaks; said in every greeting. Who says none speaks 0.
///
/// 1: `ListAt`. 2: `ProposeAll`, in whose place an older node is asked `Propose` for each. 3: `RemoveAt`. 4: `Verify`.
/// 5: `Features`.
pub(super) const SPEAKS: u16 = 5;

/// A question as a node understands it that speaks this form.
pub(super) fn spoken(ask: &Ask, speaks: u16) -> Cow<'_, Ask> {
    match ask {
        // It does not say whether it knows the membership. Its own release relies on no more than that.
        Ask::ListAt(after, _) if speaks < 1 => Cow::Owned(Ask::List(*after)),
        // It removes whatever was changed since, as its own release does.
        Ask::RemoveAt(node, _) if speaks < 3 => Cow::Owned(Ask::Remove(node.clone())),
        same => Cow::Borrowed(same),
    }
}

#[cfg(test)]
mod tests {
    use super::*;
    use stead_event::NodeId;

    #[test]
    fn an_older_leader_is_asked_to_remove_a_node_as_it_knows_it() {
        let ask = Ask::RemoveAt(NodeId("a".into()), (1, 7));
        assert!(matches!(&*spoken(&ask, 2), Ask::Remove(node) if node.0 == "a"));
        assert!(matches!(&*spoken(&ask, SPEAKS), Ask::RemoveAt(..)));
    }
}
