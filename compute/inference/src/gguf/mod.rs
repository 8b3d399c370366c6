//! Checks the header of a GGUF file, and summarizes the model. It reads no weights.

mod reader;
#[cfg(test)]
mod tests;

use reader::{Reader, Value};
use serde::{Deserialize, Serialize};
use std::collections::HashMap;

const MAX_ENTRIES: u64 = 65_536;
const MAX_DIMENSIONS: u32 = 4;
const DEFAULT_ALIGNMENT: u64 = 32;
const POOLING_RANK: u64 = 4;

/// The properties of a model that its server needs.
#[derive(Clone, Debug, PartialEq, Serialize, Deserialize)]
pub struct Summary {
    /// Such as `llama` or `bert`.
    pub architecture: String,
    /// Whether it computes embeddings instead of text.
    pub is_embedding: bool,
    /// Whether it says how to combine the vectors of a text's tokens.
    pub has_pooling: bool,
    /// The longest context that it was trained for.
    pub context_tokens: u32,
    /// The length of its vectors.
    pub dimensions: u32,
    /// An estimate of its attention cache.
    pub bytes_per_token: u32,
}

/// A valid header.
#[derive(Debug)]
pub struct Header {
    /// The model.
    pub summary: Summary,
    /// The offset at which its last tensor ends.
    pub file_bytes: u64,
}

/// The reason that the start of a file has no valid header.
#[derive(Debug, PartialEq)]
pub enum Error {
    /// The header continues after these bytes.
    Incomplete,
    /// The rest of a sentence about the file.
    Invalid(String),
}

fn damaged(part: &str) -> Error {
    Error::Invalid(format!("has a damaged GGUF header: invalid {part}"))
}

/// Names the formats that people mistake for GGUF.
fn other_format(start: &[u8]) -> &'static str {
    let text = stead_text::strip_bom_bytes(start).trim_ascii_start();
    match start {
        _ if text.starts_with(b"version https://git-lfs") => {
            "is a Git LFS pointer; fetch the model with `git lfs pull`"
        }
        [_, _, _, _, 0, 0, 0, 0, b'{', ..] => "is in the safetensors format, not GGUF",
        [b'P', b'K', 3, 4, ..] => "is a ZIP archive or a PyTorch checkpoint, not GGUF",
        [b'l', b'm', b'g', b'g', ..] | [b't', b'j', b'g', b'g', ..] => {
            "is in the obsolete GGML format, not GGUF"
        }
        _ if text.starts_with(b"<") => "is an HTML page, not the model that the page describes",
        _ => "is not in the GGUF format",
    }
}

/// The weights and the bytes in one block of a tensor type. `None` for types that are newer than this table.
fn block_of(kind: u32) -> Option<(u64, u64)> {
    Some(match kind {
        0 | 26 => (1, 4),
        1 | 25 | 30 => (1, 2),
        24 => (1, 1),
        27 | 28 => (1, 8),
        2 | 20 => (32, 18),
        3 => (32, 20),
        6 => (32, 22),
        7 => (32, 24),
        8 => (32, 34),
        39 => (32, 17),
        10 => (256, 84),
        11 | 21 => (256, 110),
        12 => (256, 144),
        13 => (256, 176),
        14 => (256, 210),
        16 | 35 => (256, 66),
        17 => (256, 74),
        18 => (256, 98),
        19 => (256, 50),
        22 => (256, 82),
        23 => (256, 136),
        29 => (256, 56),
        34 => (256, 54),
        _ => return None,
    })
}

/// Reads a tensor's description, and returns its end in the data. An unknown type counts as one byte.
fn tensor_end(reader: &mut Reader<'_>) -> Result<u64, Error> {
    reader.text()?;
    let (dimensions, mut weights) = (reader.u32()?, 1_u64);
    if dimensions > MAX_DIMENSIONS {
        return Err(damaged("tensor shape"));
    }
    for _ in 0..dimensions {
        weights = weights.saturating_mul(reader.u64()?);
    }
    let bytes = block_of(reader.u32()?).map_or(1, |(count, size)| (weights / count).saturating_mul(size));
    Ok(reader.u64()?.saturating_add(bytes))
}

struct Metadata<'a>(HashMap<&'a [u8], Value<'a>>);

