//! The NFS procedures.

use crate::encode::{Status, name};
use crate::exports::Rule;
use crate::nlm::Client;
use crate::permissions::{EXECUTE, File, READ, User, WRITE, unprivileged};
use crate::reply::Reply;
use crate::request::{Operation, PROCEDURES};
use crate::xdr::Writer;
use crate::{NAME, Server};
use stead_files::{
    Change, DirEntry, ErrorKind, Kind, MAX_FILE_BYTES, MAX_IO_BYTES, MAX_LINKS, MAX_NAME_BYTES, NewFile,
    Node, Share, Stat, decode_name,
};
use stead_metrics::CompletedRequest;

type Result<T> = std::result::Result<T, Status>;

/// Absent `wcc_data`, for directories.
const NO_CHANGE_DATA: [u32; 2] = [0; 2];
const MAX_LISTING_BYTES: usize = 128 << 10;

struct Request<'a> {
    server: &'a Server,
    bucket: u64,
    share: Share,
    rule: Rule,
    user: User,
}

impl Server {
    pub async fn call(
        &self,
        client: Client,
        procedure: usize,
        mut user: User,
        handle: &[u8],
        operation: Operation,
        reply: &mut Reply,
    ) {
        let context = self.host.context();
        let (started, start, (name, absent)) =
            (context.clock.instant(), reply.head.0.len(), PROCEDURES[procedure]);
        let result = async {
            let (bucket, node) = self.parse_handle(handle)?;
            let (share, rule) = self.open(bucket, client.address).await?;
            if rule.root_squash {
                user.squash_root();
            }
            let changes_content = match &operation {
                Operation::SetAttributes { change, .. } => change.size.is_some(),
                operation => matches!(operation, Operation::Write { .. }),
            };
            if changes_content {
                self.check_write(client, (bucket, node))?;
            }
            let request = Request { server: self, bucket, share, rule, user };
            reply.head.words(&[0]);
            match operation {
                Operation::Read { offset, count } => request.read(node, offset, count, reply).await,
                operation => request.run(node, operation, &mut reply.head).await,
            }
        };
        let status = match result.await {
            Ok(()) => 200,
            Err(status) => {
                reply.head.0.truncate(start);
                reply.head.words(&[status.0]).words(&[0; 4][..absent]);
                match status {
                    Status::JUKEBOX => 503,
                    _ if status == ErrorKind::Io.into() => 500,
                    _ => 400,
                }
            }
        };
        let took = context.clock.instant() - started;
        context.metrics.record_request(CompletedRequest { gateway: NAME, operation: name, status, took });
    }
}

