//! No input panics the parsers of Solid patches, and every patched document can be read back.
#![no_main]

libfuzzer_sys::fuzz_target!(|input: &str| stead_gateway_solid::fuzz(input));
