//! The subscriptions of one node, and the rule for which of them a message reaches.

use crate::args::Args;
use crate::reply::{Reply, Result, fail, replies};
use crate::{glob, numbered};
use bytes::Bytes;
use parking_lot::Mutex;
use serde::{Deserialize, Serialize};
use std::collections::{BTreeMap, HashMap};
use std::sync::atomic::{AtomicBool, Ordering};
use std::sync::{Arc, Weak};
use stead_database::Session;
use tokio::sync::Notify;

const MAX_CHANNEL_BYTES: usize = 1024;
/// The limit of one subscriber's backlog.
const MAX_BACKLOG_BYTES: usize = 32 << 20;

/// It is global because a procedure receives only its connection.
static LOCAL: Mutex<Weak<Broker>> = Mutex::new(Weak::new());

#[derive(Serialize, Deserialize)]
pub struct Message {
    pub channel: Bytes,
    pub payload: Bytes,
}

impl Message {
    pub fn new(channel: &[u8], payload: &[u8]) -> Result<Self> {
        Ok(Self { channel: checked_name(channel)?, payload: Bytes::copy_from_slice(payload) })
    }

    pub fn size(&self) -> usize {
        self.channel.len() + self.payload.len() + Reply::OVERHEAD
    }
}

/// Copies the name, so that it does not keep a connection's buffer alive.
pub fn checked_name(name: &[u8]) -> Result<Bytes> {
    match name.len() {
        ..=MAX_CHANNEL_BYTES => Ok(Bytes::copy_from_slice(name)),
        _ => fail("the channel name exceeds 1 KiB"),
    }
}

/// The database in which a client has published or subscribed.
#[derive(Clone, Copy, PartialEq, Eq, Hash, Serialize, Deserialize)]
pub struct Origin {
    /// Its id.
    pub database: u64,
    /// Set for a [numbered](crate::numbered) database.
    pub number: Option<u8>,
}

impl Origin {
    pub fn of(session: &Session) -> Self {
        Self { database: session.id(), number: numbered::number(session.database()) }
    }

    fn tenant(self) -> u64 {
        Session::tenant_of(self.database)
    }

    /// Whether both databases are part of one Redis server.
    pub fn shares_channels(self, other: Self) -> bool {
        let are_numbered = self.number.is_some() && other.number.is_some();
        self.database == other.database || (are_numbered && self.tenant() == other.tenant())
    }

    /// A client sees the messages and subscriptions of its own database, and of the others of the same server
    /// that it may read.
    fn is_visible_to(self, client: &Session) -> Result<bool> {
        match self.number {
            _ if self.database == client.id() => Ok(true),
            Some(number) if self.shares_channels(Self::of(client)) => {
                Ok(client.may_read(&numbered::name(number))?)
            }
            _ => Ok(false),
        }
    }
}

/// A subscriber's undelivered messages.
pub struct Mailbox {
    pub session: Arc<Session>,
    pub filled: Notify,
    /// The messages and their size.
    backlog: Mutex<(Vec<Reply>, usize)>,
    has_gap: AtomicBool,
}

impl Mailbox {
    pub fn new(session: Arc<Session>) -> Self {
        Self { session, filled: Notify::new(), backlog: Mutex::default(), has_gap: AtomicBool::new(false) }
    }

    fn push(&self, message: Reply) {
        let (messages, size) = &mut *self.backlog.lock();
        *size = size.saturating_add(message.size() + 256);
        match *size {
            ..=MAX_BACKLOG_BYTES => messages.push(message),
            _ => *messages = Vec::new(),
        }
        self.filled.notify_one();
    }

    fn record_gap(&self) {
        self.has_gap.store(true, Ordering::Relaxed);
        self.filled.notify_one();
    }

    /// Without a decision, the message is withheld, which is a gap.
    fn accepts(&self, origin: Origin) -> bool {
        origin.is_visible_to(&self.session).unwrap_or_else(|fault| {
            tracing::debug!(?fault, "cannot authorize a Redis subscriber");
            self.record_gap();
            false
        })
    }

    /// After an error, the connection must end.
    pub fn take(&self) -> Result<Vec<Reply>> {
        self.session.authorize(false)?;
        if self.has_gap.load(Ordering::Relaxed) {
            return fail(
                "the subscriber may have missed messages while its node was unavailable; subscribe again",
            );
        }

        match std::mem::take(&mut *self.backlog.lock()) {
            (messages, ..=MAX_BACKLOG_BYTES) => Ok(messages),
            _ => fail("the subscriber fell more than 32 MiB behind"),
        }
    }
}

/// By connection id.
type Mailboxes = HashMap<u64, Arc<Mailbox>>;
/// By channel or pattern.
type Topics = BTreeMap<Bytes, Mailboxes>;

pub struct Broker {
    /// By tenant, and by whether the topics are patterns.
    topics: Mutex<HashMap<(u64, bool), Topics>>,
}

