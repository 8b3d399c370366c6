//! No input panics the LDAP decoder or the filter matcher.
#![no_main]

libfuzzer_sys::fuzz_target!(|input: &[u8]| stead_gateway_ldap::fuzz_requests(input));
