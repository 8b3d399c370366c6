//! Reads the YAML or JSON files that users write.

use serde::de::DeserializeOwned;
use std::path::Path;
use stead_module::{Failure, codes};

/// Reads a file of at most 1 MiB.
pub fn read_yaml<T: DeserializeOwned>(file: &Path) -> Result<T, Failure> {
    let options = serde_saphyr::options! {
        budget: serde_saphyr::budget! { max_depth: 32, max_nodes: 100_000, max_total_scalar_bytes: 4 << 20 },
        strict_booleans: true,
        leading_zero_numbers_as_strings: true,
        reject_unsupported_tags: true,
        with_snippet: false,
    };
    let text = stead_cli::read_text(file, 1 << 20)?;
    serde_saphyr::from_str_with_options(&text, options).map_err(|error| {
        Failure::new(codes::INVALID, format!("{}: {error}", file.display())).next("correct the file")
    })
}
