//! No input panics the parser or validator of schemas, and every schema is compatible with itself.
#![no_main]

libfuzzer_sys::fuzz_target!(|input: &str| stead_schema::fuzz(input));
