//! Errors, limits, compatibility and migrations. `tests/cluster/information/test_types.py` compares the rest with `@ipld/schema`.

#![allow(clippy::unwrap_used)]

use proptest::prelude::*;
use proptest::test_runner::{Config, RngSeed};
use serde_json::{Value, json};
use stead_schema::{Ipld, MigrationStep, Schema, decode, fuzz};

const TREE: &str = "type Node struct { name String  state State  note optional String  children [Node] }
    type State enum { | new | open }";

fn value(json: &Value) -> Ipld {
    decode(json.to_string().as_bytes()).unwrap()
}

fn steps(json: Value) -> Vec<MigrationStep> {
    serde_json::from_value(json).unwrap()
}

#[test]
fn errors_name_the_field_and_the_expected_type() {
    let schema = Schema::parse(TREE).unwrap();
    for (child, message) in [
        (json!({ "name": 1 }), "field children[0].name: expected String, found int"),
        (json!({ "name": "" }), "field children[0].state: expected State, but it is missing"),
        (
            json!({ "name": "", "state": "x" }),
            r#"field children[0].state: expected State, one of "new", "open""#,
        ),
    ] {
        let document = value(&json!({ "name": "", "state": "new", "children": [child] }));
        assert_eq!(schema.validate("Node", &document).unwrap_err().to_string(), message);
    }
    assert!(decode(br#"{"a": 1, "a": 2}"#).is_err());
}

#[test]
fn recursion_and_size_are_limited() {
    for (source, message) in [
        ("type A = B  type B = A".to_owned(), "copy of itself"),
        (format!("type A {}Int{}", "[".repeat(9000), "]".repeat(9000)), "levels of nesting"),
        ((0..501).map(|number| format!("type A{number} int\n")).collect(), "at most 500 types"),
        (" ".repeat(70_000), "64 KiB"),
        ("type A struct {\r\n a Missing }".to_owned(), "type Missing is not defined"),
        ("\u{feff}type A struct {\r\n a Int, }".to_owned(), "line 2: expected a field name"),
    ] {
        let error = Schema::parse(&source).unwrap_err().to_string();
        assert!(error.contains(message), "{error}");
    }
    let schema =
        Schema::parse(r#"type A [A]  type B struct { b B } representation stringjoin { join ":" }"#).unwrap();
    let nested = |depth| decode(("[".repeat(depth) + &"]".repeat(depth)).as_bytes());
    for depth in 62..68 {
        fuzz(&format!("type A [A]\0{}{}", "[".repeat(depth), "]".repeat(depth)));
    }
    assert!(schema.validate("A", &nested(60).unwrap()).is_ok());
    assert!(schema.validate("A", &nested(70).unwrap()).is_err() && nested(100_000).is_err());
    assert!(schema.validate("B", &"text".into()).unwrap_err().to_string().contains("nesting"));
}

#[test]
fn only_widening_changes_are_compatible() {
    let old = Schema::parse(TREE).unwrap();
    for (from, to, compatible) in [
        ("name String", "name optional String", true),
        ("name String", "name nullable String  age optional Int", true),
        ("| open", "| open | closed", true),
        ("state State", "state String", true),
        ("name String", "name Int", false),
        ("name String", "name String  age Int", false),
        ("name String", "", false),
        ("note optional", "note", false),
        ("| open", "", false),
        ("[Node]", "[State]", false),
    ] {
        let new = Schema::parse(&TREE.replace(from, to)).unwrap();
        assert_eq!(old.check_migration(&[], &new).is_ok(), compatible, "{from} -> {to}");
    }
}

const CONTACT: &str =
    "type Contact struct { name String  age Int  nick optional nullable String  mail optional String
    vip Bool (implicit false)  friends optional [Contact] }";

/// Checks one fill step of `Contact`, whose definition changes from `from` to `to`.
fn fill(mut step: Value, (from, to): (&str, &str)) -> Result<(Vec<MigrationStep>, Schema), String> {
    step["type"] = json!("Contact");
    let steps: Vec<MigrationStep> = serde_json::from_value(json!([{ "fill": step }])).unwrap();
    let stored = serde_json::to_string(&steps).unwrap();
    assert_eq!(serde_json::from_str::<Vec<MigrationStep>>(&stored).unwrap(), steps);
    let new = Schema::parse(&CONTACT.replace(from, to)).unwrap();
    let checked = Schema::parse(CONTACT).unwrap().check_migration(&steps, &new);
    checked.map(|()| (steps, new)).map_err(|error| error.to_string())
}

#[test]
fn a_fill_sets_only_missing_and_null_fields() {
    let contact = |name: &str, more: Value| {
        let mut own = json!({ "name": name, "age": 1 });
        own.as_object_mut().unwrap().extend(more.as_object().unwrap().clone());
        own
    };
    let friends =
        [contact("b", json!({ "nick": null, "mail": "m" })), contact("c", json!({ "nick": "own" }))];
    let old = contact("a", json!({ "friends": friends }));
    let required = ("nick optional nullable", "nick");
    for (step, change, filled) in [
        (json!({ "field": "nick", "value": "x" }), required, json!(["x", "x", "own"])),
        (json!({ "field": "nick", "from": "name" }), required, json!(["a", "b", "own"])),
        (json!({ "field": "nick", "from": "mail", "value": "x" }), required, json!(["x", "m", "own"])),
        (json!({ "field": "nick", "value": null }), ("nick optional", "nick"), json!([null, null, "own"])),
        (
            json!({ "field": "title", "from": "name" }),
            ("age Int", "age Int  title String"),
            json!(["a", "b", "c"]),
        ),
        (json!({ "field": "vip", "value": false }), ("(implicit false)", ""), json!([false, false, false])),
    ] {
        let ((steps, new), mut document) = (fill(step.clone(), change).unwrap(), value(&old));
        Schema::parse(CONTACT).unwrap().apply_migration(&steps, "Contact", &mut document).unwrap();
        new.validate("Contact", &document).unwrap();
        let root: Value = serde_json::from_slice(&stead_schema::encode(&document).unwrap()).unwrap();
        let all = [&root, &root["friends"][0], &root["friends"][1]];
        assert_eq!(json!(all.map(|own| &own[step["field"].as_str().unwrap()])), filled, "{step}");
    }
}

#[test]
fn a_fill_that_does_not_fit_is_refused() {
    for (step, message) in [
        (json!({ "field": "nick", "value": 7 }), "field nick: the fill value: expected string, found int"),
        (
            json!({ "field": "nick", "value": null }),
            "field nick: the fill value: expected string, found null",
        ),
        (
            json!({ "field": "nick", "from": "age" }),
            "the fill from age: String does not accept every value of Int",
        ),
        (
            json!({ "field": "nick", "from": "mail" }),
            "mail can be missing or null, and the fill has no `value`",
        ),
        (json!({ "field": "nick", "from": "nick" }), "is the field to fill"),
        (json!({ "field": "nick", "from": "vip" }), "field vip has an implicit value"),
        (json!({ "field": "nick", "from": "nmae" }), "it has no field nmae"),
        (json!({ "field": "nick" }), "the fill value: expected string, found null"),
        (json!({ "field": "name", "value": "x" }), "field name is already required"),
        (json!({ "field": "vip", "value": true }), "field vip has an implicit value"),
        (json!({ "field": "mail", "value": "x" }), "field nick: it became required; declare a fill step"),
        (json!({ "field": "nick", "from": "friends", "value": [] }), "contains the type itself"),
    ] {
        let error = fill(step, ("nick optional nullable", "nick")).unwrap_err();
        assert!(error.contains(message), "{error}");
    }
    let retyped = fill(json!({ "field": "mail", "value": 7 }), ("mail optional String", "mail Int"));
    assert!(retyped.unwrap_err().contains("its stored values"));
}

fn nodes() -> impl Strategy<Value = Value> {
    let node = |children: BoxedStrategy<Vec<Value>>| {
        ("[a-z]{0,3}", any::<bool>(), children).prop_map(|(name, new, children)| json!({ "name": name, "state": if new { "new" } else { "open" }, "note": "", "children": children }))
    };
    node(Just(Vec::new()).boxed())
        .prop_recursive(3, 12, 3, move |inner| node(prop::collection::vec(inner, 0..3).boxed()))
}

fn expected(node: &Value) -> Value {
    let parts = Vec::from_iter(node["children"].as_array().unwrap().iter().map(expected));
    json!({ "title": node["name"], "state": "open", "size": 0, "parts": parts })
}

proptest! {
    #![proptest_config(Config { rng_seed: RngSeed::Fixed(1), failure_persistence: None, ..Config::default() })]

    #[test]
    fn migrations_compose_and_reach_nested_values(node in nodes()) {
        let second = "type Node struct { title String  state State  parts [Node] }  type State enum { | new | open }";
        let third = "type Node struct { title String  state State  parts [Node]  size Int }  type State enum { | open }";
        let [first, second, third] = [TREE, second, third].map(|source| Schema::parse(source).unwrap());
        let to_second = steps(json!([
            { "rename": { "type": "Node", "field": "name", "to": "title" } },
            { "rename": { "type": "Node", "field": "children", "to": "parts" } },
            { "remove": { "type": "Node", "field": "note" } },
        ]));
        let to_third = steps(json!([
            { "add": { "type": "Node", "field": "size", "value": 0 } },
            { "replace": { "type": "State", "value": "new", "with": "open" } },
        ]));
        let mut document = value(&node);
        for (old, steps, new) in [(&first, &to_second, &second), (&second, &to_third, &third)] {
            prop_assert_eq!(old.check_migration(steps, new), Ok(()));
            prop_assert!(old.check_migration(&steps[1..], new).is_err());
            old.apply_migration(steps, "Node", &mut document).unwrap();
            prop_assert!(new.validate("Node", &document).is_ok());
        }
        prop_assert_eq!(document, value(&expected(&node)));
    }

    #[test]
    fn streaming_and_tree_validation_agree(edits in prop::collection::vec(any::<[prop::sample::Index; 2]>(), 0..3)) {
        let source = r#"type A struct { s String  i Int  f nullable Float  b optional Bool  l [nullable A]  to optional &A  m optional {String:Bytes} }
            type Slash struct { s String (rename "/") }"#;
        let link = r#"{"/":"bafkqaaa"}"#;
        let valid = format!(
            r#"{{ "to": {link} , "s": "x" , "i": -1 , "f": 1.5 , "b": true , "m": {{"k":{{"/":{{"bytes":"AA"}}}}}} ,
            "l": [ null , {{ "s": "" , "i": 7 , "f": null , "l": [] , "to": {link} }} ] }}"#
        );
        prop_assert_eq!(Schema::parse(source).unwrap().validate_json("A", valid.as_bytes()).unwrap().len(), 2);
        let mut words = Vec::from_iter(valid.split_whitespace());
        let odd = ["1e999", "-0", "18446744073709551616", r#""\ud800""#, r#""\u0073":"#, r#""i":1,"i":"#, "{}", ""];
        let replacements = [&words[..], &odd].concat();
        for [place, word] in edits {
            *place.get_mut(&mut words) = *word.get(&replacements);
        }
        fuzz(&format!("{source}\0{}", words.join(" ")));
        fuzz(&format!("{source}\0{link}"));
    }

    #[test]
    fn edited_sources_keep_the_invariants(edits in prop::collection::vec((any::<prop::sample::Index>(), any::<prop::sample::Index>()), 0..4)) {
        let source = format!(r#"{TREE} type U union {{ | Node "a" | &U "b" }} representation keyed  type M {{ State : U }} type C = M"#);
        let original = Vec::from_iter(source.split_whitespace());
        let mut words = original.clone();
        for (place, word) in edits {
            words[place.index(original.len())] = *word.get(&original);
        }
        fuzz(&(words.join(" ") + "\0{\"new\": {\"a\": {}}}"));
    }
}
