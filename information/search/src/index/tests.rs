//! Tests of the tables together.

use super::passages::{Outcome, Queue};
use super::*;
use crate::config::{Content, IndexConfig};
use crate::language::{self, Language};
use crate::matching::{self, Matcher};
use crate::terms::Terms;
use proptest::prelude::*;
use proptest::test_runner::RngSeed;
use stead_documents::Kind;
use stead_documents::{Format, Passage};

fn in_memory() -> Connection {
    let db = Connection::open_in_memory().unwrap();
    assert!(create_tables(&db).unwrap());
    db
}

fn analyzed(text: &str) -> Vec<(Passage, Language)> {
    let passages = stead_documents::passages(text, Format::Text);
    let languages = language::detect(&Vec::from_iter(passages.iter().map(|one| one.text.as_str())), &[]);
    passages.into_iter().zip(languages).collect()
}

/// Stores a document whose identity is its key, and returns the id of its content.
fn add(db: &Connection, key: &str, text: &str) -> i64 {
    let content = Content { identity: key.to_owned(), kind: Ok(Kind::Document(Format::Text)), position: 1 };
    let config = IndexConfig { encrypted: false, model: Some("model".to_owned()) };
    documents::set(db, "bucket", key, Some(&content), &config).unwrap();
    let id = passages::pending(db, Queue::PlainText, 1).unwrap()[0].id;
    passages::store(db, &[(id, Outcome::Read(analyzed(text), None))]).unwrap();
    id
}

/// The contents of the first stage, the best first.
fn found(db: &Connection, query: &str) -> Vec<i64> {
    let query = Terms::parse(query);
    let scores = match query.phrases.is_empty() {
        true => Matcher::new(db, &query, &Default::default())
            .unwrap()
            .next_stage(false)
            .unwrap()
            .unwrap_or_default(),
        false => matching::with_phrases(db, &query, &Default::default()).unwrap(),
    };
    let mut scores = Vec::from_iter(scores);
    scores.sort_by(|a, b| b.1.total_cmp(&a.1));
    scores.into_iter().map(|(passage, _)| content_of(passage)).collect()
}

#[test]
fn each_passage_is_searched_in_its_own_language() {
    let db = in_memory();
    let texts = [
        "The car of our organization was repaired, and both warranties are still valid.",
        "Wir senden Ihnen die Stromrechnungen und die Verträge für Ihre Hausratversicherung, die noch offen sind.",
        "La información sobre las facturas de la casa está en la carpeta que nos enviaron el año pasado.",
        "Срок действия договора об аренде этой квартиры истекает в конце марта.",
        "חוזה השכירות מסתיים בקיץ",
        "東京都の賃貸契約は三月に終了します。",
        "สัญญาเช่าบ้านจะสิ้นสุดในเดือนมีนาคม",
        "Elektrik faturaları ve kira sözleşmeleri bu klasörde duruyor, lütfen onları kaybetmeyin.",
    ];
    let ids = texts.map(|text| add(&db, text, text));
    let queries: [&[&str]; 8] = [
        &["warranty", "repairs", "organi*", "\"both warranties\""],
        &["Rechnung", "Versicherung", "Hausrat", "Vertrag"],
        &["informacion", "factura"],
        &["договор", "квартира"],
        &["שכירות"],
        &["賃貸契約", "京", "\"東京都\""],
        &["เช่าบ้าน", "\"สัญญาเช่า\""],
        &["fatura", "sözleşme"],
    ];
    for (id, queries) in ids.into_iter().zip(queries) {
        queries.iter().for_each(|query| assert_eq!(found(&db, query), [id], "{query}"));
    }
    // The Spanish stem of the first is "car". A phrase has no other forms.
    for query in ["care", "\"organ\"", "\"both warranty\"", "\"the car\" \"la casa\"", "\"京東\""] {
        assert_eq!(found(&db, query), [0; 0], "{query}");
    }
}

