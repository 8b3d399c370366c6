//! One client: reads its commands, submits them in order, and writes the replies.

use crate::batch::{BATCH_BYTES, Job, Request};
use crate::broker::Origin;
use crate::cache::CACHE;
use crate::commands::{self, Access};
use crate::control::{self, Transaction};
use crate::dispatcher::Dispatcher;
use crate::parser::{Parser, Words};
use crate::primary::PrimaryState;
use crate::pubsub::Subscriber;
use crate::reply::{Fault, Reply, Result, fail};
use crate::waiters::Waiter;
use crate::watch::Watches;
use crate::{MAX_MESSAGE_BYTES, Server, numbered, transfer};
use bytes::BytesMut;
use std::collections::VecDeque;
use std::io;
use std::sync::Arc;
use std::time::Duration;
use stead_database::{Error, Session};
use stead_module::Host;
use stead_module::auth::{Caller, Identity};
use stead_module::net::{Peer, Stream};
use stead_runtime::Shutdown;
use tokio::io::{AsyncReadExt, AsyncWriteExt, ReadHalf, WriteHalf};
use tokio::sync::watch;
use tokio::time::{Instant, sleep, sleep_until};

const AUTH_TIMEOUT: Duration = Duration::from_secs(60);
/// A client that accepts no output for this long is disconnected.
const WRITE_TIMEOUT: Duration = Duration::from_secs(60);
const UNAUTHENTICATED_BYTES: usize = 16 << 10;
/// Many clients send a whole pipeline before they read, so the server reads ahead while it waits.
const READ_AHEAD_BYTES: usize = 64 << 20;
/// The input that is discarded after a protocol error. Redis accepts values up to this size.
const DISCARD_BYTES: u64 = 512 << 20;
const BUFFER_BYTES: usize = 8 << 10;
const MAX_PENDING: usize = 1024;

/// A database that the client has been authorized to use.
#[derive(Clone)]
pub struct Binding {
    pub session: Arc<Session>,
    pub dispatcher: Arc<Dispatcher>,
}

/// The connection state that RESET clears.
#[derive(Default)]
pub struct State {
    pub caller: Option<Caller>,
    pub resp3: bool,
    /// The argument of the last SELECT.
    pub selected: Option<String>,
    pub binding: Option<Binding>,
    pub transaction: Option<Transaction>,
    pub watches: Watches,
    pub subscriber: Option<Subscriber>,
}

pub struct Connection {
    pub server: Arc<Server>,
    pub id: u64,
    pub peer: Peer,
    pub state: State,
    pub closing: bool,
    /// The last identity that authenticated. Its revocation ends the connection.
    pub signed_in: watch::Sender<Option<Arc<Identity>>>,
    /// Set while a blocking command runs.
    pub waiter: Option<Waiter>,
    /// Requests that have not run yet, and whether each may write.
    pending: VecDeque<(Request, bool)>,
    pending_bytes: usize,
    reader: ReadHalf<Stream>,
    writer: WriteHalf<Stream>,
    input: BytesMut,
    output: Vec<u8>,
    shutdown: Shutdown,
}

pub async fn serve(server: Arc<Server>, stream: Stream, peer: Peer) {
    let (reader, writer) = tokio::io::split(stream);
    let id = server.clients.lock().add(peer);
    let mut connection = Connection {
        shutdown: server.host.tasks().shutdown_signal(),
        server,
        id,
        peer,
        state: State::default(),
        closing: false,
        signed_in: watch::Sender::default(),
        waiter: None,
        pending: VecDeque::new(),
        pending_bytes: 0,
        reader,
        writer,
        input: BytesMut::new(),
        output: Vec::new(),
    };
    let revoked = revoked(connection.server.host.clone(), connection.signed_in.subscribe());
    tokio::select! {
        biased;
        result = connection.run() => if let Err(error) = result {
            tracing::debug!(%error, remote = ?peer.remote, "a Redis connection failed");
        },
        () = revoked => {}
    }
}

async fn revoked(host: Host, mut signed_in: watch::Receiver<Option<Arc<Identity>>>) {
    loop {
        let who = signed_in.borrow_and_update().clone().unwrap_or_else(Identity::anonymous);
        if !matches!(host.context().until_revoked(&who, signed_in.changed()).await, Ok(Ok(()))) {
            return;
        }
    }
}

