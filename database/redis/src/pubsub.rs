//! Publish and subscribe. A message goes to every node, is never stored, and stays within its database.

use crate::args::Args;
use crate::connection::Connection;
use crate::glob;
use crate::reply::{Reply, Result, fail, replies};
use bytes::Bytes;
use futures::FutureExt;
use parking_lot::Mutex;
use serde::{Deserialize, Serialize};
use std::collections::{BTreeMap, BTreeSet, HashMap, HashSet};
use std::sync::Arc;
use std::time::Duration;
use stead_database::Session;
use stead_module::Host;
use tokio::sync::{Notify, Semaphore};

const RPC_PREFIX: &[u8] = b"redis.publish\0";
const PEER_TIMEOUT: Duration = Duration::from_secs(2);
const MAX_CHANNEL_BYTES: usize = 1024;
const MAX_SUBSCRIPTIONS: usize = 10_000;
/// The limit of one subscriber's backlog, and of all messages in flight to offline nodes.
const MAX_BACKLOG_BYTES: usize = 32 << 20;

#[derive(Serialize, Deserialize)]
pub struct Message {
    channel: Bytes,
    payload: Bytes,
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
fn checked_name(name: &[u8]) -> Result<Bytes> {
    match name.len() {
        ..=MAX_CHANNEL_BYTES => Ok(Bytes::copy_from_slice(name)),
        _ => fail("the channel name exceeds 1 KiB"),
    }
}

/// A subscriber's undelivered messages, and their size.
#[derive(Default)]
struct Mailbox {
    backlog: Mutex<(Vec<Reply>, usize)>,
    filled: Notify,
}

impl Mailbox {
    fn push(&self, message: Reply) {
        let (messages, size) = &mut *self.backlog.lock();
        *size = size.saturating_add(message.size() + 256);
        match *size {
            ..=MAX_BACKLOG_BYTES => messages.push(message),
            _ => *messages = Vec::new(),
        }
        self.filled.notify_one();
    }
}

/// For each channel or pattern, the mailboxes by connection id.
type Topics = BTreeMap<Bytes, HashMap<u64, Arc<Mailbox>>>;

pub struct Broker {
    host: Host,
    /// By database id, and by whether the topics are patterns.
    topics: Mutex<HashMap<(u64, bool), Topics>>,
    /// Nodes whose last request failed. A publisher does not wait for them.
    offline: Mutex<HashSet<String>>,
    offline_budget: Arc<Semaphore>,
}

impl Broker {
    pub fn start(host: &Host) -> Arc<Self> {
        let broker = Arc::new(Self {
            host: host.clone(),
            topics: Mutex::default(),
            offline: Mutex::default(),
            offline_budget: Arc::new(Semaphore::new(MAX_BACKLOG_BYTES)),
        });
        let this = broker.clone();
        host.registry().add_binary_rpc(host.name(), RPC_PREFIX.to_vec(), move |request| {
            let receivers =
                rmp_serde::from_slice(request).map(|(database, message)| this.deliver(database, &message));
            let response = receivers.map(|count| count.to_string().into()).map_err(|error| error.to_string());
            std::future::ready(response).boxed()
        });
        broker
    }

    /// Returns the number of receivers on all online nodes.
    pub async fn publish(self: &Arc<Self>, database: u64, message: Message) -> i64 {
        let local = self.deliver(database, &message);
        let peers = self.host.cluster().peer_ids();
        let mut request = RPC_PREFIX.to_vec();
        if peers.is_empty() || rmp_serde::encode::write(&mut request, &(database, message)).is_err() {
            return local;
        }
        let (request, mut responses) = (Bytes::from(request), Vec::new());
        for (peer, _) in peers {
            let (this, request, offline) =
                (self.clone(), request.clone(), self.offline.lock().contains(&peer.0));
            let cost = request.len().max(16 << 10) as u32;
            let send = async move {
                let response = this.host.cluster().request_peer(&peer, request, PEER_TIMEOUT).await;
                match response {
                    Ok(count) => {
                        this.offline.lock().remove(&peer.0);
                        crate::args::integer(&count).unwrap_or(0)
                    }
                    Err(error) => {
                        // Warn once per outage, because a busy publisher would flood the log.
                        let is_first = this.offline.lock().insert(peer.0.clone());
                        if is_first {
                            tracing::warn!(node = %peer, %error, "cannot deliver a Redis Pub/Sub message");
                        } else {
                            tracing::debug!(node = %peer, %error, "cannot deliver a Redis Pub/Sub message");
                        }
                        0
                    }
                }
            };
            if !offline {
                responses.push(send);
            } else if let Ok(permit) = self.offline_budget.clone().try_acquire_many_owned(cost) {
                self.host.spawn("redis-publish", send.map(move |_| drop(permit)));
            } else {
                tracing::warn!("dropped a Redis Pub/Sub message: the backlog for offline nodes is full");
            }
        }
        local + futures::future::join_all(responses).await.into_iter().sum::<i64>()
    }

