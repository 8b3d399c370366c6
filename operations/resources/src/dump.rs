//! Reads all resources of a tenant, and prints their definitions.

use crate::document;
use schemars::JsonSchema;
use serde::{Deserialize, Serialize};
use std::collections::BTreeMap;
use stead_module::resources::{Item, Kind, Result, Scope, Value, json, without_nulls};

/// The kinds and parts in the order of creation, each with its resources by name.
pub struct Inventory(pub Vec<(Kind, BTreeMap<String, Item>)>);

impl Inventory {
    pub async fn read(scope: &Scope) -> Result<Self> {
        let mut all = Vec::new();
        for kind in scope.kinds() {
            let items = scope.view().list(&kind).await?;
            all.push((kind, items.into_iter().map(|item| (item.name.clone(), item)).collect()));
        }
        Ok(Self(all))
    }

    /// All resources, without parts.
    pub fn resources(&self) -> impl Iterator<Item = (&Kind, &Item)> {
        let kinds = self.0.iter().filter(|(kind, _)| kind.part().is_none());
        kinds.flat_map(|(kind, items)| items.values().map(move |item| (kind, item)))
    }

    /// The kind and name of the manager of each `KIND/NAME` that has one.
    pub fn managers(&self) -> BTreeMap<&str, (&str, &str)> {
        self.resources()
            .flat_map(|(kind, item)| {
                item.manages.iter().map(|managed| (managed.as_str(), (kind.name, item.name.as_str())))
            })
            .collect()
    }
}

#[derive(Default, Serialize, Deserialize, JsonSchema)]
pub struct Dump {
    /// The TOML text.
    pub document: String,
    /// The `KIND/NAME` of the resources that a file cannot declare, followed by the omitted part if it is not all.
    pub omitted: Vec<String>,
    /// The values of the variables, if they were requested.
    #[serde(default, skip_serializing_if = "BTreeMap::is_empty")]
    pub secrets: BTreeMap<String, String>,
}

/// The hash keeps names such as `db-pass` and `db.pass` apart, whichever other resources exist.
fn variable_name(kind: &Kind, name: &str, path: &document::Path) -> String {
    let keys = path
        .0
        .iter()
        .map(String::as_str)
        .filter(|key| !["services", "task", "environment", "location", "value"].contains(key));
    let words = Vec::from_iter([kind.name, name].into_iter().chain(keys)).join("_");
    let cid = stead_event::cids::raw(format!("{name}{}", path.pointer()).as_bytes());
    let hash = cid.hash().digest().first_chunk().copied().map_or(0, u32::from_be_bytes);
    format!("{words}_{hash:08x}").replace(|c: char| !c.is_ascii_alphanumeric(), "_").to_ascii_uppercase()
}

/// Drops the nested keys that have an empty default. A top-level key stays, because omitting it keeps its current value.
fn without_defaults(kind: &Kind, definition: &Value) -> Value {
    let mut groups = BTreeMap::<_, Vec<_>>::new();
    for (path, value) in document::leaves(definition, &[]) {
        if path.0.len() > 1 && document::is_empty(value) {
            groups.entry(path.0.last().cloned()).or_default().push(path);
        }
    }
    groups.into_values().fold(definition.clone(), |kept, paths| {
        let mut shorter = kept.clone();
        paths.iter().for_each(|path| path.remove(&mut shorter));
        let is_same =
            kind.resource.normalize(shorter.clone()).is_ok_and(|full| without_nulls(full) == *definition);
        if is_same { shorter } else { kept }
    })
}

impl Dump {
    /// Replaces a definition's secrets with variables.
    fn hide(&mut self, kind: &Kind, name: &str, definition: &Value) -> Value {
        let mut hidden = without_defaults(kind, definition);
        for (path, value) in
            document::leaves(definition, &[]).into_iter().filter(|(path, _)| path.matches(kind.secrets))
        {
            let Some(text) = value.as_str().filter(|text| !text.is_empty()) else {
                continue;
            };
            let variable = variable_name(kind, name, &path);
            path.set(&mut hidden, json!({ "env": variable }));
            self.secrets.insert(variable, text.to_owned());
        }
        hidden
    }
}

pub async fn run(scope: &Scope, with_secrets: bool) -> Result<Dump> {
    let (inventory, mut dump, mut tables) = (Inventory::read(scope).await?, Dump::default(), Vec::new());
    let managers = inventory.managers();
    tables.push(format!("{}{}\n", document::TENANT_COMMENT, scope.tenant()));
    for (kind, item) in inventory.resources() {
        let resource = format!("{}/{}", kind.name, item.name);
        if managers.contains_key(resource.as_str()) {
            // Its manager creates it without a schedule.
            if item.definition.as_ref().is_some_and(|own| own.get("snapshots").is_some()) {
                dump.omitted.push(format!("{resource} (its snapshot schedule)"));
            }
            continue;
        }
        let Some(Value::Object(mut table)) =
            item.definition.as_ref().map(|definition| dump.hide(kind, &item.name, definition))
        else {
            dump.omitted.push(resource);
            continue;
        };
        for (part, items) in inventory.0.iter().filter(|(part, _)| part.is_part_of(kind.name)) {
            let definition = items.get(&item.name).and_then(|own| own.definition.as_ref());
            table.extend(
                part.part()
                    .zip(definition)
                    .map(|((_, key), definition)| (key.to_owned(), dump.hide(part, &item.name, definition))),
            );
        }
        tables.push(document::render(kind.name, &item.name, &table));
    }
    dump.secrets.retain(|_, _| with_secrets);
    Ok(Dump { document: tables.join("\n"), ..dump })
}
