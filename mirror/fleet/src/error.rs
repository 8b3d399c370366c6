//! Errors and their `stead explain` pages.

use stead_codes::{Code, Page};

pub(crate) const INVALID_FLEET: Page = Page {
    code: Code(500),
    title: "The fleet file is invalid",
    meaning: "The file has a syntax error, an unknown key or an invalid value. Nothing was changed.",
    next: "Correct the file. docs/reference/mirror-fleet.md lists every key.",
};
pub(crate) const OVER_BUDGET: Page = Page {
    code: Code(501),
    title: "Projects exceed a node's disk budget",
    meaning: "The declared or measured sizes of a node's projects exceed its `disk`. Nothing was changed.",
    next: "Remove a project, select subtrees or raise `disk`. For `auto` nodes, run `stead mirror plan`.",
};
pub(crate) const IMPORT: Page = Page {
    code: Code(502),
    title: "The mirror configuration cannot be imported",
    meaning: "A file is unreadable, has a syntax error or exceeds a limit, or the files describe no public \
              directory. Nothing was changed.",
    next: "Correct the file that the message names. docs/how-to/mirror-migration.md describes the inputs.",
};
pub(crate) const REGISTRATION: Page = Page {
    code: Code(503),
    title: "Mirror registrations cannot be generated or compared",
    meaning: "The fleet file lacks a value that the registration needs, or a template or list is invalid.",
    next: "Correct the value that the message names. docs/reference/mirror-fleet.md describes the formats.",
};
pub(crate) const PLACEMENT: Page = Page {
    code: Code(504),
    title: "The placement cannot be computed or adopted",
    meaning: "Placement needs project sizes and nodes with disk budgets, and changes only `auto` nodes.",
    next: "Set `size` on projects, and `disk` and `projects = \"auto\"` on nodes. Apply the file and retry.",
};
pub(crate) const DEMAND: Page = Page {
    code: Code(505),
    title: "There is no usable demand data",
    meaning: "Neither the fleet's statistics nor the given access logs contain downloads of its projects.",
    next: "Pass --access-log with a common or combined format log, and --strip-prefix if its URLs do not start \
           with a project name. Or pass --synthetic.",
};

/// The pages of this crate's error codes.
pub const PAGES: &[Page] = &[INVALID_FLEET, OVER_BUDGET, IMPORT, REGISTRATION, PLACEMENT, DEMAND];

/// Rejected input.
#[derive(Clone, Debug, PartialEq, Eq, thiserror::Error)]
#[error("{message}")]
pub struct Error {
    /// The number of the stable error code.
    pub code: u16,
    /// The cause.
    pub message: String,
    /// The next step.
    pub next: String,
}

impl Error {
    pub(crate) fn new(page: Page, message: impl Into<String>) -> Self {
        Self { code: page.code.0, message: message.into(), next: page.next.into() }
    }

    /// Succeeds if there are no problems, and otherwise reports the first few.
    pub(crate) fn check(page: Page, mut problems: Vec<String>) -> Result<(), Self> {
        const SHOWN: usize = 10;
        if problems.len() > SHOWN {
            let hidden = problems.split_off(SHOWN).len();
            problems.push(format!("and {hidden} more"));
        }
        if problems.is_empty() { Ok(()) } else { Err(Self::new(page, problems.join("\n"))) }
    }
}

/// Describes an unknown name, with the most similar known name or else the alternatives.
pub(crate) fn unknown(kind: &str, name: &str, known: impl IntoIterator<Item = impl AsRef<str>>) -> String {
    let name: String = name.chars().take(80).collect();
    let known: Vec<_> = known.into_iter().collect();
    let known: Vec<&str> = known.iter().map(AsRef::as_ref).collect();
    let scored = known.iter().map(|other| (strsim::jaro_winkler(&name.to_lowercase(), other), other));
    match scored.max_by(|a, b| a.0.total_cmp(&b.0)) {
        Some((score, other)) if score > 0.8 => format!("unknown {kind} {name:?}; did you mean {other:?}?"),
        Some(_) if known.len() <= 20 => {
            format!("unknown {kind} {name:?}; expected one of: {}", known.join(", "))
        }
        _ => format!("unknown {kind} {name:?}"),
    }
}
