//! Connection startup: TLS, cancel requests, SCRAM authentication and the choice of a database.

use crate::connection::Connection;
use crate::relay::Relay;
use crate::sql::explain;
use crate::variables::Variables;
use crate::wire::{MAX_MESSAGE_BYTES, Wire, io_error, protocol_error};
use crate::{NAME, Server};
use parking_lot::Mutex;
use pgwire::api::auth::Password;
use pgwire::api::auth::sasl::scram::{SCRAM_ITERATIONS, ScramServerAuth, gen_salted_password};
use pgwire::messages::PgWireFrontendMessage as Frontend;
use pgwire::messages::startup::{
    Authentication, BackendKeyData, GssEncRequest, NegotiateProtocolVersion, PasswordMessageFamily,
    SecretKey, SslRequest, Startup,
};
use rustix::net::sockopt;
use std::collections::HashMap;
use std::io;
use std::sync::Arc;
use std::sync::atomic::{AtomicBool, Ordering};
use std::time::Duration;
use stead_database::{Canceller, Error, Session};
use stead_module::auth::Caller;
use stead_module::auth::identity::{Conditions, CredentialError, via};
use stead_module::net::{Peer, Stream};
use tokio::io::{AsyncReadExt, AsyncWriteExt};
use tokio::net::TcpStream;
use tokio::time::timeout;
use tokio_util::either::Either;

/// Time limit for the TLS handshake, and for authentication.
pub const LOGIN_TIMEOUT: Duration = Duration::from_secs(30);
const KEEPALIVE: Duration = Duration::from_secs(30);
const MECHANISM: &str = "SCRAM-SHA-256";
const TLS_HANDSHAKE_RECORD: u8 = 0x16;

/// The authenticated connections, by the process ID and the secret that a cancel request must present.
pub type Backends = Mutex<HashMap<(i32, i32), (Canceller, Arc<AtomicBool>)>>;

/// An entry in [`Backends`], which is removed on drop.
pub struct Backend {
    pub server: Arc<Server>,
    pub key: (i32, i32),
    /// Stops a statement between two of its requests to the database.
    pub cancelled: Arc<AtomicBool>,
}

impl Backend {
    fn register(server: &Arc<Server>, session: &Session) -> Result<Self, Error> {
        let random = || i32::from_be_bytes(server.host.context().rng.bytes());
        let (key, cancelled) = ((random() & i32::MAX, random()), Arc::<AtomicBool>::default());
        let mut backends = server.backends.lock();
        if backends.len() >= server.max_connections {
            let message =
                format!("too many connections: postgres.max_connections is {}", server.max_connections);
            return Err(Error::new("53300", message));
        }
        backends.insert(key, (session.canceller(), cancelled.clone()));
        Ok(Self { server: server.clone(), key, cancelled })
    }
}

impl Drop for Backend {
    fn drop(&mut self) {
        self.server.backends.lock().remove(&self.key);
    }
}

/// The result of a successful startup.
pub struct Login {
    pub caller: Caller,
    pub session: Session,
    pub variables: Variables,
    pub backend: Backend,
}

/// How a connection continues after its startup message.
enum Start {
    Session(Box<Login>),
    Relay(Relay),
}

pub async fn serve(server: Arc<Server>, stream: TcpStream, peer: Peer) -> Result<(), Error> {
    let mut shutdown = server.host.tasks().shutdown_signal();
    let stream = tokio::select! {
        stream = timeout(LOGIN_TIMEOUT, negotiate(&server, stream)) => stream.map_err(io_error)?.map_err(io_error)?,
        () = shutdown.wait() => return Ok(()),
    };
    let secure = matches!(stream, Either::Right(_));
    let mut wire = Wire::new(stream);
    let login = tokio::select! {
        login = timeout(LOGIN_TIMEOUT, login(&server, &mut wire, peer, secure)) => login,
        () = shutdown.wait() => return Ok(()),
    };
    match login.unwrap_or_else(|_| Err(Error::new("57014", "the login timed out"))) {
        Ok(Some(Start::Session(login))) => Connection::new(wire, *login).serve().await,
        Ok(Some(Start::Relay(relay))) => tokio::select! {
            result = relay.run(&server, wire, peer) => result,
            () = shutdown.wait() => Ok(()),
        },
        other => wire.close(other.map(drop)).await,
    }
}

pub fn keep_alive(stream: &TcpStream) -> io::Result<()> {
    sockopt::set_socket_keepalive(stream, true)?;
    sockopt::set_tcp_keepidle(stream, KEEPALIVE)?;
    Ok(sockopt::set_tcp_keepintvl(stream, KEEPALIVE / 6)?)
}

/// Answers encryption requests. It reads without a buffer, so no plaintext can be injected ahead of the handshake.
async fn negotiate(server: &Server, mut stream: TcpStream) -> io::Result<Stream> {
    keep_alive(&stream)?;
    let mut request = [0; 8];
    loop {
        let length = stream.peek(&mut request).await?;
        let direct = request[0] == TLS_HANDSHAKE_RECORD;
        if (1..request.len()).contains(&length) {
            // `peek` would return the same bytes at once.
            tokio::time::sleep(Duration::from_millis(20)).await;
            continue;
        }
        let ssl = SslRequest::is_ssl_request_packet(&request[..length]);
        if ssl || GssEncRequest::is_gss_enc_request_packet(&request[..length]) {
            stream.read_exact(&mut request).await?;
            stream.write_u8(if ssl && server.tls.is_some() { b'S' } else { b'N' }).await?;
        } else if !direct || server.tls.is_none() {
            return Ok(Either::Left(stream));
        }
        if let Some(tls) = server.tls.as_ref().filter(|_| ssl || direct) {
            return Ok(Either::Right(Box::new(Box::pin(tls.accept(stream)).await?)));
        }
    }
}

