//! No input panics the SQL splitter or the decoder of a database's journal records.

pub fn run(input: &[u8]) {
    stead_database::fuzz_script(input);
    stead_database::fuzz_record(input);
}
