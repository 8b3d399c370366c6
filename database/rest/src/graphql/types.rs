//! Builds the GraphQL schema of a catalog. It serves validation and introspection, so its resolvers never run.

use super::names::{self, Member, Names, Root};
use crate::Result;
use crate::catalog::{Catalog, Table};
use crate::json::Kind;
use crate::query::{MAX_DEPTH, OPERATORS};
use async_graphql::Value;
use async_graphql::dynamic::{
    Enum, Field, FieldFuture, InputObject, InputValue, Object, Scalar, Schema, Subscription,
    SubscriptionField, SubscriptionFieldFuture, Type, TypeRef,
};
use stead_database::Error;

/// Each direction, whether it descends, and whether it puts nulls first.
pub const DIRECTIONS: [(&str, bool, bool); 4] = [
    ("asc", false, false),
    ("asc_nulls_first", false, true),
    ("desc", true, true),
    ("desc_nulls_last", true, false),
];

pub struct Types {
    pub schema: Schema,
    pub names: Vec<Names>,
}

impl Types {
    pub fn build(catalog: &Catalog) -> Result<Self> {
        let names = names::assign(catalog);
        let exists =
            |root| names.iter().flat_map(|names| &names.roots).any(|(_, candidate)| *candidate == root);
        let (has_mutations, has_feeds) = (exists(Root::Insert), exists(Root::Changes));
        let mut query = Object::new("Query").field(field("_tables", TypeRef::named_nn_list_nn("String"), []));
        let (mut mutation, mut subscription) = (Object::new("Mutation"), Subscription::new("Subscription"));
        let mut types = common_types();
        for (table, table_names) in catalog.tables.iter().zip(&names) {
            types.extend(table_types(table, table_names, &names));
            for (name, root) in &table_names.roots {
                let (output, arguments) = signature(table, table_names, *root);
                if *root == Root::Changes {
                    let stream = SubscriptionField::new(name, output.clone(), |_| {
                        SubscriptionFieldFuture::new(async {
                            Ok(futures::stream::empty::<async_graphql::Result<Value>>())
                        })
                    });
                    let arguments = signature(table, table_names, *root).1;
                    subscription =
                        subscription.field(arguments.into_iter().fold(stream, SubscriptionField::argument));
                }
                match root {
                    Root::Rows | Root::ByKey | Root::Count | Root::Changes => {
                        query = query.field(field(name, output, arguments))
                    }
                    _ => mutation = mutation.field(field(name, output, arguments)),
                }
            }
        }
        types.push(query.into());
        types.extend(has_mutations.then(|| mutation.into()));
        types.extend(has_feeds.then(|| subscription.into()));
        let builder =
            Schema::build("Query", has_mutations.then_some("Mutation"), has_feeds.then_some("Subscription"));
        let builder = types.into_iter().fold(builder, |builder, item| builder.register(item));
        match builder.limit_recursive_depth(MAX_DEPTH).finish() {
            Ok(schema) => Ok(Self { schema, names }),
            Err(error) => Err(Error::new("XX000", format!("Cannot build the GraphQL schema: {error}"))),
        }
    }
}

fn field(name: &str, output: TypeRef, arguments: impl IntoIterator<Item = InputValue>) -> Field {
    let field = Field::new(name, output, |_| FieldFuture::Value(None));
    arguments.into_iter().fold(field, Field::argument)
}

fn optional(name: &str, type_name: impl Into<String>) -> InputValue {
    InputValue::new(name, TypeRef::named(type_name))
}

fn optional_list(name: &str, type_name: impl Into<String>) -> InputValue {
    InputValue::new(name, TypeRef::named_nn_list(type_name))
}

fn scalar(kind: Kind) -> &'static str {
    match kind {
        Kind::Integer => "Int",
        Kind::Real | Kind::Canonical(stead_database::Type::Numeric(_)) => "Float",
        Kind::Text | Kind::Canonical(stead_database::Type::Uuid) => "String",
        Kind::Boolean => "Boolean",
        Kind::Blob => "Blob",
        Kind::Json | Kind::Canonical(_) | Kind::Any => "JSON",
    }
}

fn common_types() -> Vec<Type> {
    let mut types = vec![
        Scalar::new("Blob").description("Bytes, as \\x followed by hexadecimal digits.").into(),
        Scalar::new("JSON").description("Any JSON value.").into(),
        Enum::new("Direction").items(DIRECTIONS.map(|(name, ..)| name)).into(),
    ];
    for name in ["Int", "Float", "String", "Boolean", "Blob", "JSON", "Search"] {
        let (scalar, text_operators): (_, &[&str]) = match name {
            "Search" => ("String", &["like", "ilike", "search"]),
            "String" | "JSON" => (name, &["like", "ilike"]),
            _ => (name, &[]),
        };
        let comparisons = OPERATORS.iter().map(|(operator, _)| optional(operator, scalar));
        let operators = comparisons
            .chain([optional_list("in", scalar), optional("is_null", "Boolean")])
            .chain(text_operators.iter().map(|operator| optional(operator, "String")));
        types.push(operators.fold(InputObject::new(format!("{name}Filter")), InputObject::field).into());
    }
    types
}

