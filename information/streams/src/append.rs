//! Appends events to a stream.

use crate::model::{AppendRequest, AppendResult, NewEvent, event_id};
use crate::state::{Appended, KEYS, STREAMS, Stored, idempotency, live_event};
use crate::{KEY_REUSED, Streams, WRITE, WRONG_VERSION, invalid};
use serde_json::Value;
use stead_event::Position;
use stead_module::Host;
use stead_module::api::{ApiError, StatusCode};
use stead_module::auth::Caller;
use stead_module::auth::access::Operation;
use stead_module::state::{Reader, SEALED_STREAMS_FEATURE, StateError};
use stead_objects::Usage;
use stead_types::check_stream_name;

const MAX_EVENTS: usize = 100;
const MAX_DATA_BYTES: usize = 64 << 10;
/// Leaves room for an event inside a response, within the limit of JSON parsers.
const MAX_DEPTH: usize = 64;

/// Fails unless `text` is 1 to 200 bytes without control characters.
pub fn check_label(what: &str, text: &str) -> Result<(), ApiError> {
    match (1..=200).contains(&text.len()) && !text.contains(char::is_control) {
        true => Ok(()),
        false => Err(invalid(format!("{what} must be 1 to 200 bytes, without control characters"))),
    }
}

fn depth(value: &Value) -> usize {
    match value {
        Value::Array(items) => 1 + items.iter().map(depth).max().unwrap_or(0),
        Value::Object(members) => 1 + members.values().map(depth).max().unwrap_or(0),
        _ => 0,
    }
}

