//! Tests of the tables together.

use super::passages::Outcome;
use super::*;
use crate::config::{Content, IndexConfig};
use crate::terms::Terms;
use proptest::prelude::*;
use proptest::test_runner::RngSeed;
use stead_documents::Format;

fn in_memory() -> Connection {
    let db = Connection::open_in_memory().unwrap();
    db.execute_batch(include_str!("schema.sql")).unwrap();
    vectors::add_functions(&db).unwrap();
    db
}

/// Stores a document whose identity is its key, and returns the id of its content.
fn add(db: &Connection, key: &str, text: &str) -> i64 {
    let content = Content {
        identity: key.to_owned(),
        format: Format::Text,
        position: 1,
        skipped: None,
    };
    let config = IndexConfig {
        encrypted: false,
        model: Some("model".to_owned()),
    };
    documents::set(db, "bucket", key, Some(&content), &config).unwrap();
    let id = passages::pending(db, true, 1).unwrap()[0].id;
    passages::store(
        db,
        &[(
            id,
            Outcome::Indexed(stead_documents::passages(text, Format::Text)),
        )],
    )
    .unwrap();
    id
}

#[tokio::test(flavor = "multi_thread")]
async fn a_sweep_leaves_no_word_in_the_files() {
    // One size for each way of deleting.
    for repeats in [1, 2500] {
        let directory = tempfile::tempdir().unwrap();
        let index = Index::new(directory.path());
        index.open().await.unwrap();
        let has = |word: &[u8]| {
            let mut files = std::fs::read_dir(directory.path()).unwrap();
            files.any(|file| {
                memchr::memmem::find(&std::fs::read(file.unwrap().path()).unwrap(), word).is_some()
            })
        };
        let secret = format!("zq7xk9wv {} ", "-".repeat(700))
            .repeat(repeats)
            .replace("- ", "-\n\n");
        index
            .update(move |db| Ok([add(db, "kept", "public"), add(db, "secret", &secret)]))
            .await
            .unwrap();
        assert!(has(b"7xk9wv"));
        let remove = |db: &Transaction<'_>| Ok(documents::retain(db, ("bucket", "sec"), (None, None), &[])?);
        index.update(remove).await.unwrap();
        assert!(index.sweep().await.unwrap());
        assert!(has(b"public") && !has(b"7xk9wv"));
    }
}

#[test]
fn a_phrase_is_found_across_passages() {
    let (db, words) = (
        in_memory(),
        Vec::from_iter((0..300).map(|number| format!("w{number}"))),
    );
    assert!(passages::get(&db, passage_id(add(&db, "key", &words.join(" ")), 1)).is_ok());
    let count = |words: &[String]| {
        let phrase = Terms::parse(&format!("\"{}\"", words.join(" "))).terms.remove(0);
        passages::matching(&db, &phrase.quoted()).unwrap().len()
            + passages::spanning(&db, &phrase).unwrap().len()
    };
    assert!(words.windows(3).all(|phrase| count(phrase) == 1));
    assert!(
        words
            .iter()
            .skip(2)
            .all(|last| count(&["w0".to_owned(), last.clone()]) == 0)
    );
}

#[test]
fn new_weights_queue_all_passages_again() {
    let db = in_memory();
    let ids = [add(&db, "north", "north"), add(&db, "east", "east")];
    vectors::set_model(&db, "model", "old").unwrap();
    for passage in vectors::missing(&db, "model", 9).unwrap() {
        let vector = if passage.text == "north" {
            [0.1, 0.9, -0.2]
        } else {
            [0.9, -0.1, 0.2]
        };
        assert!(vectors::store(&db, "model", &passage, &vectors::quantize(&vector)).unwrap());
    }
    assert!(vectors::missing(&db, "model", 9).unwrap().is_empty());
    let query = vectors::quantize(&[9.0, -1.0, 2.0]);
    let nearest = vectors::roughly_nearest(&db, "model", &query).unwrap();
    assert_eq!(nearest, [passage_id(ids[1], 0), passage_id(ids[0], 0)]);
    assert!(vectors::similarity(&db, "model", nearest[0], &query).unwrap() > 0.99);

    vectors::set_model(&db, "model", "new").unwrap();
    assert!(vectors::roughly_nearest(&db, "model", &query).unwrap().is_empty());
    assert_eq!(vectors::missing(&db, "model", 9).unwrap().len(), 2);
}

#[test]
fn a_failing_content_does_not_block_others() {
    let db = in_memory();
    let ids = [add(&db, "first", "one"), add(&db, "second", "two")];
    let batch = vectors::missing(&db, "model", 1).unwrap();
    vectors::record_failure(&db, "model", &batch).unwrap();
    let next = Vec::from_iter(
        vectors::missing(&db, "model", 9)
            .unwrap()
            .iter()
            .map(|one| one.content),
    );
    assert_eq!((batch[0].content, next), (ids[0], vec![ids[1]]));
}

proptest! {
    #![proptest_config(ProptestConfig { cases: 128, rng_seed: RngSeed::Fixed(43), ..Default::default() })]

    #[test]
    fn every_query_is_valid_and_finds_its_own_text(
        text in "word (NEAR|NOT|[\"*:^()' \\x00é東京ßİﬁक्षे-]|\\PC){0,20}"
    ) {
        let (db, query) = (in_memory(), Terms::parse(&text));
        add(&db, "key", &text);
        let expression = Vec::from_iter(query.terms.iter().map(|term| term.quoted())).join(" OR ");
        prop_assert_eq!(passages::matching(&db, &expression).unwrap().len(), 1);
        prop_assert!(query.snippet(&text).starts_with("word"));
    }
}