fn list_arguments(name: &str) -> Vec<InputValue> {
    vec![
        optional("where", format!("{name}Filter")),
        optional_list("order_by", format!("{name}Order")),
        optional("limit", "Int"),
        optional("offset", "Int"),
    ]
}

fn signature(table: &Table, names: &Names, root: Root) -> (TypeRef, Vec<InputValue>) {
    let name = &names.type_name;
    let rows = TypeRef::named_nn_list_nn(name);
    let required = |argument: &str, suffix: &str| {
        InputValue::new(argument, TypeRef::named_nn(format!("{name}{suffix}")))
    };
    let objects = InputValue::new("objects", TypeRef::named_nn_list_nn(format!("{name}Input")));
    match root {
        Root::Rows => (rows, list_arguments(name)),
        Root::ByKey => {
            let key = names
                .members
                .iter()
                .zip(&table.columns)
                .filter(|(_, column)| table.primary_key.contains(&column.name));
            let key =
                key.map(|((name, _), column)| InputValue::new(name, TypeRef::named_nn(scalar(column.kind))));
            (TypeRef::named(name), key.collect())
        }
        Root::Count => (TypeRef::named_nn("Int"), vec![optional("where", format!("{name}Filter"))]),
        Root::Changes => (
            TypeRef::named_nn(format!("{name}ChangePage")),
            vec![optional("after", "Int"), optional("limit", "Int")],
        ),
        Root::Insert => (rows, vec![objects]),
        Root::Upsert => (
            rows,
            vec![objects, optional_list("on_conflict", "String"), optional("ignore_duplicates", "Boolean")],
        ),
        Root::Update => (rows, vec![required("where", "Filter"), required("set", "Input")]),
        Root::Delete => (rows, vec![required("where", "Filter")]),
    }
}

fn table_types(table: &Table, names: &Names, all_names: &[Names]) -> Vec<Type> {
    let name = &names.type_name;
    let (filter_name, mut object) = (format!("{name}Filter"), Object::new(name));
    let mut filter = InputObject::new(&filter_name)
        .field(optional_list("_and", &filter_name))
        .field(optional_list("_or", &filter_name))
        .field(optional("_not", &filter_name));
    let (mut order, mut input) =
        (InputObject::new(format!("{name}Order")), InputObject::new(format!("{name}Input")));
    for (member_name, member) in &names.members {
        let target = |index: usize| &all_names[table.relations[index].target].type_name;
        let (output, arguments) = match *member {
            Member::Column(index) => {
                let column = &table.columns[index];
                let scalar = scalar(column.kind);
                let is_searchable = table.is_full_text && column.kind == Kind::Any && column.name != "rank";
                filter = filter.field(optional(
                    member_name,
                    format!("{}Filter", if is_searchable { "Search" } else { scalar }),
                ));
                order = order.field(optional(member_name, "Direction"));
                if !column.is_generated {
                    input = input.field(optional(member_name, scalar));
                }
                (if column.not_null { TypeRef::named_nn(scalar) } else { TypeRef::named(scalar) }, Vec::new())
            }
            Member::Relation(index) => {
                filter = filter.field(optional(member_name, format!("{}Filter", target(index))));
                match table.relations[index].is_to_one {
                    true => (TypeRef::named(target(index)), Vec::new()),
                    false => (TypeRef::named_nn_list_nn(target(index)), list_arguments(target(index))),
                }
            }
            Member::RelationCount(index) => {
                (TypeRef::named_nn("Int"), vec![optional("where", format!("{}Filter", target(index)))])
            }
        };
        object = object.field(field(member_name, output, arguments));
    }
    let mut types = vec![object.into(), filter.into(), order.into()];
    types.extend(table.is_ordinary.then(|| input.into()));
    if table.feed.is_some() {
        let scalars = [("position", "Int"), ("time", "String"), ("operation", "String"), ("key", "JSON")];
        let fields = scalars.map(|(name, scalar)| field(name, TypeRef::named_nn(scalar), []));
        let change = fields.into_iter().fold(Object::new(format!("{name}Change")), Object::field);
        let page = Object::new(format!("{name}ChangePage"))
            .field(field("position", TypeRef::named_nn("Int"), []))
            .field(field("truncated", TypeRef::named_nn("Boolean"), []))
            .field(field("changes", TypeRef::named_nn_list_nn(change.type_name()), []));
        types.extend([change.field(field("row", TypeRef::named(name), [])).into(), page.into()]);
    }
    types
}
