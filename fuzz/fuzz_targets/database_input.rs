//! No input panics the SQL splitter or the decoder of a database's journal records.
#![no_main]

libfuzzer_sys::fuzz_target!(|input: &[u8]| {
    stead_database::fuzz_script(input);
    stead_database::fuzz_record(input);
});
