//! The models that `stead ai setup` proposes. Their sizes and licences are not checked against the hub, and only
//! inform the choice. A download uses the size and digest that the hub reports.

const MB: u64 = 1_000_000;

pub struct Candidate {
    pub source: &'static str,
    pub licence: &'static str,
    pub file_bytes: u64,
    /// An estimate for its server, with the default context.
    memory_bytes: u64,
    /// With fewer, an answer takes minutes.
    cores: u64,
}

/// It knows about 100 languages.
pub const EMBEDDING: Candidate = Candidate {
    source: "hf:ggml-org/embeddinggemma-300M-GGUF/embeddinggemma-300M-Q8_0.gguf",
    licence: "Gemma Terms of Use",
    file_bytes: 334 * MB,
    memory_bytes: 700 * MB,
    cores: 1,
};

/// All are multilingual. The best comes first.
const CHAT: [Candidate; 4] = [
    qwen("hf:Qwen/Qwen3-8B-GGUF/Qwen3-8B-Q4_K_M.gguf", 5030, 12),
    qwen("hf:Qwen/Qwen3-4B-GGUF/Qwen3-4B-Q4_K_M.gguf", 2497, 6),
    qwen("hf:Qwen/Qwen3-1.7B-GGUF/Qwen3-1.7B-Q8_0.gguf", 1834, 4),
    qwen("hf:Qwen/Qwen3-0.6B-GGUF/Qwen3-0.6B-Q8_0.gguf", 639, 1),
];

const fn qwen(source: &'static str, megabytes: u64, cores: u64) -> Candidate {
    Candidate {
        source,
        licence: "Apache-2.0",
        file_bytes: megabytes * MB,
        memory_bytes: (megabytes + 850) * MB,
        cores,
    }
}

/// The best chat model that leaves half of the free memory to other work, or else the smallest if it fits at all.
pub fn chat(free_bytes: u64, cores: u64) -> Option<&'static Candidate> {
    let is_comfortable =
        |one: &&Candidate| one.cores <= cores && one.memory_bytes + EMBEDDING.memory_bytes <= free_bytes / 2;
    let smallest = CHAT.last().filter(|one| one.memory_bytes <= free_bytes);
    CHAT.iter().find(is_comfortable).or(smallest)
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn the_proposal_grows_with_the_machine() {
        let megabytes = |gib: u64, cores| chat(gib << 30, cores).map(|one| one.file_bytes / MB);
        assert_eq!(megabytes(1, 4), None);
        assert_eq!(megabytes(4, 4), Some(639));
        assert_eq!(megabytes(8, 4), Some(1834));
        assert_eq!(megabytes(64, 2), Some(639));
        assert_eq!(megabytes(32, 16), Some(5030));
    }
}