impl Drop for Connection {
    fn drop(&mut self) {
        self.server.clients.lock().remove(self.id);
        drop(self.leave_queues());
    }
}

/// Reads more input, unless `limit` bytes are waiting. Returns false at the end of the stream.
async fn fill(reader: &mut ReadHalf<Stream>, input: &mut BytesMut, limit: usize) -> bool {
    if input.len() >= limit {
        return std::future::pending().await;
    }
    if input.is_empty() && input.capacity() > 8 * BUFFER_BYTES {
        *input = BytesMut::new();
    }
    input.reserve(BUFFER_BYTES);
    matches!(reader.read_buf(input).await, Ok(1..))
}

impl Connection {
    async fn run(&mut self) -> io::Result<()> {
        let (mut parser, mut auth_deadline) = (Parser::default(), Instant::now() + AUTH_TIMEOUT);
        let mut discard = false;
        while !self.closing {
            let authenticated = self.state.caller.is_some();
            match parser
                .parse(&mut self.input, if authenticated { MAX_MESSAGE_BYTES } else { UNAUTHENTICATED_BYTES })
            {
                Ok(Some(words)) => {
                    self.handle(words).await?;
                    if authenticated && self.state.caller.is_none() {
                        auth_deadline = Instant::now() + AUTH_TIMEOUT;
                    }
                }
                Ok(None) if !self.pending.is_empty() || !self.output.is_empty() => {
                    self.drain().await?;
                    self.flush().await?;
                }
                Ok(None) => tokio::select! {
                    biased;
                    () = self.shutdown.wait() => break,
                    () = Subscriber::wait(&self.state.subscriber) => self.deliver_messages(),
                    open = fill(&mut self.reader, &mut self.input, usize::MAX) => self.closing = !open,
                    () = sleep_until(auth_deadline), if !authenticated => break,
                },
                Err(problem) => {
                    self.drain().await?;
                    self.reply(Reply::Error(format!("ERR Protocol error: {problem}")));
                    discard = authenticated;
                    break;
                }
            }
        }
        self.flush().await?;
        tokio::time::timeout(WRITE_TIMEOUT, self.writer.shutdown()).await??;
        if discard {
            self.discard_input().await;
        }
        Ok(())
    }

    /// Lets the client finish sending. Closing with unread input would reset the connection before it reads the error.
    async fn discard_input(&mut self) {
        (self.state, self.input) = Default::default();
        let (mut rest, mut sink) = ((&mut self.reader).take(DISCARD_BYTES), tokio::io::sink());
        tokio::select! {
            () = self.shutdown.wait() => {}
            _ = tokio::time::timeout(WRITE_TIMEOUT, tokio::io::copy(&mut rest, &mut sink)) => {}
        }
    }

    async fn handle(&mut self, words: Words) -> io::Result<()> {
        self.server.metrics.commands.inc();
        let result = match control::find(&words[0]) {
            Some(command) => {
                self.drain().await?;
                // A subscriber can use PING to learn that it has every earlier message.
                self.deliver_messages();
                if self.closing {
                    return Ok(());
                }
                self.control(command, words).await.transpose()
            }
            None => match self.prepare(words) {
                Ok(None) => Some(Ok(Reply::Status("QUEUED".into()))),
                Ok(Some((words, command))) if command.may_block() => {
                    self.drain().await?;
                    Some(self.run_blocking(words, command.access != Access::Read).await)
                }
                Ok(Some((words, command))) if transfer::applies(command.name, &words) => {
                    self.drain().await?;
                    Some(Box::pin(self.transfer(command.name, words)).await)
                }
                Ok(Some((words, command))) if command.name == "flushall" => {
                    self.drain().await?;
                    Some(Box::pin(self.flush_all(&words)).await)
                }
                Ok(Some((words, command))) if command.name == "function" => {
                    self.drain().await?;
                    match Box::pin(self.check_function_command(&words)).await {
                        Ok(()) => return self.enqueue(words, true).await,
                        Err(fault) => Some(Err(fault)),
                    }
                }
                Ok(Some((words, command))) => match self.read_cache(command, &words) {
                    Some(reply) => Some(Ok(reply)),
                    None => return self.enqueue(words, command.access != Access::Read).await,
                },
                Err(fault) => Some(Err(fault)),
            },
        };
        self.drain().await?;
        if let Some(result) = result {
            self.reply(result.unwrap_or_else(Reply::from));
        }
        self.flush_if_full().await
    }

