//! The code of health warnings that concern a node's setup, and report no fault.

use crate::codes::{Code, Page};

/// A release can add such a warning to an unchanged cluster. Upgrades therefore ignore this code, and members do not
/// report it to each other, because a member of the previous release could halt the upgrade.
pub const ADVICE: Page = Page {
    code: Code(933),
    title: "The setup puts data at risk",
    meaning: "Nothing has failed, but the disks or settings protect the data less than you may expect.",
    next: "Run `stead doctor`, which names the risk and the command that removes it.",
};
