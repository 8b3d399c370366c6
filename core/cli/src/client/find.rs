//! Connects to the node that the options select: a URL, a saved context or a data directory.

use super::Client;
use crate::Global;
use crate::context::{self, Context, LOCAL};
use futures::future::BoxFuture;
use std::ffi::OsStr;
use std::io::ErrorKind;
use std::path::PathBuf;
use stead_client::Key;
use stead_module::{Failure, codes};

/// The error for a failed TLS handshake with a node.
pub const TLS_FAILED: codes::Page = codes::Page {
    code: codes::Code(403),
    title: "TLS connection failed",
    meaning: "The node's certificate is untrusted, expired or for another name, or the port does not use TLS.",
    next: "pass --ca-cert FILE with the output of `stead tls ca`, and use a name that `stead tls status` lists",
};

/// Connects to the node in the data directory, or opens the directory itself.
pub type ConnectLocal = for<'a> fn(&'a Global, Needs) -> BoxFuture<'a, Result<Client, Failure>>;

/// Whether a command requires a running node.
#[derive(Clone, Copy, PartialEq, Eq)]
pub enum Needs {
    /// Read access, which a stopped data directory also provides.
    Read,
    /// A running node.
    Node,
}

/// Finds the node, or opens the directory.
pub async fn find(global: &Global, needs: Needs) -> Result<Client, Failure> {
    find_boxed(global, needs).await
}

fn find_boxed(global: &Global, needs: Needs) -> BoxFuture<'_, Result<Client, Failure>> {
    Box::pin(async move {
        match target(global)? {
            Target::Server => Context::from_options(global)?.connect().await,
            Target::Context(name) => Context::load(&name)?.connect().await.map_err(|failure| {
                match failure.is(codes::NOT_RUNNING) {
                true => failure.next(format!(
                    "check the node of context {name}, or run `stead context use local` to use this machine's"
                )),
                false => failure,
            }
            }),
            Target::Directory(_) => match global.connect_local {
                Some(connect) => connect(global, needs).await,
                None => Err(Failure::usage("this program requires --server")),
            },
        }
    })
}

/// The data directory that was given, if any. Fails for `--server` or a remote context.
pub fn given_directory(global: &Global) -> Result<Option<PathBuf>, Failure> {
    match target(global)? {
        Target::Directory(path) => Ok(path),
        Target::Context(name) => {
            Err(Failure::usage(format!("this command does not work with the remote context {name}"))
                .next("run it on the node's machine, with --data DIR or --context local"))
        }
        Target::Server => Err(Failure::usage("this command does not work with --server")
            .next("run it on the node's machine, with --data DIR")),
    }
}

enum Target {
    Server,
    Context(String),
    Directory(Option<PathBuf>),
}

/// Options take precedence over variables, and variables over the default context.
fn target(global: &Global) -> Result<Target, Failure> {
    let named = |name: String| match name.as_str() {
        LOCAL => Target::Directory(global.data.clone()),
        _ => Target::Context(name),
    };
    let is_option = |variable, value: &OsStr| std::env::var_os(variable).is_none_or(|set| set != value);
    let given = [
        global
            .data
            .as_ref()
            .map(|path| (is_option("STEAD_DATA", path.as_ref()), Target::Directory(Some(path.clone())))),
        global.server.as_ref().map(|url| (is_option("STEAD_SERVER", url.as_ref()), Target::Server)),
        global.context.as_ref().map(|name| (is_option("STEAD_CONTEXT", name.as_ref()), named(name.clone()))),
    ];
    let (options, variables): (Vec<_>, Vec<_>) =
        given.into_iter().flatten().partition(|(is_option, _)| *is_option);
    if options.len() > 1 {
        return Err(Failure::usage("specify only one of --data, --server and --context"));
    }
    match options.into_iter().chain(variables).next() {
        Some((_, target)) => Ok(target),
        None => context::current().map(named),
    }
}

impl Context {
    /// The connection that `--server`, `--ca-cert` and the key options describe.
    pub fn from_options(global: &Global) -> Result<Self, Failure> {
        let url = global.server.as_ref().ok_or_else(|| Failure::usage("--server URL is required"))?;
        let (Some(access_key), Some(secret_key)) = (&global.access_key, &global.secret_key) else {
            return Err(Failure::usage("--server requires an access key and its secret")
                .next("pass --access-key and --secret-key, or set STEAD_ACCESS_KEY and STEAD_SECRET_KEY"));
        };
        Ok(Self {
            session: false,
            ..Self::for_session(url, global.ca_cert.clone(), access_key, &secret_key.0)
        })
    }

    /// The connection of a signed-in user. `server` may lack its scheme.
    pub fn for_session(server: &str, ca_cert: Option<PathBuf>, access_key: &str, secret_key: &str) -> Self {
        let server = match ca_cert {
            _ if server.contains("://") => server.to_owned(),
            Some(_) => format!("https://{server}"),
            None => format!("http://{server}"),
        };
        Self { server, access_key: access_key.into(), secret_key: secret_key.into(), ca_cert, session: true }
    }

    /// Connects to the server.
    pub async fn connect(&self) -> Result<Client, Failure> {
        let (url, key) = (self.server.trim_end_matches('/'), Key::new(&self.access_key, &self.secret_key));
        let client = stead_client::Client::at_url(url, key, self.ca_cert.as_deref()).await;
        let client = client.map_err(|error| match error.kind() {
            ErrorKind::InvalidInput => Failure::usage(format!("invalid --server URL: {error}")),
            ErrorKind::InvalidData => {
                Failure::new(TLS_FAILED.code, format!("cannot connect to {url}: {error}"))
                    .next(TLS_FAILED.next)
            }
            _ => unreachable(url, &error),
        })?;
        Ok(Client::new(client, url.split_once("://").map_or(url, |(_, authority)| authority).to_owned()))
    }
}

/// The error for a failed connection.
pub fn unreachable(address: &str, error: &std::io::Error) -> Failure {
    Failure::new(codes::NOT_RUNNING, format!("cannot connect to the node at {address}: {error}"))
}
