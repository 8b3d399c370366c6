//! The file system of one request. Its root lists the buckets.

use crate::file::{Entry, File, Metadata};
use crate::overwrite::Overwrite;
use crate::server::Server;
use dav_server::davpath::DavPath;
use dav_server::fs::{
    DavDirEntry, DavFile, DavFileSystem, DavMetaData, DavProp, FsError, FsFuture, FsStream, OpenOptions,
    ReadDirMeta,
};
use futures::future::{BoxFuture, FutureExt, ready};
use futures::{StreamExt, TryStreamExt, stream};
use http::StatusCode;
use http::request::Parts;
use std::sync::{Arc, OnceLock};
use stead_files::{Change, Error, ErrorKind, Kind, NewFile, Node, Result, Share, Stat, Time, encode_name};
use stead_module::auth::{Caller, ObjectError};

/// Dead properties are extended attributes named `user.dav.{NAMESPACE}NAME`.
const PROPERTY: &str = "user.dav.{";

pub struct Context {
    pub server: Server,
    pub caller: Caller,
    /// The status and cause of the first error that the library cannot report.
    pub failure: OnceLock<(StatusCode, String)>,
    pub destination: Overwrite,
    /// The source of a `COPY`, and the number of segments in its destination.
    pub copy: OnceLock<(Vec<String>, usize)>,
    /// The modification time of an upload, if the client sets it.
    pub mtime: OnceLock<i64>,
    /// The ETag that the request's conditions were evaluated against.
    seen: OnceLock<Option<String>>,
    bucket: String,
    is_conditional: bool,
    is_lock: bool,
    overwrite: bool,
}

impl Context {
    pub fn new(server: Server, caller: Caller, parts: &Parts) -> Self {
        Self {
            server,
            caller,
            failure: OnceLock::new(),
            destination: Overwrite::default(),
            copy: OnceLock::new(),
            mtime: OnceLock::new(),
            seen: OnceLock::new(),
            is_conditional: ["if-match", "if-none-match", "if-unmodified-since", "if"]
                .iter()
                .any(|name| parts.headers.contains_key(*name)),
            bucket: parts.uri.path().split('/').nth(1).unwrap_or_default().to_owned(),
            is_lock: parts.method == "LOCK",
            overwrite: parts.headers.get("overwrite").is_none_or(|value| value != "F"),
        }
    }
}

#[derive(Clone)]
pub struct Session(pub Arc<Context>);

impl std::fmt::Debug for Session {
    fn fmt(&self, f: &mut std::fmt::Formatter<'_>) -> std::fmt::Result {
        f.write_str("Session")
    }
}

/// The key segments of a path, starting with the bucket.
pub fn segments(path: &DavPath) -> Result<Vec<String>> {
    let names = path.as_bytes().split(|byte| *byte == b'/');
    names.filter(|name| !name.is_empty()).map(encode_name).collect()
}

fn borrowed(names: &[String]) -> Vec<&str> {
    names.iter().map(String::as_str).collect()
}

impl Session {
    pub fn error(&self, error: Error) -> FsError {
        let (status, mapped) = match error.kind {
            ErrorKind::NotFound | ErrorKind::Stale | ErrorKind::NotDirectory => return FsError::NotFound,
            ErrorKind::Exists | ErrorKind::NotEmpty => return FsError::Exists,
            ErrorKind::Denied | ErrorKind::NotPermitted | ErrorKind::ReadOnly | ErrorKind::TooManyLinks => {
                return FsError::Forbidden;
            }
            ErrorKind::IsDirectory => (StatusCode::METHOD_NOT_ALLOWED, FsError::Forbidden),
            // A member of a copied folder is reported with the library's status.
            ErrorKind::Invalid => (StatusCode::BAD_REQUEST, FsError::Forbidden),
            ErrorKind::NameTooLong => (StatusCode::URI_TOO_LONG, FsError::PathTooLong),
            ErrorKind::NoSpace | ErrorKind::Quota => {
                (StatusCode::INSUFFICIENT_STORAGE, FsError::InsufficientStorage)
            }
            ErrorKind::TooLarge => (StatusCode::PAYLOAD_TOO_LARGE, FsError::TooLarge),
            ErrorKind::CrossDevice => (StatusCode::BAD_GATEWAY, FsError::IsRemote),
            ErrorKind::InUse => (StatusCode::LOCKED, FsError::Forbidden),
            ErrorKind::Conflict => (StatusCode::PRECONDITION_FAILED, FsError::GeneralFailure),
            ErrorKind::Unavailable => (StatusCode::SERVICE_UNAVAILABLE, FsError::GeneralFailure),
            ErrorKind::Io => (StatusCode::INTERNAL_SERVER_ERROR, FsError::GeneralFailure),
        };
        let _ = self.0.failure.set((status, self.message(&error)));
        mapped
    }

