//! Runs the target that `STEAD_FUZZ_TARGET` names. One executable serves all targets, which saves link time.
#![no_main]

use std::sync::LazyLock;
use stead_fuzz::Target;

static TARGET: LazyLock<Target> = LazyLock::new(|| {
    let name = std::env::var("STEAD_FUZZ_TARGET").unwrap_or_default();
    Target::named(&name).expect("STEAD_FUZZ_TARGET must name a directory in fuzz/corpus")
});

libfuzzer_sys::fuzz_target!(|input: &[u8]| TARGET.run(input));
