//! [IPLD Schemas](https://ipld.io/docs/schemas/): parsing, validation, compatibility and migrations. No I/O.

mod compatibility;
mod entries;
mod fill;
mod lexer;
mod migration;
mod model;
mod parser;
mod streaming;
mod tree;
mod validate;

pub use fill::Fill;
pub use ipld_core::ipld::Ipld;
pub use migration::MigrationStep;
pub use model::Schema;
pub use validate::Link;

/// The largest schema source.
pub const MAX_SOURCE_BYTES: usize = 64 << 10;
/// The largest document.
pub const MAX_DOCUMENT_BYTES: usize = 1 << 20;

/// An invalid schema, value or migration. The message names the line or field.
#[derive(Clone, Debug, PartialEq, Eq, thiserror::Error)]
#[error("{0}")]
pub struct Error(String);

type Result<T> = std::result::Result<T, Error>;

fn fail<T>(message: impl Into<String>) -> Result<T> {
    Err(Error(message.into()))
}

/// Parses DAG-JSON: JSON without duplicate keys, in which `{"/": CID}` is a link.
pub fn decode(json: &[u8]) -> Result<Ipld> {
    if json.len() > MAX_DOCUMENT_BYTES {
        return fail("the document exceeds the limit of 1 MiB");
    }
    if let [0xff, 0xfe, ..] | [0xfe, 0xff, ..] = json {
        return fail("the document is UTF-16; save it as UTF-8");
    }
    let json = stead_text::strip_bom_bytes(json);
    serde_ipld_dagjson::from_slice(json)
        .or_else(|error| fail(format!("the document is not valid DAG-JSON: {error}")))
}

/// Writes a value as DAG-JSON.
pub fn encode(value: &Ipld) -> Result<Vec<u8>> {
    serde_ipld_dagjson::to_vec(value).or_else(|error| fail(error.to_string()))
}

/// Parses a schema and a document that a NUL separates, and panics if an invariant is broken.
pub fn fuzz(input: &str) {
    let (source, document) = input.split_once('\0').unwrap_or((input, "{}"));
    let Ok(schema) = Schema::parse(source) else { return };
    assert!(schema.tree().is_object());
    assert_eq!(schema.check_migration(&[], &schema), Ok(()));
    let sorted = |mut links: Vec<Link>| {
        links.sort_by_key(|link| (link.field.clone(), link.cid, link.expected.clone()));
        links
    };
    let value = decode(document.as_bytes());
    for name in schema.names() {
        let from_tree = value.as_ref().map_err(Error::clone).and_then(|value| schema.validate(name, value));
        let streamed = schema.validate_json(name, document.as_bytes());
        assert_eq!(streamed.map(sorted), from_tree.map(sorted));
    }
}
