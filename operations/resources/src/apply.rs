//! Compares a file with a tenant's resources, validates every change, and only then makes them in order.

use crate::document::{self, Document, is_empty, leaves, variable};
use crate::dump::Inventory;
use schemars::JsonSchema;
use serde::{Deserialize, Serialize};
use std::collections::{BTreeMap, BTreeSet};
use stead_module::api::{ApiError, Progress, wire};
use stead_module::loss::{self, Loss, Proposal, Warner};
use stead_module::resources::{
    Change, Kind, Plan, Result, ScheduleDefinition, Scope, Stage, Value, conflict, json, trash, without_nulls,
};
use stead_module::retention::periods;

#[derive(Serialize, Deserialize, JsonSchema)]
#[serde(deny_unknown_fields)]
pub struct ApplyRequest {
    /// The TOML text.
    pub document: String,
    /// The values of its variables. A secret whose variable is missing keeps its value.
    #[serde(default)]
    pub secrets: BTreeMap<String, String>,
    /// Also moves undeclared resources to the trash, and resets undeclared keys.
    #[serde(default)]
    pub prune: bool,
    #[serde(default)]
    pub dry_run: bool,
    /// Also updates an app whose data would lose its mount, or whose mounts cannot be compared.
    #[serde(default, skip_serializing_if = "std::ops::Not::not")]
    pub allow_unmounted: bool,
    /// The `digest` of a dry run. The request fails if its changes differ.
    pub expect: Option<String>,
}

#[derive(Clone, Copy, PartialEq, Serialize, Deserialize, JsonSchema)]
#[serde(rename_all = "lowercase")]
#[schemars(rename = "ApplyAction")]
pub enum Action {
    Create,
    Update,
    Delete,
}

#[derive(Serialize, Deserialize, JsonSchema)]
pub struct ResourceChange {
    pub resource: String,
    pub action: Action,
    /// `- KEY = VALUE` and `+ KEY = VALUE`, without the values of secrets.
    pub diff: Vec<String>,
}

#[derive(Serialize, Deserialize, JsonSchema)]
pub struct ApplyResult {
    pub changes: Vec<ResourceChange>,
    /// The resources that the file omits, and that stay.
    pub kept: Vec<String>,
    /// Consequences that the diff does not show.
    pub warnings: Vec<String>,
    /// The data that the changes make unrecoverable.
    #[serde(default)]
    pub losses: Vec<Loss>,
    pub digest: String,
    pub applied: bool,
}

/// A null definition is a deletion.
struct Step<'a>(&'a Kind, Change);

fn resource(kind: &Kind, name: &str) -> String {
    format!("{}/{name}", kind.part().map_or(kind.name, |(parent, _)| parent))
}

/// Names the resource in an error.
fn locate(kind: &Kind, name: &str, mut error: ApiError) -> ApiError {
    let key = kind.part().map(|(_, key)| format!("`{key}`: ")).unwrap_or_default();
    error.body.detail = format!("{:.200}: {key}{}", resource(kind, name), error.body.detail);
    match error.body.next == ApiError::invalid("").body.next {
        true => error.next("correct the file; `stead dump` shows the format"),
        false => error,
    }
}

