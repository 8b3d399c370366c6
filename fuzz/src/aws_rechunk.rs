//! Arbitrary `aws-chunked` bodies never panic, and no output piece is larger than a frame or a size line.

use bytes::Bytes;
use stead_sigv4::Rechunker;

pub fn run(data: &[u8]) {
    let Some((size, body)) = data.split_first() else {
        return;
    };
    let mut rechunker = Rechunker::default();
    for frame in body.chunks(usize::from(*size) + 1) {
        let pieces = rechunker.push(Bytes::copy_from_slice(frame));
        assert!(pieces.iter().all(|piece| piece.len() <= frame.len().max(10)));
    }
}
