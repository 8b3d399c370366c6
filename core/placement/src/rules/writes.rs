//! Write quorums for blocks.

use crate::policy::most_of;

/// The acknowledgements that a write waits for.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq)]
pub enum AckPolicy {
    /// Most of a block's copies, wherever.
    #[default]
    Majority,
    /// Two nodes of the writer's own site, or the one that there is.
    Local,
    /// A majority that includes another site, if there is one.
    AcrossSites,
}

/// The majority that a write waits for while replies are outstanding.
fn most(copies: usize) -> usize {
    copies / 2 + 1
}

/// The acknowledgements of one block. The writing node has it from the start, even if it is not an owner.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct WriteQuorum {
    /// Nodes that have it, the one that writes included.
    pub have: usize,
    /// The acknowledgements that count towards the quorum.
    pub near: usize,
    /// The number to wait for while replies are outstanding.
    pub wanted: usize,
    /// The minimum for success.
    pub enough: usize,
    /// Whether a node at another site has to have it, and has.
    pub far: Option<bool>,
    when: AckPolicy,
}

impl WriteQuorum {
    /// `copies` is the policy's replica count, `owners` the number of owners, and `near` the number of other owners
    /// at the writer's site. `elsewhere` is whether a member is known to be at another site. Unless the writer
    /// `stays`, it is being drained, and its own copy counts only if the block has no owner.
    pub fn new(
        when: AckPolicy,
        copies: usize,
        (owners, near): (usize, usize),
        elsewhere: bool,
        stays: bool,
    ) -> Self {
        let of = owners.min(copies);
        let own = usize::from(stays || of == 0);
        let of_near = match when {
            AckPolicy::Local => own + near,
            _ => of,
        };
        Self {
            have: own,
            near: own,
            wanted: match when {
                AckPolicy::Local => of_near.min(2),
                _ => most(of),
            },
            enough: match when {
                AckPolicy::Local => most_of(of_near).min(2),
                _ => most_of(of),
            },
            far: (when == AckPolicy::AcrossSites && elsewhere && of > 1).then_some(false),
            when,
        }
    }

    /// Records an acknowledgement.
    pub fn note(&mut self, is_far: bool) {
        self.have += 1;
        if !(is_far && self.when == AckPolicy::Local) {
            self.near += 1;
        }
        self.far = self.far.map(|had| had || is_far);
    }

    /// Whether the write can be acknowledged without further replies.
    pub fn is_met(&self) -> bool {
        self.near >= self.wanted && self.far != Some(false)
    }

    /// Whether the write succeeds once all requests have completed.
    pub fn is_enough(&self) -> bool {
        self.near >= self.enough && self.far != Some(false)
    }

    /// Whether a node that is no owner has to hold it meanwhile, because it would be on one alone.
    pub fn is_alone(&self) -> bool {
        self.have < 2 && self.wanted > self.near
    }
}

/// The number of pieces that must still reach other nodes, so that they can rebuild the stripe without the writer.
pub fn missing_pieces(needed: usize, there: usize) -> usize {
    needed.saturating_sub(there)
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn most_of_three_are_waited_for_and_of_two_one_may_be_away() {
        let mut three = WriteQuorum::new(AckPolicy::Majority, 3, (3, 2), false, true);
        assert!(!three.is_met() && !three.is_enough() && three.is_alone());
        three.note(false);
        assert!(three.is_met() && three.is_enough() && !three.is_alone());
        let two = WriteQuorum::new(AckPolicy::Majority, 2, (2, 1), false, true);
        assert!(!two.is_met() && two.is_enough() && two.is_alone());
        assert!(WriteQuorum::new(AckPolicy::Majority, 1, (1, 0), false, true).is_met());
    }

    #[test]
    fn a_writer_that_drains_is_no_copy_unless_nobody_else_is_to_have_one() {
        let mut leaves = WriteQuorum::new(AckPolicy::Majority, 3, (1, 1), false, false);
        assert!(!leaves.is_enough() && leaves.is_alone());
        leaves.note(false);
        assert!(leaves.is_met());
        assert!(WriteQuorum::new(AckPolicy::Majority, 3, (0, 0), false, false).is_enough());
    }

    #[test]
    fn another_site_counts_where_it_is_asked_for() {
        let mut across = WriteQuorum::new(AckPolicy::AcrossSites, 3, (3, 1), true, true);
        across.note(false);
        assert!(!across.is_met());
        across.note(true);
        assert!(across.is_met());
        let mut local = WriteQuorum::new(AckPolicy::Local, 3, (3, 1), true, true);
        local.note(true);
        assert!(!local.is_met() && local.is_enough());
    }
}
