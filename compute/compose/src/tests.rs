//! Parser tests. `tests/cluster/compute/test_compose.py` compares the results with `docker compose config`.

use crate::environment::{interpolate, parse_file};
use crate::pipeline;
use proptest::prelude::*;
use proptest::test_runner::RngSeed;
use std::collections::BTreeMap;

const PIPELINE: &str = "
services:
  db: {image: postgres}
steps:
  test:
    image: base
    commands: ['echo ${CI_COMMIT_SHA:0:4} $${HOME} ${OTHER}']
    environment: {TOKEN: {from_secret: token}}
  deploy:
    image: stead/deploy
    settings: {copy: [a, b]}
    when: [{branch: 'release/*'}]
  alert:
    commands: [mail]
    when: {status: failure}
";

const COMPOSE: &str = "
x-base: &base {image: 'a:${TAG:-1}', restart: 'on-failure:3'}
services:
  web: {<<: *base, ports: ['127.0.0.1:80-81:90-91/udp'], volumes: ['data:/data:ro'], mem_limit: 1.5g}
  copy: {extends: {file: base/compose.yaml, service: web}, environment: [A=1], env_file: .env}
volumes: {data: }
";

#[test]
fn steps_keep_the_order_of_the_file() {
    let parsed = pipeline::parse(PIPELINE, &[("CI_COMMIT_SHA".into(), "abcdef".into())].into()).unwrap();
    let [_, test, deploy, alert] = &parsed.steps[..] else { panic!("{parsed:?}") };
    assert_eq!([&test.depends_on[0], &deploy.depends_on[0], &alert.depends_on[0]], ["db", "test", "deploy"]);
    assert_eq!(test.commands, ["echo abcd ${HOME} ${OTHER}"]);
    assert_eq!([&test.secrets["TOKEN"], &deploy.environment["PLUGIN_COPY"]], ["token", "a,b"]);
    let runs = |branch, has_failed| {
        [test, deploy, alert].map(|step| pipeline::admits(&step.when, branch, "push", has_failed))
    };
    assert_eq!(
        [runs("main", false), runs("release/1", false), runs("release/1", true)],
        [[true, false, false], [true, true, false], [false, false, true]]
    );
}

#[test]
fn numbers_keep_their_spelling() {
    let text = "
variables: [&shared {PYTHON: 3.10, MASK: 1.0}]
steps:
  test:
    image: base
    environment: {<<: *shared, MASK: 0x1F, SIZE: 1e3, COMMIT: 12e4567, COUNT: 3}
    settings: {tags: [1.20, latest], server: {port: 80}}
";
    let parsed = pipeline::parse(text, &BTreeMap::new()).unwrap();
    assert_eq!(
        Vec::from_iter(parsed.steps[0].environment.values()),
        ["12e4567", "3", "0x1F", r#"{"port":80}"#, "1.20,latest", "3.10", "1e3"]
    );
}

#[test]
fn misspelled_conditions_are_refused() {
    let parse = |when: &str| {
        pipeline::parse(&format!("steps: {{a: {{image: base, when: {when}}}}}"), &BTreeMap::new())
    };
    for when in ["{event: psuh}", "{status: [success, failed]}", "{event: {exclude: manaul}}"] {
        assert!(parse(when).unwrap_err().contains("; expected "), "{when}");
    }
    parse("{event: [push, tag, 'pull_*'], branch: any}").unwrap();
}

#[test]
fn expansion_is_bounded() {
    let doubling: String = (0..40).map(|n| format!("A{}=$A{n}$A{n}-\n", n + 1)).collect();
    assert!(parse_file(&doubling, &BTreeMap::new(), &mut |_| ()).unwrap_err().starts_with("line 19"));
    assert!(
        interpolate(&format!("{}{}", "${A:-".repeat(10_000), "}".repeat(10_000)), &mut |_| None).is_err()
    );
}

proptest! {
    #![proptest_config(ProptestConfig { rng_seed: RngSeed::Fixed(24), failure_persistence: None, ..ProptestConfig::default() })]

    #[test]
    fn quoted_values_survive(value in "[ -~\n\u{e9}]{0,30}") {
        let escaped = value.replace('\\', r"\\").replace('"', "\\\"").replace('$', r"\$");
        let parsed = parse_file(&format!("\u{feff}export A=\"{escaped}\" # note\r\nB=$A\r\n"), &BTreeMap::new(), &mut |warning| panic!("{warning}")).unwrap();
        prop_assert_eq!([&parsed["A"], &parsed["B"]], [&value, &value]);
    }

    #[test]
    fn damaged_files_do_not_panic(edits in prop::collection::vec((any::<prop::sample::Index>(), "[-:$*&{}'\"\\[\\]\n 0a\u{e9}]{0,3}"), 0..4)) {
        for sample in [PIPELINE, COMPOSE] {
            let mut bytes = sample.as_bytes().to_vec();
            for (index, text) in &edits {
                let index = index.index(bytes.len());
                bytes.splice(index..=index, text.bytes());
            }
            crate::fuzz(&bytes);
        }
    }
}
