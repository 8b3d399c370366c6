//! Parses a GraphQL document within limits, and resolves its variables, fragments and directives.

use crate::Result;
use crate::query::{check_depth, too_complex};
use async_graphql::parser::types::{
    Directive, ExecutableDocument, Field, OperationDefinition, OperationType, Selection, SelectionSet,
};
use async_graphql::{Name, Positioned, ServerError, Value, Variables};
use async_graphql_value::Value as Input;
use std::collections::{HashMap, HashSet};
use stead_database::Error;

const MAX_QUERY_BYTES: usize = 64 << 10;
const MAX_COMPLEXITY: usize = 2000;
const MAX_ARGUMENT_BYTES: usize = 8 << 20;
/// The weight of a field inside an introspection list, through which types refer to each other.
const INTROSPECTION_WEIGHT: usize = 10;

pub struct Document {
    pub ast: ExecutableDocument,
    pub operation: OperationDefinition,
    /// The supplied values and the defaults. Other variables are absent, which differs from null.
    pub variables: Variables,
}

/// The fields that share a response key.
pub struct Selected<'d> {
    pub field: &'d Field,
    pub children: Vec<&'d SelectionSet>,
}

impl Document {
    pub fn parse(
        query: &str,
        operation_name: Option<&str>,
        mut variables: Variables,
    ) -> Result<Self, ServerError> {
        check_text(query).map_err(super::server_error)?;
        let ast = async_graphql::parser::parse_query(query)?;
        Budget::check(&ast, &variables).map_err(super::server_error)?;
        let mut operations = ast
            .operations
            .iter()
            .filter(|(name, _)| operation_name.is_none() || name.map(Name::as_str) == operation_name);
        let (Some((_, operation)), None) = (operations.next(), operations.next()) else {
            return Err(ServerError::new("operationName must name one operation of the document", None));
        };
        let operation = operation.node.clone();
        for definition in &operation.variable_definitions {
            let name = &definition.node.name.node;
            if let Some(default) = &definition.node.default_value {
                variables.entry(name.clone()).or_insert_with(|| default.node.clone());
            }
            if !definition.node.var_type.node.nullable
                && variables.get(name).is_none_or(|value| *value == Value::Null)
            {
                return Err(ServerError::new(
                    format!("The variable ${name} is required"),
                    Some(definition.pos),
                ));
            }
        }
        Ok(Self { ast, operation, variables })
    }

    pub fn is_mutation(&self) -> bool {
        self.operation.ty == OperationType::Mutation
    }

