//! Parses a GraphQL document within limits, and resolves its variables, fragments and directives.

use crate::Result;
use crate::query::{check_depth, too_complex};
use async_graphql::parser::parse_query;
use async_graphql::parser::types::{
    Directive, ExecutableDocument, Field, OperationDefinition, OperationType, Selection, SelectionSet,
};
use async_graphql::{Name, Positioned, ServerError, Value, Variables};
use async_graphql_value::Value as Input;
use std::collections::{HashMap, HashSet};
use stead_database::{Error, numbers};

const MAX_COMPLEXITY: usize = 2000;
const MAX_ARGUMENT_BYTES: usize = 8 << 20;
/// The weight of a field inside an introspection list, through which types refer to each other.
const INTROSPECTION_WEIGHT: usize = 10;

pub struct Document {
    ast: ExecutableDocument,
    /// The document as written, if `ast` has marked numbers.
    unmarked_ast: Option<ExecutableDocument>,
    pub operation: OperationDefinition,
    /// The supplied values and the defaults. Using any other variable is an error.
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
        let protected = super::text::prepare(query).map_err(super::server_error)?;
        let unmarked_ast = (protected != query).then(|| parse_query(query)).transpose()?;
        let ast = parse_query(protected)?;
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
        Ok(Self { ast, unmarked_ast, operation, variables })
    }

    /// The document and its variables for validation, which would take a marked number for a string.
    pub fn with_rounded_numbers(&self) -> (ExecutableDocument, Variables) {
        let mut variables = self.variables.clone();
        variables.values_mut().for_each(round_numbers);
        (self.unmarked_ast.as_ref().unwrap_or(&self.ast).clone(), variables)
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
                    // Without its condition or limit, a field would reach more rows than intended.
                    field.arguments.iter().try_for_each(|(_, input)| self.resolve(&input.node).map(drop))?;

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
            let condition =
                directive.node.get_argument("if").and_then(|input| self.resolve(&input.node).ok());
            let is_true = condition == Some(Value::Boolean(true));
            match directive.node.name.node.as_str() {
                "skip" => !is_true,
                "include" => is_true,
                _ => true,
            }
        })
    }

    /// An argument's value, unless it is absent. [`Self::fields`] has checked its variables.
    pub fn argument(&self, field: &Field, name: &str) -> Option<Value> {
        self.resolve(&field.get_argument(name)?.node).ok()
    }

    fn resolve(&self, input: &Input) -> Result<Value> {
        input.clone().into_const_with(|name| {
            let missing = || {
                Error::invalid(format!("The variable ${name} has no value; pass one, or declare a default"))
            };
            self.variables.get(&name).cloned().ok_or_else(missing)
        })
    }
}

fn round_numbers(value: &mut Value) {
    match value {
        Value::List(items) => items.iter_mut().for_each(round_numbers),
        Value::Object(members) => members.values_mut().for_each(round_numbers),
        Value::String(text) => {
            if let Some(number) = numbers::digits(text).and_then(|digits| digits.parse().ok()) {
                *value = Value::Number(number);
            }
        }
        _ => {}
    }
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
