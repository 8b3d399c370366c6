//! No HTTP request panics the mirror server, or selects a path or byte range out of bounds.

pub fn run(data: &[u8]) {
    for size in [0, 1000, u64::MAX] {
        stead_mirror_serve::check_request_parser(data, size);
    }
}