impl Broker {
    pub fn start() -> Arc<Self> {
        let broker = Arc::new(Self { topics: Mutex::default() });
        *LOCAL.lock() = Arc::downgrade(&broker);
        broker
    }

    /// The number of receivers that a message would have on this node.
    pub fn count_local(origin: Origin, channel: &[u8]) -> i64 {
        let broker = LOCAL.lock().upgrade();
        broker.map_or(0, |broker| broker.visit_receivers(origin, channel, |_, _| {}))
    }

    /// Returns the number of receivers.
    pub fn deliver(&self, origin: Origin, Message { channel, payload }: &Message) -> i64 {
        self.visit_receivers(origin, channel, |mailbox, pattern| {
            mailbox.push(Reply::Push(match pattern {
                Some(pattern) => replies!["pmessage", pattern, channel, payload],
                None => replies!["message", channel, payload],
            }));
        })
    }

    /// Visits each subscription that a message reaches, with its pattern, and returns their number.
    fn visit_receivers(
        &self,
        origin: Origin,
        channel: &[u8],
        visit: impl Fn(&Mailbox, Option<&Bytes>),
    ) -> i64 {
        let topics = self.topics.lock();
        let exact = topics.get(&(origin.tenant(), false)).and_then(|channels| channels.get(channel));
        let patterns = topics.get(&(origin.tenant(), true)).into_iter().flatten();
        let matching = patterns.filter(|(pattern, _)| glob::matches(pattern, channel));
        let matching = matching.map(|(pattern, mailboxes)| (Some(pattern), mailboxes));

        let mut receivers = 0;
        for (pattern, mailboxes) in exact.map(|mailboxes| (None, mailboxes)).into_iter().chain(matching) {
            for mailbox in mailboxes.values().filter(|mailbox| mailbox.accepts(origin)) {
                visit(mailbox, pattern);
                receivers += 1;
            }
        }
        receivers
    }

    /// Disconnects the subscribers that a lost message from this database could have reached.
    pub fn report_loss(&self, origin: Origin) {
        let topics = self.topics.lock();
        for is_pattern in [false, true] {
            for (_, mailboxes) in topics.get(&(origin.tenant(), is_pattern)).into_iter().flatten() {
                let affected = mailboxes.values().filter(|mailbox| mailbox.accepts(origin));
                affected.for_each(|mailbox| mailbox.record_gap());
            }
        }
    }

    pub fn add(&self, connection: u64, mailbox: &Arc<Mailbox>, is_pattern: bool, name: Bytes) {
        let tenant = Origin::of(&mailbox.session).tenant();
        let mut all = self.topics.lock();
        let mailboxes = all.entry((tenant, is_pattern)).or_default().entry(name).or_default();
        mailboxes.insert(connection, mailbox.clone());
    }

    pub fn remove(&self, connection: u64, mailbox: &Mailbox, is_pattern: bool, name: &Bytes) {
        let tenant = Origin::of(&mailbox.session).tenant();
        if let Some(topics) = self.topics.lock().get_mut(&(tenant, is_pattern))
            && let Some(mailboxes) = topics.get_mut(name)
            && mailboxes.remove(&connection).is_some()
            && mailboxes.is_empty()
        {
            topics.remove(name);
        }
    }

    /// PUBSUB. As in a Valkey cluster, it describes this node's subscribers.
    pub fn inspect(&self, client: &Session, args: &mut Args) -> Result {
        let tenant = Origin::of(client).tenant();
        let topics = self.topics.lock();
        let count = |mailboxes: &Mailboxes| -> Result<usize> {
            let origins = mailboxes.values().map(|mailbox| Origin::of(&mailbox.session));
            origins.map(|origin| origin.is_visible_to(client).map(usize::from)).sum()
        };
        let names = |is_pattern: bool, pattern: &[u8]| -> Result<Vec<Reply>> {
            let mut names = Vec::new();
            for (name, mailboxes) in topics.get(&(tenant, is_pattern)).into_iter().flatten() {
                if glob::matches(pattern, name) && count(mailboxes)? > 0 {
                    names.push(Reply::from(name));
                }
            }
            Ok(names)
        };

        match args.option().unwrap_or_default().as_str() {
            "channels" => {
                let pattern = glob::checked(args.optional(Args::bytes)?.map_or(b"*", |pattern| pattern))?;
                names(false, pattern).map(Reply::Array)
            }
            "numsub" => {
                let mut pairs = Vec::new();
                for name in args.rest() {
                    let mailboxes = topics.get(&(tenant, false)).and_then(|channels| channels.get(name));
                    pairs.extend(replies![name, mailboxes.map_or(Ok(0), count)?]);
                }
                Ok(Reply::Array(pairs))
            }
            "numpat" => Ok(names(true, b"*")?.len().into()),
            other => args.unknown_subcommand(other),
        }
    }
}
