//! MOVE, and COPY to another database. Databases share no transaction, so the client's node copies the key
//! first, and then deletes the original unless it has changed. A failure in between leaves the key in both
//! databases.

use crate::args::{Args, SYNTAX, printable};
use crate::batch::Request;
use crate::connection::Connection;
use crate::parser::Words;
use crate::reply::{Fault, Reply, Result, fail};
use crate::store::Watch;
use bytes::Bytes;

const ATTEMPTS: usize = 5;
/// Compares the content, because a change to a consumer group does not change the key's version.
const DELETE_IF_EQUAL: &str = "
    if redis.call('dump', KEYS[1]) ~= ARGV[1] then return 0 end
    if redis.call('pexpiretime', KEYS[1]) ~= tonumber(ARGV[2]) then return 0 end
    return redis.call('del', KEYS[1])";

/// Whether a valid command names another database.
pub fn applies(name: &str, words: &[Bytes]) -> bool {
    name == "move" || (name == "copy" && words[3..].iter().any(|word| word.eq_ignore_ascii_case(b"db")))
}

/// A key's content.
struct Dump {
    payload: Bytes,
    /// -1 if it does not expire.
    expires_ms: i64,
}

impl Dump {
    fn restore(&self, key: &Bytes, replace: bool) -> Request {
        let expires_ms = self.expires_ms.max(0).to_string().into();
        let mut words =
            vec!["restore".into(), key.clone(), expires_ms, self.payload.clone(), "absttl".into()];
        words.extend(replace.then(|| "replace".into()));
        Request::Command(words)
    }

    fn delete(&self, key: &Bytes) -> Words {
        let script = ["eval", DELETE_IF_EQUAL, "1"].map(Bytes::from);
        [script, [key.clone(), self.payload.clone(), self.expires_ms.to_string().into()]].concat()
    }
}

impl Connection {
    pub async fn transfer(&mut self, name: &'static str, words: Words) -> Result {
        let mut args = Args::new(name, -3, &words)?;
        let (from, mut replace) = (args.bytes()?, false);
        let (to, mut database) = match name {
            "move" => (from, Some(args.bytes()?)),
            _ => (args.bytes()?, None),
        };
        while let Some(option) = args.option() {
            match option.as_str() {
                "replace" => replace = true,
                "db" => database = Some(args.bytes()?),
                _ => return fail(SYNTAX),
            }
        }
        let (source, target) = (self.bind().await?, self.connect(&printable(database.ok_or(SYNTAX)?)).await?);
        target.session.authorize(true)?;
        source.session.authorize(name == "move")?;
        if source.session.id() == target.session.id() {
            let mut words = vec!["copy".into(), from.clone(), to.clone()];
            words.extend(replace.then(|| "replace".into()));
            return self.call(Request::Command(words), true).await;
        }
        for _ in 0..ATTEMPTS {
            let Some(dump) = self.dump(from).await? else {
                return Ok(false.into());
            };
            let requests = [(dump.restore(to, replace), true), (Request::Versions(vec![to.clone()]), false)];
            let version = match &self.submit_to(&target, &requests).await?[..] {
                [Reply::Error(error), ..] if error.starts_with("BUSYKEY") => return Ok(false.into()),
                [Reply::Error(error), ..] => return Err(Fault::Reply(error.clone())),
                _ if name == "copy" => return Ok(true.into()),
                [_, Reply::Array(versions)] if let [Reply::Integer(version)] = versions[..] => Some(version),
                _ => None,
            };
            match self.call(Request::Command(dump.delete(from)), true).await {
                Ok(Reply::Integer(1)) => return Ok(true.into()),
                Ok(Reply::Integer(_)) => {}
                _ => return Err(incomplete()),
            }
            // The original has changed, so the copy goes, unless a client has written to that as well.
            let undo = Request::Transaction(vec![Watch(to.clone(), version)], vec![dump.delete(to)]);
            if self.submit_to(&target, &[(undo, true)]).await.ok() != Some(vec![Reply::from_iter([true])]) {
                return Err(incomplete());
            }
        }
        Err(Fault::Reply("TRYAGAIN the key kept changing while it was being moved".into()))
    }

    async fn dump(&mut self, key: &Bytes) -> Result<Option<Dump>> {
        let commands = ["dump", "pexpiretime"].map(|name| vec![name.into(), key.clone()]);
        let replies = match self.call(Request::Transaction(Vec::new(), commands.into()), false).await? {
            Reply::Array(replies) => replies,
            failure => vec![failure],
        };
        match &replies[..] {
            [Reply::Bulk(payload), Reply::Integer(expires_ms)] => {
                Ok(Some(Dump { payload: payload.clone(), expires_ms: *expires_ms }))
            }
            [Reply::Error(error), ..] => Err(Fault::Reply(error.clone())),
            _ => Ok(None),
        }
    }
}

fn incomplete() -> Fault {
    Fault::Reply("OUTCOMEUNKNOWN the key was copied, and may now exist in both databases".into())
}
