//! A node's script cache. The node replaces a digest with its script, so the primary needs no cache.

use crate::args::{Args, printable};
use crate::connection::Connection;
use crate::lua;
use crate::parser::Words;
use crate::reply::{Reply, Result, fail};
use bytes::Bytes;
use std::collections::{HashMap, VecDeque};

const MAX_SCRIPT_BYTES: usize = 1 << 20;
const MAX_CACHE_BYTES: usize = 16 << 20;
const ENTRY_OVERHEAD: usize = 256;

/// An access key and a SHA-1 digest. Each key sees only its own scripts.
type Name = (String, String);

/// Evicts the oldest scripts first.
#[derive(Default)]
pub struct Scripts {
    sources: HashMap<Name, Bytes>,
    order: VecDeque<Name>,
    size: usize,
}

impl Scripts {
    fn insert(&mut self, name: Name, source: &[u8]) {
        if !self.sources.contains_key(&name) {
            self.size += source.len() + ENTRY_OVERHEAD;
            self.sources.insert(name.clone(), Bytes::copy_from_slice(source));
            self.order.push_back(name);
        }
        while self.size > MAX_CACHE_BYTES
            && let Some(oldest) = self.order.pop_front()
        {
            self.remove(&oldest);
        }
    }

    fn remove(&mut self, name: &Name) {
        self.size -= self.sources.remove(name).map_or(0, |source| source.len() + ENTRY_OVERHEAD);
    }

    fn flush(&mut self, access_key: &str) {
        let (own, others) = self.order.drain(..).partition::<VecDeque<_>, _>(|name| name.0 == access_key);
        own.iter().for_each(|name| self.remove(name));
        self.order = others;
    }
}

impl Connection {
    fn cached_script(&self, digest: &[u8]) -> Result<Option<Bytes>> {
        let name = (self.caller()?.identity.access_key.clone(), printable(digest).to_ascii_lowercase());
        Ok(self.server.scripts.lock().sources.get(&name).cloned())
    }

    fn cache_script(&self, source: &[u8]) -> Result<String> {
        if source.len() > MAX_SCRIPT_BYTES {
            return fail("the script exceeds 1 MiB");
        }
        let name = (self.caller()?.identity.access_key.clone(), lua::digest(source));
        self.server.scripts.lock().insert(name.clone(), source);
        Ok(name.1)
    }

    /// Caches the script of an EVAL, and turns an EVALSHA into an EVAL. The command's arity must be valid.
    pub fn resolve_script(&self, words: &mut Words) -> Result<()> {
        let is = |name: &str| words[0].eq_ignore_ascii_case(name.as_bytes());
        if is("eval") || is("eval_ro") {
            self.cache_script(&words[1])?;
        } else if is("evalsha") || is("evalsha_ro") {
            let command = if is("evalsha") { "eval" } else { "eval_ro" };
            words[1] = self.cached_script(&words[1])?.ok_or_else(lua::no_script)?;
            words[0] = command.into();
        }
        Ok(())
    }

    pub async fn script(&mut self, args: &mut Args<'_>) -> Result {
        match args.option().unwrap_or_default().as_str() {
            "load" if args.len() == 1 => {
                self.bind().await?.session.authorize(false)?;
                let source = args.bytes()?.clone();
                let digest = self.cache_script(&source)?;
                stead_runtime::blocking(move || lua::check_syntax(&source)).await.map(|()| digest.into())
            }
            "exists" => args.rest().iter().map(|digest| Ok(self.cached_script(digest)?.is_some())).collect(),
            "flush" => {
                self.server.scripts.lock().flush(&self.caller()?.identity.access_key);
                Ok(Reply::Ok)
            }
            other => args.unknown_subcommand(other),
        }
    }
}
