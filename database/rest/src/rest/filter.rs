//! Parses PostgREST's filter operators and logical groups.

use super::scanner::Scanner;
use super::url::{find_embedded, operand};
use crate::json::{self, Kind};
use crate::query::{Filter, OPERATORS, Operand, Query, Test, check_depth};
use crate::{Result, search};
use stead_database::{Error, Type, Value};

/// The left side of a condition.
pub enum Subject<'a> {
    Operand(Operand<'a>),
    Embedded(usize),
}

pub fn subject<'a>(scanner: &mut Scanner, query: &Query<'a>, mut name: String) -> Result<Subject<'a>> {
    match find_embedded(query, &name) {
        Ok(index) if query.table.column(&name).is_err() => Ok(Subject::Embedded(index)),
        _ => operand(scanner, query.table, &mut name).map(Subject::Operand),
    }
}

/// Parses `(a.eq.1,not.or(...))`.
pub fn group<'a>(scanner: &mut Scanner, query: &Query<'a>, is_or: bool, depth: usize) -> Result<Filter<'a>> {
    check_depth(depth)?;
    scanner.expect("(")?;
    let filters = scanner.separated(|scanner| {
        for word in ["and(", "or(", "not.and(", "not.or("] {
            if scanner.rest.starts_with(word) {
                scanner.take(word.len() - 1);
                let group = group(scanner, query, word.ends_with("or("), depth + 1)?;
                return Ok(group.negate_if(word.starts_with("not.")));
            }
        }
        let name = scanner.name()?;
        let subject = subject(scanner, query, name)?;
        scanner.expect(".")?;
        condition(scanner, subject, true)
    })?;
    scanner.expect(")")?;
    Ok(if is_or { Filter::Any(filters) } else { Filter::All(filters) })
}

/// Parses `[not.]operator.value`. Outside a group, the value extends to the end and is never quoted.
pub fn condition<'a>(scanner: &mut Scanner, subject: Subject<'a>, in_group: bool) -> Result<Filter<'a>> {
    let negate = scanner.eat("not.");
    let operand = match subject {
        Subject::Operand(operand) => operand,
        Subject::Embedded(index) => {
            return scanner.expect("is.null").map(|()| Filter::Embedded(index).negate_if(!negate));
        }
    };
    let operator = scanner.name()?;
    let (all, any) = (scanner.eat("(all)"), scanner.eat("(any)"));
    // The FTS5 table's tokenizer decides the language.
    if operator.ends_with("fts") && scanner.rest.starts_with('(') {
        scanner.values('(', ')')?;
    }
    if !scanner.eat(".") {
        return Err(scanner.expected("an operator and a value, such as eq.1,"));
    }
    let build = |text: &str| Ok(Filter::Test(operand.clone(), test(&operand, &operator, text)?));
    let filter = if all || any {
        let filters = scanner.values('{', '}')?.iter().map(|text| build(text)).collect::<Result<_>>()?;
        if all { Filter::All(filters) } else { Filter::Any(filters) }
    } else if operator == "in" {
        let values = scanner.values('(', ')')?.into_iter().map(|text| candidates(&operand, &text, true));
        let values = values.collect::<Result<Vec<_>>>()?.concat();
        Filter::Test(operand, Test::In(values))
    } else if in_group {
        build(&scanner.value(')')?)?
    } else {
        build(scanner.take(scanner.rest.len()))?
    };
    Ok(filter.negate_if(negate))
}

fn test(operand: &Operand, operator: &str, text: &str) -> Result<Test> {
    Ok(match operator {
        "like" | "ilike" => Test::Like { pattern: text.replace('*', "%"), ignore_case: operator == "ilike" },
        "is" => Test::Is(match text.to_ascii_lowercase().as_str() {
            "null" | "unknown" => "NULL",
            "not_null" => "NOT NULL",
            "true" => "TRUE",
            "false" => "FALSE",
            _ => {
                return Err(Error::new(
                    "PGRST100",
                    "The is operator takes null, not_null, true, false or unknown",
                ));
            }
        }),
        "fts" => Test::Match(search::tsquery(text)),
        "plfts" => Test::Match(search::words(text)),
        "phfts" => Test::Match(search::phrase(text)),
        "wfts" => Test::Match(search::web_search(text)?),
        _ => {
            let Some((_, sql)) = OPERATORS.iter().find(|(name, _)| *name == operator) else {
                return Err(Error::new("PGRST100", format!("The operator \"{operator}\" is not supported")));
            };
            match candidates(operand, text, matches!(operator, "eq" | "neq"))? {
                values if values.len() > 1 && operator == "eq" => Test::In(values),
                values if values.len() > 1 && operator == "neq" => Test::NotIn(values),
                mut values => Test::Compare(sql, values.swap_remove(0)),
            }
        }
    })
}

/// The values that a URL's text can mean, the most likely first. A column without a type can hold both 5 and '5'.
fn candidates(operand: &Operand, text: &str, is_equality: bool) -> Result<Vec<Value>> {
    let value = match operand.kind() {
        // Unlike PostgREST, this accepts a string without its quotes.
        Kind::Json if operand.path.is_some() => match Type::Json.parse(text) {
            _ if operand.column.declared.is_none() => json::scalar(text)?,
            Ok(json) => json,
            Err(_) => Value::Text(json::json_string(text)),
        },
        Kind::Any => {
            // A number that no row can hold may still equal text, such as a long account number.
            let number = match json::number(text) {
                Err(_) if is_equality => None,
                number => number?.or_else(|| json::boolean(text)),
            };
            return Ok(number.into_iter().chain([Value::Text(text.into())]).collect());
        }
        Kind::Text if operand.as_text => Value::Text(text.into()),
        _ => operand.column.filter_text(text)?,
    };
    Ok(vec![value])
}
