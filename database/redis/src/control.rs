//! The commands that a connection handles on its own node: authentication, database selection and transactions.

use crate::MAX_MESSAGE_BYTES;
use crate::args::{Args, SYNTAX, integer, printable};
use crate::broker::{Message, Origin};
use crate::commands::{self, Access};
use crate::connection::{Binding, Connection, State};
use crate::dispatcher::Dispatcher;
use crate::introspection::VERSION;
use crate::numbered;
use crate::parser::{self, Words};
use crate::reply::{Fault, Reply, Result, fail, replies};
use crate::store::check_reply_size;
use crate::watch::Watches;
use bytes::Bytes;
use stead_module::auth::identity::{Conditions, via};
use stead_module::auth::{Caller, ObjectError};

/// A command's behaviour between MULTI and EXEC.
#[derive(Clone, Copy, PartialEq)]
pub enum InMulti {
    Runs,
    /// It runs after the commit.
    Queued,
    Refused,
}

/// A name, an arity, and the behavior in a transaction.
pub type Command = (&'static str, i8, InMulti);

#[rustfmt::skip]
pub const COMMANDS: &[Command] = {
    use InMulti::{Queued, Refused, Runs};
    &[
        ("auth", -2, Refused), ("hello", -1, Refused), ("select", 2, Refused), ("quit", -1, Runs), ("reset", 1, Runs),
        ("multi", 1, Runs), ("exec", 1, Runs), ("discard", 1, Runs), ("watch", -2, Runs), ("unwatch", 1, Queued),
        ("subscribe", -2, Refused), ("psubscribe", -2, Refused), ("unsubscribe", -1, Refused),
        ("punsubscribe", -1, Refused), ("publish", 3, Queued), ("pubsub", -2, Queued), ("script", -2, Queued),
        ("ping", -1, Queued), ("echo", 2, Queued), ("client", -2, Queued), ("info", -1, Queued), ("config", -2, Queued),
        ("command", -1, Queued),
    ]
};

pub fn find(name: &[u8]) -> Option<Command> {
    COMMANDS.iter().find(|command| name.eq_ignore_ascii_case(command.0.as_bytes())).copied()
}

#[derive(Default)]
pub struct Transaction {
    commands: Vec<Words>,
    size: usize,
    failed: bool,
}

impl Transaction {
    /// Adds a command. An invalid one makes EXEC fail.
    pub fn queue(&mut self, command: Result<Words>) -> Result<()> {
        let result = command.and_then(|words| {
            self.size += parser::size(&words);
            check_transaction_size(self.size).map(|()| self.commands.push(words))
        });
        self.failed |= result.is_err();
        result
    }
}

fn check_transaction_size(size: usize) -> Result<()> {
    if size <= MAX_MESSAGE_BYTES { Ok(()) } else { fail("the transaction exceeds 16 MiB") }
}

impl Connection {
    /// Returns `None` if the command has written its replies itself.
    pub async fn control(&mut self, (name, arity, in_multi): Command, words: Words) -> Result<Option<Reply>> {
        if !matches!(name, "quit" | "reset")
            && (self.state.caller.is_some() || !matches!(name, "auth" | "hello"))
        {
            self.check_mode(name == "ping" || name.ends_with("subscribe"))?;
        }
        let args = Args::new(name, arity, &words);
        if let Some(transaction) = self.state.transaction.as_mut().filter(|_| in_multi != InMulti::Runs) {
            let allowed = match in_multi {
                InMulti::Queued => args.map(drop),
                _ => fail("Command not allowed inside a transaction"),
            };
            return transaction.queue(allowed.map(|()| words)).map(|()| Some(Reply::Status("QUEUED".into())));
        }
        let mut args = args?;
        let reply = match name {
            "exec" => self.exec().await,
            _ if name.ends_with("subscribe") => return self.subscribe(&mut args).await.map(|()| None),
            _ => self.run_local(&mut args).await,
        };
        reply.map(Some)
    }

    async fn run_local(&mut self, args: &mut Args<'_>) -> Result {
        match args.name {
            "auth" => self.authenticate(args.rest()).await?,
            "hello" => return self.hello(args).await,
            "select" => self.select(printable(args.bytes()?)).await?,
            "quit" => self.closing = true,
            "reset" => {
                self.state = State::default();
                self.server.clients.lock().reset(self.id);
                return Ok(Reply::Status("RESET".into()));
            }
            "multi" if self.state.transaction.is_some() => return fail("MULTI calls can not be nested"),
            "multi" => self.state.transaction = Some(Transaction::default()),
            "discard" => {
                self.state.transaction.take().ok_or("DISCARD without MULTI")?;
                self.state.watches = Watches::default();
            }
            "watch" if self.state.transaction.is_some() => return fail("WATCH inside MULTI is not allowed"),
            "watch" => self.watch(args.rest()).await?,
            "unwatch" => self.state.watches = Watches::default(),
            "publish" => {
                let (message, session) =
                    (Message::new(args.bytes()?, args.bytes()?)?, self.bind().await?.session);
                session.authorize(true)?;
                return Ok(self.server.relay.publish(Origin::of(&session), message).await.into());
            }
            "pubsub" => {
                let session = self.bind().await?.session;
                session.authorize(false)?;
                return self.server.broker.inspect(&session, args);
            }
            "script" => return self.script(args).await,
            _ => return self.introspect(args).await,
        }
        Ok(Reply::Ok)
    }

    pub fn caller(&self) -> Result<&Caller> {
        let required = || {
            Fault::Reply("NOAUTH Authentication required. Send AUTH with an access key and its secret".into())
        };
        self.state.caller.as_ref().ok_or_else(required)
    }

    async fn authenticate(&mut self, credentials: &[Bytes]) -> Result<()> {
        let text: Vec<_> = credentials.iter().map(|word| String::from_utf8_lossy(word)).collect();
        // For clients that can only send a password.
        let (key, secret) = match &text[..] {
            [key, secret] if key != "default" => (&key[..], &secret[..]),
            [password] | [_, password] => password.split_once(':').unwrap_or_default(),
            _ => return fail(SYNTAX),
        };
        let context = self.server.host.context();
        let caller = context
            .caught_up()
            .await
            .and_then(|()| context.authenticate(key, secret, via("redis", self.peer), self.server.secure));
        let caller = caller.map_err(|error| {
            Fault::Reply(match error {
                ObjectError::Denied { .. } => "WRONGPASS invalid access key or secret".into(),
                ObjectError::Plaintext => format!("ERR {error}"),
                error => format!("TRYAGAIN {error}"),
            })
        })?;
        self.server.clients.lock().get(self.id).access_key = key.to_owned();
        let conditions = Conditions { secure: self.server.secure, keys: Vec::new() };
        self.signed_in.send_replace(Some(caller.identity.clone()));
        (self.state.caller, self.state.binding) = (Some(caller.with_conditions(conditions)), None);
        Ok(())
    }

    #[rustfmt::skip]
    async fn hello(&mut self, args: &mut Args<'_>) -> Result {
        let resp3 = match args.optional(Args::integer)? {
            None => self.state.resp3,
            Some(version @ (2 | 3)) => version == 3,
            Some(_) => return Err(Fault::Reply("NOPROTO unsupported protocol version".into())),
        };
        while let Some(option) = args.option() {
            match option.as_str() {
                "auth" => self.authenticate(args.take(2)?).await?,
                "setname" => self.set_name(args.bytes()?)?,
                _ => return fail(SYNTAX),
            }
        }
        self.caller()?;
        self.state.resp3 = resp3;
        Ok(Reply::Map(replies![
            "server", "redis", "version", VERSION, "proto", 2 + i64::from(resp3), "id", self.id as i64,
            "mode", "standalone", "role", "master", "modules", Reply::Array(Vec::new()),
        ]))
    }

    /// The selected database. The first command that needs it opens it.
    pub async fn bind(&mut self) -> Result<Binding> {
        if self.state.binding.is_none() {
            self.select(self.state.selected.clone().unwrap_or_else(|| "0".into())).await?;
        }
        Ok(self.state.binding.clone().ok_or("no database is selected")?)
    }

    async fn select(&mut self, selected: String) -> Result<()> {
        let database = self.connect(&selected).await?;
        if let Some(subscriber) = &self.state.subscriber
            && self.state.selected.as_ref() != Some(&selected)
            && !subscriber.origin().shares_channels(Origin::of(&database.session))
        {
            return fail("this database has other channels; unsubscribe before you select it");
        }

        self.state.binding = Some(database);
        self.server.clients.lock().get(self.id).database = Some(selected.clone());
        self.state.selected = Some(selected);
        Ok(())
    }

    /// Opens a database by its number or name.
    pub async fn connect(&mut self, selected: &str) -> Result<Binding> {
        let number = integer(selected.as_bytes());
        let name = match number {
            Some(number) => {
                let number = u8::try_from(number).ok().filter(|number| *number < numbered::COUNT);
                numbered::name(number.ok_or("DB index is out of range")?)
            }
            None if selected == stead_database::SYSTEM => return fail("the system database holds no keys"),
            None => selected.to_owned(),
        };
        let (caller, server) = (self.caller()?.clone(), self.server.clone());
        let session = match server.databases.connect(caller.clone(), &name).await {
            Err(error) if error.is("3D000") && number.is_some() => {
                // Another client may create it at the same time.
                let created = server.databases.of(&caller).await?.create(&caller, &name).await;
                let session = server.databases.connect(caller.clone(), &name).await;
                session.map_err(|error| created.err().filter(|_| error.is("3D000")).unwrap_or(error))?
            }
            session => session?,
        };
        let tenant = caller.identity.tenant().unwrap_or(&server.host.context().tenant);
        let dispatcher = Dispatcher::get(&server, &session, tenant.to_string());
        let client = (caller.identity.access_key.clone(), self.peer.remote.map(|remote| remote.ip()));
        Ok(Binding { session: dispatcher.share(client, session), dispatcher })
    }

    async fn exec(&mut self) -> Result {
        let Transaction { commands, failed, .. } =
            self.state.transaction.take().ok_or("EXEC without MULTI")?;
        let watches = std::mem::take(&mut self.state.watches);
        if failed {
            return Err(Fault::Reply("EXECABORT Transaction discarded because of previous errors.".into()));
        }

        // The messages of a script are published at the commit, so the others join them to keep their order.
        let is_script =
            |words: &Words| commands::find(words).is_ok_and(|found| found.0.access == Access::Script);
        let has_scripts = commands.iter().any(is_script);
        let (mut remote, mut local, mut writes) = (Vec::new(), Vec::new(), false);
        for (index, mut words) in commands.into_iter().enumerate() {
            if let Some(command) = find(&words[0]).filter(|command| !has_scripts || command.0 != "publish") {
                local.push((index, command, words));
                continue;
            }

            let command = commands::find(&words)?.0;
            if command.name == "function" {
                Box::pin(self.check_function_command(&words)).await?;
            } else if command.name == "flushall" {
                if !Box::pin(self.has_one_database()).await? {
                    return Err(Fault::Reply(format!("EXECABORT {}", numbered::FLUSH_ALL_REFUSED)));
                }
                words[0] = "flushdb".into();
            }
            writes |= command.access != Access::Read;
            // The primary answers NOSCRIPT for a digest that stays unresolved.
            _ = self.resolve_script(&mut words);
            remote.push(words);
        }
        check_transaction_size(remote.iter().map(|words| parser::size(words)).sum())?;
        let mut remote = match self.run_watched(watches, remote, writes).await? {
            Reply::Array(replies) => replies.into_iter(),
            aborted => return Ok(aborted),
        };
        let (mut replies, mut size) = (Vec::new(), 0);
        for (index, (name, arity, _), words) in local {
            replies.extend(remote.by_ref().take(index - replies.len()));
            let reply = match check_reply_size(size) {
                Ok(()) => self.run_local(&mut Args::new(name, arity, &words)?).await,
                Err(fault) => Err(fault),
            };
            replies.push(reply.unwrap_or_else(Reply::from));
            size += replies[index].size();
        }
        Ok(replies.into_iter().chain(remote).collect())
    }
}