    fn deliver(&self, database: u64, Message { channel, payload }: &Message) -> i64 {
        let (topics, mut receivers) = (self.topics.lock(), 0);
        let mut send = |mailboxes: &HashMap<u64, Arc<Mailbox>>, message: Vec<Reply>| {
            receivers += mailboxes.len() as i64;
            mailboxes.values().for_each(|mailbox| mailbox.push(Reply::Push(message.clone())));
        };
        if let Some(mailboxes) = topics.get(&(database, false)).and_then(|channels| channels.get(channel)) {
            send(mailboxes, replies!["message", channel, payload]);
        }
        for (pattern, mailboxes) in topics.get(&(database, true)).into_iter().flatten() {
            if glob::matches(pattern, channel) {
                send(mailboxes, replies!["pmessage", pattern, channel, payload]);
            }
        }
        receivers
    }

    /// PUBSUB, for this node's subscribers.
    pub fn inspect(&self, database: u64, args: &mut Args) -> Result {
        let (topics, none) = (self.topics.lock(), Topics::new());
        let [channels, patterns] =
            [false, true].map(|patterns| topics.get(&(database, patterns)).unwrap_or(&none));
        let subscribers = |name| [Reply::from(name), channels.get(name).map_or(0, HashMap::len).into()];
        match args.option().unwrap_or_default().as_str() {
            "channels" => {
                let pattern = glob::checked(args.optional(Args::bytes)?.map_or(b"*", |pattern| pattern))?;
                Ok(channels.keys().filter(|name| glob::matches(pattern, name)).collect())
            }
            "numsub" => Ok(args.rest().iter().flat_map(subscribers).collect()),
            "numpat" => Ok(patterns.len().into()),
            other => args.unknown_subcommand(other),
        }
    }
}

/// A connection's subscriptions. Dropping it ends them.
pub struct Subscriber {
    broker: Arc<Broker>,
    session: Arc<Session>,
    connection: u64,
    mailbox: Arc<Mailbox>,
    /// Whether each is a pattern, and its name.
    topics: BTreeSet<(bool, Bytes)>,
}

impl Subscriber {
    /// Returns when messages may have arrived.
    pub async fn wait(subscriber: &Option<Self>) {
        match subscriber {
            Some(subscriber) => subscriber.mailbox.filled.notified().await,
            None => std::future::pending().await,
        }
    }

    pub fn take(&self) -> Result<Vec<Reply>> {
        self.session.authorize(false)?;
        match std::mem::take(&mut *self.mailbox.backlog.lock()) {
            (messages, ..=MAX_BACKLOG_BYTES) => Ok(messages),
            _ => fail("the subscriber fell more than 32 MiB behind"),
        }
    }

    fn add(&mut self, pattern: bool, name: Bytes) {
        let mut all = self.broker.topics.lock();
        let mailboxes = all.entry((self.session.id(), pattern)).or_default().entry(name.clone()).or_default();
        mailboxes.insert(self.connection, self.mailbox.clone());
        self.topics.insert((pattern, name));
    }

    fn remove(&mut self, pattern: bool, name: Bytes) {
        if let Some(topics) = self.broker.topics.lock().get_mut(&(self.session.id(), pattern))
            && let Some(mailboxes) = topics.get_mut(&name)
            && mailboxes.remove(&self.connection).is_some()
            && mailboxes.is_empty()
        {
            topics.remove(&name);
        }
        self.topics.remove(&(pattern, name));
    }
}

impl Drop for Subscriber {
    fn drop(&mut self) {
        std::mem::take(&mut self.topics).into_iter().for_each(|(pattern, name)| self.remove(pattern, name));
    }
}

impl Connection {
    /// SUBSCRIBE, UNSUBSCRIBE and their pattern forms, which reply once for each name.
    pub async fn subscribe(&mut self, args: &mut Args<'_>) -> Result<()> {
        let (pattern, ends) = (args.name.starts_with('p'), args.name.contains("un"));
        let mut names = args.rest().iter().map(|name| checked_name(name)).collect::<Result<Vec<_>>>()?;
        let session = self.bind().await?.session;
        session.authorize(false)?;
        let current = self.state.subscriber.iter().flat_map(|subscriber| &subscriber.topics);
        if names.is_empty() {
            names = current.filter(|topic| topic.0 == pattern).map(|topic| topic.1.clone()).collect();
        } else if !ends && current.count() + names.len() > MAX_SUBSCRIPTIONS {
            return fail("a connection can have at most 10,000 subscriptions");
        }
        let subscriber = self.state.subscriber.get_or_insert_with(|| Subscriber {
            broker: self.server.broker.clone(),
            session,
            connection: self.id,
            mailbox: Arc::default(),
            topics: BTreeSet::new(),
        });
        let mut confirmations = Vec::new();
        for name in names {
            (if ends { Subscriber::remove } else { Subscriber::add })(subscriber, pattern, name.clone());
            confirmations.push(replies![args.name, name, subscriber.topics.len()]);
        }
        if confirmations.is_empty() {
            confirmations.push(replies![args.name, Reply::Nil, subscriber.topics.len()]);
        }
        // A channel's messages must arrive between its two confirmations.
        if ends {
            self.deliver_messages();
        }
        confirmations.into_iter().for_each(|confirmation| self.reply(Reply::Push(confirmation)));
        self.state.subscriber.take_if(|subscriber| subscriber.topics.is_empty());
        Ok(())
    }
}