    pub fn root_fields(&self) -> Result<Vec<Selected<'_>>> {
        self.fields(&[&self.operation.selection_set.node])
    }

    /// Flattens fragments and merges repeated fields. The schema has no abstract types, so every fragment applies.
    pub fn fields<'d>(&'d self, sets: &[&'d SelectionSet]) -> Result<Vec<Selected<'d>>> {
        let mut fields = Vec::new();
        sets.iter().try_for_each(|set| self.collect(set, &mut fields))?;
        Ok(fields)
    }

    fn collect<'d>(&'d self, set: &'d SelectionSet, fields: &mut Vec<Selected<'d>>) -> Result<()> {
        for selection in set.items.iter().filter(|item| self.is_included(item.node.directives())) {
            match &selection.node {
                Selection::InlineFragment(fragment) => {
                    self.collect(&fragment.node.selection_set.node, fields)?
                }
                Selection::FragmentSpread(spread) => {
                    if let Some(fragment) = self.ast.fragments.get(&spread.node.fragment_name.node) {
                        self.collect(&fragment.node.selection_set.node, fields)?;
                    }
                }
                Selection::Field(Positioned { node: field, .. }) => {
                    let children = &field.selection_set.node;
                    let is_same = |other: &Field| {
                        other.name == field.name
                            && other.arguments.len() == field.arguments.len()
                            && other.arguments.iter().all(|argument| field.arguments.contains(argument))
                    };
                    match fields.iter_mut().find(|other| other.field.response_key() == field.response_key()) {
                        Some(other) if is_same(other.field) => other.children.push(children),
                        Some(_) => {
                            return Err(Error::invalid(format!(
                                "Different fields are named \"{}\"; use aliases",
                                field.response_key()
                            )));
                        }
                        None => fields.push(Selected { field, children: vec![children] }),
                    }
                }
            }
        }
        Ok(())
    }

    fn is_included(&self, directives: &[Positioned<Directive>]) -> bool {
        directives.iter().all(|directive| {
            let condition = directive.node.get_argument("if").and_then(|input| self.resolve(&input.node));
            let is_true = condition == Some(Value::Boolean(true));
            match directive.node.name.node.as_str() {
                "skip" => !is_true,
                "include" => is_true,
                _ => true,
            }
        })
    }

    /// An argument's value, unless it is absent or null.
    pub fn argument(&self, field: &Field, name: &str) -> Option<Value> {
        self.resolve(&field.get_argument(name)?.node).filter(|value| *value != Value::Null)
    }

    /// Fails if an argument uses a variable that has no value.
    pub fn require_variables(&self, field: &Field, name: &str) -> Result<()> {
        let Some(input) = field.get_argument(name) else {
            return Ok(());
        };
        let check = |variable: Name| match self.variables.contains_key(&variable) {
            true => Ok(Value::Null),
            false => Err(Error::invalid(format!("The variable ${variable} in \"{name}\" has no value"))),
        };
        input.node.clone().into_const_with(check).map(drop)
    }

    fn resolve(&self, input: &Input) -> Option<Value> {
        match input {
            Input::Variable(name) => self.variables.get(name).cloned(),
            Input::List(items) => {
                Some(Value::List(items.iter().map(|item| self.resolve(item).unwrap_or_default()).collect()))
            }
            Input::Object(members) => {
                let members =
                    members.iter().filter_map(|(name, item)| Some((name.clone(), self.resolve(item)?)));
                Some(Value::Object(members.collect()))
            }
            constant => constant.clone().into_const(),
        }
    }
}

