//! The words that some embedding models expect before a query or a passage. Their model cards state them.

use crate::Model;

/// Separates a family from the rest of a fingerprint. Prefixes change the vectors, so they are a part of it.
const SEPARATOR: &str = " prefixes=";

/// The prefixes of one family of models.
#[derive(Clone, Copy, Debug, Default, PartialEq)]
pub struct Prefixes {
    /// A part of the models' names.
    family: &'static str,
    /// Goes before a query.
    pub query: &'static str,
    /// Goes before a passage.
    pub passage: &'static str,
}

const FAMILIES: [Prefixes; 4] = [
    Prefixes {
        family: "embeddinggemma",
        query: "task: search result | query: ",
        passage: "title: none | text: ",
    },
    Prefixes { family: "nomic-embed-text", query: "search_query: ", passage: "search_document: " },
    Prefixes {
        family: "qwen3-embedding",
        query: "Instruct: Find the passages that answer the query\nQuery:",
        passage: "",
    },
    Prefixes { family: "e5", query: "query: ", passage: "passage: " },
];

impl Prefixes {
    /// Those of a model, which are usually empty.
    pub fn of(model: &Model) -> Self {
        let family = model.fingerprint.rsplit_once(SEPARATOR).map(|(_, family)| family);
        let known = FAMILIES.into_iter().find(|known| Some(known.family) == family);
        known.unwrap_or_default()
    }

    /// Adds the prefixes to the fingerprint of an embedding model, given its file name or remote name.
    pub fn add_to(model: &mut Model, origin: &str) {
        let words = origin.to_lowercase().replace(|one: char| !one.is_alphanumeric(), "-");
        let is_named = |known: &&Self| format!("-{words}-").contains(&format!("-{}-", known.family));
        if let Some(known) = FAMILIES.iter().find(is_named) {
            model.fingerprint += &format!("{SEPARATOR}{}", known.family);
        }
    }
}
