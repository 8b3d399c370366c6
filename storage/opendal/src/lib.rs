//! Object storage in a directory, an S3 bucket or a WebDAV collection, through OpenDAL.

mod transport;

use async_trait::async_trait;
use bytes::Bytes;
use opendal::layers::RetryLayer;
use opendal::{Builder, ErrorKind, HttpTransporter, OperationContext, Operator, services};
use std::fs::File;
use std::ops::Range;
use std::path::{Path, PathBuf};
use std::time::Duration;
use stead_net::client::{Endpoint, HttpClient, TcpEndpoint};
use stead_remote::{MAX_OBJECT_BYTES, Status, Storage, StorageError, timeout_for};
use stead_runtime::durable;
use stead_runtime::{Rng, Tasks, Threads};

/// Threads for file system calls. A hung mount must not occupy those of other work.
static THREADS: Threads = Threads::new(8);

/// Storage behind an OpenDAL operator.
pub struct OpendalStorage {
    operator: Operator,
    /// Precedes every object name.
    prefix: String,
    /// The directory of all objects, if the storage is a file system.
    directory: Option<PathBuf>,
}

/// An HTTP server, and the path on it.
pub struct Server<'a> {
    /// The address and TLS settings.
    pub endpoint: TcpEndpoint,
    /// The directory that holds the prefix. For S3, it starts with the bucket.
    pub path: &'a str,
    /// The access key or user name, and its secret.
    pub credentials: (&'a str, &'a str),
    /// Runs the connections.
    pub tasks: Tasks,
}

impl OpendalStorage {
    /// Stores objects in `root/prefix`. Without `create`, that must exist: an unmounted disk is not an empty one.
    pub async fn directory(root: &Path, prefix: &str, create: bool) -> Result<Self, StorageError> {
        let (root, prefix) = (root.to_owned(), prefix.to_owned());
        let open = move || {
            let directory = root.join(&prefix);
            if create && !directory.is_dir() {
                let created = std::fs::create_dir(&directory).and_then(|()| durable::sync_parent(&directory));
                created.map_err(|error| {
                    StorageError::Failed(format!("cannot write to {}: {error}", root.display()))
                })?;
            }
            require_directory(&directory)?;
            let operator =
                Operator::new(services::Fs::default().root(&root.to_string_lossy())).map_err(convert)?;
            Ok(Self { operator, prefix, directory: Some(directory) })
        };
        THREADS.run(open).await
    }

    /// Stores objects in a bucket, addressed by path.
    pub fn s3(server: Server<'_>, region: &str, prefix: &str) -> Result<Self, StorageError> {
        let path = server.path.trim_matches('/');
        let (bucket, root) = path.split_once('/').unwrap_or((path, ""));
        let builder = services::S3::default()
            .endpoint(&server.endpoint.origin())
            .bucket(bucket)
            .root(root)
            .region(region)
            .access_key_id(server.credentials.0)
            .secret_access_key(server.credentials.1)
            .disable_config_load()
            .disable_ec2_metadata();
        Self::http(builder, server, prefix)
    }

    /// Stores objects in a WebDAV collection.
    pub fn webdav(server: Server<'_>, prefix: &str) -> Result<Self, StorageError> {
        let builder = services::Webdav::default()
            .endpoint(&format!("{}{}", server.endpoint.origin(), server.path.trim_end_matches('/')))
            .username(server.credentials.0)
            .password(server.credentials.1);
        Self::http(builder, server, prefix)
    }

    fn http(builder: impl Builder, server: Server<'_>, prefix: &str) -> Result<Self, StorageError> {
        let transport = transport::Transport(HttpClient::new(Endpoint::Tcp(server.endpoint), server.tasks));
        let context = OperationContext::new().with_http_transport(HttpTransporter::new(transport));
        let retry = RetryLayer::new().with_min_delay(Duration::from_millis(200)).with_max_times(3);
        let operator = Operator::new(builder).map_err(convert)?.with_context(context).layer(retry);
        Ok(Self { operator, prefix: prefix.to_owned(), directory: None })
    }

    fn path(&self, name: &str) -> String {
        format!("{}/{name}", self.prefix)
    }

