//! Any text as an inventory: parsing it and explaining its syntax errors never panics.
#![no_main]

use libfuzzer_sys::fuzz_target;

fuzz_target!(|text: &str| {
    let _ = stead_plan::Lab::read_or_all(text);
});
