//! A connection's subscriptions. The [`Broker`] fills its mailbox, and messages are never stored.

use crate::args::Args;
use crate::broker::{Broker, Mailbox, Origin, checked_name};
use crate::connection::Connection;
use crate::reply::{Reply, Result, fail, replies};
use bytes::Bytes;
use std::collections::BTreeSet;
use std::sync::Arc;

const MAX_SUBSCRIPTIONS: usize = 10_000;

/// Dropping it ends the subscriptions.
pub struct Subscriber {
    broker: Arc<Broker>,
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
        self.mailbox.take()
    }

    pub fn origin(&self) -> Origin {
        Origin::of(&self.mailbox.session)
    }

    fn add(&mut self, pattern: bool, name: Bytes) {
        self.broker.add(self.connection, &self.mailbox, pattern, name.clone());
        self.topics.insert((pattern, name));
    }

    fn remove(&mut self, pattern: bool, name: Bytes) {
        self.broker.remove(self.connection, &self.mailbox, pattern, &name);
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
            connection: self.id,
            mailbox: Arc::new(Mailbox::new(session)),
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
