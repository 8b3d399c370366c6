//! Writes a schema in its data model form, which other IPLD tools read.

use crate::model::{Field, Item, Layout, Member, Tagging, Type};
use crate::{Ipld, Schema};
use serde_json::{Map, Value, json};

impl Schema {
    /// The schema as data. It does not depend on comments, spacing or the order of definitions.
    pub fn tree(&self) -> Value {
        let define = |own: &Type| match own {
            Type::Named(name) => json!({ "copy": { "fromType": name } }),
            other => tree(other),
        };
        json!({ "types": Map::from_iter(self.types.iter().map(|(name, own)| (name.clone(), define(own)))) })
    }
}

/// An object without its null members.
fn sparse(mut object: Value) -> Value {
    if let Some(members) = object.as_object_mut() {
        members.retain(|_, value| !value.is_null());
    }
    object
}

fn flag(set: bool) -> Option<bool> {
    set.then_some(true)
}

fn scalar(value: &Ipld) -> Value {
    serde_json::to_value(value).unwrap_or_default()
}

fn tree(own: &Type) -> Value {
    let items = |item: &Item| json!({ "valueType": tree(&item.of), "valueNullable": flag(item.nullable) });
    match own {
        Type::Named(name) => json!(name),
        Type::Any | Type::Constant(_) | Type::Filled(_) => json!({ "any": {} }),
        Type::Scalar(kind) => json!({ *kind: {} }),
        Type::Link(target) => json!({ "link": sparse(json!({ "expectedType": target })) }),
        Type::List(item) => json!({ "list": sparse(items(item)) }),
        Type::Map { key, value, pairs } => {
            let mut map = items(value);
            (map["keyType"], map["representation"]) =
                (json!(key), json!(pairs.then(|| json!({ "listpairs": {} }))));
            json!({ "map": sparse(map) })
        }
        Type::Struct(fields, layout) => structure(fields, layout),
        Type::Enum(members) => enumeration(members),
        Type::Union(members, tagging) => {
            let table = Map::from_iter(members.iter().map(|(tag, member)| (tag.clone(), tree(member))));
            let representation = match tagging {
                Tagging::Keyed => json!({ "keyed": table }),
                Tagging::Kinded => json!({ "kinded": table }),
                Tagging::Prefix => json!({ "stringprefix": { "prefixes": table } }),
                Tagging::Inline { tag } => {
                    json!({ "inline": { "discriminantKey": tag, "discriminantTable": table } })
                }
                Tagging::Envelope { tag, content } => {
                    json!({ "envelope": { "discriminantKey": tag, "contentKey": content, "discriminantTable": table } })
                }
            };
            json!({ "union": { "members": Vec::from_iter(members.iter().map(|(_, member)| tree(member))), "representation": representation } })
        }
    }
}

fn structure(fields: &[Field], layout: &Layout) -> Value {
    let by_name = |describe: fn(&Field) -> Value| {
        let all = fields.iter().map(|field| (field.name.clone(), sparse(describe(field))));
        Map::from_iter(all.filter(|(_, value)| *value != json!({})))
    };
    let types = by_name(
        |field| json!({ "type": tree(&field.item.of), "optional": flag(field.optional), "nullable": flag(field.item.nullable) }),
    );
    let details = by_name(
        |field| json!({ "rename": (field.key != field.name).then_some(&field.key), "implicit": field.implicit.as_ref().map(scalar) }),
    );
    // DAG-JSON sorts the fields, so their order must be explicit.
    let order = Vec::from_iter(fields.iter().map(|field| &field.name));
    let representation = match layout {
        Layout::Map => {
            json!({ "map": sparse(json!({ "fields": (!details.is_empty()).then_some(details) })) })
        }
        Layout::Pairs => json!({ "listpairs": {} }),
        Layout::Tuple => json!({ "tuple": { "fieldOrder": order } }),
        Layout::Join(join) => json!({ "stringjoin": { "join": join, "fieldOrder": order } }),
    };
    json!({ "struct": { "fields": types, "representation": representation } })
}

fn enumeration(members: &[Member]) -> Value {
    let renamed = members.iter().filter(|member| member.value != Ipld::String(member.name.clone()));
    let values = Map::from_iter(renamed.map(|member| (member.name.clone(), scalar(&member.value))));
    let kind = members.first().map_or("string", |member| crate::validate::kind(&member.value));
    json!({ "enum": { "members": Vec::from_iter(members.iter().map(|member| &member.name)), "representation": { kind: values } } })
}