    /// Checks a command for the primary. Returns `None` if it has joined the open transaction.
    fn prepare(&mut self, mut words: Words) -> Result<Option<(Words, &'static commands::Command)>> {
        let command = self.check_mode(false).and_then(|()| Ok(commands::find(&words)?.0));
        if let Some(transaction) = &mut self.state.transaction {
            return transaction.queue(command.map(|_| words)).map(|()| None);
        }
        let command = command?;
        self.resolve_script(&mut words)?;
        Ok(Some((words, command)))
    }

    /// Answers a `GET` from the cache, if this node is the primary and no earlier request is pending.
    fn read_cache(&self, command: &commands::Command, words: &Words) -> Option<Reply> {
        if command.name != "get" || !self.pending.is_empty() {
            return None;
        }
        let (session, context) = (&self.state.binding.as_ref()?.session, self.server.host.context());
        let (key, readable, now_ms) = (&words[1], session.readable()?, context.now().as_micros() / 1000);
        session.authorize(false).ok()?;
        let value = CACHE.lock().get(session.id(), key, readable, now_ms)?;
        if value.is_some() {
            let now = context.clock.instant();
            PrimaryState::get(session.id(), now).record_access(key, now);
        }
        self.server.metrics.cache_hits.inc();
        Some(value.into())
    }

    async fn enqueue(&mut self, words: Words, writes: bool) -> io::Result<()> {
        let request = Request::Command(words);
        if self.pending.len() >= MAX_PENDING || self.pending_bytes + request.size() > BATCH_BYTES {
            self.drain().await?;
        }
        self.pending_bytes += request.size();
        self.pending.push_back((request, writes));
        Ok(())
    }

    /// Runs the pending requests, and encodes their replies.
    async fn drain(&mut self) -> io::Result<()> {
        let mut pending = std::mem::take(&mut self.pending);
        while !pending.is_empty() {
            let replies = match self.submit(pending.make_contiguous()).await {
                Ok(replies) => replies,
                // None of them runs again, because the outcome may be unknown.
                Err(fault) => vec![fault.into(); pending.len()],
            };
            pending.drain(..replies.len());
            replies.into_iter().for_each(|reply| self.reply(reply));
            self.flush_if_full().await?;
        }
        (self.pending, self.pending_bytes) = (pending, 0);
        Ok(())
    }

    /// Runs one or more of the first requests.
    async fn submit(&mut self, requests: &[(Request, bool)]) -> Result<Vec<Reply>> {
        let database = self.bind().await?;
        self.submit_to(&database, requests).await
    }

    /// Like [`Self::submit`], in any database.
    pub async fn submit_to(
        &mut self,
        Binding { session, dispatcher }: &Binding,
        mut requests: &[(Request, bool)],
    ) -> Result<Vec<Reply>> {
        let mut is_only_database = numbered::number(session.database()).is_none();
        if !is_only_database && requests.iter().any(|(request, _)| numbered::may_flush_all(request)) {
            is_only_database = Box::pin(self.has_one_database()).await?;
        }

        let mut alone = false;
        loop {
            // The primary refuses each write of a job that was not authorized to write.
            let writes = requests.iter().any(|(_, writes)| *writes) && session.authorize(true).is_ok();
            if !writes {
                session.authorize(false)?;
            }
            let job = Job {
                requests: requests.iter().map(|(request, _)| request.clone()).collect(),
                writes,
                alone,
                is_only_database,
                waiter: self.waiter.clone(),
            };
            match dispatcher.submit(job).await {
                Ok(outcome) if outcome.replies.is_empty() => {}
                Ok(outcome) => {
                    if let Some(waiter) = &mut self.waiter {
                        *waiter = outcome.waiter.unwrap_or_default();
                    }
                    for message in outcome.published {
                        self.server.relay.publish(Origin::of(session), message).await;
                    }
                    return Ok(outcome.replies);
                }
                // One request has failed the whole batch, which changed nothing. Only that request should fail.
                Err(error) if is_request_failure(&error) && !alone => {
                    (requests, alone) = (&requests[..1], true)
                }
                Err(error) if is_request_failure(&error) => return Ok(vec![Fault::from(error).into()]),
                Err(error) => {
                    self.state
                        .binding
                        .take_if(|bound| error.is("3D000") && bound.session.id() == session.id());
                    return Err(error.into());
                }
            }
        }
    }

