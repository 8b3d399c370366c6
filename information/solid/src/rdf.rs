//! Reads and writes Turtle and JSON-LD, within limits.

use crate::refuse;
use http::StatusCode;
use oxjsonld::{JsonLdParser, JsonLdSerializer};
use oxrdf::{Graph, GraphNameRef, Triple};
use oxttl::{TurtleParser, TurtleSerializer};
use stead_module::api::ApiError;

pub const TURTLE: &str = "text/turtle";
pub const JSON_LD: &str = "application/ld+json";
pub const MAX_BYTES: usize = 1 << 20;
/// Prefixes can make triples much larger than their source.
const MAX_EXPANDED_BYTES: usize = 16 << 20;

/// A `Content-Type` without its parameters.
pub fn essence(media_type: &str) -> String {
    media_type
        .split(';')
        .next()
        .unwrap_or_default()
        .trim()
        .to_ascii_lowercase()
}

pub fn is_rdf(media_type: &str) -> bool {
    [TURTLE, JSON_LD].contains(&essence(media_type).as_str())
}

/// The RDF type that an `Accept` header prefers, or else `default`.
pub fn negotiate(accept: &str, default: &str) -> &'static str {
    let quality = |range: &str| {
        range
            .split(';')
            .find_map(|part| part.trim().strip_prefix("q=")?.parse().ok())
            .unwrap_or(1.0)
    };
    let rank = |wanted: &str| {
        accept
            .split(',')
            .filter(|range| essence(range) == wanted)
            .map(quality)
            .fold(0.0, f32::max)
    };
    let (turtle, json) = (rank(TURTLE), rank(JSON_LD));
    if json > turtle || (json == turtle && essence(default) == JSON_LD) {
        JSON_LD
    } else {
        TURTLE
    }
}

pub fn malformed(error: impl std::fmt::Display) -> ApiError {
    refuse(
        StatusCode::BAD_REQUEST,
        format!("invalid RDF: {:.500}", error.to_string()),
    )
}

pub fn too_large() -> ApiError {
    refuse(
        StatusCode::PAYLOAD_TOO_LARGE,
        "limit exceeded: an RDF document has at most 1 MiB, or 16 MiB with its prefixes expanded",
    )
}

/// Collects a parser's statements.
pub fn collect<T: std::fmt::Debug, E: std::fmt::Display>(
    statements: impl Iterator<Item = Result<T, E>>,
) -> Result<Vec<T>, ApiError> {
    let mut bytes = 0;
    let checked = statements.map(|statement| {
        let statement = statement.map_err(malformed)?;
        bytes += format!("{statement:?}").len();
        if bytes > MAX_EXPANDED_BYTES {
            Err(too_large())
        } else {
            Ok(statement)
        }
    });
    checked.collect()
}

pub fn parse(bytes: &[u8], media_type: &str, base: &str) -> Result<Graph, ApiError> {
    let bytes = bytes.strip_prefix(b"\xef\xbb\xbf").unwrap_or(bytes);
    if essence(media_type) != JSON_LD {
        return Ok(Graph::from_iter(collect(
            TurtleParser::new()
                .with_base_iri(base)
                .map_err(malformed)?
                .for_slice(bytes),
        )?));
    }
    // This also limits the nesting.
    serde_json::from_slice::<serde_json::Value>(bytes).map_err(malformed)?;
    let quads = collect(
        JsonLdParser::new()
            .with_base_iri(base)
            .map_err(malformed)?
            .for_slice(bytes),
    )?;
    match quads.iter().all(|quad| quad.graph_name.is_default_graph()) {
        true => Ok(quads.into_iter().map(Triple::from).collect()),
        false => Err(malformed("named graphs are not supported")),
    }
}

/// With a `base`, Turtle has relative IRIs, which stay valid when the server's address changes.
pub fn write(graph: &Graph, media_type: &str, base: Option<&str>) -> Result<Vec<u8>, ApiError> {
    let mut triples = Vec::from_iter(graph);
    triples.sort_by_cached_key(ToString::to_string);
    let written = if essence(media_type) == JSON_LD {
        let mut writer = JsonLdSerializer::new().for_writer(Vec::new());
        triples
            .into_iter()
            .try_for_each(|triple| writer.serialize_quad(triple.in_graph(GraphNameRef::DefaultGraph)))
            .and_then(|()| writer.finish())
    } else {
        let serializer = base.map_or(Ok(TurtleSerializer::new()), |base| {
            TurtleSerializer::new().with_base_iri(base)
        });
        let mut writer = serializer.map_err(malformed)?.for_writer(Vec::new());
        let text = triples
            .into_iter()
            .try_for_each(|triple| writer.serialize_triple(triple))
            .and_then(|()| writer.finish());
        let declaration = format!("@base <{}> .\n", base.unwrap_or_default());
        text.map(|text| {
            text.strip_prefix(declaration.as_bytes())
                .unwrap_or(&text)
                .to_vec()
        })
    };
    written.map_err(|error| ApiError::internal(error.to_string()))
}
