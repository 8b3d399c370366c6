//! No input panics the parsers of Redis requests, glob patterns and Lua patterns.
#![no_main]

libfuzzer_sys::fuzz_target!(|input: &[u8]| stead_gateway_redis::fuzz_requests(input));