impl Step<'_> {
    fn deletes(&self) -> bool {
        self.1.wanted.is_null()
    }

    /// The keys that change. Null resets a key.
    fn proposal(&self) -> Proposal {
        let Self(kind, change) = self;
        let mut values = change.wanted.clone();

        // A file declares a whole schedule, while a proposal keeps the keys that it omits.
        match (kind.name, &mut values) {
            ("bucket.snapshots", schedule) => ScheduleDefinition::reset_omitted_keys(schedule),
            ("volume" | "backup-target", Value::Object(keys)) => {
                keys.values_mut().for_each(ScheduleDefinition::reset_omitted_keys)
            }
            _ => {}
        }

        if let Some(Value::Object(current)) = &change.current
            && (values.is_object() || values.is_null())
        {
            let mut changed = values.as_object().cloned().unwrap_or_default();
            for key in current.keys() {
                changed.entry(key).or_insert(Value::Null);
            }
            changed.retain(|key, value| current.get(key) != Some(&*value));
            values = Value::Object(changed);
        }
        let (kind, values) = match kind.part() {
            Some((parent, key)) => (parent, json!({ key: values })),
            None => (kind.name, values),
        };
        Proposal::Define { kind: kind.to_owned(), name: change.name.clone(), values }
    }

    fn diff(&self) -> Vec<String> {
        let (Self(kind, change), mut lines) = (self, BTreeMap::new());
        let (old, new) =
            (leaves(change.current.as_ref().unwrap_or(&Value::Null), &[]), leaves(&change.wanted, &[]));
        for (is_added, own, other) in [(false, &old, &new), (true, &new, &old)] {
            for (path, value) in
                own.iter().filter(|(path, value)| !value.is_null() && other.get(*path) != Some(*value))
            {
                let keys = Vec::from_iter(
                    kind.part().map(|(_, key)| key).into_iter().chain(path.0.iter().map(String::as_str)),
                );
                let text = if path.matches(kind.secrets) { "(secret)".to_owned() } else { value.to_string() };
                let is_default = is_empty(value)
                    && !value.is_number()
                    && kind.part().is_none()
                    && kind.stage != Stage::Settings;
                if !(keys.is_empty() || change.is_new() && is_default) {
                    lines.insert(
                        (path, is_added),
                        format!("{} {} = {text}", if is_added { '+' } else { '-' }, keys.join(".")),
                    );
                }
            }
        }
        lines.into_values().collect()
    }
}

/// Turns a file's definition into the stored form: with its secrets, and with current or default values for omitted keys.
fn resolve(kind: &Kind, written: &Value, current: Option<&Value>, request: &ApplyRequest) -> Result<Value> {
    let mut wanted = written.clone();
    for (path, value) in leaves(written, kind.secrets)
        .into_iter()
        .filter(|(path, value)| path.matches(kind.secrets) && !value.is_string())
    {
        let name = variable(value).ok_or_else(|| {
            ApiError::invalid(format!("`{}` must be text or {{ env = \"VARIABLE\" }}", path.0.join(".")))
        })?;
        let value = request
            .secrets
            .get(name)
            .map(|text| json!(text))
            .or_else(|| current?.pointer(&path.pointer()).cloned());
        let missing = || {
            ApiError::invalid(format!("the variable {name} has no value"))
                .next("set it in the environment, or in a file for --secrets")
        };
        path.set(&mut wanted, value.ok_or_else(missing)?);
    }
    if let (Value::Object(wanted), Some(Value::Object(current))) = (&mut wanted, current)
        && kind.part().is_none()
    {
        let kept = current.iter().filter(|(key, _)| !request.prune || kind.kept.contains(&key.as_str()));
        kept.for_each(|(key, value)| _ = wanted.entry(key).or_insert_with(|| value.clone()));
    }
    let normalized = kind.resource.normalize(wanted)?;
    // Types that ignore unknown keys would otherwise hide a typing mistake.
    let mut keys = leaves(written, kind.secrets).into_iter().filter(|(_, value)| !is_empty(value));
    let is_unknown = |path: &document::Path| {
        path.0.last().is_some_and(|key| key.parse::<usize>().is_err())
            && normalized.pointer(&path.pointer()).is_none()
    };
    match keys.find(|(path, _)| is_unknown(path)) {
        Some((path, _)) => Err(ApiError::invalid(format!("unknown key `{}`", path.0.join(".")))),
        None => Ok(without_nulls(normalized)),
    }
}

