//! The address and credentials of external storage, as given on the command line and kept in the log.

use clap::Subcommand;
use schemars::JsonSchema;
use serde::{Deserialize, Serialize};
use std::fmt;
use std::path::{Path, PathBuf};
use std::sync::Arc;
use stead_module::api::{ApiError, StatusCode};
use stead_module::auth::Caller;
use stead_module::net::client::TcpEndpoint;
use stead_module::{Failure, codes};
use stead_remote::{Storage, StorageError};
use stead_runtime::Tasks;
use stead_store_ceph::{CephStorage, Options};
use stead_store_opendal::{OpendalStorage, Server};

/// A storage location. Files and directories must have the same path on every node that uses them.
#[derive(Clone, PartialEq, Serialize, Deserialize, JsonSchema, Subcommand)]
#[serde(tag = "type", rename_all = "lowercase", deny_unknown_fields)]
pub enum Location {
    /// A Ceph pool
    #[command(after_help = "Example:\n  stead store add main ceph --conf /etc/ceph/ceph.conf --pool stead")]
    Ceph {
        /// Ceph's configuration file
        #[arg(long, value_name = "FILE")]
        conf: PathBuf,
        /// An existing pool
        #[arg(long)]
        pool: String,
        /// The Ceph user, without `client.`
        #[arg(long, default_value = "admin")]
        user: String,
        /// The user's keyring [default: as in the configuration]
        #[arg(long, value_name = "FILE")]
        keyring: Option<PathBuf>,
    },
    /// A directory; for a store, every node must mount it
    #[command(
        visible_alias = "directory",
        after_help = "Example:\n  stead store add nas dir --path /mnt/nas"
    )]
    Dir {
        /// An existing directory
        #[arg(long, value_name = "DIR")]
        path: PathBuf,
    },
    /// A bucket on an S3 server
    #[command(after_help = "Example:
  stead store add cold s3 --url https://s3.example.org/my-bucket

The credentials are read from AWS_ACCESS_KEY_ID and AWS_SECRET_ACCESS_KEY.")]
    S3 {
        /// http[s]://HOST[:PORT]/BUCKET[/PREFIX]
        #[arg(long)]
        url: String,
        /// The bucket's region
        #[arg(long, default_value = "us-east-1")]
        region: String,
        /// CA certificates to trust, instead of the system's
        #[arg(long, value_name = "FILE")]
        ca: Option<PathBuf>,
        /// The access key's id.
        #[arg(skip)]
        key_id: String,
        /// Its secret.
        #[arg(skip)]
        secret: String,
    },
    /// A collection on a WebDAV server
    #[command(after_help = "Example:
  stead store add box webdav --url https://dav.example.org/stead --user me

The password is read from STEAD_WEBDAV_PASSWORD.")]
    Webdav {
        /// http[s]://HOST[:PORT][/PATH]
        #[arg(long)]
        url: String,
        /// The user name
        #[arg(long)]
        user: Option<String>,
        /// CA certificates to trust, instead of the system's
        #[arg(long, value_name = "FILE")]
        ca: Option<PathBuf>,
        /// The user's password.
        #[arg(skip)]
        password: String,
    },
}

/// The credentials in a definition whose key `location` is a [`Location`].
pub const SECRETS: &[&str] = &["location.key_id", "location.secret", "location.password"];

impl Location {
    /// Fails if it names a directory that this node lacks.
    pub fn check_directory(&self) -> Result<(), ApiError> {
        match self {
            Self::Dir { path } if !path.is_absolute() || !path.is_dir() => {
                Err(ApiError::invalid(format!("{} is not the absolute path of a directory", path.display())))
            }
            _ => Ok(()),
        }
    }

    /// The connection options, if this is a Ceph pool.
    pub fn ceph_options(&self, namespace: &str, prefix: &str) -> Option<Options> {
        let Self::Ceph { conf, pool, user, keyring } = self else {
            return None;
        };
        Some(Options {
            conf: conf.clone(),
            keyring: keyring.clone(),
            user: user.trim_start_matches("client.").to_owned(),
            pool: pool.clone(),
            namespace: namespace.to_owned(),
            prefix: prefix.to_owned(),
        })
    }

    /// Makes paths absolute and reads the credentials from the environment, after parsing a command line.
    pub fn complete(mut self) -> Result<Self, Failure> {
        let variable = |name: &str| {
            let value = std::env::var(name).ok().filter(|value| !value.trim().is_empty());
            let missing =
                || Failure::usage(format!("{name} is not set")).next("export it and repeat the command");
            value.map(|value| value.trim_end_matches(['\r', '\n']).to_owned()).ok_or_else(missing)
        };
        let paths = match &mut self {
            Self::Ceph { conf, keyring, .. } => [Some(conf), keyring.as_mut()],
            Self::Dir { path } => [Some(path), None],
            Self::S3 { ca, key_id, secret, .. } => {
                (*key_id, *secret) = (variable("AWS_ACCESS_KEY_ID")?, variable("AWS_SECRET_ACCESS_KEY")?);
                [ca.as_mut(), None]
            }
            Self::Webdav { user, ca, password, .. } => {
                if user.is_some() {
                    *password = variable("STEAD_WEBDAV_PASSWORD")?;
                }
                [ca.as_mut(), None]
            }
        };
        for path in paths.into_iter().flatten() {
            *path = std::path::absolute(&path)
                .map_err(|error| Failure::usage(format!("invalid path: {error}")))?;
        }
        Ok(self)
    }

