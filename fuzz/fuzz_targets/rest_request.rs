//! No REST or GraphQL request panics a parser or compiles to malformed SQL.
#![no_main]

libfuzzer_sys::fuzz_target!(|input: &[u8]| stead_gateway_rest::fuzz_request(input));
