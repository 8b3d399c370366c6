//! Checks calls and operators against the allow lists. `allowed/functions.txt` describes their format.

use super::typed::Typed;
use super::{Analyzer, Result, unsupported};
use crate::Value;
use crate::sql::{Declared, Kind, allowed};
use std::collections::HashMap;
use std::sync::LazyLock;

type Signatures = HashMap<&'static str, Vec<Signature>>;

static FUNCTIONS: LazyLock<Signatures> = LazyLock::new(|| parse(include_str!("../allowed/functions.txt")));
static OPERATORS: LazyLock<Signatures> = LazyLock::new(|| parse(include_str!("../allowed/operators.txt")));

#[derive(Clone)]
enum Parameter {
    Any,
    Array,
    OneOf(Vec<Kind>),
}

#[derive(Clone)]
struct Signature {
    parameters: Vec<Parameter>,
    is_variadic: bool,
    is_refused: bool,
}

fn parse(list: &'static str) -> Signatures {
    let mut signatures = Signatures::new();
    for row in allowed::entries(list) {
        let (names, types) = row.split_once('(').expect("each row has a list of types");
        let types = types.trim_end_matches(')').split_terminator(", ");
        let signature = Signature {
            parameters: types.filter(|name| *name != "...").map(Parameter::parse).collect(),
            is_variadic: row.ends_with("...)"),
            is_refused: row.starts_with("refuse "),
        };
        for name in names.split(' ').filter(|name| !matches!(*name, "refuse" | "sqlite")) {
            signatures.entry(name).or_default().push(signature.clone());
        }
    }
    signatures
}

/// The type that PostgreSQL sees.
pub fn kind_of(value: &Typed) -> Kind {
    if value.json.is_some() { Kind::Text } else { value.kind }
}

impl Parameter {
    fn parse(text: &str) -> Self {
        let kind = |name| Declared::of_cast(name).expect("each listed type exists").kind;
        match text {
            "any" => Self::Any,
            "array" => Self::Array,
            _ => Self::OneOf(text.split('|').map(kind).collect()),
        }
    }

    fn accepts(&self, value: &Typed) -> bool {
        let actual = kind_of(value);
        // The analysis widens some integers, such as parameters, so their width does not count.
        let fits = |kind: &Kind| kind.same(actual) || kind.is_integer() && actual.is_integer();
        match self {
            Self::Any => true,
            Self::Array => {
                matches!(&value.constant, Some(Value::Text(text)) if text.trim_start().starts_with('{'))
            }
            Self::OneOf(kinds) => actual == Kind::Unknown || kinds.iter().any(fits),
        }
    }
}

impl Signature {
    fn accepts(&self, values: &[&Typed]) -> bool {
        let count = self.parameters.len();
        let has_arity = values.len() == count || self.is_variadic && values.len() > count;
        has_arity && self.parameters.iter().zip(values).all(|(parameter, value)| parameter.accepts(value))
    }
}

impl Analyzer<'_> {
    /// The parameters of the first matching row. `noun` names the list in the error.
    fn signature(
        &self,
        list: &'static Signatures,
        noun: &str,
        name: &str,
        values: &[&Typed],
    ) -> Result<&'static [Parameter]> {
        self.refuse_bit_operation(name, values)?;
        let mut rows = list.get(name).into_iter().flatten();
        match rows.find(|row| row.accepts(values)) {
            Some(row) if !row.is_refused => Ok(&row.parameters),
            // A stored view may be older than the lists.
            _ if self.in_unchecked_view => Ok(&[]),
            _ => {
                let type_name = |value: &&Typed| match kind_of(value) {
                    Kind::Unknown => "unknown",
                    kind => kind.name(),
                };
                let types = values.iter().map(type_name).collect::<Vec<_>>().join(", ");
                Err(unsupported(format!("{noun} {name:.64}({types:.200}) is not supported")))
            }
        }
    }

    /// Refuses an unlisted call, and gives literals and parameters the types that the function takes.
    pub fn check_call(&mut self, name: &str, values: &mut [Typed]) -> Result<()> {
        if !self.postgres || name == "pg_cast" || name.starts_with("stead_") {
            return Ok(());
        }
        let arguments: Vec<_> = values.iter().collect();
        let parameters = self.signature(&FUNCTIONS, "function", name, &arguments)?;
        for (parameter, value) in parameters.iter().zip(values) {
            if let Parameter::OneOf(kinds) = parameter
                && let [kind] = kinds[..]
                && value.kind == Kind::Unknown
            {
                let kind = if kind.is_integer() { Kind::Int8 } else { kind };
                *value = self.coerce(std::mem::take(value), kind)?;
            }
        }
        Ok(())
    }

    /// Refuses an unlisted operator.
    pub fn check_operator(&self, symbol: &str, operands: &[&Typed]) -> Result<()> {
        if self.postgres {
            self.signature(&OPERATORS, "operator", symbol, operands)?;
        }
        Ok(())
    }
}