/// Limits size and nesting before the recursive parser runs. Brackets in strings and comments do not count.
fn check_text(query: &str) -> Result<()> {
    if query.len() > MAX_QUERY_BYTES {
        return Err(too_complex("the query exceeds 64 KiB; pass data in variables"));
    }
    let (mut rest, mut depth) = (query.as_bytes(), 0_usize);
    while let [first, tail @ ..] = rest {
        let after = match first {
            b'#' => Some(skip_until(tail, &[b"\n", b"\r"], &[]).unwrap_or_default()),
            b'"' if tail.starts_with(b"\"\"") => skip_until(&tail[2..], &[br#"""""#], &[br#"\""""#]),
            b'"' => skip_until(tail, &[b"\""], &[br"\\", br#"\""#]),
            _ => Some(tail),
        };
        rest = after.ok_or_else(|| Error::new("42601", "The query has an unterminated string"))?;
        match first {
            b'{' | b'[' | b'(' => depth += 1,
            b'}' | b']' | b')' => depth = depth.saturating_sub(1),
            _ => {}
        }
        check_depth(depth)?;
    }
    Ok(())
}

fn skip_until<'t>(mut text: &'t [u8], ends: &[&[u8]], escapes: &[&[u8]]) -> Option<&'t [u8]> {
    while !text.is_empty() {
        if let Some(after) = ends.iter().find_map(|end| text.strip_prefix(*end)) {
            return Some(after);
        }
        text = escapes.iter().find_map(|escape| text.strip_prefix(*escape)).unwrap_or(&text[1..]);
    }
    None
}

/// Measures a document with its fragments and variables expanded, which can make it exponentially larger.
struct Budget<'d> {
    ast: &'d ExecutableDocument,
    variable_bytes: HashMap<&'d Name, usize>,
    used_fragments: HashSet<&'d Name>,
    complexity: usize,
    argument_bytes: usize,
}

impl<'d> Budget<'d> {
    fn check(ast: &'d ExecutableDocument, variables: &'d Variables) -> Result<()> {
        let mut budget = Self {
            ast,
            variable_bytes: HashMap::new(),
            used_fragments: HashSet::new(),
            complexity: 0,
            argument_bytes: 0,
        };
        let definitions =
            ast.operations.iter().flat_map(|(_, operation)| &operation.node.variable_definitions);
        let defaults = definitions
            .filter_map(|item| Some((&item.node.name.node, &item.node.default_value.as_ref()?.node)));
        for (name, value) in variables.iter().chain(defaults) {
            let bytes = budget.size(&value.clone().into_value(), 0)?;
            *budget.variable_bytes.entry(name).or_default() += bytes;
        }
        for (_, operation) in ast.operations.iter() {
            budget.directives(&operation.node.directives)?;
            budget.selections(&operation.node.selection_set.node, 0, None)?;
        }
        match ast.fragments.keys().find(|name| !budget.used_fragments.contains(name)) {
            Some(name) => Err(Error::invalid(format!("The fragment \"{name}\" is never used"))),
            None => Ok(()),
        }
    }

    /// `weight` is set inside an introspection field.
    fn selections(&mut self, set: &'d SelectionSet, depth: usize, weight: Option<usize>) -> Result<()> {
        for selection in &set.items {
            check_depth(depth)?;
            self.complexity += weight.unwrap_or(1);
            if self.complexity > MAX_COMPLEXITY {
                return Err(too_complex(format_args!("it selects more than {MAX_COMPLEXITY} fields")));
            }
            self.directives(selection.node.directives())?;
            match &selection.node {
                Selection::Field(field) => {
                    self.arguments(&field.node.arguments)?;
                    let weight = match field.node.name.node.as_str() {
                        "__schema" | "__type" => weight.or(Some(1)),
                        "fields" | "inputFields" => weight.map(|weight| weight * INTROSPECTION_WEIGHT),
                        _ => weight,
                    };
                    self.selections(&field.node.selection_set.node, depth + 1, weight)?;
                }
                Selection::InlineFragment(fragment) => {
                    self.selections(&fragment.node.selection_set.node, depth + 1, weight)?
                }
                Selection::FragmentSpread(spread) => {
                    if let Some((name, fragment)) =
                        self.ast.fragments.get_key_value(&spread.node.fragment_name.node)
                    {
                        self.used_fragments.insert(name);
                        self.directives(&fragment.node.directives)?;
                        self.selections(&fragment.node.selection_set.node, depth + 1, weight)?;
                    }
                }
            }
        }
        Ok(())
    }

    fn directives(&mut self, directives: &[Positioned<Directive>]) -> Result<()> {
        directives.iter().try_for_each(|directive| self.arguments(&directive.node.arguments))
    }

    fn arguments(&mut self, arguments: &[(Positioned<Name>, Positioned<Input>)]) -> Result<()> {
        for (_, input) in arguments {
            self.argument_bytes += self.size(&input.node, 0)?;
        }
        match self.argument_bytes > MAX_ARGUMENT_BYTES {
            true => Err(too_complex("its arguments exceed 8 MiB")),
            false => Ok(()),
        }
    }

    fn size(&self, input: &Input, depth: usize) -> Result<usize> {
        check_depth(depth)?;
        Ok(8 + match input {
            Input::Variable(name) => self.variable_bytes.get(name).copied().unwrap_or(0),
            Input::String(text) => text.len(),
            Input::List(items) => items.iter().map(|item| self.size(item, depth + 1)).sum::<Result<_>>()?,
            Input::Object(members) => members
                .iter()
                .map(|(name, item)| Ok(name.len() + self.size(item, depth + 1)?))
                .sum::<Result<_>>()?,
            _ => 0,
        })
    }
}
