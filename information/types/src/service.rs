//! Stores schemas, and validates values against them.

use crate::api::NewSchema;
use crate::history::{History, Version};
use crate::links::Written;
use crate::state::{Added, HEADS, STREAMS, StreamBound, VERSIONS, key};
use crate::{Edge, INCOMPATIBLE, NOT_FOUND, Reference, Tag};
use parking_lot::Mutex;
use serde_json::value::RawValue;
use std::collections::HashMap;
use std::sync::Arc;
use stead_event::{Position, cids};
use stead_metrics::prometheus_client::metrics::counter::Counter;
use stead_module::Host;
use stead_module::api::{ApiError, StatusCode};
use stead_module::auth::{Caller, Identity};
use stead_module::state::{Block, Reader};
use stead_schema::{Ipld, Schema, decode, encode};

pub const MAX_SCHEMAS: usize = 200;
const MAX_VERSIONS: usize = 100;
pub const MAX_STREAM_BINDINGS: usize = 200;

/// The service of the `types` module. Its methods do not authorize.
pub struct Types {
    pub(crate) host: Host,
    pub(crate) system: Caller,
    /// Parsed schemas, with the position of their newest version.
    parsed: Mutex<HashMap<String, (Position, Arc<History>)>>,
    rejected: Counter,
}

pub fn invalid(error: impl ToString) -> ApiError {
    ApiError::invalid(error.to_string()).next("compare it with `stead schema show NAME`")
}

pub fn incompatible(message: String) -> ApiError {
    ApiError::new(StatusCode::CONFLICT, INCOMPATIBLE, message)
}

pub fn not_found(what: impl std::fmt::Display) -> ApiError {
    ApiError::new(StatusCode::NOT_FOUND, NOT_FOUND, format!("{what} does not exist"))
}

pub fn to_json(value: &Ipld) -> Result<Box<RawValue>, ApiError> {
    serde_json::from_slice(&encode(value).map_err(invalid)?).map_err(invalid)
}

impl Types {
    pub(crate) fn new(host: &Host) -> Self {
        let main = host.registry().of_main().service::<Self>().filter(|_| !host.context().is_main());
        let rejected = main.map(|main| main.rejected.clone()).unwrap_or_default();
        host.context().metrics.register(host.name(), |registry| {
            registry.register(
                "rejected_writes",
                "Objects and events that their type rejected",
                rejected.clone(),
            );
        });
        Self {
            host: host.clone(),
            system: Caller::new(Identity::local(host.name()), Default::default()),
            parsed: Mutex::default(),
            rejected,
        }
    }

    pub(crate) fn tables(&self) -> Result<Reader, ApiError> {
        Ok(self.host.state().read_local(&self.system)?)
    }

    pub(crate) fn history(&self, tables: &Reader, name: &str) -> Result<Arc<History>, ApiError> {
        let (_, head) =
            tables.get(&HEADS, name)?.ok_or_else(|| not_found(format_args!("schema {name:.100}")))?;
        if let Some((_, history)) = self.parsed.lock().get(name).filter(|(position, _)| *position == head) {
            return Ok(history.clone());
        }
        let rows = tables.scan(&VERSIONS, key(&[name]).as_bytes(), None, MAX_VERSIONS)?.into_iter();
        let versions = rows.map(|(_, (Added { version, cid, source, steps }, added))| {
            let (schema, steps) =
                (Schema::parse(&source).map_err(invalid)?, serde_json::from_str(&steps).map_err(invalid)?);
            Ok(Version { number: version, cid, source, schema, steps, added })
        });
        let history = Arc::new(History(versions.collect::<Result<_, ApiError>>()?));
        self.parsed.lock().insert(name.to_owned(), (head, history.clone()));
        Ok(history)
    }

