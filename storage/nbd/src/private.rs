//! Serves one export to a local client. The caller decides what an export name opens.

use crate::handshake::{describe, frame, greet, read_option};
use crate::transmission;
use crate::wire::*;
use futures::future::BoxFuture;
use std::io;
use stead_module::Failure;
use stead_volumes::Export;
use tokio::io::AsyncWriteExt;
use tokio::net::UnixStream;

/// Negotiates with `OPT_GO`, and then serves requests until either side ends the connection.
pub async fn serve_private<F>(mut stream: UnixStream, open: impl FnOnce(String) -> F) -> io::Result<()>
where
    F: Future<Output = Result<Export, Failure>>,
{
    greet(&mut stream).await?;
    let name = loop {
        match read_option(&mut stream).await? {
            (OPT_GO, data) => break export_name(&data).ok_or(io::ErrorKind::InvalidData)?.to_owned(),
            (option, _) => stream.write_all(&frame(option, REP_ERR_UNSUP, &[])).await?,
        }
    };
    let export = match open(name).await {
        Ok(export) => export,
        Err(failure) => {
            let message = &failure.message[..failure.message.floor_char_boundary(1024)];
            return stream.write_all(&frame(OPT_GO, REP_ERR_POLICY, &[message.as_bytes()])).await;
        }
    };
    stream
        .write_all(&frame(OPT_GO, REP_INFO, &[&INFO_EXPORT.to_be_bytes(), &describe(export.info())]))
        .await?;
    stream.write_all(&frame(OPT_GO, REP_ACK, &[])).await?;
    transmit(stream, export).await
}

/// Neither generic nor async, so that the request loop is compiled with this crate's optimisation level.
#[inline(never)]
fn transmit(stream: UnixStream, export: Export) -> BoxFuture<'static, io::Result<()>> {
    Box::pin(transmission::serve(stream, export))
}