    /// The cause of an error, without the names of the folders above the caller's shares.
    pub fn message(&self, error: &Error) -> String {
        self.0.caller.identity.shown_message(&error.message, str::to_owned)
    }

    /// Like [`Self::error`], where the library would ignore the error.
    pub fn report(&self, error: Error) -> FsError {
        if matches!(error.kind, ErrorKind::Denied | ErrorKind::NotPermitted | ErrorKind::Stale) {
            let status =
                if error.kind == ErrorKind::Stale { StatusCode::CONFLICT } else { StatusCode::FORBIDDEN };
            let _ = self.0.failure.set((status, self.message(&error)));
        }
        self.error(error)
    }

    pub fn run<'a, T: 'a>(&'a self, work: impl Future<Output = Result<T>> + Send + 'a) -> FsFuture<'a, T> {
        work.map(|result| result.map_err(|error| self.error(error))).boxed()
    }

    /// The bucket of a path, and the path within it.
    fn split(&self, path: &DavPath) -> Result<(Share, Vec<String>)> {
        let names = segments(path)?;
        let (bucket, names) = names.split_first().ok_or(ErrorKind::NotPermitted)?;
        Ok((self.0.server.files.share(bucket, self.0.caller.clone()), names.to_vec()))
    }

    async fn resolve(&self, path: &DavPath) -> Result<(Share, Stat)> {
        let (share, names) = self.split(path)?;
        let stat = share.resolve(&borrowed(&names)).await?;
        Ok((share, stat))
    }

    pub async fn stat(&self, path: &DavPath) -> Result<Stat> {
        Ok(self.resolve(path).await?.1)
    }

    /// Whether a path is a folder that the caller can see, but not list. The library reports other errors itself.
    pub async fn is_closed_folder(&self, path: &DavPath) -> bool {
        let Ok((share, stat)) = self.resolve(path).await else {
            return false;
        };
        stat.kind == Kind::Directory && matches!(share.permits(stat.node).await, Ok((false, _)))
    }

    /// An outage must not read as an absent file, which `If-None-Match: *` would then overwrite.
    async fn current_etag(&self, path: &DavPath) -> Result<Option<String>> {
        match self.stat(path).await {
            Ok(stat) => Ok(Some(stat.etag)),
            Err(error) if matches!(error.kind, ErrorKind::Io | ErrorKind::Unavailable) => Err(error),
            Err(_) => Ok(None),
        }
    }

    pub async fn set_mtime(&self, path: &DavPath, nanos: i64) -> Result<()> {
        let (share, stat) = self.resolve(path).await?;
        let change = Change { mtime: Some(Time::At(nanos)), ..Change::default() };
        if stat.mtime != nanos {
            share.set(stat.node, &change, false).await?;
        }
        Ok(())
    }

    /// The directory of a path, and the name in it.
    async fn parent(&self, path: &DavPath) -> Result<(Share, Node, String)> {
        let (share, mut names) = self.split(path)?;
        let name = names.pop().ok_or(ErrorKind::NotPermitted)?;
        let node = share.resolve(&borrowed(&names)).await?.node;
        Ok((share, node, name))
    }

    async fn open_for_writing(&self, path: &DavPath, options: OpenOptions) -> Result<File> {
        let (share, names) = self.split(path)?;
        let names = borrowed(&names);
        let mut upload = share.upload(&names, !options.truncate, self.0.is_conditional).await?;
        if self.0.is_conditional && self.0.seen.get() != Some(&self.current_etag(path).await?) {
            return Err(ErrorKind::Conflict.with("the file changed during the request"));
        }
        if let Some(size) = options.size.filter(|_| options.truncate) {
            upload.reserve(size)?;
        }
        if let Some(mtime) = self.0.mtime.get() {
            upload.set_mtime(*mtime);
        }
        let mut file = File::upload(self.clone(), upload, &options);
        // Locking an unused path creates an empty file, which the library does not flush.
        if self.0.is_lock {
            file.finish().await?;
        }
        Ok(file)
    }

    async fn copy_file(&self, from: &DavPath, to: &DavPath) -> Result<()> {
        let ((source, stat), (destination, names)) = (self.resolve(from).await?, self.split(to)?);
        let (content, path) = (source.download(stat.node).await?, segments(to)?);
        let names = borrowed(&names);
        match !self.0.destination.reuse(&path, false) && self.0.destination.contains(&path) {
            true => destination.copy_over_directory(content, &names).await,
            false => destination.copy(content, &names, self.0.overwrite).await,
        }
    }

    /// Gives a directory of a `COPY` the restrictions of its original. The library only asks for an empty directory.
    async fn copy_restricted_directory(&self, path: &DavPath) -> Result<bool> {
        let Some((source, depth)) = self.0.copy.get() else {
            return Ok(false);
        };
        let original: Vec<String> =
            source.iter().cloned().chain(segments(path)?.into_iter().skip(*depth)).collect();
        let Some((bucket, names)) = original.split_first() else {
            return Ok(false);
        };

        let source = self.0.server.files.share(bucket, self.0.caller.clone());
        let node = source.resolve(&borrowed(names)).await?.node;
        let (share, directory, name) = self.parent(path).await?;
        share.copy_restricted_directory((&source, node), directory, &name).await
    }

    /// Renames a file that a copied directory replaces, and deletes it only if the copy succeeds.
    async fn set_aside(&self, path: &DavPath) -> Result<()> {
        let (share, directory, name) = self.parent(path).await?;
        let id = u32::from_le_bytes(self.0.server.host.context().rng.bytes());
        let aside = format!("{}.replaced-{id:08x}", &name[..name.floor_char_boundary(200)]);
        share.rename((directory, &name), (directory, &aside), false).await?;
        let mut path = segments(path)?;
        path.pop();
        path.push(aside);
        self.0.destination.add_file(&path);
        Ok(())
    }

    async fn remove(&self, path: &DavPath, is_directory: bool) -> Result<()> {
        let path = segments(path)?;
        match self.0.destination.postpone(&path, is_directory) {
            true => Ok(()),
            false => self.remove_now(&path, is_directory).await,
        }
    }

    async fn remove_now(&self, path: &[String], is_directory: bool) -> Result<()> {
        let [bucket, parents @ .., name] = path else {
            return Err(ErrorKind::NotPermitted.into());
        };
        let share = self.0.server.files.share(bucket, self.0.caller.clone());
        share.remove(share.resolve(&borrowed(parents)).await?.node, name, is_directory).await
    }

    /// Deletes the entries of the old destination that were not replaced.
    pub async fn remove_postponed(&self) -> Result<()> {
        for (path, is_directory) in self.0.destination.take().into_iter().rev() {
            match self.remove_now(&path, is_directory).await {
                // An implicit directory can vanish with its last entry.
                Err(error) if matches!(error.kind, ErrorKind::NotFound | ErrorKind::NotDirectory) => {}
                result => result?,
            }
        }
        Ok(())
    }

    async fn properties(&self, path: &DavPath) -> Result<Vec<DavProp>> {
        let (share, stat) = self.resolve(path).await?;
        let properties = share.xattrs(stat.node).await?.into_iter().filter_map(|(name, xml)| {
            let (namespace, name) = name.strip_prefix(PROPERTY)?.rsplit_once('}')?;
            let namespace = Some(namespace.to_owned()).filter(|namespace| !namespace.is_empty());
            // Other protocols can store any bytes here.
            crate::server::check_xml(&xml).ok()?;
            xmltree::Element::parse(&xml[..]).ok()?;
            Some(DavProp { name: name.to_owned(), prefix: None, namespace, xml: Some(xml.into()) })
        });
        Ok(properties.collect())
    }
}