/// The creations and updates, in order.
fn updates<'a>(
    inventory: &'a Inventory,
    document: &Document,
    request: &ApplyRequest,
) -> Result<Vec<Step<'a>>> {
    let mut steps = Vec::new();
    for (kind, items) in &inventory.0 {
        let is_part = |key: &str| inventory.0.iter().any(|(part, _)| part.part() == Some((kind.name, key)));
        for (name, table) in
            document.get(kind.part().map_or(kind.name, |(parent, _)| parent)).into_iter().flatten()
        {
            let written = match kind.part() {
                Some((_, key)) => table.get(key).cloned(),
                None => Some(table.clone().into_iter().filter(|(key, _)| !is_part(key)).collect()),
            };
            let undeclarable =
                || locate(kind, name, ApiError::invalid("a file cannot declare this resource"));
            let current =
                items.get(name).map(|item| item.definition.clone().ok_or_else(undeclarable)).transpose()?;
            let wanted = match written {
                Some(written) => resolve(kind, &written, current.as_ref(), request)
                    .map_err(|error| locate(kind, name, error))?,
                None if request.prune => Value::Null,
                None => continue,
            };
            if wanted != json!(current) {
                let mut change = Change::new(name, current, wanted);
                // A dry run lists such data in its warnings.
                change.allow_unmounted = request.allow_unmounted || request.dry_run;
                steps.push(Step(kind, change));
            }
        }
    }
    Ok(steps)
}

/// The deletions in order, and the undeclared resources that stay.
fn deletions<'a>(inventory: &'a Inventory, document: &Document, prune: bool) -> (Vec<Step<'a>>, Vec<String>) {
    let is_declared =
        |(kind, name): (&str, &str)| document.get(kind).is_some_and(|items| items.contains_key(name));
    let kinds = inventory.resources().map(|(kind, _)| kind);
    let stores_data =
        BTreeSet::from_iter(kinds.filter(|kind| kind.stage == Stage::Data).map(|kind| kind.name));
    let (managers, mut steps, mut kept) = (inventory.managers(), Vec::new(), Vec::new());
    for (kind, item) in inventory.resources().filter(|(_, item)| item.definition.is_some()) {
        let name = resource(kind, &item.name);
        // An app leaves its volumes behind, but a database that is stored in some deletes them with itself.
        let is_kept = |manager: (&str, &str)| is_declared(manager) || stores_data.contains(manager.0);
        if is_declared((kind.name, &item.name)) || managers.get(name.as_str()).copied().is_some_and(is_kept) {
            continue;
        }
        // Deleting a section resets its settings, so the diff shows them.
        let current = item.definition.clone().filter(|_| kind.stage == Stage::Settings);
        match prune && kind.reversible {
            true => steps.push(Step(kind, Change::new(&item.name, current, Value::Null))),
            false => kept.push(name),
        }
    }
    steps.reverse();
    (steps, kept)
}