#[test]
fn a_whole_word_ranks_above_a_longer_one() {
    let db = in_memory();
    let ids = [add(&db, "a", "the waterproofing"), add(&db, "b", "the water")];
    assert_eq!(found(&db, "water"), [ids[1], ids[0]]);
}

#[test]
fn names_match_by_their_parts_and_folders() {
    let db = in_memory();
    for key in ["TaxReturn2023.pdf", "Tax/letter.pdf", "Stromrechnungen.pdf", "parents.pdf"] {
        add(&db, key, "text");
    }
    let keys = |query: &str| {
        let matches = names::matching(&db, &Terms::parse(query), &[Language::ENGLISH]).unwrap();
        let mut matches = Vec::from_iter(matches);
        matches.sort_by(|a, b| b.1.share.total_cmp(&a.1.share));
        Vec::from_iter(matches.iter().map(|(name, _)| names::document(&db, *name).unwrap().unwrap().1))
    };
    assert_eq!(keys("tax returns 2023"), ["TaxReturn2023.pdf", "Tax/letter.pdf"]);
    assert_eq!(keys("Rechnung"), ["Stromrechnungen.pdf"]);
    assert!(keys("rent").is_empty());
}

#[test]
fn a_content_that_is_read_again_keeps_the_vectors_of_its_unchanged_start() {
    let db = in_memory();
    let start = "first ".repeat(150) + "\n\n";
    let id = add(&db, "key", &(start.clone() + &"old ".repeat(150)));
    let stale = vectors::missing(&db, "model", 9).unwrap();
    assert!(stale.iter().all(|passage| vectors::store(&db, "model", passage, &[1]).unwrap()));
    db.execute("UPDATE contents SET state = 'pending'", []).unwrap();
    passages::store(&db, &[(id, Outcome::Read(analyzed(&(start + &"new ".repeat(150))), None))]).unwrap();
    assert_eq!([found(&db, "old"), found(&db, "new")], [vec![], vec![id]]);
    assert!(!vectors::store(&db, "model", &stale[1], &[1]).unwrap());
    let missing = vectors::missing(&db, "model", 9).unwrap();
    assert_eq!(Vec::from_iter(missing.iter().map(|one| one.number)), [1]);
}

#[test]
fn an_index_of_version_1_answers_and_erases_during_its_upgrade() {
    let db = Connection::open_in_memory().unwrap();
    db.execute_batch(include_str!("version1.sql")).unwrap();
    db.execute_batch(
        "PRAGMA user_version = 1;
         INSERT INTO contents VALUES (1, 'pdf 1', 0, 1, 'indexed', NULL, 0, 1), (2, 'text 2', 1, 1, 'indexed', NULL, 0, 1);
         INSERT INTO documents VALUES ('bucket', 'kept.pdf', 1, NULL), ('bucket', 'secret.txt', 2, NULL);
         INSERT INTO passages VALUES (65536, 1, 'Boilers in 東京'), (131072, NULL, 'Zq7xk9wv');
         INSERT INTO words (rowid, text) VALUES (65536, 'boilers in  東  京 '), (131072, 'Zq7xk9wv');",
    )
    .unwrap();
    assert!(create_tables(&db).unwrap());
    assert_eq!(passages::pending(&db, Queue::Documents, 9).unwrap().len(), 1);
    assert_eq!(found(&db, "zq7xk9wv"), [2]);
    documents::retain(&db, ("bucket", "sec"), (None, None), &[]).unwrap();
    passages::sweep(&db).unwrap();
    let mut next = Some(-1);
    loop {
        for query in ["boiler", "東京", "\"boilers in\""] {
            assert_eq!(found(&db, query), [1], "{query}");
        }
        assert!(found(&db, "zq7xk9wv").is_empty());
        let Some(after) = next else { break };
        next = migration::convert(&db, after).unwrap();
    }
    assert_eq!(migration::table(&db).unwrap(), None);
    let columns = |db: &Connection| -> String {
        let query = "SELECT group_concat(t.name || '.' || c.name ORDER BY t.name, cid) \
                     FROM sqlite_schema t, pragma_table_info(t.name) c";
        db.query_row(query, [], |row| row.get(0)).unwrap()
    };
    assert_eq!(columns(&db), columns(&in_memory()));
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
        let secret = format!("zq7xk9wv {} ", "-".repeat(700)).repeat(repeats).replace("- ", "-\n\n");
        index
            .update(move |db| Ok([add(db, "kept", "public"), add(db, "secret 5tq3vv", &secret)]))
            .await
            .unwrap();
        assert!(has(b"7xk9wv"));
        let remove = |db: &Transaction<'_>| Ok(documents::retain(db, ("bucket", "sec"), (None, None), &[])?);
        index.update(remove).await.unwrap();
        assert!(index.sweep().await.unwrap());
        assert!(has(b"public") && !has(b"7xk9wv") && !has(b"tq3vv"));
    }
}

