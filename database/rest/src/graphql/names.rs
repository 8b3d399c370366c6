//! Assigns GraphQL names to tables, columns and relations. Older tables keep their names when a new one collides.

use crate::catalog::{Catalog, Table};
use std::collections::HashSet;

const RESERVED: [&str; 19] = [
    "Query",
    "Mutation",
    "Subscription",
    "Int",
    "Float",
    "String",
    "Boolean",
    "ID",
    "Blob",
    "JSON",
    "Direction",
    "IntFilter",
    "FloatFilter",
    "StringFilter",
    "BooleanFilter",
    "BlobFilter",
    "JSONFilter",
    "SearchFilter",
    "_tables",
];
const TYPE_SUFFIXES: [&str; 6] = ["", "Filter", "Order", "Input", "Change", "ChangePage"];

#[derive(Clone, Copy, PartialEq)]
pub enum Root {
    Rows,
    ByKey,
    Count,
    Changes,
    Insert,
    Upsert,
    Update,
    Delete,
}

/// An index into a table's columns or relations.
#[derive(Clone, Copy)]
pub enum Member {
    Column(usize),
    Relation(usize),
    RelationCount(usize),
}

pub struct Names {
    pub type_name: String,
    pub roots: Vec<(String, Root)>,
    pub members: Vec<(String, Member)>,
}

impl Names {
    pub fn member(&self, name: &str) -> Option<Member> {
        self.members.iter().find(|(candidate, _)| candidate == name).map(|(_, member)| *member)
    }
}

/// The names of each table of the catalog, in the same order.
pub fn assign(catalog: &Catalog) -> Vec<Names> {
    let mut used = HashSet::from(RESERVED.map(String::from));
    let names = catalog.tables.iter().map(|table| {
        let type_name = claim(&mut used, &table.name, |name| {
            let types = TYPE_SUFFIXES.iter().map(|suffix| format!("{name}{suffix}"));
            types.chain(roots(table, name).into_iter().map(|(name, _)| name)).collect()
        });
        Names { roots: roots(table, &type_name), type_name, members: members(catalog, table) }
    });
    names.collect()
}

fn roots(table: &Table, name: &str) -> Vec<(String, Root)> {
    let roots = [
        (name.to_owned(), Root::Rows, true),
        (format!("{name}_by_pk"), Root::ByKey, !table.primary_key.is_empty()),
        (format!("{name}_count"), Root::Count, true),
        (format!("{name}_feed"), Root::Changes, table.feed.is_some()),
        (format!("insert_{name}"), Root::Insert, table.is_ordinary),
        (format!("upsert_{name}"), Root::Upsert, table.is_ordinary),
        (format!("update_{name}"), Root::Update, table.is_ordinary),
        (format!("delete_{name}"), Root::Delete, table.is_ordinary),
    ];
    roots.into_iter().filter_map(|(name, root, exists)| exists.then_some((name, root))).collect()
}

fn members(catalog: &Catalog, table: &Table) -> Vec<(String, Member)> {
    let mut used = HashSet::from(["_and", "_or", "_not"].map(String::from));
    let only = |name: &str| vec![name.to_owned()];
    let mut members = Vec::new();
    for (index, column) in table.columns.iter().enumerate() {
        members.push((claim(&mut used, &column.name, only), Member::Column(index)));
    }
    let short_names: Vec<&str> = (table.relations.iter())
        .map(|relation| {
            let stem = relation
                .hint
                .strip_suffix("_id")
                .filter(|_| relation.is_outgoing && relation.columns.len() == 1);
            stem.unwrap_or(&catalog.tables[relation.target].name)
        })
        .collect();
    for (index, (relation, short)) in table.relations.iter().zip(&short_names).enumerate() {
        let name = match used.contains(*short) || short_names.iter().filter(|name| *name == short).count() > 1
        {
            true => format!("{}_by_{}", catalog.tables[relation.target].name, relation.hint),
            false => (*short).to_owned(),
        };
        let name = claim(&mut used, &name, only);
        if !relation.is_to_one {
            members.push((claim(&mut used, &format!("{name}_count"), only), Member::RelationCount(index)));
        }
        members.push((name, Member::Relation(index)));
    }
    members
}

/// Makes a name valid, and adds a number to it if any of the names derived from it is in use.
fn claim(used: &mut HashSet<String>, name: &str, derive: impl Fn(&str) -> Vec<String>) -> String {
    let mut base = name.replace(|character: char| !character.is_ascii_alphanumeric(), "_");
    if !base.strip_prefix('_').unwrap_or(&base).starts_with(|c: char| c.is_ascii_alphabetic()) {
        base.insert(0, 'x');
    }
    let (mut name, mut number) = (base.clone(), 1);
    while derive(&name).iter().any(|name| used.contains(name)) {
        number += 1;
        name = format!("{base}_{number}");
    }
    used.extend(derive(&name));
    name
}
