//! A reply on its way to the client. The data of a read is sent from the buffers that it was read into.

use crate::connection::LAST_FRAGMENT;
use crate::xdr::Writer;
use bytes::Bytes;
use std::io::{self, IoSlice};
use stead_files::ReadAhead;
use tokio::io::{AsyncWrite, AsyncWriteExt};

#[derive(Default)]
pub struct Reply {
    /// Starts with a word for the record mark.
    pub head: Writer,
    /// The content of the opaque value whose length ends the head.
    pub data: Vec<Bytes>,
    pub read_ahead: ReadAhead,
}

impl Reply {
    /// Sends the reply as one record, and returns its length.
    pub async fn send(mut self, output: &mut (impl AsyncWrite + Unpin)) -> io::Result<usize> {
        let unpadded = self.head.0.len() + self.data.iter().map(Bytes::len).sum::<usize>();
        let len = unpadded.next_multiple_of(4);
        self.head.0[..4].copy_from_slice(&((len as u32 - 4) | LAST_FRAGMENT).to_be_bytes());
        let mut slices = vec![IoSlice::new(&self.head.0)];
        slices.extend(self.data.iter().map(|part| IoSlice::new(part)));
        slices.push(IoSlice::new(&[0; 3][..len - unpadded]));
        let mut rest = &mut slices[..];
        while !rest.is_empty() {
            match output.write_vectored(rest).await? {
                0 => return Err(io::ErrorKind::WriteZero.into()),
                written => IoSlice::advance_slices(&mut rest, written),
            }
        }
        self.read_ahead.start();
        Ok(len)
    }
}
