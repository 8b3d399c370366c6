//! Searches the system log for sign-ins and changes to access, and the members' memory for failed sign-ins.

use super::Directory;
use schemars::JsonSchema;
use serde::{Deserialize, Serialize};
use std::time::Duration;
use stead_accounts::store::Audit;
use stead_accounts::{Accounts, FailedSignIns, Result};
use stead_event::body::Body;
use stead_event::{Event, Position, Tenant, Timestamp, Via};
use stead_module::api::{Access, ApiError, Endpoint, Json, Query, Service, get};
use stead_module::auth::Caller;
use stead_module::auth::Permission;
use stead_module::auth::throttle::Failed;
use stead_objects::ReadContext;

const PAGE_EVENTS: u64 = 500;
/// The events that one request searches. Its `next` continues the search.
const MAX_SEARCHED: u64 = 50_000;

#[derive(Deserialize, JsonSchema)]
struct AuditQuery {
    /// The tenant. Defaults to all that the caller administers.
    #[schemars(with = "Option<String>")]
    tenant: Option<Tenant>,
    /// Words that must all occur in an entry, in any case.
    #[serde(default)]
    search: String,
    /// The earliest time, in RFC 3339.
    #[schemars(with = "Option<String>")]
    since: Option<Timestamp>,
    /// Lists failed sign-ins instead.
    #[serde(default)]
    failed: bool,
    /// The `next` of the previous page.
    cursor: Option<Position>,
    /// The maximum number of entries: 100 by default, and at most 1,000.
    limit: Option<usize>,
}

#[derive(Serialize, Deserialize, JsonSchema)]
pub struct AuditEntry {
    #[schemars(with = "String")]
    pub at: Timestamp,
    pub tenant: String,
    /// The user who acted.
    pub actor: String,
    /// Such as `signin` or `user.created`.
    pub action: String,
    /// The item that it concerns, or the cause of a failure.
    pub target: String,
    pub protocol: String,
    /// The client's address.
    pub address: Option<String>,
}

#[derive(Default, Serialize, Deserialize, JsonSchema)]
pub struct AuditPage {
    /// Newest first.
    pub entries: Vec<AuditEntry>,
    /// Present if older entries may match.
    pub next: Option<Position>,
    /// Whether an older entry is known to match. Failed sign-ins have no `next`.
    #[serde(default)]
    pub truncated: bool,
    /// The number of members that did not report their failed sign-ins.
    #[serde(default)]
    pub unavailable_nodes: usize,
}

pub fn routes() -> [Endpoint; 1] {
    let route = get("/api/v1/audit", "audit", "Searches sign-ins and changes to access", search);
    [route.query::<AuditQuery>().json::<AuditPage>().access(Access::Authenticated).for_tenants()]
}

impl AuditQuery {
    fn limit(&self) -> usize {
        self.limit.unwrap_or(100).clamp(1, 1000)
    }

    fn matches(&self, entry: &AuditEntry) -> bool {
        let AuditEntry { at, tenant, actor, action, target, protocol, address } = entry;
        let text = format!(
            "{tenant} {actor} {action} {target} {protocol} {}",
            address.as_deref().unwrap_or_default()
        )
        .to_lowercase();
        self.tenant.as_ref().is_none_or(|wanted| wanted.as_str() == tenant)
            && self.since.is_none_or(|since| since <= *at)
            && self.search.to_lowercase().split_whitespace().all(|word| text.contains(word))
    }
}

async fn search(
    Service(accounts): Directory,
    caller: Caller,
    Query(mut query): Query<AuditQuery>,
) -> Result<Json<AuditPage>> {
    let tenant = accounts.manage_or(&caller, query.tenant.as_ref(), "audit:Read", "")?;
    if !Permission::ManageOtherTenants.allows(&caller.identity) {
        query.tenant = Some(tenant);
    }
    if query.search.len() > 256 {
        return Err(ApiError::invalid("the search text exceeds 256 bytes"));
    }
    if query.failed {
        return Ok(Json(failures(&accounts, &query).await));
    }
    let context = ReadContext::clone(accounts.context());
    stead_runtime::blocking(move || scan(&context, &query)).await.map(Json)
}

