//! Finds the events of one resource by searching the logs.

use schemars::JsonSchema;
use serde::{Deserialize, Serialize};
use std::collections::VecDeque;
use stead_event::{Position, Tenant, Timestamp};
use stead_module::api::ApiError;
use stead_module::auth::{Permission, has_roles};
use stead_module::log_archive::{Archive, Depth, local_start, omitted_kinds, scan};
use stead_module::resources::{Result, Scope, Value, json, not_found};
use stead_module::sentences::Sentence;
use stead_objects::ReadContext;

const MAX_EVENTS: usize = 1000;

#[derive(Serialize, Deserialize, JsonSchema)]
pub struct ResourceEvent {
    /// The tenant whose log has it, or `system`.
    pub log: String,
    pub position: Position,
    /// The hash of its line.
    pub cid: String,
    pub at: String,
    pub actor: String,
    /// The words that follow the actor.
    pub sentence: String,
    pub protocol: String,
}

#[derive(Serialize, Deserialize, JsonSchema)]
pub struct ResourceHistory {
    pub resource: String,
    /// The last 1,000, oldest first.
    pub events: VecDeque<ResourceEvent>,
    /// False if there are earlier ones.
    pub complete: bool,
    /// The first position in this node's segments, if earlier ones were archived or dropped.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub local_start: Option<Position>,
}

/// Passes on the lines that contain `needle`. Blocking.
pub fn search(
    context: &ReadContext,
    log: &Tenant,
    from: Position,
    depth: Depth<'_>,
    needle: &str,
    mut each: impl FnMut(&[u8]) -> Result,
) -> Result {
    let finder = memchr::memmem::Finder::new(needle);
    scan(context, log, from, depth, |line| match finder.find(&line.bytes) {
        Some(_) => each(&line.bytes),
        None => Ok(()),
    })
}

/// Whether the state checkpoint has all events that the short history of this kind of resource shows.
fn is_indexed(scope: &Scope, kind: &str) -> bool {
    let registry = scope.host.registry();
    let is_omitted = |rule: &Sentence| {
        let event = rule.pattern.split('?').next().unwrap_or_default();
        omitted_kinds(registry).any(|omitted| omitted == (rule.module, event))
    };
    // A template that starts with a field can name any kind of its module.
    let owner = scope.kind(kind).ok().map(|kind| kind.module);
    let concerns_kind = |rule: &Sentence| {
        rule.resource.starts_with(kind) || (rule.resource.starts_with('{') && owner == Some(rule.module))
    };

    let mut rules = registry.declared::<Sentence>().map(|(_, rule)| rule);
    !rules.any(|rule| !rule.routine && concerns_kind(rule) && is_omitted(rule))
}

/// The first position that the caller may read. An owner sees nothing of earlier resources with the same name.
async fn authorize(scope: &Scope, kind: &str, name: &str) -> Result<Position> {
    let (kind, who) = (scope.kind(kind), &scope.caller.identity);
    let Err(denied) = Permission::ReadLog.require(who) else {
        return Ok(1);
    };
    let kind = kind?;
    if kind.actions.is_none() || who.key_scope().has_grants() {
        return Err(denied.into());
    }
    let item = scope.view().find(&kind, name).await?.unwrap_or_default();
    match crate::trash::allows(&scope.caller, &kind, name, item.owner.as_ref(), false) {
        true => Ok(item.created.filter(|_| !has_roles(who)).map_or(1, |(position, _)| position)),
        false => Err(denied.into()),
    }
}

/// Recognizes the events of one resource, given in log order.
struct Selection<'a> {
    scope: &'a Scope,
    kind: &'a str,
    name: &'a str,
    /// The last values of a section of the settings, whose events hold the whole document.
    section: Option<toml::Value>,
}

