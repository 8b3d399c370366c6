//! Every document filter is either rejected or translated to valid SQL.
#![no_main]

use libfuzzer_sys::fuzz_target;

fuzz_target!(|data: &[u8]| stead_models::fuzz_filter(data));
