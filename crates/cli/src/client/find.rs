//! Where the node is: in a data directory, at a URL, or nowhere (then the directory itself is read).

use super::Client;
use crate::Global;
use futures::future::BoxFuture;
use std::path::PathBuf;
use stead_client::Key;
use stead_module::{Failure, codes};

/// Connects to the node in the data directory, or opens the directory itself.
pub type ConnectLocal = for<'a> fn(&'a Global, Needs) -> BoxFuture<'a, Result<Client, Failure>>;

/// What a command needs of a node.
#[derive(Clone, Copy, PartialEq, Eq)]
pub enum Needs {
    /// Only reading: the directory will do.
    Read,
    /// A running node.
    Node,
}

/// Finds the node, or opens the directory.
pub async fn find(global: &Global, needs: Needs) -> Result<Client, Failure> {
    match place(global)? {
        Place::Server(url) => server(global, &url).await,
        Place::Directory(_) => match global.connect_local {
            Some(connect) => connect(global, needs).await,
            None => Err(Failure::usage("this program requires --server")),
        },
    }
}

/// The data directory that was given, if any. Fails for `--server`.
pub fn given_directory(global: &Global) -> Result<Option<PathBuf>, Failure> {
    match place(global)? {
        Place::Directory(path) => Ok(path),
        Place::Server(_) => Err(Failure::usage("this command does not work with --server")
            .next("run it on the node's machine, with --data DIR")),
    }
}

enum Place {
    Server(String),
    Directory(Option<PathBuf>),
}

/// What was typed wins over what the environment says; between equals, the directory.
fn place(global: &Global) -> Result<Place, Failure> {
    let typed = |name: &str, value: &std::ffi::OsStr| std::env::var_os(name).is_none_or(|var| var != value);
    match (&global.data, &global.server) {
        (Some(data), Some(url)) => {
            let data_typed = typed("STEAD_DATA", data.as_os_str());
            let server_typed = typed("STEAD_SERVER", url.as_ref());
            match (data_typed, server_typed) {
                (true, true) => Err(Failure::usage("--data and --server cannot be combined")),
                (false, true) => Ok(Place::Server(url.clone())),
                _ => Ok(Place::Directory(Some(data.clone()))),
            }
        }
        (Some(data), None) => Ok(Place::Directory(Some(data.clone()))),
        (None, Some(url)) => Ok(Place::Server(url.clone())),
        (None, None) => Ok(Place::Directory(None)),
    }
}

async fn server(global: &Global, url: &str) -> Result<Client, Failure> {
    let authority = authority(url)?;
    let (Some(access_key), Some(secret_key)) = (&global.access_key, &global.secret_key) else {
        return Err(Failure::usage("--server requires an access key and its secret")
            .next("pass --access-key and --secret-key, or set STEAD_ACCESS_KEY and STEAD_SECRET_KEY"));
    };
    let key = Key::new(access_key, &secret_key.0);
    let client = stead_client::Client::at_address(&authority, key)
        .await
        .map_err(|e| unreachable(&format!("http://{authority}"), &e))?;
    Ok(Client::new(client, authority))
}

/// The error for a failed connection.
pub fn unreachable(place: &str, error: &std::io::Error) -> Failure {
    Failure::new(
        codes::NOT_RUNNING,
        format!("cannot connect to the node at {place}: {error}"),
    )
}

/// `HOST:PORT` of a URL.
fn authority(url: &str) -> Result<String, Failure> {
    let rest = match url.split_once("://") {
        Some(("http", rest)) => rest,
        Some((scheme, _)) => {
            return Err(Failure::usage(format!(
                "{scheme}:// is not spoken here: give --server http://HOST:PORT"
            )));
        }
        None => url,
    };
    let authority = rest.trim_end_matches('/');
    if authority.is_empty() || authority.contains(['/', '@', '?']) {
        return Err(Failure::usage(format!(
            "{url:?} does not name a node: give --server http://HOST:PORT"
        )));
    }
    let port = authority
        .rsplit_once(':')
        .is_some_and(|(_, port)| port.parse::<u16>().is_ok());
    Ok(if port {
        authority.to_owned()
    } else {
        format!("{authority}:80")
    })
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn urls_are_taken_apart_or_refused() {
        assert_eq!(authority("http://127.0.0.1:7301/").unwrap(), "127.0.0.1:7301");
        assert_eq!(authority("stead.home:7301").unwrap(), "stead.home:7301");
        assert_eq!(authority("http://stead.home").unwrap(), "stead.home:80");
        for bad in ["https://x:1", "http://", "http://x/y", "http://u@x"] {
            assert!(authority(bad).unwrap_err().is(codes::USAGE), "{bad}");
        }
    }
}
