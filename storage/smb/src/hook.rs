//! The command that Samba runs before a client opens a share, and its request to the node.

use crate::config::ROOT;
use crate::unavailable;
use serde::{Deserialize, Serialize};
use std::io;
use std::time::Duration;
use stead_module::Failure;
use tokio::io::{AsyncReadExt, AsyncWriteExt};
use tokio::net::UnixStream;

const ADMITTED: &str = "admitted";
const READ_TIMEOUT: Duration = Duration::from_secs(5);

/// Samba has authenticated the user by now.
#[derive(clap::Args, Serialize, Deserialize)]
pub struct Connection {
    /// The smbd process
    pub pid: u32,
    /// The user name
    pub login: String,
    /// The client's IP address
    pub client: String,
    /// The id of the share's bucket; absent for IPC$
    pub bucket_id: Option<u64>,
}

/// Only root can reach it.
pub fn socket() -> String {
    format!("{ROOT}/private/hook.sock")
}

/// Succeeds once the node has admitted the connection and mounted its bucket. On any failure Samba refuses the client.
pub async fn run(connection: &Connection) -> Result<(), Failure> {
    let exchange = async {
        let (mut stream, mut response) = (UnixStream::connect(socket()).await?, String::new());
        stream.write_all(&serde_json::to_vec(connection)?).await?;
        stream.shutdown().await?;
        stream.read_to_string(&mut response).await?;
        io::Result::Ok(response)
    };
    match exchange.await {
        Ok(response) if response == ADMITTED => Ok(()),
        Ok(_) => Err(unavailable("the node refused the connection")),
        Err(error) => Err(Failure::io("only the smb module's Samba can run this command", &error)),
    }
}

pub async fn receive(stream: &mut UnixStream) -> io::Result<Connection> {
    let mut request = Vec::new();
    tokio::time::timeout(READ_TIMEOUT, stream.take(4096).read_to_end(&mut request)).await??;
    Ok(serde_json::from_slice(&request)?)
}

pub async fn admit(mut stream: UnixStream) {
    // The client may have disconnected.
    let _ = stream.write_all(ADMITTED.as_bytes()).await;
}