impl Request<'_> {
    async fn read(&self, node: Node, offset: u64, count: u32, reply: &mut Reply) -> Result<()> {
        let (data, stat, read_ahead) = self.share.read_parts(node, offset, count as usize).await?;
        let stat = self.user.with_rights(&self.share, stat)?;
        self.user.require_io(&stat, READ)?;
        let len = data.iter().map(|part| part.len() as u32).sum::<u32>();
        let is_end = offset.saturating_add(len.into()) >= stat.size;
        reply.head.after(self.bucket, &stat).words(&[len, is_end.into(), len]);
        (reply.data, reply.read_ahead) = (data, read_ahead);
        Ok(())
    }

    async fn run(&self, node: Node, operation: Operation, reply: &mut Writer) -> Result<()> {
        let Self { share, user, bucket, .. } = self;
        let stat = user.with_rights(share, share.stat(node).await?)?;
        match operation {
            Operation::GetAttributes => reply.attributes(*bucket, &stat),
            Operation::Lookup(child) => {
                user.require(&stat, EXECUTE)?;
                let child = share.lookup(node, &name(&child)?).await?;
                reply
                    .opaque(&self.server.handle(*bucket, child.node))
                    .after(*bucket, &child)
                    .after(*bucket, &stat)
            }
            Operation::Access(wanted) => {
                reply.after(*bucket, &stat).words(&[wanted & self.access(&stat).await?])
            }
            Operation::ReadLink if stat.kind != Kind::Symlink => return Err(ErrorKind::Invalid.into()),
            Operation::ReadLink => reply.after(*bucket, &stat).opaque(&share.read(node, 0, 4096).await?.0),
            Operation::ReadDirectory { cookie, max_bytes, plus } => {
                return self
                    .list(&stat, cookie, MAX_LISTING_BYTES.min(max_bytes as usize), plus, reply)
                    .await;
            }
            Operation::Statistics => {
                let usage = share.usage_at(node).await?;
                reply.after(*bucket, &stat);
                for (used, free) in [(usage.bytes, usage.free_bytes), (usage.files, usage.free_files)] {
                    reply.u64(used.saturating_add(free)).u64(free).u64(free);
                }
                reply.words(&[0])
            }
            Operation::Information => {
                let io = MAX_IO_BYTES as u32;
                reply.after(*bucket, &stat).words(&[io, io, 4096, io, io, 4096, MAX_LISTING_BYTES as u32]);
                // Nanosecond times. Hard links, symbolic links, uniform limits and setting times are supported.
                reply.u64(MAX_FILE_BYTES).words(&[0, 1, 0x1b])
            }
            // Long names are refused, only root gives files away, and names are case-sensitive.
            Operation::Limits => {
                reply.after(*bucket, &stat).words(&[MAX_LINKS as u32, MAX_NAME_BYTES as u32, 1, 1, 0, 1])
            }
            _ if self.rule.read_only => return Err(ErrorKind::ReadOnly.into()),
            operation => return self.change(stat, operation, reply).await,
        };
        Ok(())
    }

    async fn change(&self, stat: File, operation: Operation, reply: &mut Writer) -> Result<()> {
        let (Self { share, user, bucket, .. }, node) = (self, stat.node);
        match operation {
            Operation::SetAttributes { guard: Some(ctime), .. } if ctime != stat.ctime => {
                return Err(Status::NOT_SYNC);
            }
            Operation::SetAttributes { change, .. } => {
                reply.changed(*bucket, &self.set(&stat, change).await?)
            }
            Operation::Write { offset, count, stable, data } => {
                user.require_io(&stat, WRITE)?;
                let data = data.get(..count as usize).ok_or(ErrorKind::Invalid)?;
                if let Some(mode) = unprivileged(&stat).filter(|_| !user.is_root()) {
                    share.set(node, &Change { mode: Some(mode), ..Change::default() }, false).await?;
                }
                let (mut stat, verifier) = match data.is_empty() {
                    true => (stat.stat, share.sync(node).await?),
                    false => share.write(node, offset, data).await?,
                };
                if stable {
                    // Another request's failure can have discarded the write before this commit.
                    (share.sync(node).await? == verifier).then_some(()).ok_or(Status::JUKEBOX)?;
                    stat = share.stat(node).await?;
                }
                reply.changed(*bucket, &stat).words(&[count, if stable { 2 } else { 0 }]).u64(verifier)
            }
            Operation::Commit => {
                let verifier = share.sync(node).await?;
                reply.changed(*bucket, &share.stat(node).await?).u64(verifier)
            }
            Operation::Create { name: child, new, unchecked } => {
                let child = self.create(&stat, &name(&child)?, new, unchecked).await?;
                reply
                    .words(&[1])
                    .opaque(&self.server.handle(*bucket, child.node))
                    .after(*bucket, &child)
                    .words(&NO_CHANGE_DATA)
            }
            Operation::Remove { name: child, is_directory } => {
                self.check_removal(&stat, &name(&child)?).await?;
                share.remove(node, &name(&child)?, is_directory).await?;
                reply.words(&NO_CHANGE_DATA)
            }
            Operation::Rename { name: from_name, to, to_name } => {
                let (from_name, to, to_name) = (name(&from_name)?, self.other(&to).await?, name(&to_name)?);
                self.check_removal(&stat, &from_name).await?;
                self.check_removal(&to, &to_name).await?;
                share.rename((node, &from_name), (to.node, &to_name), true).await?;
                reply.words(&NO_CHANGE_DATA).words(&NO_CHANGE_DATA)
            }
            Operation::Link { directory, name: link } => {
                let directory = self.other(&directory).await?;
                user.require(&directory, WRITE | EXECUTE)?;
                reply
                    .after(*bucket, &share.link(node, directory.node, &name(&link)?).await?)
                    .words(&NO_CHANGE_DATA)
            }
            _ => return Err(Status::BAD_TYPE),
        };
        Ok(())
    }

    /// The attributes behind a request's second handle.
    async fn other(&self, handle: &[u8]) -> Result<File> {
        match self.server.parse_handle(handle)? {
            (bucket, node) if bucket == self.bucket => {
                Ok(self.user.with_rights(&self.share, self.share.stat(node).await?)?)
            }
            _ => Err(ErrorKind::CrossDevice.into()),
        }
    }

    async fn access(&self, stat: &File) -> Result<u32> {
        let (readable, writable) = self.share.permits(stat.node).await?;
        let is_directory = stat.kind == Kind::Directory;
        let rights = [
            (readable && self.user.can(stat, READ), 0x01),
            (self.user.can(stat, EXECUTE), if is_directory { 0x02 } else { 0x20 }),
            // Modify and extend; in a directory also delete.
            (
                writable && !self.rule.read_only && self.user.can(stat, WRITE),
                if is_directory { 0x1c } else { 0x0c },
            ),
        ];
        Ok(rights.into_iter().filter(|(granted, _)| *granted).map(|(_, bits)| bits).sum())
    }

    async fn set(&self, stat: &File, mut change: Change) -> Result<Stat> {
        self.user.check_change(stat, &mut change)?;
        let (stat, verifier) = self.share.set(stat.node, &change, true).await?;
        match verifier {
            None => Ok(stat),
            Some(verifier) if self.share.sync(stat.node).await? == verifier => {
                Ok(self.share.stat(stat.node).await?)
            }
            Some(_) => Err(Status::JUKEBOX),
        }
    }

    async fn create(&self, directory: &File, name: &str, mut new: NewFile, unchecked: bool) -> Result<Stat> {
        let Self { share, user, .. } = self;
        user.require(directory, WRITE | EXECUTE)?;
        if matches!(new.kind, Kind::Block | Kind::Character) && !user.is_root() {
            return Err(ErrorKind::NotPermitted.into());
        }
        let attributes = &mut new.attributes;
        attributes.uid = attributes.uid.filter(|_| user.is_root()).or(Some(user.uid));
        attributes.gid = attributes.gid.filter(|_| user.is_root()).or(Some(user.gid));
        // An exclusive create sets the mode afterwards.
        attributes.mode = attributes.mode.or(new.token.map(|_| 0o600));
        if !user.is_root() && new.kind != Kind::Directory {
            // The file may inherit a group that the user is not in.
            attributes.mode = attributes
                .mode
                .map(|mode| if directory.gid == Some(user.gid) { mode } else { mode & !0o2000 });
        }
        let size = attributes.size.take().filter(|_| new.kind == Kind::File);
        let stat = match share.create(directory.node, name, &new).await {
            Err(error) if error.kind == ErrorKind::Exists && (unchecked || new.token.is_some()) => {
                let existing = share.lookup(directory.node, name).await?;
                Some(existing)
                    .filter(|stat| stat.kind == Kind::File && (unchecked || stat.token == new.token))
                    .ok_or(error)?
            }
            created => created?,
        };
        match size.filter(|size| *size != stat.size) {
            Some(size) => {
                self.set(&user.with_rights(share, stat)?, Change { size: Some(size), ..Change::default() })
                    .await
            }
            None => Ok(stat),
        }
    }

    async fn check_removal(&self, directory: &File, name: &str) -> Result<()> {
        self.user.require(directory, WRITE | EXECUTE)?;
        if let Some(is_allowed) = self.share.may_remove_as(directory.node, name, &self.user.unix())? {
            return is_allowed.then_some(()).ok_or_else(|| ErrorKind::NotPermitted.into());
        }
        if !self.user.is_restricted_in(directory) {
            return Ok(());
        }
        match self.share.lookup(directory.node, name).await {
            Ok(entry) if !self.user.owns(&self.user.with_rights(&self.share, entry.clone())?) => {
                Err(ErrorKind::NotPermitted.into())
            }
            Err(error) if error.kind != ErrorKind::NotFound => Err(error.into()),
            _ => Ok(()),
        }
    }

    async fn list(
        &self,
        directory: &File,
        cookie: u64,
        max_bytes: usize,
        plus: bool,
        reply: &mut Writer,
    ) -> Result<()> {
        self.user.require(directory, READ)?;
        let (start, mut entries) = (reply.0.len(), Vec::new());
        for (own, name) in [(1, "."), (2, "..")].into_iter().filter(|(own, _)| *own > cookie) {
            let stat =
                self.share.lookup(directory.node, name).await.unwrap_or_else(|_| directory.stat.clone());
            entries.push(DirEntry { name: name.into(), cookie: own, stat });
        }
        let listed = self.share.list(directory.node, cookie, max_bytes / if plus { 160 } else { 32 }).await;
        let (listed, mut is_end) = listed.map_err(|error| {
            if error.kind == ErrorKind::Invalid { Status::BAD_COOKIE } else { error.into() }
        })?;
        // Cookies stay valid, so their verifier is constant.
        reply.after(self.bucket, directory).u64(0);
        for (index, entry) in entries.into_iter().chain(listed).enumerate() {
            let before = reply.0.len();
            reply
                .words(&[1])
                .u64(entry.stat.node.number())
                .opaque(&decode_name(&entry.name))
                .u64(entry.cookie);
            if plus && self.user.can(directory, EXECUTE) {
                reply
                    .after(self.bucket, &entry.stat)
                    .words(&[1])
                    .opaque(&self.server.handle(self.bucket, entry.stat.node));
            } else if plus {
                reply.words(&[0, 0]);
            }
            if reply.0.len() - start + 12 > max_bytes {
                (index > 0).then_some(()).ok_or(Status::TOO_SMALL)?;
                reply.0.truncate(before);
                is_end = false;
                break;
            }
        }
        reply.words(&[0, is_end.into()]);
        Ok(())
    }
}
