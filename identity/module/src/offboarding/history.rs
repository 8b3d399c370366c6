//! Reads a user's work from the system log and the tenant's log.

use super::rules::{self, Entry, Setup, text};
use memchr::memmem::Finder;
use serde_json::{Value, json};
use std::collections::BTreeMap;
use stead_accounts::{Account, Result};
use stead_event::{Position, Tenant, Timestamp};
use stead_module::api::ApiError;
use stead_module::log_archive::{Depth, scan};
use stead_module::sentences::Sentences;
use stead_objects::ReadContext;

const MAX_SENTENCES: usize = 3;

#[derive(Clone, Copy, PartialEq, Eq)]
pub enum Author {
    User,
    /// An operating system user of the same name on a node's socket, who may be another person.
    Namesake,
    Other,
}

/// A setup that no later event has replaced.
pub struct Found {
    pub setup: Setup,
    pub author: Author,
    /// The position of the event that last stored it.
    pub position: Position,
    content: Option<Value>,
}

/// The user's changes to one resource.
#[derive(Default)]
pub struct Changes {
    /// The first ones and the latest.
    pub sentences: Vec<String>,
    pub latest: Option<Timestamp>,
}

pub struct History {
    account: Account,
    /// Earlier events are those of a deleted user of the same name.
    since: Option<Timestamp>,
    pub slots: BTreeMap<String, Vec<Found>>,
    /// By `KIND/NAME`.
    pub changes: BTreeMap<String, Changes>,
}

impl History {
    /// Blocking.
    pub fn read(
        context: &ReadContext,
        sentences: &Sentences,
        account: Account,
        since: Option<Timestamp>,
    ) -> Result<Self> {
        let actor = format!("\"actor\":{}", json!(account.name));
        let wanted = Vec::from_iter(rules::MARKERS.iter().copied().chain([actor.as_str()]).map(Finder::new));
        let (objects, logs) = (Finder::new("\"kind\":\"object."), [Tenant::system(), account.tenant.clone()]);
        let mut history = Self { account, since, slots: BTreeMap::new(), changes: BTreeMap::new() };
        for log in logs {
            scan(context, &log, 1, Depth::Local, |line| {
                let has = |finder: &Finder<'_>| finder.find(&line.bytes).is_some();
                if !has(&objects) && wanted.iter().any(has) {
                    let line = serde_json::from_slice(&line.bytes).map_err(ApiError::log_damaged)?;
                    history.add(&log, &line, sentences);
                }
                Ok(())
            })?;
        }
        Ok(history)
    }

    fn add(&mut self, log: &Tenant, line: &Value, sentences: &Sentences) {
        let (body, own) = (line["body"].get("body").unwrap_or(&line["body"]), self.account.tenant.as_str());
        // The system log has the events of all tenants, and a name is unique only within one.
        let (audit, of_log) = (&body["data"]["audit"], if *log == Tenant::system() { "main" } else { own });
        let concerns = audit["tenant"].as_str().unwrap_or(of_log);
        let actors_tenant = if audit["by_main"] == true { "main" } else { concerns };
        let at = text(&line["at"]).parse::<Timestamp>().ok();
        let author =
            match actors_tenant == own && text(&line["actor"]) == self.account.name && at >= self.since {
                true if body["via"].is_object() && body["via"]["remote"].is_null() => Author::Namesake,
                true => Author::User,
                false => Author::Other,
            };
        if author != Author::Other {
            let description = sentences.describe(line);
            if !description.routine && !description.resource.is_empty() {
                let resource = match concerns == own {
                    // An OIDC application of a tenant has the id NAME~TENANT.
                    true => description.resource.trim_end_matches(&format!("~{own}")).to_owned(),
                    false => format!("tenant/{concerns}"),
                };
                self.changes.entry(resource).or_default().add(description.text, at);
            }
        }
        if let Some((slot, entries)) = rules::recognize(line) {
            let earlier = self.slots.remove(&slot).unwrap_or_default();
            let found = |Entry { setup, content }| {
                let unchanged = earlier.iter().find(|old| content.is_some() && old.content == content);
                let (author, position) =
                    (unchanged.map_or(author, |old| old.author), line["seq"].as_u64().unwrap_or(0));
                Found { setup, author, position, content }
            };
            self.slots.insert(slot, entries.into_iter().map(found).collect());
        }
    }
}

impl Changes {
    fn add(&mut self, sentence: String, at: Option<Timestamp>) {
        self.latest = self.latest.max(at);
        if !self.sentences.contains(&sentence) {
            self.sentences.truncate(MAX_SENTENCES - 1);
            self.sentences.push(sentence);
        }
    }
}