    /// Replaces the directory, the URL or Ceph's configuration file.
    pub fn set_address(&mut self, address: &str) {
        match self {
            Self::Ceph { conf, keyring, .. } => (*conf, *keyring) = (address.into(), None),
            Self::Dir { path } => *path = address.into(),
            Self::S3 { url, .. } | Self::Webdav { url, .. } => *url = address.into(),
        }
    }

    /// Opens the objects below `prefix`. In Ceph they are in the tenant's namespace. `create` prepares a new prefix.
    pub async fn open(
        &self,
        tenant: &str,
        prefix: &str,
        create: bool,
        tasks: &Tasks,
    ) -> Result<Arc<dyn Storage>, StorageError> {
        Ok(match self {
            Self::Ceph { .. } => {
                let options = self.ceph_options(tenant, prefix).expect("the location is a Ceph pool");
                Arc::new(CephStorage::connect(options).await?)
            }
            Self::Dir { path } => Arc::new(OpendalStorage::directory(path, prefix, create).await?),
            Self::S3 { url, region, ca, key_id, secret } => {
                let server = server(url, ca.as_deref(), (key_id, secret), tasks)?;
                if server.path.trim_matches('/').is_empty() {
                    return Err(StorageError::failed("the URL must name a bucket: https://HOST/BUCKET"));
                }
                Arc::new(OpendalStorage::s3(server, region, prefix)?)
            }
            Self::Webdav { url, user, ca, password } => {
                let credentials = (user.as_deref().unwrap_or_default(), password.as_str());
                Arc::new(OpendalStorage::webdav(server(url, ca.as_deref(), credentials, tasks)?, prefix)?)
            }
        })
    }
}

/// A service that returns the id and location of the external store with this name.
pub struct FindStore(pub Box<FindStoreFn>);

type FindStoreFn = dyn Fn(&str) -> Result<Option<(u64, Location)>, Failure> + Send + Sync;

fn server<'a>(
    url: &'a str,
    ca: Option<&Path>,
    credentials: (&'a str, &'a str),
    tasks: &Tasks,
) -> Result<Server<'a>, StorageError> {
    // The URL is not quoted, because it could hold a password.
    let invalid = || {
        StorageError::failed(
            "invalid URL: expected http[s]://HOST[:PORT]/PATH, without credentials or a query",
        )
    };
    let mut endpoint = TcpEndpoint::from_url(url).map_err(|_| invalid())?;
    let path =
        url.strip_prefix(&endpoint.origin()).filter(|path| !path.contains(['?', '#'])).ok_or_else(invalid)?;
    endpoint.ca = ca.map(Path::to_owned);
    Ok(Server { endpoint, path, credentials, tasks: tasks.clone() })
}

/// Shows no credentials.
impl fmt::Display for Location {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        let without_user = |url: &'_ str| url.rsplit('@').next().unwrap_or_default().to_owned();
        match self {
            Self::Ceph { pool, .. } => write!(f, "ceph {pool}"),
            Self::Dir { path } => write!(f, "dir {}", path.display()),
            Self::S3 { url, .. } => write!(f, "s3 {}", without_user(url)),
            Self::Webdav { url, .. } => write!(f, "webdav {}", without_user(url)),
        }
    }
}

impl fmt::Debug for Location {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        fmt::Display::fmt(self, f)
    }
}

/// Restricts a route to the node's socket. A location makes the node read and write files of its machine.
pub fn require_local(caller: &Caller) -> Result<(), ApiError> {
    if caller.identity.is_local() && caller.via.remote.is_none() {
        return Ok(());
    }
    let message = "this operation is only available through the node's local socket";
    Err(ApiError::new(StatusCode::FORBIDDEN, codes::ACCESS_DENIED, message)
        .next("run the command on a member"))
}

/// Parses a name on the command line, where one that equals a type arrives with a trailing space.
pub fn parse_name(text: &str) -> Result<String, std::convert::Infallible> {
    Ok(text.trim_end().to_owned())
}

/// Checks the name of a store, backup target or friend.
pub fn check_name(name: &str) -> Result<(), Failure> {
    let is_allowed = |byte: u8| matches!(byte, b'a'..=b'z' | b'0'..=b'9' | b'-' | b'_');
    if (1..=63).contains(&name.len()) && name.bytes().all(is_allowed) && !name.starts_with('-') {
        return Ok(());
    }
    let message = format!("invalid name {:?}", name.chars().take(80).collect::<String>());
    Err(Failure::new(codes::INVALID, message)
        .next("use 1 to 63 lowercase letters, digits, hyphens or underscores"))
}
