//! No input panics the parsers of Compose files, `.env` files and pipelines.
#![no_main]

libfuzzer_sys::fuzz_target!(|input: &[u8]| stead_compose::fuzz(input));