async fn failures(accounts: &Accounts, query: &AuditQuery) -> AuditPage {
    let responses = accounts.host().request_members(&FailedSignIns, Duration::from_secs(3)).await;
    let describe = |Failed { at, user, protocol, address, reason }| {
        let (tenant, actor) = user.unwrap_or_else(|| (Tenant::main(), "(unknown)".into()));
        let address = address.map(|address| address.to_string());
        AuditEntry {
            at,
            tenant: tenant.to_string(),
            actor,
            action: "signin.failed".into(),
            target: reason,
            protocol,
            address,
        }
    };
    let unavailable_nodes = responses.iter().filter(|(_, failures)| failures.is_err()).count();
    let all = responses.into_iter().flat_map(|(_, failures)| failures.unwrap_or_default());
    let mut entries = Vec::from_iter(all.map(describe).filter(|entry| query.matches(entry)));
    entries.sort_by_key(|entry| std::cmp::Reverse(entry.at));

    let truncated = entries.len() > query.limit();
    entries.truncate(query.limit());
    AuditPage { entries, next: None, truncated, unavailable_nodes }
}

fn scan(context: &ReadContext, query: &AuditQuery) -> Result<AuditPage> {
    let system = Tenant::system();
    let newest = context.tail.head(&system).seq.min(query.cursor.unwrap_or(Position::MAX));
    let (mut end, mut entries) = (newest, Vec::new());
    while end > 0 && newest - end < MAX_SEARCHED {
        let (start, mut lines) = (end.saturating_sub(PAGE_EVENTS), Vec::new());
        // A read may stop at the end of a segment.
        while let position = start + lines.len() as u64
            && position < end
        {
            let more = context
                .tail
                .read(&system, position + 1, (end - position) as usize)
                .map_err(ApiError::log_damaged)?;
            if more.is_empty() {
                return Err(ApiError::log_damaged(format!("the system log ends at position {position}")));
            }
            lines.extend(more);
        }
        for line in lines.iter().rev() {
            let event = line.event().map_err(ApiError::log_damaged)?;
            if query.since.is_some_and(|since| event.at < since) {
                return Ok(AuditPage { entries, ..AuditPage::default() });
            }
            if let Some(entry) = entry(event).filter(|entry| query.matches(entry)) {
                if entries.len() == query.limit() {
                    return Ok(AuditPage {
                        entries,
                        next: Some(line.seq),
                        truncated: true,
                        ..AuditPage::default()
                    });
                }
                entries.push(entry);
            }
        }
        end = start;
    }
    Ok(AuditPage { entries, next: (end > 0).then_some(end), ..AuditPage::default() })
}

fn entry(event: Event) -> Option<AuditEntry> {
    let action = event.body.kind().to_owned();
    let in_main = |target| Audit { action, tenant: Tenant::main(), target, by_main: false };
    let (audit, via): (Audit, Via) = match event.body {
        Body::KeyCreated(key) => (in_main(format!("{} ({})", key.name, key.access_key)), key.via),
        Body::KeyRevoked(key) => (in_main(key.access_key), key.via),
        Body::ConfigSet(set) => {
            (in_main(format!("revision {} {}", set.revision, set.message).trim_end().into()), set.via)
        }
        Body::Ext(ext) => {
            let envelope = serde_json::to_value(ext.body).ok()?;
            (Audit::deserialize(&envelope["data"]["audit"]).ok()?, Via::deserialize(&envelope["via"]).ok()?)
        }
        _ => return None,
    };
    let address = via.remote.map(|remote| {
        remote.parse::<std::net::SocketAddr>().map_or(remote, |address| address.ip().to_string())
    });
    let Audit { action, tenant, target, by_main } = audit;
    (!action.is_empty()).then(|| AuditEntry {
        at: event.at,
        tenant: tenant.to_string(),
        actor: if by_main { format!("main/{}", event.actor.0) } else { event.actor.0 },
        action,
        target,
        protocol: via.protocol,
        address,
    })
}
