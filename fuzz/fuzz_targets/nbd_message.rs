//! No input panics the parsers of NBD requests, options and export names.
#![no_main]

libfuzzer_sys::fuzz_target!(|input: &[u8]| stead_gateway_nbd::fuzz_messages(input));
