//! Builds the fleet file from the layouts of all hosts.

use super::context::{Context, Place};
use super::layout::{Alias, Replica};
use super::{Imported, Migration, Tree};
use crate::error::IMPORT;
use crate::{Error, Fleet, syntax};
use std::collections::{BTreeMap, BTreeSet};
use toml_edit::{Array, DocumentMut, InlineTable, Table, Value, value};

#[derive(Default)]
pub struct Document {
    pub file: DocumentMut,
    /// Keys that are reported instead of written if the fleet file does not allow them.
    optional: BTreeMap<Vec<String>, (Place, Value)>,
    trees: BTreeSet<Tree>,
}

/// Finds or creates a nested table.
pub fn table<'a>(root: &'a mut Table, path: &[impl AsRef<str>]) -> &'a mut Table {
    path.iter().fold(root, |parent, key| {
        parent.set_implicit(true);
        let item = parent.entry(key.as_ref()).or_insert_with(toml_edit::table);
        item.as_table_mut().expect("paths name only tables")
    })
}

pub fn list(values: impl IntoIterator<Item = impl Into<Value>>) -> Value {
    Array::from_iter(values).into()
}

impl Document {
    pub fn offer(&mut self, context: &mut Context, place: &Place, path: &[&str], value: impl Into<Value>) {
        let (key, value) = (path.iter().map(|&key| key.into()).collect(), value.into());
        let (_, kept) = self.optional.entry(key).or_insert((place.clone(), value.clone()));
        if kept.to_string() != value.to_string() {
            context.report(place, format_args!("{} differs between hosts; kept {kept}", path.join(".")));
        }
    }

    pub fn add_aliases(&mut self, context: &mut Context, aliases: &[Alias]) {
        for alias in aliases {
            self.offer(context, &alias.place, &["alias", alias.protocol, &alias.name], &alias.target);
        }
    }

    /// Writes a replica's project. `exclude` are the patterns that all of its replicas share.
    pub fn add_project(&mut self, context: &mut Context, replica: &Replica, exclude: &[String]) {
        let Replica { place, name, settings, .. } = replica;
        let project = table(&mut self.file, &["project", name]);
        project["upstream"] = value(&settings.upstream);
        for (key, patterns) in [("exclude", exclude), ("include", &settings.include)] {
            if !patterns.is_empty() {
                project[key] = value(list(patterns));
            }
        }
        let credentials = settings.user.as_ref().map(|user| {
            let file = settings.password_file.clone().unwrap_or_else(|| {
                let message = format_args!(
                    "password not imported: write it to {name}.password in the mirror directory"
                );
                context.report(place, message);
                format!("{name}.password")
            });
            InlineTable::from_iter([("user", user.as_str()), ("password_file", &file)]).into()
        });
        let freshness = settings.freshness_file.as_ref().map(|file| InlineTable::from_iter([("file", file)]));
        let keys: [(_, Option<Value>); 6] = [
            ("description", replica.description.as_ref().map(Value::from)),
            ("schedule", settings.schedule.map(|period| period.to_string().into())),
            ("bandwidth_limit", settings.bandwidth_limit.map(|rate| rate.to_string().into())),
            ("timeout", settings.timeout.map(|period| period.to_string().into())),
            ("freshness", freshness.map(Value::from)),
            ("credentials", credentials),
        ];
        for (key, value) in keys.into_iter().filter_map(|(key, value)| Some((key, value?))) {
            self.offer(context, place, &["project", name, key], value);
        }
        self.trees.insert(Tree {
            project: name.clone(),
            directory: replica.path.clone(),
            private: replica.private.clone(),
            restrictions: replica.restrictions.iter().cloned().collect(),
        });
    }

    pub fn finish(mut self, context: &mut Context) -> Result<Migration, Error> {
        let invalid = |error| Error::new(IMPORT, format!("the converted file is invalid: {error}"));
        Fleet::parse(&self.file.to_string()).map_err(invalid)?;
        let optional = Vec::from_iter(std::mem::take(&mut self.optional));
        self.add_valid(context, &optional)?;
        let text = self.file.to_string();
        let (fleet, _) = Fleet::parse(&text).map_err(invalid)?;
        let dropped = Vec::from_iter(std::mem::take(context.dropped));
        Ok(Migration {
            imported: Imported {
                text,
                nodes: fleet.nodes.len(),
                projects: fleet.projects.len(),
                warnings: dropped.iter().map(ToString::to_string).collect(),
            },
            dropped,
            trees: self.trees.into_iter().collect(),
        })
    }

    /// Adds the keys that keep the file valid, and finds the others by bisection.
    fn add_valid(
        &mut self,
        context: &mut Context,
        keys: &[(Vec<String>, (Place, Value))],
    ) -> Result<(), Error> {
        let mut file = self.file.clone();
        for (path, (_, item)) in keys {
            let (parents, key) = path.split_at(path.len() - 1);
            table(&mut file, parents)[&key[0]] = value(item);
        }
        let text = file.to_string();
        match (Fleet::parse(&text), keys) {
            (Ok(_), _) | (_, []) => self.file = file,
            (Err(error), [(path, (place, _))]) => {
                let first = error.message.lines().next().unwrap_or_default();
                let reason = first.splitn(3, ": ").last().unwrap_or_default();
                context.report(place, format_args!("{} not imported: {reason}", path.join(".")));
                context.spend(place, text.len())?;
            }
            (Err(_), _) => {
                let (first, second) = keys.split_at(keys.len() / 2);
                self.add_valid(context, first)?;
                self.add_valid(context, second)?;
            }
        }
        Ok(())
    }
}

/// Checks the value of `--upstream`, and removes a trailing slash.
pub fn base_url(upstream: Option<&String>) -> Result<Option<&str>, Error> {
    let base = upstream.map(|url| url.trim_end_matches('/'));
    let checked = base.map(|url| syntax::url(url, &["rsync"])).transpose();
    checked.map_err(|problem| Error::new(IMPORT, format!("--upstream: {problem}")))?;
    Ok(base)
}
