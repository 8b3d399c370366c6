//! Arbitrary line protocol never panics, and every error names its line.
#![no_main]

use libfuzzer_sys::fuzz_target;

fuzz_target!(|data: &[u8]| stead_models::series::fuzz_lines(data));
