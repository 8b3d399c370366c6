//! Makes NetBox match the desired objects. It keeps no state, so a run that stopped is completed by the next.

use super::client::{Error, NetBox};
use super::desired::{ADDRESSES, CUSTOM_FIELDS, DEVICES, ID_FIELD, Object, SYNCED_FIELD, VMS};
use super::ownership::{self, current};
use http::Method;
use serde::Serialize;
use serde_json::{Map, Value, json};
use std::fmt;
use stead_module::Failure;

/// The endpoints whose objects have stable ids, with the status of one that the cluster no longer has.
const RETIRED: [(&str, &str); 3] =
    [(DEVICES, "decommissioning"), (VMS, "decommissioning"), (ADDRESSES, "deprecated")];

const NO_RECORD: &str = "warning: the token may not create the custom field stead_synced, so a sync \
    cannot tell an operator's `offline` from its own; sync once with a token that may";

#[derive(Serialize)]
pub struct Change {
    /// `create`, `update` or `fail`.
    action: &'static str,
    endpoint: &'static str,
    name: String,
    /// For an update, each field's old and new value.
    fields: Map<String, Value>,
    pub error: Option<String>,
}

impl fmt::Display for Change {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        write!(f, "{:<7} {} {}", self.action, self.endpoint, self.name)?;
        self.fields
            .iter()
            .try_for_each(|(field, values)| write!(f, "; {field}: {} -> {}", values[0], values[1]))?;
        self.error.iter().try_for_each(|error| write!(f, ": {error}"))
    }
}

#[derive(Clone, Copy)]
enum State {
    Exists(u64),
    /// A dry run would have created it.
    Planned,
    Failed,
}

struct Run<'a> {
    netbox: &'a NetBox,
    prefix: String,
    dry_run: bool,
    /// Whether NetBox has the custom field [`SYNCED_FIELD`].
    can_record: bool,
    /// One for each object so far.
    states: Vec<State>,
    /// The cluster's objects in NetBox that no desired object has matched yet.
    unmatched: Vec<(&'static str, Value)>,
}

fn stable_id(object: &Value) -> &str {
    object["custom_fields"][ID_FIELD].as_str().unwrap_or_default()
}

fn request_body(mut fields: Map<String, Value>) -> Value {
    let custom =
        Map::from_iter([ID_FIELD, SYNCED_FIELD].into_iter().filter_map(|field| fields.remove_entry(field)));
    if !custom.is_empty() {
        fields.insert("custom_fields".into(), custom.into());
    }
    fields.into()
}

impl Run<'_> {
    /// Replaces references with ids, and drops nulls. Also tells whether all referenced objects exist.
    fn resolve(&self, fields: Option<&Map<String, Value>>) -> Result<(Map<String, Value>, bool), Error> {
        let (mut resolved, mut exist) = (Map::new(), true);
        for (field, value) in fields.into_iter().flatten().filter(|(_, value)| !value.is_null()) {
            let state = value["$ref"].as_u64().map(|index| self.states[index as usize]);
            exist &= !matches!(state, Some(State::Planned));
            let value = match state {
                None => value.clone(),
                Some(State::Exists(id)) => id.into(),
                Some(State::Planned) => "(new)".into(),
                Some(State::Failed) => {
                    return Err(Error::Refused(format!("its {field} could not be synced")));
                }
            };
            resolved.insert(field.clone(), value);
        }
        Ok((resolved, exist))
    }

    /// Leaves an operator's values out of a request, and adds the record of Stead's.
    fn merge(&self, existing: Option<&Value>, fields: &mut Map<String, Value>) {
        let record = ownership::merge(existing, fields);
        fields.extend(self.can_record.then(|| (SYNCED_FIELD.to_owned(), record.into())));
    }

    async fn find(&mut self, object: &Object) -> Result<Option<Value>, Error> {
        let by_id = self.unmatched.iter().position(|(endpoint, own)| {
            *endpoint == object.endpoint && Some(stable_id(own)) == object.id.as_deref()
        });
        if let Some(index) = by_id {
            return Ok(Some(self.unmatched.remove(index).1));
        }
        let (filter, true) = self.resolve(object.filter.as_object())? else {
            return Ok(None);
        };
        let filter = Vec::from_iter(filter.iter().map(|(field, value)| {
            (field.as_str(), value.as_str().map_or_else(|| value.to_string(), str::to_owned))
        }));
        let mut found = self.netbox.list(object.endpoint, &filter).await?;
        if found.len() > 1 {
            return Err(Error::Refused(format!("{} objects in NetBox match it", found.len())));
        }
        self.unmatched.retain(|(endpoint, own)| {
            *endpoint != object.endpoint || found.iter().all(|other| other["id"] != own["id"])
        });
        Ok(found.pop())
    }

    async fn apply(&mut self, object: &Object) -> Result<(State, Option<Change>), Error> {
        let (Object { endpoint, label, .. }, (mut owned, _)) = (object, self.resolve(Some(&object.owned))?);
        owned.extend(object.id.clone().map(|id| (ID_FIELD.to_owned(), id.into())));
        let Some(existing) = self.find(object).await? else {
            let (mut fields, _) = self.resolve(object.initial.as_object())?;
            fields.extend(owned);
            if object.id.is_some() {
                self.merge(None, &mut fields);
            }
            let state = match self.dry_run {
                true => State::Planned,
                false => self
                    .netbox
                    .send(Method::POST, &format!("{endpoint}/"), Some(&request_body(fields)))
                    .await?["id"]
                    .as_u64()
                    .map_or(State::Failed, State::Exists),
            };
            return Ok((
                state,
                Some(Change {
                    action: "create",
                    endpoint,
                    name: label.clone(),
                    fields: Map::new(),
                    error: None,
                }),
            ));
        };
        let (state, other) =
            (existing["id"].as_u64().map_or(State::Failed, State::Exists), stable_id(&existing));
        match other.starts_with(&self.prefix) {
            // An address that someone else has recorded keeps its assignment.
            false if *endpoint == ADDRESSES => Ok((state, None)),
            false if !other.is_empty() => {
                Err(Error::Refused(format!("it belongs to another cluster ({other:.100})")))
            }
            _ => Ok((state, self.update(endpoint, label, &existing, owned).await?)),
        }
    }

    async fn update(
        &self,
        endpoint: &'static str,
        name: &str,
        existing: &Value,
        mut fields: Map<String, Value>,
    ) -> Result<Option<Change>, Error> {
        if RETIRED.iter().any(|(own, _)| *own == endpoint) {
            self.merge(Some(existing), &mut fields);
        }
        fields.retain(|field, value| current(existing, field) != value);
        if fields.is_empty() {
            return Ok(None);
        }
        let differences = fields
            .iter()
            // The record repeats the other changes.
            .filter(|(field, _)| *field != SYNCED_FIELD || fields.len() == 1)
            .map(|(field, value)| (field.clone(), json!([current(existing, field), value])))
            .collect();
        if !self.dry_run {
            self.netbox
                .send(Method::PATCH, &format!("{endpoint}/{}/", existing["id"]), Some(&request_body(fields)))
                .await?;
        }
        Ok(Some(Change { action: "update", endpoint, name: name.into(), fields: differences, error: None }))
    }
}

