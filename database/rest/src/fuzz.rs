//! The entry point for fuzzing the request parsers, and their property tests.

use crate::catalog::Catalog;
use crate::execute::{Node, Output, Shape};
use crate::graphql::{self, document::Document};
use crate::query::Write;
use crate::{Result, compile, message, rest};
use stead_database::rusqlite::Connection;
use stead_database::rusqlite::functions::FunctionFlags;
use stead_database::sql::lexer::Tokens;
use stead_database::sql::portable;

const SCHEMA: &str = "
    CREATE TABLE a (id INTEGER PRIMARY KEY, name TEXT, data JSON, untyped, parent_id REFERENCES a,
        at TIMESTAMPTZ UNIQUE, day DATE, ok BOOLEAN, key UUID UNIQUE, price NUMERIC(8, 2));
    CREATE TABLE b (id INTEGER PRIMARY KEY, name TEXT, a_id INTEGER REFERENCES a);
    CREATE TABLE c (id INTEGER PRIMARY KEY, name BLOB);
    CREATE TABLE a_c (a_id REFERENCES a, c_id REFERENCES c, PRIMARY KEY (a_id, c_id));";

/// Parses the input as a query string, a JSON body and a GraphQL document.
///
/// # Panics
/// If an accepted request compiles to SQL with a syntax error, or with the wrong number of parameters.
pub fn fuzz_request(input: &[u8]) {
    accepted(&String::from_utf8_lossy(input)).expect("the schema is valid");
}

/// Returns how many of the parsers accepted the input.
fn accepted(input: &str) -> Result<usize> {
    let db = Connection::open_in_memory()?;
    // Statements are only prepared, so the engine's functions need no bodies.
    for name in ["pg_cast", "stead_stored", "stead_column_key"] {
        db.create_scalar_function(name, -1, FunctionFlags::SQLITE_UTF8, |_| Ok(0))?;
    }
    db.execute_batch(SCHEMA)?;
    let catalog = Catalog::load(&db)?;
    let table = catalog.table("a")?;
    let read = message::parse_parameters(input).and_then(|parameters| {
        compile::select(&rest::url::parse(&catalog, table, &parameters)?, None, Shape::List)
    });
    let insert = rest::body::rows(table, input.as_bytes(), None, false)
        .and_then(|rows| compile::write(&crate::query::Query::new(table), Write::Insert(rows, None), None));
    let mut nodes = Vec::from_iter(read.into_iter().chain(insert));
    if let Ok(document) = Document::parse(input, None, Default::default()) {
        nodes.extend(graphql::plan_unvalidated(&catalog, &document).into_iter().map(|step| step.node));
    }
    nodes.iter().for_each(|node| check(&db, node, 0));
    Ok(nodes.len())
}

fn check(db: &Connection, node: &Node, keys: usize) {
    for sql in &node.statements {
        let desugared = Tokens::new(&sql.text).and_then(|tokens| portable(&tokens));
        let desugared = desugared.expect("the engine accepts the tokens");
        match db.prepare(desugared.as_ref().unwrap_or(&sql.text)) {
            Ok(statement) => {
                assert_eq!(statement.parameter_count(), keys + sql.bindings[0].len(), "{}", sql.text)
            }
            Err(error) => {
                let message = error.to_string();
                assert!(
                    !["syntax error", "unrecognized token", "no such"]
                        .iter()
                        .any(|text| message.contains(text)),
                    "{message}"
                );
            }
        }
    }
    for (_, output) in &node.fields {
        if let Output::Nested(columns, node) = output {
            check(db, node, columns.len());
        }
    }
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::search;
    use proptest::prelude::*;
    use proptest::sample::Index;
    use proptest::test_runner::{Config, RngSeed};
    use stead_database::sql::glob;

    const REQUESTS: [&str; 8] = [
        "select=ok,price::text,count()&at=gt.2030-01-31\
         &or=(day.in.(2030-01-31),at.lt.5,ok.is.true,price.gte.1)&order=at,key",
        "select=id,x:name::text,data->a->>0,b!inner(name,a(id)),c(count)&b.name=like.a*&b.limit=2&order=name.desc",
        r#"or=(id.in.(1,2),not.and(name.eq."a,\"b",untyped.neq.5),data->"k'"->-1.gt.3)&offset=1"#,
        "select=p:parent_id(*),a(),c()&or=(a.not.is.null,c.is.null)&order=p(name).nullsfirst&name=ilike(any).{a,b}",
        r#"[{"id":1,"name":"a'b","data":{"a":[1]}},{},{"untyped":1.5}]"#,
        r#"{a(where:{_or:[{name:{like:"%\"{"}},{b:{id:{in:[1]}}}]},order_by:{id:desc},limit:1){id ...F}} fragment F on a{c{name} b_count}"#,
        "query($n:Int=1){a_by_pk(id:$n){parent{name @skip(if:true)} __typename}} # {",
        r#"mutation{update_b(where:{a:{name:{eq:"""x"""}}},set:{name:null}){a{id}}}"#,
    ];

    #[test]
    fn every_seed_request_is_accepted() {
        for request in REQUESTS {
            assert_eq!(accepted(request).unwrap(), 1, "{request}");
        }
    }

    #[test]
    fn deep_nesting_is_rejected_before_parsing() {
        let deep = "[".repeat(20_000);
        for prefix in ["", r#""" "#, r#""\\" "#, r#""\"" "#, r#""""\"""x""" "#, "#\"\r"] {
            let query = format!("{{a(x:[{prefix}{deep}");
            let error = Document::parse(&query, None, Default::default()).err().unwrap();
            assert!(error.message.contains("nesting"), "{prefix}: {error:?}");
        }
    }

    proptest! {
        #![proptest_config(Config { cases: 500, rng_seed: RngSeed::Fixed(22), failure_persistence: None, ..Config::default() })]

        #[test]
        fn edited_requests_compile_to_valid_sql_or_fail(request: Index, edits: [(Index, Index, bool); 2]) {
            let mut text: Vec<char> = request.get(&REQUESTS).chars().collect();
            let alphabet: Vec<char> = "\"'\\(),.:!*{}[]->&=%$é 0a".chars().collect();
            for (position, character, is_insert) in edits {
                let position = position.index(text.len());
                text.splice(position..position + usize::from(!is_insert), [*character.get(&alphabet)]);
            }
            fuzz_request(String::from_iter(text).as_bytes());
        }

        #[test]
        fn glob_patterns_match_what_like_matches(like in "[ab%_*?\\[\\]]{0,4}", text in "[ab*?\\[\\]]{0,3}") {
            let db = Connection::open_in_memory().unwrap();
            let parameters = [&text, &like, &glob(&like, "").unwrap()];
            prop_assert!(db.query_row("SELECT (?1 LIKE ?2) = (?1 GLOB ?3)", parameters, |row| row.get::<_, bool>(0)).unwrap());
        }

        #[test]
        fn any_search_text_is_a_valid_fts5_query(text in "[a-c\"'*():^ é-]{0,10}( or b)?") {
            let db = Connection::open_in_memory().unwrap();
            db.execute_batch("CREATE VIRTUAL TABLE t USING fts5(body)").unwrap();
            for query in search::web_search(&text).into_iter().chain([search::words(&text), search::phrase(&text)]) {
                db.query_row("SELECT count(*) FROM t(?1)", [&query], |row| row.get::<_, i64>(0)).unwrap();
            }
            search::tsquery(&text);
        }
    }
}