/// Returns `None` after a cancel request, which older clients always send without TLS.
async fn login(
    server: &Arc<Server>,
    wire: &mut Wire,
    peer: Peer,
    secure: bool,
) -> Result<Option<Start>, Error> {
    let message = wire.peek().await?.to_vec();
    let startup = match wire.receive().await? {
        Frontend::Startup(startup) => startup,
        Frontend::CancelRequest(request) => {
            let key = request.secret_key.as_i32().map(|secret| (request.pid, secret));
            if let Some((canceller, cancelled)) =
                key.and_then(|key| server.backends.lock().get(&key).cloned())
            {
                cancelled.store(true, Ordering::Relaxed);
                canceller.cancel().await;
            }
            server.relays.cancel(&message).await;
            return Ok(None);
        }
        _ => return Err(protocol_error("expected a startup message")),
    };
    if server.tls.is_some() && !secure {
        return Err(Error::new(
            "28000",
            "TLS is required: connect with sslmode=verify-full or sslmode=require",
        ));
    }
    let mut parameters = startup.parameters;
    if let Some(relay) = Relay::find(server, &parameters, message) {
        return Ok(Some(Start::Relay(relay)));
    }
    let extensions: Vec<_> = parameters.keys().filter(|name| name.starts_with("_pq_.")).cloned().collect();
    if startup.protocol_number_minor > 0 || !extensions.is_empty() {
        wire.send(NegotiateProtocolVersion::new(Startup::PROTOCOL_VERSION_3_0, extensions));
    }
    let user = parameters.remove("user").unwrap_or_default();
    let caller = authenticate(server, wire, &user, peer).await?;
    let caller = caller.with_conditions(Conditions { secure, keys: Vec::new() });
    let database = parameters.remove("database").unwrap_or(user);
    let session = match database.split_once('@') {
        None => server.databases.connect(caller.clone(), &database).await?,
        Some((name, time)) => {
            let invalid = |_| Error::new("22007", "expected a time such as NAME@2030-01-31T12:00:00Z");
            server.databases.connect_at(caller.clone(), name, time.parse().map_err(invalid)?).await?
        }
    };
    let variables = Variables::new(parameters).map_err(explain)?;
    let backend = Backend::register(server, &session)?;
    wire.max_message_bytes = MAX_MESSAGE_BYTES;
    wire.send(BackendKeyData::new(backend.key.0, SecretKey::I32(backend.key.1)));
    Ok(Some(Start::Session(Box::new(Login { caller, session, variables, backend }))))
}

async fn password_message(wire: &mut Wire, request: Authentication) -> Result<PasswordMessageFamily, Error> {
    wire.send(request);
    wire.flush().await?;
    match wire.receive().await? {
        Frontend::PasswordMessageFamily(message) => Ok(message),
        _ => Err(protocol_error("expected a SASL response")),
    }
}

async fn authenticate(server: &Server, wire: &mut Wire, user: &str, peer: Peer) -> Result<Caller, Error> {
    let context = server.host.context();
    let denied = || {
        Error::new(
            "28P01",
            "password authentication failed: use an access key and its secret, or the name of a managed \
             PostgreSQL database as the user or the database",
        )
    };
    let unavailable = |error: String| Error::new("57P03", error);
    let first = password_message(wire, Authentication::SASL(vec![MECHANISM.into()])).await?;
    let first = first.into_sasl_initial_response().map_err(protocol_error)?;
    let first = first.data.filter(|_| first.auth_method == MECHANISM).ok_or_else(denied)?;

    // The key may have been created a moment ago on another node.
    context.caught_up().await.map_err(|error| unavailable(error.to_string()))?;
    let via = via(NAME, peer);
    let identity = match context.credentials().find_in_any_tenant(user) {
        Ok(identity) => Some(identity),
        Err(CredentialError::Unknown(_)) => None,
        Err(error) => return Err(unavailable(error.to_string())),
    };
    // An unknown key gets a random secret, so that it fails in the same way as a wrong password.
    let secret =
        identity.as_ref().map_or_else(|| hex::encode(context.rng.bytes::<20>()), |key| key.secret().into());
    let salt = context.rng.bytes::<16>();
    let salted = stead_runtime::blocking(move || gen_salted_password(&secret, &salt, SCRAM_ITERATIONS)).await;
    let (challenge, exchange) = ScramServerAuth::new()
        .on_client_first_message(&first, Password::new(Some(salt.into()), salted))
        .map_err(|_| denied())?;

    let last = password_message(wire, Authentication::SASLContinue(challenge.into())).await?;
    let last = last.into_sasl_response().map_err(protocol_error)?;
    context.check_throttle(user, &via).map_err(|error| unavailable(error.to_string()))?;
    let verified = exchange.on_client_final_message(&last.data).ok().zip(identity);
    context.record_attempt(user, &via, verified.is_some());
    let (signature, identity) = verified.ok_or_else(denied)?;
    wire.send(Authentication::SASLFinal(signature.into()));
    wire.send(Authentication::Ok);
    Ok(Caller::new(identity, via))
}
