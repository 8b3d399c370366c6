//! Tests with generated headers.

use super::*;
use stead_runtime::Rng;

enum Entry {
    Number(u32),
    Text(&'static str),
    Texts(usize),
}
use Entry::{Number, Text, Texts};

fn text(value: &str) -> Vec<u8> {
    [&(value.len() as u64).to_le_bytes(), value.as_bytes()].concat()
}

/// The header of a model whose tensors each have 64 weights of a type, and start 256 bytes apart.
fn header(overrides: Vec<(&str, Entry)>, tensors: &[u32]) -> Vec<u8> {
    let defaults = [
        ("general.architecture", Text("llama")),
        ("llama.context_length", Number(8192)),
        ("llama.embedding_length", Number(576)),
        ("llama.block_count", Number(30)),
        ("llama.attention.head_count", Number(9)),
        ("llama.attention.head_count_kv", Number(3)),
        ("tokenizer.ggml.model", Text("gpt2")),
        ("tokenizer.ggml.tokens", Texts(5)),
    ];
    let counts = [tensors.len(), defaults.len() + overrides.len()].map(|count| (count as u64).to_le_bytes());
    let mut file = [b"GGUF\x03\0\0\0", counts.as_flattened()].concat();
    for (key, entry) in defaults.into_iter().chain(overrides) {
        file.extend(text(key));
        file.extend(match entry {
            Number(number) => [4, number].map(u32::to_le_bytes).concat(),
            Text(value) => [vec![8, 0, 0, 0], text(value)].concat(),
            Texts(count) => {
                let head = [9 | 8 << 32, count as u64].map(u64::to_le_bytes).concat();
                [head, text("token").repeat(count)].concat()
            }
        });
    }
    for (index, kind) in tensors.iter().enumerate() {
        file.extend([text("weight"), vec![1, 0, 0, 0], 64_u64.to_le_bytes().into()].concat());
        file.extend([&kind.to_le_bytes()[..], &(index as u64 * 256).to_le_bytes()].concat());
    }
    file
}

fn refusal(file: &[u8]) -> String {
    match parse(file) {
        Err(Error::Invalid(reason)) => reason,
        other => panic!("{other:?}"),
    }
}

#[test]
fn a_header_gives_the_purpose_the_context_and_the_size() {
    let file = header(vec![], &[0, 8]);
    let Header { summary, file_bytes } = parse(&file).unwrap();
    assert_eq!(file_bytes, file.len().next_multiple_of(32) as u64 + 256 + 2 * 34);
    assert_eq!((summary.is_embedding, summary.context_tokens), (false, 8192));
    assert_eq!(summary.bytes_per_token, 2 * 2 * 30 * 3 * 64);
    for marker in [("llama.pooling_type", Number(3)), ("llama.attention.causal", Number(0))] {
        assert!(parse(&header(vec![marker], &[0])).unwrap().summary.is_embedding);
    }
}

#[test]
fn files_that_llama_server_cannot_serve_are_named() {
    for (entry, reason) in [
        (("split.count", Number(3)), "split model"),
        (("general.type", Text("adapter")), "LoRA"),
        (("llama.pooling_type", Number(4)), "reranking"),
        (("general.architecture", Text("clip")), "not a language model"),
        (("general.architecture", Text("a\x1b[2J")), "invalid architecture"),
        (("general.alignment", Number(0)), "invalid alignment"),
    ] {
        assert!(refusal(&header(vec![entry], &[0])).contains(reason), "{reason}");
    }
    assert!(refusal(&header(vec![], &[])).contains("no weights"));
    assert!(refusal(b"GGUF\0\0\0\x03").contains("little-endian"));
}

#[test]
fn generated_headers_are_complete_only_at_their_end_and_survive_damage() {
    for seed in 0..100 {
        let rng = Rng::seeded(seed);
        let below = |limit: usize| rng.below(limit as u64) as usize;
        let tensors = Vec::from_iter((0..=below(4)).map(|_| below(45) as u32));
        let mut file = header(vec![("tokenizer.ggml.merges", Texts(below(20)))], &tensors);
        assert!(parse(&file).unwrap().file_bytes > file.len() as u64, "seed {seed}");
        for length in 4..file.len() {
            assert_eq!(parse(&file[..length]).err(), Some(Error::Incomplete), "seed {seed}");
        }
        for _ in 0..30 {
            let index = below(file.len());
            let original = std::mem::replace(&mut file[index], [0, 255, below(256) as u8][below(3)]);
            fuzz(&file);
            file[index] = if below(4) == 0 { file[index] } else { original };
        }
    }
}
