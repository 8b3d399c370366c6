//! Serves iPXE over TFTP, as `MAC/FILE`. The large files travel over HTTP.

use async_tftp::packet::Error as TftpError;
use async_tftp::server::{Handler, TftpServerBuilder};
use futures::io::{Cursor, Sink};
use std::io::{Error, Result};
use std::net::{SocketAddr, UdpSocket};
use std::path::Path;
use stead_module::Host;

/// A loader is read into memory.
const MAX_LOADER_BYTES: u64 = 4 << 20;
/// The largest block that fits an Ethernet frame. Firmware does not reassemble fragments.
const BLOCK_BYTES: u16 = 1468;
const RETRIES: u32 = 5;

struct Loaders(Host);

impl Loaders {
    async fn read(&self, path: &Path) -> Option<Vec<u8>> {
        let (mac, name) = path.to_str()?.trim_start_matches('/').split_once('/')?;
        let blob = super::file(&self.0, mac, name).await?;
        if blob.size > MAX_LOADER_BYTES {
            return None;
        }
        let content = self.0.state().read_blob(blob, None).await;
        content.inspect_err(|error| tracing::warn!(name, %error, "cannot read a boot file")).ok()
    }
}

impl Handler for Loaders {
    type Reader = Cursor<Vec<u8>>;
    type Writer = Sink;

    async fn read_req_open(
        &mut self,
        _: &SocketAddr,
        path: &Path,
    ) -> std::result::Result<(Self::Reader, Option<u64>), TftpError> {
        let content = self.read(path).await.ok_or(TftpError::FileNotFound)?;
        let size = content.len() as u64;
        Ok((Cursor::new(content), Some(size)))
    }

    async fn write_req_open(
        &mut self,
        _: &SocketAddr,
        _: &Path,
        _: Option<u64>,
    ) -> std::result::Result<Sink, TftpError> {
        Err(TftpError::PermissionDenied)
    }
}

pub async fn serve(host: Host, socket: UdpSocket) -> Result<()> {
    let builder = TftpServerBuilder::with_handler(Loaders(host)).std_socket(socket);
    let builder = builder.map_err(Error::other)?;
    let server = builder.block_size_limit(BLOCK_BYTES).max_send_retries(RETRIES).build().await;
    server.map_err(Error::other)?.serve().await.map_err(Error::other)
}
