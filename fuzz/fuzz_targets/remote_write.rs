//! Arbitrary Prometheus remote write requests never panic.
#![no_main]

use libfuzzer_sys::fuzz_target;

fuzz_target!(|data: &[u8]| stead_gateway_timeseries::fuzz_remote_write(data));