    /// Runs `check` on the directory, if the storage is one.
    async fn on_directory<T: Default + Send + 'static>(
        &self,
        check: impl FnOnce(&Path) -> std::io::Result<T> + Send + 'static,
    ) -> Result<T, StorageError> {
        let Some(directory) = self.directory.clone() else {
            return Ok(T::default());
        };
        THREADS
            .run(move || {
                require_directory(&directory).and_then(|()| check(&directory).map_err(StorageError::failed))
            })
            .await
    }

    async fn write(&self, name: &str, bytes: Bytes) -> Result<(), StorageError> {
        let path = self.path(name);
        if self.directory.is_none() {
            return self.operator.write(&path, bytes).await.map(drop).map_err(convert);
        }
        self.on_directory(|_| Ok(())).await?;
        let part = format!("{path}.{:x}.part", Rng::system().below(u64::MAX));
        let mut result = self.operator.write(&part, bytes).await.map(drop);
        if result.is_ok() {
            result = self.operator.rename(&part, &path).await;
        }
        if let Err(error) = result {
            let _ = self.operator.delete(&part).await;
            return Err(convert(error));
        }
        // OpenDAL syncs the file, but not its name.
        let parent = Path::new(name).with_file_name("");
        let sync = move |directory: &Path| {
            File::open(directory.join(parent))?.sync_all()?;
            File::open(directory)?.sync_all()
        };
        self.on_directory(sync).await
    }
}

fn require_directory(path: &Path) -> Result<(), StorageError> {
    let missing = |error| format!("cannot open {}: {error}; is its disk mounted?", path.display());
    path.read_dir().map(drop).map_err(|error| StorageError::Failed(missing(error)))
}

/// Omits OpenDAL's context, which holds whole requests and responses.
fn convert(error: opendal::Error) -> StorageError {
    let source = std::error::Error::source(&error).map(ToString::to_string);
    let text = source.unwrap_or_else(|| error.message().to_owned());
    // Proxies respond with HTML pages.
    let title = text.split_once("<title>").and_then(|(_, rest)| rest.split_once("</title>"));
    let words = Vec::from_iter(title.map_or(&*text, |(title, _)| title).split_whitespace());
    let detail: String = words.join(" ").chars().take(300).collect();
    match error.kind() {
        ErrorKind::NotFound => StorageError::NotFound,
        ErrorKind::PermissionDenied => {
            StorageError::Failed(format!("access was denied; check the credentials ({detail})"))
        }
        _ => StorageError::Failed(detail),
    }
}

async fn limit<T>(
    bytes: usize,
    request: impl Future<Output = Result<T, StorageError>>,
) -> Result<T, StorageError> {
    let result = tokio::time::timeout(timeout_for(bytes), request).await;
    result.unwrap_or_else(|_| Err(StorageError::failed("the storage did not respond in time")))
}

#[async_trait]
impl Storage for OpendalStorage {
    async fn put(&self, name: &str, bytes: Bytes) -> Result<(), StorageError> {
        match limit(bytes.len(), self.write(name, bytes)).await {
            Err(StorageError::NotFound) => {
                Err(StorageError::failed("the bucket or directory does not exist"))
            }
            result => result,
        }
    }

    async fn get(&self, name: &str, range: Option<Range<u64>>) -> Result<Bytes, StorageError> {
        let bytes = range
            .as_ref()
            .map_or(MAX_OBJECT_BYTES / 2, |range| range.end.saturating_sub(range.start) as usize);
        let read = async {
            let path = self.path(name);
            let result = match range {
                Some(range) => match self.operator.read_with(&path).range(range.clone()).await {
                    // A truncated object is damage, not an outage.
                    Err(error)
                        if error.kind() != ErrorKind::NotFound
                            && self
                                .operator
                                .stat(&path)
                                .await
                                .is_ok_and(|object| object.content_length() < range.end) =>
                    {
                        Ok(Default::default())
                    }
                    result => result,
                },
                None => self.operator.read(&path).await,
            };
            match result.map_err(convert) {
                Err(StorageError::NotFound) => {
                    self.on_directory(|_| Ok(())).await.and(Err(StorageError::NotFound))
                }
                result => Ok(result?.to_bytes()),
            }
        };
        limit(bytes, read).await
    }

    async fn delete(&self, name: &str) -> Result<(), StorageError> {
        limit(0, async { self.operator.delete(&self.path(name)).await.map_err(convert) }).await
    }

    async fn list(&self, directory: &str) -> Result<Vec<String>, StorageError> {
        let list = async {
            self.on_directory(|_| Ok(())).await?;
            self.operator.list(&format!("{}/", self.path(directory))).await.map_err(convert)
        };
        match limit(MAX_OBJECT_BYTES, list).await {
            Err(StorageError::NotFound) => Ok(Vec::new()),
            entries => {
                let files = entries?.into_iter().filter(|entry| entry.metadata().is_file());
                Ok(files.map(|entry| entry.name().to_owned()).collect())
            }
        }
    }

    async fn status(&self) -> Result<Status, StorageError> {
        let free_bytes =
            limit(0, self.on_directory(|path| stead_runtime::free_bytes(path).map(Some))).await?;
        Ok(Status { free_bytes, ..Status::default() })
    }
}
