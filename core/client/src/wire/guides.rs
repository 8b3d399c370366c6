//! Guides, parsed into blocks that clients can render directly.

use schemars::JsonSchema;
use serde::{Deserialize, Serialize};

/// `GET /api/v1/guides`: a guide's metadata.
#[derive(Clone, Debug, Default, PartialEq, Eq, Serialize, Deserialize, JsonSchema)]
pub struct GuideSummary {
    /// The name for `stead guide NAME`.
    pub name: String,
    pub title: String,
    /// `Hardware`, `Ops`, `Software` or `Personal software`.
    pub room: String,
    /// A one-line summary.
    pub summary: String,
    /// Estimated time to complete.
    pub minutes: u16,
    /// Prerequisites; may be empty.
    pub needs: String,
}

/// `GET /api/v1/guides/{guide}`
#[derive(Clone, Debug, Default, PartialEq, Eq, Serialize, Deserialize, JsonSchema)]
pub struct Guide {
    #[serde(flatten)]
    pub about: GuideSummary,
    pub blocks: Vec<GuideBlock>,
    /// Live cluster state. Absent if the guide uses none or the caller lacks permission.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub live: Option<GuideLive>,
}

/// A block of content.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize, JsonSchema)]
#[serde(tag = "kind", rename_all = "lowercase")]
pub enum GuideBlock {
    Heading {
        /// Heading level; 2 is a section. The title is not a block.
        level: u8,
        spans: Vec<GuideSpan>,
    },
    Text {
        spans: Vec<GuideSpan>,
    },
    Code {
        text: String,
        /// Whether the test suite runs these commands.
        run: bool,
    },
    List {
        /// Whether the list is ordered.
        ordered: bool,
        items: Vec<Vec<GuideBlock>>,
    },
    Table {
        head: Vec<Vec<GuideSpan>>,
        rows: Vec<Vec<Vec<GuideSpan>>>,
    },
}

/// A span of text.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize, JsonSchema)]
#[serde(tag = "kind", rename_all = "lowercase")]
pub enum GuideSpan {
    Plain { text: String },
    Strong { text: String },
    Code { text: String },
    Link { text: String, to: String },
}

/// The current cluster state.
#[derive(Clone, Debug, Default, PartialEq, Eq, Serialize, Deserialize, JsonSchema)]
pub struct GuideLive {
    /// Sentences that describe the state.
    pub facts: Vec<String>,
    /// Detected symptoms, most severe first.
    pub present: Vec<GuideSymptom>,
}

/// A symptom and the guide section that covers it.
#[derive(Clone, Debug, Default, PartialEq, Eq, Serialize, Deserialize, JsonSchema)]
pub struct GuideSymptom {
    /// The heading of the section.
    pub section: String,
    /// The observed problem.
    pub what: String,
}
