//! No record panics the parser of NFS calls.
#![no_main]

libfuzzer_sys::fuzz_target!(|bytes: &[u8]| stead_gateway_nfs::fuzz_call(bytes));