/// `unknown` lists the roles whose objects were not listed, and so must not be retired.
pub async fn run(
    netbox: &NetBox,
    cluster: &str,
    desired: Vec<Object>,
    unknown: &[&str],
    dry_run: bool,
    progress: impl Fn(&Change),
) -> Result<Vec<Change>, Failure> {
    let (mut run, mut changes) = (
        Run {
            netbox,
            prefix: format!("{cluster}:"),
            dry_run,
            can_record: true,
            states: Vec::new(),
            unmatched: Vec::new(),
        },
        Vec::new(),
    );
    for (endpoint, _) in RETIRED {
        let found = netbox.list(endpoint, &[(&format!("cf_{ID_FIELD}"), run.prefix.clone())]).await?;
        run.unmatched.extend(
            found
                .into_iter()
                .filter(|own| stable_id(own).starts_with(&run.prefix))
                .map(|own| (endpoint, own)),
        );
    }
    let mut record = |endpoint, name: &str, result| {
        let change = match result {
            Ok(change) => change,
            Err(Error::Refused(error)) => Some(Change {
                action: "fail",
                endpoint,
                name: name.into(),
                fields: Map::new(),
                error: Some(error),
            }),
            Err(Error::Forbidden(failure) | Error::Unavailable(failure)) => return Err(failure),
        };
        changes.extend(change.inspect(&progress));
        Ok(())
    };
    for object in &desired {
        let mut result = run.apply(object).await;
        // A token that was enough for an earlier release keeps working.
        if let (CUSTOM_FIELDS, SYNCED_FIELD, Err(Error::Forbidden(_))) =
            (object.endpoint, &*object.label, &result)
        {
            stead_cli::output::notice(NO_RECORD);
            (run.can_record, result) = (false, Ok((State::Failed, None)));
        }
        run.states.push(result.as_ref().map_or(State::Failed, |(state, _)| *state));
        record(object.endpoint, &object.label, result.map(|(_, change)| change))?;
    }
    for (endpoint, status) in RETIRED {
        for (_, object) in run.unmatched.iter().filter(|(own, _)| *own == endpoint) {
            let (id, name) = (stable_id(object), object["display"].as_str().unwrap_or_default());
            if !unknown.contains(&id.split(':').nth(1).unwrap_or_default())
                && desired.iter().all(|own| own.id.as_deref() != Some(id))
            {
                let fields = Map::from_iter([("status".to_owned(), status.into())]);
                record(endpoint, name, run.update(endpoint, name, object, fields).await)?;
            }
        }
    }
    Ok(changes)
}
