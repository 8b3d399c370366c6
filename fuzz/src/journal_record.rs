//! Journal frames and the volume records in them survive re-encoding, and no input panics their decoders.

pub fn run(input: &[u8]) {
    stead_journal::fuzz_frames(input);
    stead_volumes::fuzz_record(input);
}
