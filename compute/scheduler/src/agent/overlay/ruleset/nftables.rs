//! Parses the output of `nft --json list ruleset`, which libnftables-json(5) describes.

use super::{Condition, Rule, Table, Verdict};
use serde_json::Value;
use std::collections::BTreeMap;

fn list(value: &Value) -> &[Value] {
    value.as_array().map_or(std::slice::from_ref(value), Vec::as_slice)
}

fn scalar(value: &Value) -> Option<String> {
    match value {
        // The elements of a named set are not listed.
        Value::String(text) if !text.starts_with('@') => Some(text.clone()),
        Value::Number(number) => Some(number.to_string()),
        _ => None,
    }
}

fn pattern(value: &Value) -> Option<String> {
    let (prefix, range) = (&value["prefix"], &value["range"]);
    scalar(value)
        .or_else(|| Some(format!("{}/{}", scalar(&prefix["addr"])?, prefix["len"])))
        .or_else(|| Some(format!("{}..{}", scalar(&range[0])?, scalar(&range[1])?)))
}

/// The comparison, and the protocol that its field implies.
fn comparison(left: &Value, operator: &str, right: &Value) -> Vec<Condition> {
    let payload = &left["payload"];
    let names = [&left["meta"]["key"], &left["ct"]["key"], &left["fib"]["result"], &payload["field"]];
    let field = match names.into_iter().find_map(Value::as_str).unwrap_or_default() {
        "iif" => "iifname",
        "oif" if left["meta"].is_object() => "oifname",
        "protocol" if payload.is_object() => "l4proto",
        "type" if left["fib"]["flags"][0] != "daddr" => "",
        field => field,
    };
    let patterns = list(right.get("set").unwrap_or(right)).iter().map(pattern).collect();
    let mut conditions = vec![match (patterns, operator) {
        (Some(patterns), "==" | "!=" | "in") => Condition::new(field, operator == "!=", patterns),
        _ => Condition::unknown(),
    }];
    let protocol = payload["protocol"].as_str().filter(|protocol| !["ip", "th", "ether"].contains(protocol));
    conditions.extend(protocol.map(|protocol| Condition::new("l4proto", false, vec![protocol.to_owned()])));
    conditions
}

fn verdict(statement: &Value) -> Option<Verdict> {
    let (kind, content) = statement.as_object()?.iter().next()?;
    Some(match kind.as_str() {
        "accept" => Verdict::Accept,
        "drop" | "reject" => Verdict::Drop,
        "return" => Verdict::Return,
        "dnat" | "redirect" => Verdict::Translate,
        "jump" => Verdict::Jump(scalar(&content["target"])?),
        "goto" => Verdict::Goto(scalar(&content["target"])?),
        _ => return None,
    })
}

/// One rule for each verdict in the statements, because a verdict map has several.
fn rules(statements: &Value) -> Vec<Rule> {
    let (mut conditions, mut rules) = (Vec::new(), Vec::new());
    for statement in list(statements) {
        if let Some(test) = statement.get("match") {
            conditions.extend(comparison(&test["left"], test["op"].as_str().unwrap_or("=="), &test["right"]));
        } else if let Some(map) = statement.get("vmap") {
            // A named map has one unknown entry, which may accept.
            rules.extend(list(&map["data"]["set"]).iter().map(|entry| Rule {
                conditions: [conditions.clone(), comparison(&map["key"], "==", &entry[0])].concat(),
                verdict: verdict(&entry[1]).unwrap_or(Verdict::Accept),
            }));
        } else if let Some(verdict) = verdict(statement) {
            rules.push(Rule { conditions: conditions.clone(), verdict });
        } else if statement.get("counter").or(statement.get("log")).is_none() {
            conditions.push(Condition::unknown());
        }
    }
    rules
}

pub fn parse(text: &str) -> Vec<Table> {
    let (ruleset, mut tables) = (serde_json::from_str::<Value>(text).unwrap_or_default(), BTreeMap::new());
    for object in list(&ruleset["nftables"]) {
        let own = object.get("chain").unwrap_or(&object["rule"]);
        let names = [&own["family"], &own["table"], own.get("chain").unwrap_or(&own["name"])];
        let [Some(family @ ("ip" | "inet")), Some(table), Some(chain)] = names.map(Value::as_str) else {
            continue;
        };
        let name = format!("{family} {table}");
        let table = tables.entry(name.clone()).or_insert(Table { program: "nft", name, ..Table::default() });
        let chain = table.chains.entry(chain.to_owned()).or_default();
        match own.get("expr") {
            Some(statements) => chain.rules.extend(rules(statements)),
            None => (chain.hook, chain.drops_by_default) = (scalar(&own["hook"]), own["policy"] == "drop"),
        }
    }
    tables.into_values().collect()
}
