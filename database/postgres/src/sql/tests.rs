//! Property tests of the rewrites. `tests/cluster/database/test_sql_constructs.py` tests their results.

use super::*;
use crate::types::{Type, decode};
use proptest::prelude::*;
use stead_database::Value;
use stead_database::sql::{classify_syntax_error, pack_elements};

const WORDS: &str = "=any( =any(array[ ] ) ( , $1 :: int [] '{1}' limit offset fetch first rows \
    only all 1 public . t from update precision é $$ /* */ -- e' ' \\ ~ @ x'00' is null";

proptest! {
    #![proptest_config(ProptestConfig {
        rng_seed: proptest::test_runner::RngSeed::Fixed(1),
        cases: 2000,
        ..Default::default()
    })]

    #[test]
    fn no_clause_panics(
        words in prop::collection::vec(prop::sample::select(Vec::from_iter(WORDS.split(' '))), 0..10),
    ) {
        crate::fuzz::fuzz_input(format!("select a {}", words.join(" ")).as_bytes());
    }

    #[test]
    fn quoted_strings_keep_their_value(value in "[a';$/*\\\\é\r-]{0,8}") {
        let escaped = value.replace('\\', "\\\\").replace('\'', "\\'");
        for quoted in [format!("$q${value}$q$"), format!("E'{escaped}'")] {
            let standard = quoting::standardize(&quoted).unwrap();
            prop_assert_eq!(standard.trim(), literal(&value));
        }
    }

    #[test]
    fn arrays_keep_their_elements(elements in prop::collection::vec("[a \",{}\\\\é]{0,4}", 0..4)) {
        let quoted: Vec<_> = elements.iter().map(|element| format!("{element:?}")).collect();
        let text = format!("{{{}}}", quoted.join(" , "));
        let decoded = array::decode(text.as_bytes(), false, |bytes| decode(bytes, Type::Text, false));
        let values: Vec<_> = elements.into_iter().map(Value::Text).collect();
        prop_assert_eq!(decoded, pack_elements(&values));
    }
}

#[test]
fn deep_statements_do_not_overflow_the_stack_of_the_postgres_parser() {
    for level in ["(", "[", "+", "~ ", "not ", "case ", "(select ", "(')',"] {
        let sql = format!("select {}", level.repeat(20_000));
        let error = classify_syntax_error(Error::new("42601", "syntax error"), &sql);
        assert!(error.is("42601"), "{level}");
    }
}