fn check(request: &AppendRequest) -> Result<(), ApiError> {
    if !(1..=MAX_EVENTS).contains(&request.events.len()) {
        return Err(invalid(format!("an append must have 1 to {MAX_EVENTS} events")));
    }
    request.idempotency_key.iter().try_for_each(|key| check_label("the idempotency key", key))?;
    request.correlation_id.iter().try_for_each(|id| check_label("the correlation id", id))?;
    for NewEvent { r#type, data } in &request.events {
        check_label("an event's type", r#type)?;
        if data.get().len() > MAX_DATA_BYTES {
            return Err(invalid(
                "an event's data exceeds the limit of 64 KiB; store it as an object, and link to it",
            ));
        }
        // Unlike the request's parser, this also refuses numbers and escapes that readers cannot decode.
        let value = serde_json::from_str(data.get())
            .map_err(|error| invalid(format!("invalid event data: {error}")))?;
        if depth(&value) > MAX_DEPTH {
            return Err(invalid(format!(
                "an event's data exceeds the limit of {MAX_DEPTH} levels of nesting"
            )));
        }
    }
    Ok(())
}

/// The data on one line. JSON has line breaks only as whitespace.
fn text(event: &NewEvent) -> String {
    event.data.get().replace(['\n', '\r'], " ")
}

/// Encrypts an event's data, so that neither a witness nor the log of a deleted tenant reveals it. Also returns whether
/// it did: an older member would show its readers the ciphertext of `main`.
pub fn seal(host: &Host, stream: &str, data: String) -> (String, bool) {
    let context = host.context();
    if context.is_main() && !host.cluster().members_lacking(SEALED_STREAMS_FEATURE).is_empty() {
        return (data, false);
    }

    (context.secrets.seal(stream, &data, &context.rng), true)
}

impl Streams {
    pub async fn append(
        &self,
        caller: &Caller,
        stream: &str,
        request: AppendRequest,
    ) -> Result<AppendResult, ApiError> {
        self.host.context().authorize_granted(caller, Operation::write(WRITE, stream))?;
        check_stream_name(stream, false)?;
        check(&request)?;
        loop {
            let mut transaction = self.host.state().transaction(caller);
            if request.idempotency_key.is_some() || request.expected_version.is_some() {
                let tables = self.tables()?;
                if let Some(earlier) = self.by_key(&tables, stream, &request, None)? {
                    return Ok(earlier);
                }
                if let Some(expected) = request.expected_version {
                    let version = tables.get(&STREAMS, stream)?.map_or(0, |row| row.version);
                    if version != expected {
                        return Err(ApiError::new(
                            StatusCode::CONFLICT,
                            WRONG_VERSION,
                            format!("stream {stream} is at version {version}, not {expected}"),
                        ));
                    }
                    transaction.expect(stream, tables.revision(stream)?);
                }
            }
            let events = self.prepare(caller, stream, &request)?;
            self.host.context().check_tenant_quota(Usage {
                bytes: events.iter().map(Appended::size).sum(),
                ..Usage::default()
            })?;
            for event in events {
                transaction.append(stream, &event)?;
            }
            let (last, tables) = match self.appender.commit(transaction).await {
                // Another append came first. The next round finds its key or its version.
                Err(StateError::Conflict)
                    if request.expected_version.is_some()
                        && self.host.context().check_caller(&caller.identity).is_ok() =>
                {
                    continue;
                }
                committed => committed?,
            };
            let count = request.events.len() as u64;
            self.counters.appended.inc_by(count);
            return match self.by_key(&tables, stream, &request, Some(last))? {
                Some(result) => Ok(result),
                None => Ok(result(&load(&tables, last + 1 - count, last)?, false)),
            };
        }
    }

    fn prepare(
        &self,
        caller: &Caller,
        stream: &str,
        request: &AppendRequest,
    ) -> Result<Vec<Appended>, ApiError> {
        let binding = self.types.of_stream(stream)?;
        let cause = request.causation_id.as_deref().map(|name| self.find(caller, name)).transpose()?;
        let prepare = |(event, index): (&NewEvent, u64)| {
            let data = text(event);
            let checked = binding.as_ref().map(|tag| self.types.check_event(tag, &event.r#type, &data));
            let (tag, links) = checked.transpose()?.unzip();
            let (data, sealed) = seal(&self.host, stream, data);
            Ok(Appended {
                r#type: event.r#type.clone(),
                data,
                sealed,
                key: request.idempotency_key.clone().map(|key| (key, index)),
                causation: cause.as_ref().map(|cause| cause.id.clone()),
                correlation: request
                    .correlation_id
                    .clone()
                    .or(cause.as_ref().map(|cause| cause.correlation_id.clone())),
                schema: tag.map(|tag| tag.to_string()),
                links: links.unwrap_or_default(),
            })
        };
        request.events.iter().zip(0..).map(prepare).collect()
    }

    /// The result of the append that has the request's idempotency key. `own` is where this request has committed.
    fn by_key(
        &self,
        tables: &Reader,
        stream: &str,
        request: &AppendRequest,
        own: Option<Position>,
    ) -> Result<Option<AppendResult>, ApiError> {
        let Some(key) = &request.idempotency_key else {
            return Ok(None);
        };
        let Some((first, last)) = tables.get(&KEYS, idempotency(stream, key))? else {
            return Ok(None);
        };
        let (stored, duplicate) = (load(tables, first, last)?, own != Some(last));
        let parse = |json: &str| serde_json::from_str::<Value>(json).ok();
        let mut same = stored.len() == request.events.len();
        for (old, new) in stored.iter().zip(&request.events).filter(|_| duplicate) {
            same &= old.event.r#type == new.r#type && parse(&self.data(old)?) == parse(new.data.get());
        }
        match same {
            true => Ok(Some(result(&stored, duplicate))),
            false => Err(ApiError::new(
                StatusCode::CONFLICT,
                KEY_REUSED,
                format!("the key {key} was already used for other events of stream {stream}"),
            )),
        }
    }
}

fn load(tables: &Reader, first: Position, last: Position) -> Result<Vec<Stored>, ApiError> {
    let event = |position: Position| {
        live_event(tables, position)?.ok_or_else(|| {
            let message = "the append has already committed, and its events have since been removed";
            ApiError::new(StatusCode::CONFLICT, KEY_REUSED, message)
        })
    };
    (first..=last).map(event).collect()
}

fn result(events: &[Stored], duplicate: bool) -> AppendResult {
    let (version, position) = events.last().map_or((0, 0), |last| (last.version, last.position));
    AppendResult {
        version,
        position,
        ids: events.iter().map(|own| event_id(own.position, own.at)).collect(),
        duplicate,
    }
}