async fn validate(scope: &Scope, steps: &[Step<'_>]) -> Result {
    let mut plan = Plan::new(scope);
    for step @ Step(kind, change) in steps {
        plan.insert(kind.name, &change.name, (!step.deletes()).then(|| change.wanted.clone()));
    }
    let needs_trash =
        steps.iter().any(|step| step.deletes() && step.0.part().is_none() && step.0.stage != Stage::Settings);
    let disables_trash = plan
        .changes("settings")
        .any(|(section, values)| section == "trash" && json!(values)["keep_days"] == 0);
    if needs_trash && (disables_trash || !trash::is_available(&scope.host).await) {
        return Err(conflict("--prune needs the trash", "set trash.keep_days above 0"));
    }
    for step @ Step(kind, change) in steps {
        let checked = match step.deletes() {
            true => kind.resource.check_delete(&scope.of(kind), &change.name, &plan).await,
            false => kind.resource.check(&scope.of(kind), change, &plan).await,
        };
        checked.map_err(|error| locate(kind, &change.name, error))?;
    }
    Ok(())
}

/// One entry for each resource, with the changes to its parts.
fn describe(steps: &[Step<'_>]) -> Vec<ResourceChange> {
    let (mut changes, mut indexes) = (Vec::new(), BTreeMap::new());
    for step @ Step(kind, change) in steps {
        let index = *indexes.entry(resource(kind, &change.name)).or_insert_with_key(|resource| {
            let action = match kind.part() {
                None if step.deletes() => Action::Delete,
                None if change.is_new() => Action::Create,
                _ => Action::Update,
            };
            changes.push(ResourceChange { resource: resource.clone(), action, diff: Vec::new() });
            changes.len() - 1
        });
        changes[index].diff.extend(step.diff());
    }
    changes
}

/// Describes the conflict if the file is a dump of another tenant.
pub fn tenant_mismatch(scope: &Scope, request: &ApplyRequest) -> Option<String> {
    let source = document::tenant(&request.document)?;
    let target = scope.tenant().as_str();
    (source != target)
        .then(|| format!("the file is a dump of tenant {source:.64}, but is applied to tenant {target}"))
}

async fn losses(scope: &Scope, steps: &[Step<'_>], changes: &[ResourceChange]) -> Result<Vec<Loss>> {
    let mut updated = BTreeSet::new();
    for change in changes {
        if change.action == Action::Update {
            updated.insert(change.resource.as_str());
        }
    }
    let mut losses = Vec::new();
    for step @ Step(kind, change) in steps {
        // A new resource has no data, and a deleted one moves to the trash.
        if kind.stage == Stage::Settings || updated.contains(resource(kind, &change.name).as_str()) {
            losses.extend(loss::assess(&scope.host, &step.proposal()).await?);
        }
    }
    Ok(loss::visible_to(&scope.host, &scope.caller, losses))
}

/// The entries in the trash that the steps replace with an empty resource, and the rules that will delete more.
fn warnings(scope: &Scope, steps: &[Step<'_>]) -> Result<Vec<String>> {
    let (trashed, mut warnings) = (crate::trash::visible(scope)?, Vec::new());
    for Step(kind, change) in steps {
        let name = format!("{}/{}", kind.name, change.name);
        if change.is_new()
            && !change.wanted.is_null()
            && trashed.iter().any(|(_, entry)| entry.resource() == name)
        {
            warnings.push(format!(
                "{name} is created anew; `stead trash restore {name}` brings the deleted one back instead"
            ));
        }
        if name == "settings/trash" {
            let days =
                change.wanted["keep_days"].as_u64().unwrap_or(crate::trash::Settings::default().keep_days);
            if days * 86_400 < periods(&scope.host)?.trash.configured_secs {
                warnings.push(format!(
                    "deleted resources will be permanently destroyed after {}; those in the trash keep their expiry",
                    stead_module::text::count(days, "day")
                ));
            }
        }
    }
    Ok(warnings)
}

pub async fn run(scope: &Scope, request: &ApplyRequest, progress: Progress) -> Result<ApplyResult> {
    let document = document::parse(&request.document)?;
    document.keys().try_for_each(|kind| scope.kind(kind).map(drop))?;
    if request.prune && document.is_empty() {
        return Err(ApiError::invalid("the file is empty, so --prune would delete everything")
            .next("check that it was saved completely"));
    }
    let inventory = Inventory::read(scope).await?;
    let (mut steps, (deleted, kept)) =
        (updates(&inventory, &document, request)?, deletions(&inventory, &document, request.prune));
    steps.extend(deleted);
    validate(scope, &steps).await?;
    let changes = describe(&steps);
    let losses = losses(scope, &steps, &changes).await?;
    let mut warnings = warnings(scope, &steps)?;
    let warners = Vec::from_iter(scope.host.registry().declared::<Warner>());
    for (_, Warner(name, warn)) in warners {
        for step @ Step(kind, change) in &steps {
            if kind.name == *name && !step.deletes() {
                warnings.extend(warn(&scope.of(kind), change).await);
            }
        }
    }
    warnings.extend(tenant_mismatch(scope, request));
    let digest = stead_event::cids::raw(json!(changes).to_string().as_bytes()).to_string();
    if request.expect.as_ref().is_some_and(|expected| *expected != digest) {
        return Err(conflict(
            "the cluster has changed since the diff; nothing was applied",
            "repeat the command",
        ));
    }
    for (done, step @ Step(kind, change)) in
        steps.iter().enumerate().take(if request.dry_run { 0 } else { usize::MAX })
    {
        progress(wire::Progress { done: done as u64, total: steps.len() as u64 });
        let result = match step.deletes() {
            true => kind.resource.delete(&scope.of(kind), &change.name).await,
            false => kind.resource.apply(&scope.of(kind), change).await,
        };
        if let Err(mut error) = result {
            error.body.detail +=
                &format!(" ({done} of {} steps were applied; repeating the command continues)", steps.len());
            return Err(locate(kind, &change.name, error));
        }
    }
    Ok(ApplyResult { changes, kept, warnings, losses, digest, applied: !request.dry_run })
}