#[test]
fn a_phrase_is_found_across_passages() {
    let (db, words) = (in_memory(), Vec::from_iter((0..300).map(|number| format!("w{number}"))));
    assert!(passages::get(&db, passage_id(add(&db, "key", &words.join(" ")), 1)).is_ok());
    let count = |words: &[String]| found(&db, &format!("\"{}\"", words.join(" "))).len();
    assert!(words.windows(3).all(|phrase| count(phrase) == 1));
    assert!(words.iter().skip(2).all(|last| count(&["w0".to_owned(), last.clone()]) == 0));
}

#[test]
fn new_weights_queue_all_passages_again() {
    let db = in_memory();
    let ids = [add(&db, "north", "north"), add(&db, "east", "east")];
    vectors::set_model(&db, "model", "old").unwrap();
    for passage in vectors::missing(&db, "model", 9).unwrap() {
        let vector = if passage.text == "north" { [0.1, 0.9, -0.2] } else { [0.9, -0.1, 0.2] };
        assert!(vectors::store(&db, "model", &passage, &vectors::quantize(&vector)).unwrap());
    }
    assert!(vectors::missing(&db, "model", 9).unwrap().is_empty());
    let query = vectors::quantize(&[9.0, -1.0, 2.0]);
    let nearest = Vec::from_iter(vectors::roughly_nearest(&db, "model", &query).unwrap());
    assert_eq!(nearest, [passage_id(ids[1], 0), passage_id(ids[0], 0)]);
    assert!(vectors::similarity(&db, "model", nearest[0], &query).unwrap() > 0.99);

    vectors::set_model(&db, "model", "new").unwrap();
    assert_eq!(vectors::roughly_nearest(&db, "model", &query).unwrap().count(), 0);
    assert_eq!(vectors::missing(&db, "model", 9).unwrap().len(), 2);
}

#[test]
fn a_failing_content_does_not_block_others() {
    let db = in_memory();
    let ids = [add(&db, "first", "one"), add(&db, "second", "two")];
    let batch = vectors::missing(&db, "model", 1).unwrap();
    vectors::record_failure(&db, "model", &batch).unwrap();
    let next = Vec::from_iter(vectors::missing(&db, "model", 9).unwrap().iter().map(|one| one.content));
    assert_eq!((batch[0].content, next), (ids[0], vec![ids[1]]));
}

proptest! {
    #![proptest_config(ProptestConfig { cases: 128, rng_seed: RngSeed::Fixed(43), ..Default::default() })]

    #[test]
    fn every_query_is_valid_and_finds_its_own_text(
        text in "word (NEAR|NOT|[\"*:^()' \\x00é東京ßİﬁक्षे-]|\\PC){0,20}"
    ) {
        let db = in_memory();
        let id = add(&db, &text, &text);
        let query = Terms::parse_loosely(&text);
        let phrase = format!("\"{}\"", text.replace(['"', '“', '”', '„', '«', '»'], " "));
        prop_assert_eq!(found(&db, &text), [id]);
        prop_assert_eq!(found(&db, &phrase), [id]);
        prop_assert!(names::matching(&db, &query, &[Language::ENGLISH]).unwrap().len() == 1);
        prop_assert!(crate::snippet::snippet(&query, &text).starts_with("word"));
    }
}
