//! The wire protocol: one line per request and per response. It only translates; the store authorizes.

use crate::store::{Store, check_size};
use std::io;
use std::time::Duration;
use stead_node::module::auth::identity::{Conditions, via};
use stead_node::module::auth::{Caller, Identity};
use stead_node::module::net::Stream;
use stead_node::module::net::listen::Peer;
use stead_node::module::{Failure, codes};
use tokio::io::{AsyncBufReadExt, AsyncReadExt, AsyncWriteExt, BufReader};
use tokio::time::timeout;

/// The longest request, not counting its value.
const MAX_COMMAND_BYTES: usize = 1024;
/// Time limit for receiving a request or sending a response.
const TIMEOUT: Duration = Duration::from_secs(60);

/// Serves one connection until the client leaves or the module stops.
pub(crate) async fn serve(store: &Store, stream: Stream, peer: Peer) -> io::Result<()> {
    let conditions = Conditions { secure: matches!(stream, Stream::Right(_)), ..Conditions::default() };
    let mut stream = BufReader::new(stream);
    let mut shutdown = store.host.tasks().shutdown_signal();
    let mut caller = Caller::new(Identity::anonymous(), via("kv", peer)).with_conditions(conditions);
    loop {
        let limit = match caller.identity.is_anonymous() {
            true => MAX_COMMAND_BYTES,
            false => MAX_COMMAND_BYTES + store.max_value_bytes,
        };
        let (mut line, mut limited) = (Vec::new(), (&mut stream).take(limit as u64 + 1));
        let size = tokio::select! {
            read = timeout(TIMEOUT, limited.read_until(b'\n', &mut line)) => read??,
            () = shutdown.wait() => return Ok(()),
        };
        let result = match (check_size("request", size, limit), line.strip_suffix(b"\n")) {
            (Err(failure), _) => Err(failure),
            (Ok(()), Some(request)) => execute(store, &mut caller, request).await,
            // Never execute a request that a disconnect cut short.
            (Ok(()), None) => return Ok(()),
        };
        let response = match result {
            Ok(response) => response + "\n",
            Err(failure) if failure.is(codes::PRECONDITION) => "CONFLICT\n".to_owned(),
            Err(failure) => format!("ERR {} {}\n", failure.code, failure.message.replace('\n', " ")),
        };
        timeout(TIMEOUT, stream.write_all(response.as_bytes())).await??;
        timeout(TIMEOUT, stream.flush()).await??;
        if size > limit {
            return Ok(());
        }
    }
}

async fn execute(store: &Store, caller: &mut Caller, request: &[u8]) -> Result<String, Failure> {
    let invalid = |message| Failure::new(codes::INVALID, message);
    let request = request.strip_suffix(b"\r").unwrap_or(request);
    let request = str::from_utf8(request).map_err(|_| invalid("the request is not UTF-8"))?;
    let fields = if request.starts_with("CAS ") { 4 } else { 3 };
    Ok(match Vec::from_iter(request.splitn(fields, ' '))[..] {
        [_, "", ..] => return Err(invalid("the key is empty")),
        ["AUTH", access_key, secret] => {
            let context = store.host.context();
            // The key may have just been created through another node.
            context.caught_up().await?;
            let secure = caller.is_secure();
            let authenticated = context.authenticate(access_key, secret, caller.via.clone(), secure)?;
            *caller = authenticated.with_conditions(Conditions { secure, ..Conditions::default() });
            "OK".to_owned()
        }
        ["GET", key] => match store.get(caller, key).await? {
            Some((revision, value)) => format!("VALUE {revision} {}", String::from_utf8_lossy(&value)),
            None => "NONE".to_owned(),
        },
        ["SET", key, value] => format!("OK {}", store.set(caller, key, value.as_bytes(), None).await?),
        ["CAS", key, revision, value] => {
            let revision = revision.parse().map_err(|_| invalid("the revision is not a number"))?;
            format!("OK {}", store.set(caller, key, value.as_bytes(), Some(revision)).await?)
        }
        ["DEL", key] => {
            store.delete(caller, key).await?;
            "OK".to_owned()
        }
        _ => {
            return Err(invalid(
                "expected AUTH id secret, GET key, SET key value, CAS key revision value or DEL key",
            ));
        }
    })
}