    /// Runs one request. Call it only when none is pending.
    pub async fn call(&mut self, request: Request, writes: bool) -> Result {
        Ok(self.submit(&[(request, writes)]).await?.pop().ok_or("the primary sent no reply")?)
    }

    /// Like [`Self::call`], in any database. An error reply is an error.
    pub async fn call_in(&mut self, database: &Binding, request: Request, writes: bool) -> Result {
        let mut replies = self.submit_to(database, &[(request, writes)]).await?;
        match replies.pop().ok_or("the primary sent no reply")? {
            Reply::Error(error) => Err(Fault::Reply(error)),
            reply => Ok(reply),
        }
    }

    /// Also returns at the deadline, and sets `closing` if the connection ends: a client that has left must
    /// not pop.
    pub async fn wait_for_change(
        &mut self,
        mut changes: Option<&mut watch::Receiver<()>>,
        deadline: Option<Instant>,
    ) {
        while !self.closing {
            let due = async {
                match deadline {
                    // The timer would round up to its next tick.
                    Some(deadline) if deadline <= Instant::now() => {}
                    Some(deadline) => sleep_until(deadline).await,
                    None => std::future::pending().await,
                }
            };
            let changed = async { Some(changes.as_mut()?.changed().await) };
            tokio::select! {
                biased;
                () = self.shutdown.wait() => self.closing = true,
                open = fill(&mut self.reader, &mut self.input, READ_AHEAD_BYTES) => self.closing = !open,
                () = due => break,
                Some(changed) = changed => {
                    self.closing = changed.is_err();
                    break;
                }
            }
        }
    }

    pub fn reply(&mut self, reply: Reply) {
        if matches!(reply, Reply::Error(_)) {
            self.server.metrics.errors.inc();
        }
        reply.encode(&mut self.output, self.state.resp3);
    }

    /// Sends the messages that have arrived, or ends the connection of a subscriber that may not have them.
    pub fn deliver_messages(&mut self) {
        match self.state.subscriber.as_ref().map_or(Ok(Vec::new()), Subscriber::take) {
            Ok(messages) => messages.into_iter().for_each(|message| self.reply(message)),
            Err(fault) => {
                self.reply(fault.into());
                self.closing = true;
            }
        }
    }

    /// Fails unless the client is authenticated, and is either not subscribed or `for_subscribers`.
    pub fn check_mode(&self, for_subscribers: bool) -> Result<()> {
        self.caller()?;
        match self.state.subscriber.is_some() && !self.state.resp3 && !for_subscribers {
            true => {
                fail("only (P)SUBSCRIBE, (P)UNSUBSCRIBE, PING, QUIT and RESET are allowed in this context")
            }
            false => Ok(()),
        }
    }

    async fn flush_if_full(&mut self) -> io::Result<()> {
        if self.output.len() >= 8 * BUFFER_BYTES { self.flush().await } else { Ok(()) }
    }

    pub async fn flush(&mut self) -> io::Result<()> {
        let limit = if self.state.caller.is_some() { READ_AHEAD_BYTES } else { UNAUTHENTICATED_BYTES };
        let (writer, output) = (&mut self.writer, &self.output);
        let write = async {
            for chunk in output.chunks(8 * BUFFER_BYTES) {
                tokio::select! {
                    biased;
                    result = async { writer.write_all(chunk).await.and(writer.flush().await) } => result?,
                    () = async { sleep(WRITE_TIMEOUT).await } => return Err(io::ErrorKind::TimedOut.into()),
                }
            }
            io::Result::Ok(())
        };
        let read_ahead = async {
            while fill(&mut self.reader, &mut self.input, limit).await {}
            std::future::pending().await
        };
        tokio::select! {
            biased;
            result = write => result?,
            () = read_ahead => {}
        }
        self.output.clear();
        self.output.shrink_to(8 * BUFFER_BYTES);
        Ok(())
    }
}

/// Whether a batch was rolled back for a reason that may concern only one of its requests.
fn is_request_failure(error: &Error) -> bool {
    crate::batch::is_command_error(error) || error.is("57014") || error.is("53200")
}