    /// Adds a version unless the latest one is the same. Returns its number, its CID and whether it is new.
    pub(crate) async fn add(
        &self,
        caller: &Caller,
        name: &str,
        new: NewSchema,
    ) -> Result<(u32, String, bool), ApiError> {
        if !(1..=64).contains(&name.len())
            || !name.bytes().all(|byte| matches!(byte, b'a'..=b'z' | b'0'..=b'9' | b'-' | b'_'))
        {
            return Err(ApiError::invalid("invalid schema name")
                .next("use 1 to 64 lowercase letters, digits, hyphens or underscores"));
        }
        let schema = Schema::parse(&new.source).map_err(|error| {
            ApiError::invalid(format!("invalid schema: {error}"))
                .next("correct the file; `stead schema add --help` has an example")
        })?;
        let bytes =
            encode(&decode(schema.tree().to_string().as_bytes()).map_err(invalid)?).map_err(invalid)?;
        let (cid, mut transaction) = (cids::dag_json(&bytes), self.host.state().transaction(caller));
        let version = {
            let tables = self.tables()?;
            transaction.expect(name, tables.revision(name)?);
            let history = tables.get(&HEADS, name)?.map(|_| self.history(&tables, name)).transpose()?;
            match history.as_deref().map(History::latest) {
                Some(old) if old.cid == cid && (new.migration.is_empty() || new.migration == old.steps) => {
                    return Ok((old.number, cid.to_string(), false));
                }
                Some(old) if old.number as usize == MAX_VERSIONS => {
                    return Err(invalid(format!(
                        "limit exceeded: at most {MAX_VERSIONS} versions of a schema"
                    )));
                }
                Some(old) => {
                    let checked = old.schema.check_migration(&new.migration, &schema);
                    checked.map_err(|error| {
                        incompatible(format!("incompatible with version {}: {error}", old.number))
                    })?;
                    old.number + 1
                }
                None if !new.migration.is_empty() => {
                    return Err(invalid("the first version of a schema cannot have a migration"));
                }
                None if tables.scan(&HEADS, b"", None, MAX_SCHEMAS)?.len() == MAX_SCHEMAS => {
                    return Err(invalid(format!("limit exceeded: at most {MAX_SCHEMAS} schemas")));
                }
                None => 1,
            }
        };
        if !new.dry_run {
            transaction.put_block(Block { cid, bytes: bytes.into() }).await?;
            let steps = serde_json::to_string(&new.migration).map_err(invalid)?;
            transaction.append(name, &Added { version, cid, source: new.source, steps })?;
            transaction.commit().await?;
        }
        Ok((version, cid.to_string(), true))
    }

    /// The type at the latest version of its schema. Fails if it does not exist.
    pub(crate) fn latest(&self, tag: &Tag) -> Result<Tag, ApiError> {
        if tag.version.is_some() {
            return Err(invalid("a binding follows the latest version; remove @VERSION"));
        }
        let history = self.history(&self.tables()?, &tag.schema)?;
        history.latest().schema.require(&tag.name).map_err(invalid)?;
        Ok(tag.at(Some(history.latest().number)))
    }

    pub(crate) async fn bind_stream(
        &self,
        caller: &Caller,
        pattern: String,
        tag: Option<Tag>,
    ) -> Result<(), ApiError> {
        crate::check_stream_name(&pattern, true)?;
        if let Some(tag) = &tag {
            self.latest(tag)?;
            let bound = self.tables()?.scan(&STREAMS, b"", None, MAX_STREAM_BINDINGS)?;
            if bound.iter().filter(|(other, _)| *other != pattern.as_bytes()).count() == MAX_STREAM_BINDINGS {
                return Err(invalid(format!(
                    "limit exceeded: at most {MAX_STREAM_BINDINGS} stream bindings"
                )));
            }
        }
        let mut transaction = self.host.state().transaction(caller);
        transaction.append("/streams", &StreamBound { pattern, binding: tag.map(|tag| tag.to_string()) })?;
        Ok(transaction.commit().await.map(drop)?)
    }

    /// The type of a stream: that of its own binding, or else of the longest matching pattern.
    pub fn of_stream(&self, stream: &str) -> Result<Option<Tag>, ApiError> {
        let bindings = self.tables()?.scan(&STREAMS, b"", None, MAX_STREAM_BINDINGS)?.into_iter();
        let ranked = bindings.filter_map(|(pattern, binding)| match pattern.strip_suffix(b"*") {
            Some(prefix) => stream.as_bytes().starts_with(prefix).then_some((prefix.len(), binding)),
            None => (pattern == stream.as_bytes()).then_some((usize::MAX, binding)),
        });
        ranked.max().map(|(_, binding)| binding.parse()).transpose()
    }

