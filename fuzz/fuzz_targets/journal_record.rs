//! Journal frames and the volume records in them survive re-encoding, and no input panics their decoders.
#![no_main]

libfuzzer_sys::fuzz_target!(|input: &[u8]| {
    stead_journal::fuzz_frames(input);
    stead_volumes::fuzz_record(input);
});
