//! Open files, directory entries and their metadata.

use crate::NAME;
use crate::session::Session;
use bytes::{Buf, Bytes};
use dav_server::fs::{DavDirEntry, DavFile, DavMetaData, FsError, FsFuture, FsResult, OpenOptions};
use futures::future::{FutureExt, ready};
use std::io::SeekFrom;
use std::time::{Duration, SystemTime, UNIX_EPOCH};
use stead_event::Timestamp;
use stead_files::{Download, ErrorKind, Kind, Result, Stat, Upload};

#[derive(Clone, Debug)]
pub struct Metadata {
    size: u64,
    /// Nanoseconds.
    modified: i64,
    /// Absent for a directory.
    etag: Option<String>,
}

impl Metadata {
    pub fn directory(modified: Timestamp) -> Self {
        Self { size: 0, modified: modified.as_micros().saturating_mul(1000), etag: None }
    }
}

impl From<Stat> for Metadata {
    fn from(stat: Stat) -> Self {
        Self {
            size: stat.size,
            modified: stat.mtime,
            etag: (stat.kind != Kind::Directory).then_some(stat.etag),
        }
    }
}

impl DavMetaData for Metadata {
    fn len(&self) -> u64 {
        self.size
    }

    fn modified(&self) -> FsResult<SystemTime> {
        Ok(UNIX_EPOCH + Duration::from_nanos(self.modified.max(0) as u64))
    }

    fn is_dir(&self) -> bool {
        self.etag.is_none()
    }

    fn etag(&self) -> Option<String> {
        self.etag.clone().or_else(|| Some(format!("{:x}", self.modified)))
    }
}

pub struct Entry(pub String, pub Metadata);

impl DavDirEntry for Entry {
    fn name(&self) -> Vec<u8> {
        stead_files::decode_name(&self.0)
    }

    fn metadata(&self) -> FsFuture<'_, Box<dyn DavMetaData>> {
        ready(Ok(Box::new(self.1.clone()) as _)).boxed()
    }
}

pub struct File {
    session: Session,
    offset: u64,
    is_append: bool,
    stat: Option<Stat>,
    download: Option<Download>,
    upload: Option<Upload>,
    /// The bytes that the request announced and has not sent yet.
    missing: Option<i128>,
}

impl std::fmt::Debug for File {
    fn fmt(&self, f: &mut std::fmt::Formatter<'_>) -> std::fmt::Result {
        f.write_str("File")
    }
}

impl File {
    pub fn download(session: Session, download: Download) -> Self {
        Self {
            session,
            offset: 0,
            is_append: false,
            stat: Some(download.stat.clone()),
            download: Some(download),
            upload: None,
            missing: None,
        }
    }

    pub fn upload(session: Session, upload: Upload, options: &OpenOptions) -> Self {
        let offset = if options.append { upload.size() } else { 0 };
        Self {
            session,
            offset,
            is_append: options.append,
            stat: None,
            download: None,
            upload: Some(upload),
            missing: options.size.map(i128::from),
        }
    }

    /// The library flushes before it checks the length, so that is checked here.
    pub async fn finish(&mut self) -> Result<()> {
        let upload = self.upload.take().filter(|_| self.missing.is_none_or(|missing| missing == 0));
        self.stat = Some(
            upload
                .ok_or_else(|| ErrorKind::Invalid.with("the body does not have the announced length"))?
                .finish()
                .await?,
        );
        Ok(())
    }
}

impl DavFile for File {
    fn metadata(&mut self) -> FsFuture<'_, Box<dyn DavMetaData>> {
        ready(
            self.stat.clone().map(|stat| Box::new(Metadata::from(stat)) as _).ok_or(FsError::GeneralFailure),
        )
        .boxed()
    }

    fn write_buf(&mut self, mut buffer: Box<dyn Buf + Send>) -> FsFuture<'_, ()> {
        self.write_bytes(buffer.copy_to_bytes(buffer.remaining()))
    }

    fn write_bytes(&mut self, bytes: Bytes) -> FsFuture<'_, ()> {
        let (offset, len, upload) = (self.offset, bytes.len() as u64, self.upload.as_mut());

        self.offset = offset.saturating_add(len);
        self.missing = self.missing.map(|missing| missing - i128::from(len));
        self.session.0.server.host.context().metrics.received(NAME, len);
        self.session.run(async move { upload.ok_or(ErrorKind::Invalid)?.write(offset, &bytes).await })
    }

    fn read_bytes(&mut self, count: usize) -> FsFuture<'_, Bytes> {
        let Self { session, offset, download, .. } = self;
        let metrics = session.0.server.host.context().metrics.clone();
        session.run(async move {
            let bytes = download.as_ref().ok_or(ErrorKind::Invalid)?.read(*offset, count).await?;
            *offset += bytes.len() as u64;
            metrics.sent(NAME, bytes.len() as u64);
            Ok(bytes)
        })
    }

    fn seek(&mut self, position: SeekFrom) -> FsFuture<'_, u64> {
        let SeekFrom::Start(offset) = position else {
            return ready(Err(FsError::NotImplemented)).boxed();
        };
        if !self.is_append {
            self.offset = offset;
        }
        ready(Ok(self.offset)).boxed()
    }

    fn flush(&mut self) -> FsFuture<'_, ()> {
        async move { self.finish().await.map_err(|error| self.session.error(error)) }.boxed()
    }
}
