//! The mount protocol, and file handles.

use crate::Server;
use crate::encode::{Status, name};
use crate::permissions::{EXECUTE, User};
use crate::xdr::Writer;
use std::net::SocketAddr;
use stead_files::{ErrorKind, Kind, Node};

const HANDLE_BYTES: usize = 32;

impl Server {
    /// The bucket id and the node, signed so that a client can neither guess a handle nor use one from another cluster.
    pub fn handle(&self, bucket: u64, node: Node) -> Vec<u8> {
        let mut handle = [bucket, node.at, node.inode].map(u64::to_be_bytes).concat();
        let signature = self.host.context().secrets.sign("nfs handle", &handle);
        handle.extend_from_slice(&signature[..HANDLE_BYTES - handle.len()]);
        handle
    }

    pub fn parse_handle(&self, handle: &[u8]) -> Result<(u64, Node), Status> {
        let (&[bucket, at, inode, _], []) = handle.as_chunks::<8>() else {
            return Err(Status::BAD_HANDLE);
        };
        let (bucket, node) = (
            u64::from_be_bytes(bucket),
            Node { at: u64::from_be_bytes(at), inode: u64::from_be_bytes(inode) },
        );
        match self.handle(bucket, node) == handle {
            true => Ok((bucket, node)),
            false => Err(ErrorKind::Stale.into()),
        }
    }

    /// Mounts `/BUCKET`, or a directory in it that every user can reach.
    pub async fn mount(&self, client: SocketAddr, path: &[u8], reply: &mut Writer) {
        let handle = async {
            self.host.context().caught_up().await.map_err(stead_files::Error::from)?;
            let mut path = path.split(|byte| *byte == b'/').filter(|name| !name.is_empty());
            let (bucket, exports) = (path.next(), self.exports().map_err(stead_files::Error::from)?);
            let export = exports
                .iter()
                .find(|export| Some(export.bucket.as_bytes()) == bucket)
                .ok_or(ErrorKind::Denied)?;
            let (share, _) = self.open(export.id, client).await?;
            let mut stat = share.stat(Node::ROOT).await?;
            for child in path {
                let (user, directory) = (User::nobody(), stat.node);
                user.require(&user.with_rights(&share, stat)?, EXECUTE)?;
                stat = share.lookup(directory, &name(child)?).await?;
            }
            match stat.kind {
                Kind::Directory => Ok(self.handle(export.id, stat.node)),
                _ => Err(Status::from(ErrorKind::NotDirectory)),
            }
        };
        match handle.await {
            // One authentication flavor: AUTH_SYS.
            Ok(handle) => reply.words(&[0]).opaque(&handle).words(&[1, 1]),
            Err(Status(status @ (2 | 13 | 20 | 22 | 63))) => reply.words(&[status]),
            Err(_) => reply.words(&[Status::from(ErrorKind::Io).0]),
        };
    }

    /// Lists the exports that admit the client.
    pub fn list_exports(&self, client: SocketAddr, reply: &mut Writer) {
        for export in self.exports().unwrap_or_default() {
            if let Some(rule) = export.rule(client) {
                reply.words(&[1]).opaque(format!("/{}", export.bucket).as_bytes());
                reply.words(&[1]).opaque(rule.network.to_string().as_bytes()).words(&[0]);
            }
        }
        reply.words(&[0]);
    }
}