impl Metadata<'_> {
    fn number(&self, key: &str) -> Option<u64> {
        match self.0.get(key.as_bytes())? {
            Value::Number(number) => Some(*number),
            _ => None,
        }
    }

    fn text(&self, key: &str) -> Option<&str> {
        match self.0.get(key.as_bytes())? {
            Value::Text(text) => std::str::from_utf8(text).ok(),
            _ => None,
        }
    }

    fn summary(&self) -> Result<Summary, Error> {
        let refuse = |reason: &str| Err(Error::Invalid(reason.to_owned()));
        if self.number("split.count").is_some_and(|count| count > 1) {
            return refuse("is one part of a split model; join the parts with `llama-gguf-split --merge`");
        }
        let is_name = |name: &&str| name.len() <= 64 && name.bytes().all(|byte| byte.is_ascii_graphic());
        let architecture = self.text("general.architecture").filter(is_name);
        let architecture = architecture.ok_or_else(|| damaged("architecture"))?;
        let own = |key: &str| self.number(&format!("{architecture}.{key}"));
        let small = |number: u64| u32::try_from(number).unwrap_or(u32::MAX);
        let (pooling, dimensions) = (own("pooling_type").unwrap_or(0), own("embedding_length").unwrap_or(0));
        if self.text("general.type") == Some("adapter") {
            return refuse("is a LoRA adapter, not a complete model");
        } else if pooling == POOLING_RANK {
            return refuse("is a reranking model, not a chat or embedding model");
        }
        let Some(context) = own("context_length").filter(|_| self.text("tokenizer.ggml.model").is_some())
        else {
            return refuse("is not a language model: it has no tokenizer or no context length");
        };
        let heads = own("attention.head_count").unwrap_or(1).max(1);
        let factors = [
            own("block_count").unwrap_or(0),
            own("attention.head_count_kv").unwrap_or(heads),
            own("attention.key_length").unwrap_or(dimensions / heads),
        ];
        Ok(Summary {
            architecture: architecture.to_owned(),
            is_embedding: pooling > 0 || own("attention.causal") == Some(0) || architecture.contains("bert"),
            has_pooling: pooling > 0,
            context_tokens: small(context),
            dimensions: small(dimensions),
            // A key and a value of two bytes each.
            bytes_per_token: small(factors.into_iter().fold(4, u64::saturating_mul)),
        })
    }
}

/// Parses the start of a file, which must have at least 64 bytes unless it is the whole file.
pub fn parse(start: &[u8]) -> Result<Header, Error> {
    if !start.starts_with(b"GGUF") {
        return Err(Error::Invalid(other_format(start).to_owned()));
    }
    let mut reader = Reader(&start[4..]);
    match reader.u32()? {
        2 | 3 => {}
        other => {
            let reason =
                format!("has GGUF version {other}, but only little-endian versions 2 and 3 are supported");
            return Err(Error::Invalid(reason));
        }
    }
    let (tensors, entries) = (reader.u64()?, reader.u64()?);
    if tensors.max(entries) > MAX_ENTRIES {
        return Err(damaged("number of entries"));
    }
    let mut metadata = Metadata(HashMap::new());
    for _ in 0..entries {
        metadata.0.insert(reader.text()?, reader.value()?);
    }
    let (summary, mut data_bytes) = (metadata.summary()?, 0);
    for _ in 0..tensors {
        data_bytes = tensor_end(&mut reader)?.max(data_bytes);
    }
    if tensors == 0 {
        return Err(Error::Invalid("has a vocabulary, but no weights".to_owned()));
    }
    let alignment = metadata.number("general.alignment").unwrap_or(DEFAULT_ALIGNMENT);
    let data_start = ((start.len() - reader.0.len()) as u64).checked_next_multiple_of(alignment);
    Ok(Header {
        summary,
        file_bytes: data_start.ok_or_else(|| damaged("alignment"))?.saturating_add(data_bytes),
    })
}

/// Checks that no input causes a panic, and that the start of a valid header is incomplete or equal to it.
pub fn fuzz(input: &[u8]) {
    if let Ok(header) = parse(input) {
        match parse(&input[..(input.len() / 2).max(4)]) {
            Ok(other) => assert_eq!((other.summary, other.file_bytes), (header.summary, header.file_bytes)),
            Err(error) => assert_eq!(error, Error::Incomplete),
        }
    }
}
