//! No bytes panic the decoder of a backup's index, and an accepted index encodes to the same bytes.
#![no_main]

libfuzzer_sys::fuzz_target!(|data: &[u8]| stead_remote::fuzz_index(data));
