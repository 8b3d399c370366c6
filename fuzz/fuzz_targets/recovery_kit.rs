//! No text panics the parsers of recovery kits and invitations, and an accepted kit survives printing.
#![no_main]

libfuzzer_sys::fuzz_target!(|text: &str| stead_backups::fuzz_kit(text));
