//! Connects commands to a data directory: through the node's socket, or in this process if no node runs.

pub use stead_cli::client::*;

use crate::service;
use futures::future::BoxFuture;
use http::{Method, Request, Response};
use http_body_util::BodyExt;
use std::os::unix::fs::FileTypeExt;
use std::path::{Path, PathBuf};
use std::pin::pin;
use std::sync::Arc;
use std::time::Duration;
use stead_cli::{Global, output};
use stead_client::{BodyError, Error, Transport};
use stead_gateway_api::Api;
use stead_module::{Failure, codes};
use stead_net::listen::Peer;
use stead_node::directory::{self, Directory};
use stead_node::offline;

/// How long to wait before telling the user that the node is not responding yet.
const NOTICE_DELAY: Duration = Duration::from_secs(2);
/// How long to wait after that.
const START_TIMEOUT: Duration = Duration::from_secs(60);

/// The API in this very process.
struct Local(Box<Api>);

impl Transport for Local {
    fn send(&self, request: Request<Body>) -> BoxFuture<'_, Result<Response<ResponseBody>, Error>> {
        Box::pin(async move {
            let response = self.0.answer(Peer { remote: None }, request).await;
            Ok(response.map(|body| body.map_err(BodyError::from).boxed_unsync()))
        })
    }
}

/// The data directory, for commands that cannot work through `--server`.
pub fn local_directory(global: &Global) -> Result<PathBuf, Failure> {
    Ok(given_directory(global)?.unwrap_or_else(service::default_directory))
}

/// The program's [`ConnectLocal`].
pub fn connect_local(global: &Global, needs: Needs) -> BoxFuture<'_, Result<Client, Failure>> {
    Box::pin(async move { in_directory(global, &local_directory(global)?, needs).await })
}

async fn in_directory(global: &Global, path: &Path, needs: Needs) -> Result<Client, Failure> {
    // The `smb` module gives each of its mounts a socket instead of a directory.
    if std::fs::metadata(path).is_ok_and(|file| file.file_type().is_socket()) {
        let (name, client) = (path.display().to_string(), stead_client::Client::at_socket(path).await);
        return Ok(Client::new(client.map_err(|error| unreachable(&name, &error))?, name));
    }
    if !directory::is_stead(path)? {
        let failure = Failure::new(codes::NO_DIRECTORY, format!("no Stead data in {}", path.display()));
        return Err(service::suggest(failure, path));
    }
    let identity = path.canonicalize().unwrap_or_else(|_| path.to_owned()).display().to_string();
    let socket = directory::socket(path);
    match stead_client::Client::at_socket(&socket).await {
        Ok(client) => {
            answers(global, &client, path).await?;
            return Ok(Client::new(client, identity));
        }
        // A socket that was left in a directory which is not writable any more refuses its owner, too; the lock
        // says whether anybody is behind it.
        Err(error)
            if error.kind() == std::io::ErrorKind::PermissionDenied
                && (needs == Needs::Node || !directory::is_own(path)) =>
        {
            return Err(unreachable(&socket.display().to_string(), &error)
                .next("run the command as the user who runs the node"));
        }
        Err(_) if needs == Needs::Node => {
            let failure =
                Failure::new(codes::NOT_RUNNING, format!("no node is running on {}", path.display()))
                    .next(format!("start it with `stead up --data {}`", path.display()));
            return Err(service::suggest(failure, path));
        }
        Err(_) => {}
    }
    service::run_as_owner(path)?;
    let held = Directory::open(path).map_err(|failure| {
        if failure.is(codes::LOCKED) {
            Failure {
                message: format!("{}, which is not responding on its socket", failure.message),
                ..failure
            }
            .next("if it is starting, wait a moment; if it hangs, stop it, then repeat the command")
        } else {
            failure
        }
    })?;
    let registry = crate::modules::registry()?;
    let api = Api::open(offline::open(held, registry).await?)?;
    let local = stead_client::Client::new(Arc::new(Local(Box::new(api))));
    Ok(Client::new(local, identity))
}

/// Waits until the node responds on its socket. The socket already exists while the node starts or awaits join
/// approval.
async fn answers(global: &Global, client: &stead_client::Client, path: &Path) -> Result<(), Failure> {
    let health = Url::new("/healthz");
    let mut asked = pin!(client.call(Method::GET, &health));
    // Whatever it says, somebody is there; what is wrong, the command itself will hear.
    if tokio::time::timeout(NOTICE_DELAY, asked.as_mut()).await.is_ok() {
        return Ok(());
    }
    // With `--json`, standard error must also contain only JSON.
    if !global.json {
        output::notice("waiting for the node: it is starting or awaiting join approval");
    }
    if tokio::time::timeout(START_TIMEOUT, asked).await.is_ok() {
        return Ok(());
    }
    Err(Failure::new(
        codes::NOT_RUNNING,
        format!("the node on {} is not responding: it is starting or awaiting join approval", path.display()),
    )
    .next("if it is joining, run `stead approve CODE` on a member; otherwise check its log"))
}