impl DavFileSystem for Session {
    fn open<'a>(&'a self, path: &'a DavPath, options: OpenOptions) -> FsFuture<'a, Box<dyn DavFile>> {
        self.run(async move {
            if options.write {
                return Ok(Box::new(self.open_for_writing(path, options).await?) as _);
            }
            let (share, stat) = self.resolve(path).await?;
            Ok(Box::new(File::download(self.clone(), share.download(stat.node).await?)) as _)
        })
    }

    fn read_dir<'a>(
        &'a self,
        path: &'a DavPath,
        _: ReadDirMeta,
    ) -> FsFuture<'a, FsStream<Box<dyn DavDirEntry>>> {
        self.run(async move {
            if segments(path)?.is_empty() {
                let buckets =
                    self.0.server.files.objects().list_buckets(&self.0.caller.identity)?.into_iter();
                let entries = buckets.map(|(name, bucket)| {
                    Ok(Box::new(Entry(name, Metadata::directory(bucket.created))) as _)
                });
                return Ok(stream::iter(entries).boxed());
            }
            let ((share, stat), session) = (self.resolve(path).await?, self.clone());
            let pages = stream::try_unfold(Some(0), move |cookie| {
                let share = share.clone();
                async move {
                    let Some(cookie) = cookie else { return Ok(None) };
                    let (entries, is_end) = share.list(stat.node, cookie, 500).await?;
                    let next = entries.last().map(|entry| entry.cookie).filter(|_| !is_end);
                    let entries = entries.into_iter().map(|entry| {
                        Result::Ok(Box::new(Entry(entry.name, entry.stat.into())) as Box<dyn DavDirEntry>)
                    });
                    Result::Ok(Some((stream::iter(entries), next)))
                }
            });
            Ok(pages.try_flatten().map_err(move |error| session.report(error)).boxed())
        })
    }

    fn metadata<'a>(&'a self, path: &'a DavPath) -> FsFuture<'a, Box<dyn DavMetaData>> {
        self.run(async move {
            if segments(path)?.is_empty() {
                return Ok(Box::new(Metadata::directory(self.0.server.host.context().now())) as _);
            }
            let stat = self.stat(path).await;
            let _ = self.0.seen.set(stat.as_ref().ok().map(|stat| stat.etag.clone()));
            Ok(Box::new(Metadata::from(stat?)) as _)
        })
    }

    fn create_dir<'a>(&'a self, path: &'a DavPath) -> FsFuture<'a, ()> {
        self.run(async move {
            let names = segments(path)?;
            if self.0.destination.reuse(&names, true) {
                return self.copy_restricted_directory(path).await.map(drop);
            }
            if self.0.destination.reuse(&names, false) {
                self.set_aside(path).await?;
            }
            if self.stat(path).await.is_ok() {
                return Err(ErrorKind::Exists.into());
            }
            if let [bucket] = &names[..] {
                return match self
                    .0
                    .server
                    .files
                    .objects()
                    .create_bucket(bucket, Default::default(), self.0.caller.clone())
                    .await
                {
                    Err(ObjectError::BucketExists(_) | ObjectError::BucketOwnedByOther(_)) => {
                        Err(ErrorKind::Exists.into())
                    }
                    Err(error @ ObjectError::BucketName { .. }) => {
                        Err(ErrorKind::Invalid.with(error.to_string()))
                    }
                    created => Ok(created?),
                };
            }
            if self.copy_restricted_directory(path).await? {
                return Ok(());
            }
            let (share, directory, name) = self.parent(path).await?;
            share
                .create(directory, &name, &NewFile { kind: Kind::Directory, ..NewFile::default() })
                .await
                .map(drop)
        })
    }

    fn remove_dir<'a>(&'a self, path: &'a DavPath) -> FsFuture<'a, ()> {
        self.run(self.remove(path, true))
    }

    fn remove_file<'a>(&'a self, path: &'a DavPath) -> FsFuture<'a, ()> {
        self.run(self.remove(path, false))
    }

    fn rename<'a>(&'a self, from: &'a DavPath, to: &'a DavPath) -> FsFuture<'a, ()> {
        self.run(async move {
            if segments(from)?.first() != segments(to)?.first() {
                let (source, names) = self.split(from)?;
                source.check_delete(&borrowed(&names)).await?;
                self.copy_file(from, to).await?;
                return self.remove(from, false).await;
            }
            let ((share, from, from_name), (_, to, to_name)) =
                (self.parent(from).await?, self.parent(to).await?);
            match self.0.destination.take().is_empty() {
                true => share.rename((from, &from_name), (to, &to_name), self.0.overwrite).await,
                false => share.rename_over((from, &from_name), (to, &to_name)).await,
            }
        })
    }

    fn copy<'a>(&'a self, from: &'a DavPath, to: &'a DavPath) -> FsFuture<'a, ()> {
        self.run(self.copy_file(from, to))
    }

    fn have_props<'a>(&'a self, path: &'a DavPath) -> BoxFuture<'a, bool> {
        ready(path.as_bytes() != b"/").boxed()
    }

    fn patch_props<'a>(
        &'a self,
        path: &'a DavPath,
        patch: Vec<(bool, DavProp)>,
    ) -> FsFuture<'a, Vec<(StatusCode, DavProp)>> {
        self.run(async move {
            let xattrs = patch.iter().map(|(set, property)| {
                let name = format!(
                    "{PROPERTY}{}}}{}",
                    property.namespace.as_deref().unwrap_or_default(),
                    property.name
                );
                (name, set.then(|| property.xml.clone().unwrap_or_default().into()))
            });
            let (change, (share, stat)) =
                (Change { xattrs: xattrs.collect(), ..Change::default() }, self.resolve(path).await?);
            share.set(stat.node, &change, false).await?;
            Ok(patch
                .into_iter()
                .map(|(_, property)| (StatusCode::OK, DavProp { xml: None, ..property }))
                .collect())
        })
    }

    fn get_props<'a>(&'a self, path: &'a DavPath, with_values: bool) -> FsFuture<'a, Vec<DavProp>> {
        self.run(async move {
            let properties = self.properties(path).await?.into_iter();
            Ok(properties
                .map(|property| DavProp { xml: property.xml.filter(|_| with_values), ..property })
                .collect())
        })
    }

    fn get_prop<'a>(&'a self, path: &'a DavPath, wanted: DavProp) -> FsFuture<'a, Vec<u8>> {
        self.run(async move {
            let name =
                |property: &DavProp| (property.namespace.clone().unwrap_or_default(), property.name.clone());
            let found =
                self.properties(path).await?.into_iter().find(|property| name(property) == name(&wanted));
            Ok(found.and_then(|property| property.xml).ok_or(ErrorKind::NotFound)?)
        })
    }

    fn get_quota(&self) -> FsFuture<'_, (u64, Option<u64>)> {
        self.run(async move {
            let usage =
                self.0.server.files.share(&self.0.bucket, self.0.caller.clone()).usage_at(Node::ROOT).await?;
            Ok((usage.bytes, Some(usage.bytes + usage.free_bytes)))
        })
    }
}
