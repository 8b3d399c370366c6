//! Reads and writes Turtle and JSON-LD, within limits.

use crate::contexts::{self, ACTIVITY_STREAMS};
use crate::refuse;
use http::StatusCode;
use oxjsonld::{JsonLdParser, JsonLdRemoteDocument, JsonLdSerializer};
use oxrdf::{Graph, GraphNameRef, Triple};
use oxttl::{TurtleParser, TurtleSerializer};
use serde_json::Value;
use std::borrow::Cow;
use stead_module::api::ApiError;

pub const TURTLE: &str = "text/turtle";
pub const JSON_LD: &str = "application/ld+json";
/// JSON-LD whose default context is that of ActivityStreams.
const ACTIVITY_JSON: &str = "application/activity+json";
pub const MAX_BYTES: usize = 1 << 20;
/// Prefixes can make triples much larger than their source.
const MAX_EXPANDED_BYTES: usize = 16 << 20;
/// The parser processes a context again wherever a document names it, which takes a millisecond or more.
const MAX_CONTEXTS: usize = 256;

/// A `Content-Type` without its parameters.
pub fn essence(media_type: &str) -> String {
    media_type.split(';').next().unwrap_or_default().trim().to_ascii_lowercase()
}

pub fn is_json(media_type: &str) -> bool {
    [JSON_LD, ACTIVITY_JSON].contains(&essence(media_type).as_str())
}

pub fn is_rdf(media_type: &str) -> bool {
    essence(media_type) == TURTLE || is_json(media_type)
}

/// The RDF type that an `Accept` header prefers, or else the `stored` one.
/// Nothing is converted to ActivityStreams.
pub fn negotiate(accept: &str, stored: &str) -> &'static str {
    let quality = |range: &str| {
        range.split(';').find_map(|part| part.trim().strip_prefix("q=")?.parse().ok()).unwrap_or(1.0)
    };
    let rank = |wanted: &str| {
        accept.split(',').filter(|range| essence(range) == wanted).map(quality).fold(0.0, f32::max)
    };
    let (turtle, json) = (rank(TURTLE), rank(JSON_LD));
    if essence(stored) == ACTIVITY_JSON && rank(ACTIVITY_JSON) >= turtle.max(json) {
        ACTIVITY_JSON
    } else if json > turtle || (is_json(stored) && json.max(rank(ACTIVITY_JSON)) >= turtle) {
        JSON_LD
    } else {
        TURTLE
    }
}

pub fn malformed(error: impl std::fmt::Display) -> ApiError {
    refuse(StatusCode::BAD_REQUEST, format!("invalid RDF: {:.500}", error.to_string()))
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
        if bytes > MAX_EXPANDED_BYTES { Err(too_large()) } else { Ok(statement) }
    });
    checked.collect()
}

fn count_contexts(value: &Value) -> usize {
    match value {
        Value::Array(items) => items.iter().map(count_contexts).sum(),
        Value::Object(object) => {
            let own = object.get("@context").map_or(0, |own| own.as_array().map_or(1, Vec::len));
            own + object.values().map(count_contexts).sum::<usize>()
        }
        _ => 0,
    }
}

/// A JSON document as plain JSON-LD: with the ActivityStreams context, if only its media type implies that.
pub fn explicit_json_ld<'a>(bytes: &'a [u8], media_type: &str) -> Result<Cow<'a, [u8]>, ApiError> {
    let bytes = stead_text::strip_bom_bytes(bytes);
    // This also limits the nesting.
    let mut document = serde_json::from_slice::<Value>(bytes).map_err(malformed)?;
    if count_contexts(&document) > MAX_CONTEXTS {
        let message = format!("limit exceeded: a JSON-LD document has at most {MAX_CONTEXTS} contexts");
        return Err(refuse(StatusCode::PAYLOAD_TOO_LARGE, message));
    }
    let is_activity = essence(media_type) == ACTIVITY_JSON || media_type.contains(ACTIVITY_STREAMS);
    match document.as_object_mut() {
        Some(object) if is_activity && !object.contains_key("@context") => {
            object.insert("@context".into(), ACTIVITY_STREAMS.into());
            Ok(document.to_string().into_bytes().into())
        }
        None if is_activity => Err(malformed("an ActivityStreams document must be a JSON object")),
        _ => Ok(bytes.into()),
    }
}

pub fn has_context(bytes: &[u8], media_type: &str) -> Result<bool, ApiError> {
    let document = serde_json::from_slice(&explicit_json_ld(bytes, media_type)?).map_err(malformed)?;
    Ok(count_contexts(&document) > 0)
}

pub fn parse(bytes: &[u8], media_type: &str, base: &str) -> Result<Graph, ApiError> {
    if !is_json(media_type) {
        return Ok(Graph::from_iter(collect(
            TurtleParser::new()
                .with_base_iri(base)
                .map_err(malformed)?
                .for_slice(stead_text::strip_bom_bytes(bytes)),
        )?));
    }
    let bytes = explicit_json_ld(bytes, media_type)?;
    let quads = collect(
        JsonLdParser::new()
            .with_base_iri(base)
            .map_err(malformed)?
            .for_slice(&*bytes)
            .with_load_document_callback(|url, _| {
                Ok(JsonLdRemoteDocument { document: contexts::load(url)?, document_url: url.into() })
            }),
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
        let serializer =
            base.map_or(Ok(TurtleSerializer::new()), |base| TurtleSerializer::new().with_base_iri(base));
        let mut writer = serializer.map_err(malformed)?.for_writer(Vec::new());
        let text = triples
            .into_iter()
            .try_for_each(|triple| writer.serialize_triple(triple))
            .and_then(|()| writer.finish());
        let declaration = format!("@base <{}> .\n", base.unwrap_or_default());
        text.map(|text| text.strip_prefix(declaration.as_bytes()).unwrap_or(&text).to_vec())
    };
    written.map_err(|error| ApiError::internal(error.to_string()))
}