impl Selection<'_> {
    /// Text that each of its lines contains.
    fn needle(&self) -> String {
        match self.kind {
            "settings" => "\"kind\":\"config.set\"".to_owned(),
            _ => json!(self.name).to_string().trim_matches('"').to_owned(),
        }
    }

    /// `resource` is the one that the event's sentence names.
    fn includes(&mut self, log: &Tenant, body: &Value, resource: &str) -> bool {
        let (tenant, is_main) = (self.scope.tenant(), self.scope.host.context().is_main());
        if self.kind == "settings" {
            let section =
                text(&body["document"]).parse::<toml::Table>().ok().and_then(|mut all| all.remove(self.name));
            return is_main && std::mem::replace(&mut self.section, section) != self.section;
        }
        let is_own = log == tenant
            || body["data"]["audit"]["tenant"] == tenant.as_str()
            || self.kind == "tenant" && is_main;
        // An OIDC application of a tenant has the id NAME~TENANT.
        is_own
            && resource.trim_end_matches(&format!("~{tenant}")).split_once('/')
                == Some((self.kind, self.name))
    }
}

fn text(value: &Value) -> String {
    value.as_str().unwrap_or_default().to_owned()
}

pub async fn read(
    scope: &Scope,
    kind: &str,
    name: &str,
    with_routine: bool,
    with_archive: bool,
    at: Option<&str>,
) -> Result<ResourceHistory> {
    let last = at.and_then(|at| at.parse::<Position>().ok());
    let until = at.and_then(|at| at.parse::<Timestamp>().ok());
    if at.is_some() && last.is_none() && until.is_none() {
        return Err(ApiError::invalid("`at` must be a log position or an RFC 3339 time"));
    }
    let from = authorize(scope, kind, name).await?;
    let mut selection = Selection { scope, kind, name, section: None };
    let (sentences, needle) = (scope.host.registry().sentences(), selection.needle());
    let context = scope.host.context();
    let mut archive = None;
    if with_archive {
        Permission::ReadLog.require(&scope.caller.identity)?;
        archive = Some(Archive::open(scope.host.registry(), context, scope.tenant()).await?);
    }
    let local_start = local_start(context, scope.tenant());
    let (depth, mut complete) = match &archive {
        _ if !with_routine && is_indexed(scope, kind) => (Depth::Indexed, true),
        Some(archive) => (Depth::Archived(archive), *archive.positions().start() <= from),
        None => (Depth::Local, local_start.is_none_or(|start| start <= from)),
    };
    let system_depth = if with_routine { Depth::Local } else { Depth::Indexed };
    let mut events = VecDeque::new();
    for (log, from, depth) in [(scope.tenant().clone(), from, depth), (Tenant::system(), 1, system_depth)] {
        let visit = |bytes: &[u8]| {
            if memchr::memmem::find(bytes, b"\"kind\":\"object.").is_some() {
                return Ok(());
            }
            let line: Value = serde_json::from_slice(bytes).map_err(ApiError::log_damaged)?;
            let description = sentences.describe(&line);
            let body = line["body"].get("body").unwrap_or(&line["body"]);
            let is_later = last.is_some() && line["seq"].as_u64() > last
                || until.is_some() && text(&line["at"]).parse().ok() > until;
            if selection.includes(&log, body, &description.resource)
                && !is_later
                && (with_routine || !description.routine)
            {
                events.push_back(ResourceEvent {
                    log: log.to_string(),
                    position: line["seq"].as_u64().unwrap_or(0),
                    cid: stead_event::event::line_cid(bytes).to_string(),
                    at: text(&line["at"]),
                    actor: text(&line["actor"]),
                    sentence: description.text,
                    protocol: text(&body["via"]["protocol"]),
                });
            }
            if events.len() > MAX_EVENTS {
                events.pop_front();
                complete = false;
            }
            Ok(())
        };
        tokio::task::block_in_place(|| search(context, &log, from, depth, &needle, visit))?;
    }
    let resource = format!("{kind}/{name}");
    match events.is_empty() {
        true => Err(not_found(format!("the log has no event of {resource:.200}"))),
        false => Ok(ResourceHistory { resource, events, complete, local_start }),
    }
}
