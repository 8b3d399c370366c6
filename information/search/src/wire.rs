//! The requests and responses of the routes.

use schemars::JsonSchema;
use serde::{Deserialize, Serialize};

#[derive(Deserialize, JsonSchema)]
pub struct SearchQuery {
    /// Words, a question, prefixes such as `insur*`, and exact phrases in double quotes.
    pub q: String,
    /// Search only in `BUCKET` or `BUCKET/PREFIX`.
    #[serde(rename = "in")]
    pub scope: Option<String>,
    /// The number of hits, from 1 to 100. The default is 10.
    pub limit: Option<usize>,
}

/// The current version of an object, with one of its passages.
#[derive(Serialize, Deserialize, JsonSchema)]
pub struct SearchHit {
    pub bucket: String,
    pub key: String,
    /// The version id, which is `null` as text in a bucket without versioning.
    pub version: String,
    /// The log position that wrote this version.
    pub position: u64,
    pub etag: String,
    /// The page of a PDF file.
    pub page: Option<u32>,
    /// The whole passage. It is empty if only the name of the object is known.
    pub text: String,
    /// The part of the passage that matches best, on one line.
    pub snippet: String,
    /// Whether the passage or the key has words of the query, rather than only a similar meaning.
    pub has_words: bool,
    /// Whether the key has about half of the query's words or more.
    #[serde(default)]
    pub has_name: bool,
}

#[derive(Default, Serialize, Deserialize, JsonSchema)]
pub struct SearchResults {
    /// The best first.
    pub hits: Vec<SearchHit>,
    /// Whether more documents match than the limit.
    #[serde(default)]
    pub truncated: bool,
    /// Reasons why hits may be missing.
    pub warnings: Vec<String>,
}

#[derive(Serialize, Deserialize, JsonSchema)]
#[serde(deny_unknown_fields)]
pub struct Question {
    pub question: String,
    /// Use only sources in `BUCKET` or `BUCKET/PREFIX`.
    #[serde(rename = "in")]
    pub scope: Option<String>,
    /// The chat model. The default is `search.chat_model`, or else the only local one.
    pub model: Option<String>,
}

#[derive(Serialize, Deserialize, JsonSchema)]
pub struct Answer {
    /// The model's reply. It is null if no source was found.
    pub answer: Option<String>,
    pub model: String,
    /// All passages that the model received. `[1]` in the answer refers to the first.
    pub sources: Vec<SearchHit>,
    pub warnings: Vec<String>,
}

/// The index of a bucket on the node that answered.
#[derive(Default, Serialize, Deserialize, JsonSchema)]
pub struct IndexStatus {
    pub bucket: String,
    pub encrypted: bool,
    pub model: Option<String>,
    /// Whether every earlier write is searchable, or else skipped.
    pub current: bool,
    /// Searchable documents.
    pub indexed: u64,
    /// Documents that wait for their turn, or for another attempt.
    pub pending: u64,
    /// Documents that cannot be indexed.
    pub skipped: u64,
    pub passages: u64,
    /// Passages that have an embedding.
    pub embedded: u64,
    /// The indexed documents of which a part was not read.
    #[serde(default)]
    pub partial: u64,
    /// Files that are not documents, such as videos. They are found by their names.
    #[serde(default)]
    pub other: u64,
    /// The skipped, partial and other files, by reason.
    #[serde(default)]
    pub unread: Vec<UnreadFiles>,
}

/// The files of a bucket that were not read, or only in part, for one reason.
#[derive(Serialize, Deserialize, JsonSchema)]
pub struct UnreadFiles {
    pub files: u64,
    pub reason: String,
    /// The Debian packages that would help.
    pub package: Option<String>,
    /// Whether the rest of each file is searchable.
    pub partial: bool,
}

#[derive(Serialize, Deserialize, JsonSchema)]
pub struct IndexList {
    pub indexes: Vec<IndexStatus>,
    /// Reasons why indexing is delayed.
    pub problems: Vec<String>,
}

#[derive(Serialize, Deserialize, JsonSchema)]
pub struct SkippedDocument {
    pub key: String,
    pub reason: String,
    /// Whether the node will try again.
    pub retrying: bool,
    /// The Debian packages that would help.
    pub package: Option<String>,
    /// Whether the rest of the document is searchable.
    #[serde(default)]
    pub partial: bool,
}

#[derive(Deserialize, JsonSchema)]
pub struct SkippedQuery {
    /// The `next` of the previous page.
    pub cursor: Option<String>,
    /// Also list the files that are not documents.
    #[serde(default)]
    pub all: bool,
}

#[derive(Serialize, Deserialize, JsonSchema)]
pub struct SkippedPage {
    pub items: Vec<SkippedDocument>,
    pub next: Option<String>,
}

#[derive(Deserialize, JsonSchema)]
pub struct TextQuery {
    /// Read the object as it was at this log position.
    pub at: Option<u64>,
    /// The number of characters to skip.
    #[serde(default)]
    pub offset: usize,
    /// The number of characters, up to 1,000,000. The default is 20,000.
    pub limit: Option<usize>,
}

/// A part of the text of a document.
#[derive(Serialize, JsonSchema)]
pub struct DocumentText {
    /// In a PDF file, each page starts with a line such as `[Page 2]`.
    pub text: String,
    /// The `offset` of the rest.
    pub next: Option<usize>,
    /// The length of the whole text.
    pub characters: usize,
    /// The reason why a part of the document was not read.
    pub problem: Option<String>,
    pub etag: String,
    /// The log position that wrote this version.
    pub position: u64,
}