    /// Fails if the types of a stream, or of the streams that match `PREFIX*`, rule out this event type.
    pub fn check_event_type(&self, source: &str, event_type: &str) -> Result<(), ApiError> {
        let (Some(covering), tables) = (self.of_stream(source)?, self.tables()?) else {
            return Ok(());
        };
        let narrower = source
            .strip_suffix('*')
            .map(|prefix| tables.scan(&STREAMS, prefix.as_bytes(), None, MAX_STREAM_BINDINGS));
        let narrower =
            narrower.transpose()?.into_iter().flatten().filter_map(|(_, binding)| binding.parse().ok());
        for tag in narrower.chain([covering.clone()]) {
            if self
                .history(&tables, &tag.schema)?
                .latest()
                .schema
                .keys(&tag.name)
                .is_none_or(|keys| keys.contains(&event_type))
            {
                return Ok(());
            }
        }
        Err(invalid(format!("{covering} has no event type {event_type:.200}")))
    }

    /// Validates an event. If the type is a keyed union, the event's type selects the member.
    pub fn check_event(&self, tag: &Tag, event_type: &str, data: &str) -> Result<(Tag, Vec<Edge>), ApiError> {
        let check = || {
            let tables = self.tables()?;
            let history = self.history(&tables, &tag.schema)?;
            let Version { schema, number, .. } = history.latest();
            let links = schema.validate(&tag.name, &event_value(schema, tag, event_type, data)?);
            let links = links.map_err(|error| invalid(format!("not a valid {tag}: {error}")))?;
            self.check_targets(&tables, tag, &links)?;
            Ok((tag.at(Some(*number)), links.into_iter().map(Edge::from).collect()))
        };
        self.count(check())
    }

    /// The links of the event at `position`, which was stored with the type `tag`.
    pub fn event_links(
        &self,
        tag: &Tag,
        event_type: &str,
        data: &str,
        position: Position,
    ) -> Result<Vec<Reference>, ApiError> {
        let history = self.history(&self.tables()?, &tag.schema)?;
        let schema = history.schema_of(tag);
        // An event that was restored from a backup may not match this cluster's schema.
        let links = schema.validate(&tag.name, &event_value(schema, tag, event_type, data)?);
        let reference = |link| Reference::new(tag, link, Written::Position(position));
        Ok(links.into_iter().flatten().map(reference).collect())
    }

    /// Converts an event's data to the latest version. `None` if it is at that version.
    pub fn upcast_event(
        &self,
        tag: &Tag,
        event_type: &str,
        data: &str,
    ) -> Result<Option<(Tag, Box<RawValue>)>, ApiError> {
        let history = self.history(&self.tables()?, &tag.schema)?;
        let latest = history.latest().number;
        let Some(old) =
            tag.version.filter(|version| *version < latest).and_then(|version| history.get(version))
        else {
            return Ok(None);
        };
        let mut value = event_value(&old.schema, tag, event_type, data)?;
        history.upcast(&tag.name, old.number, &mut value).map_err(invalid)?;
        let inner = old.schema.keys(&tag.name).map(|_| value.get(event_type).ok().flatten());
        Ok(Some((tag.at(Some(latest)), to_json(inner.flatten().unwrap_or(&value))?)))
    }

    pub(crate) fn count<T>(&self, result: Result<T, ApiError>) -> Result<T, ApiError> {
        self.rejected.inc_by(u64::from(result.as_ref().is_err_and(|error| error.status.is_client_error())));
        result
    }
}

fn event_value(schema: &Schema, tag: &Tag, event_type: &str, data: &str) -> Result<Ipld, ApiError> {
    let data = decode(data.as_bytes()).map_err(invalid)?;
    Ok(if schema.keys(&tag.name).is_some() {
        Ipld::Map([(event_type.to_owned(), data)].into())
    } else {
        data
    })
}
