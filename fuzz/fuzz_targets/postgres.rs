//! No input panics the PostgreSQL gateway's parsers of SQL, startup options, values and COPY data.
#![no_main]

libfuzzer_sys::fuzz_target!(|input: &[u8]| stead_gateway_postgres::fuzz_input(input));
