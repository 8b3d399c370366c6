//! Tests of workflows, conditions and substitution.

use super::pattern::matches_path;
use super::{Facts, Workflow, matches_pattern, parse_workflows};
use proptest::prelude::*;
use proptest::test_runner::RngSeed;
use std::collections::BTreeMap;

const DOCUMENTS: &str = "# Comment
---
kind: pipeline
name: notify
depends_on: [test, {name: absent, optional: true}]
runs_on: [failure]
clone: {disable: true}
steps: [{image: base, secrets: [token, {source: key, target: ssh-key}], depends_on: [clone]}]
---
name: test
variables: [&setup [one, two]]
matrix: {GO: [1.20, 1.21], OS: [linux]}
labels: {platform: '${OS}/arm64'}
when: [{evaluate: 'not (A in [\"x\", B]) && C != \"\"', path: {include: ['{a,b}/**/[a-c]?']}}]
pipeline:
  z:
    image: go:${GO}
    group: first
    settings: {tags: [latest, ${CI_COMMIT_TAG##v}]}
    commands:
      - <<: *setup
      - three
  y: {image: base, group: first, directory: web}
  x: {image: base}
---
kind: signature
hmac: abc
...
";

fn variables(pairs: &str) -> BTreeMap<String, String> {
    let pairs = pairs.split(' ').filter_map(|pair| pair.split_once('='));
    pairs.map(|(name, value)| (name.into(), value.into())).collect()
}

fn parse(text: &str, variables: &BTreeMap<String, String>) -> Result<Vec<Workflow>, String> {
    parse_workflows(&[(".drone.yml".into(), text.into())], variables)
}

#[test]
fn documents_and_matrices_become_ordered_workflows() {
    for text in [
        DOCUMENTS.to_owned(),
        DOCUMENTS.replace('\n', "\r"),
        format!("\u{feff}{}", DOCUMENTS.replace('\n', "\r\n")),
    ] {
        let all = parse(&text, &variables("CI_COMMIT_TAG=v1.0")).unwrap();
        assert_eq!(Vec::from_iter(all.iter().map(|one| &one.label)), ["test#1", "test#2", "notify"]);
        assert!(all.iter().all(|one| one.pipeline.warnings.is_empty()), "{all:?}");
        let [z, y, x] = &all[0].pipeline.steps[..] else { panic!("{all:?}") };
        assert_eq!([&z.image, &z.environment["PLUGIN_TAGS"]], ["go:1.20", "latest,1.0"]);
        assert_eq!(z.commands, ["one", "two", "three"]);
        assert!(y.depends_on.is_empty() && x.depends_on == ["z", "y"]);
        assert_eq!(all[0].options["y"].directory.as_deref(), Some("web"));
        assert_eq!(all[0].platform.as_deref(), Some("linux/arm64"));
        let (notify, facts) = (&all[2], Facts::new(&all[2].variables));
        assert!(notify.skips_clone && notify.is_admitted(&facts, true) && !notify.is_admitted(&facts, false));
        assert_eq!(notify.pipeline.steps[0].secrets, variables("TOKEN=token SSH_KEY=key"));
    }
}

#[test]
fn invalid_workflows_are_refused() {
    let step = "steps: [{image: base}]";
    for (text, message) in [
        (format!("{step}\n---\n{step}\ndepends_on: [tset]"), "\"tset\", which is not defined"),
        (format!("name: a\n{step}\ndepends_on: [b]\n---\nname: b\n{step}\ndepends_on: [a]"), "form a cycle"),
        (format!("name: a\n{step}\n---\nname: a\n{step}"), "must be unique"),
        (format!("{step}\n---\n\nsteps: ]"), "line 4"),
        (format!("{step}\nmatrix: {{A: &n [1, 2, 3, 4, 5], B: *n, C: *n}}"), "at most 64"),
        (format!("{step}\nwhen: {{brunch: main}}"), "unknown condition"),
        (format!("{step}\nwhen: {{path: {{inclde: a}}}}"), "did you mean include"),
        (format!("{step}\nwhen: {{evaluate: 'A matches \"b\"'}}"), "\"matches\" is not supported"),
        (format!("{step}\nwhen: {{evaluate: 'len(A) > 1'}}"), "\"len\" is not supported"),
        ("steps: [{image: '${CI_REPO@Q}'}]".into(), "unsupported operation"),
        ("# Nothing\n---\n".into(), "at least one step"),
    ] {
        let problem = parse(&text, &BTreeMap::new()).unwrap_err();
        assert!(problem.contains(message), "{text}: {problem}");
    }
}

#[test]
fn conditions_select_events() {
    let runs = [
        "CI_PIPELINE_EVENT=push CI_COMMIT_BRANCH=main CI_COMMIT_REF=refs/heads/main CI_REPO=a/b GO=1.20",
        "CI_PIPELINE_EVENT=tag CI_COMMIT_TAG=v1 CI_COMMIT_REF=refs/tags/v1 CI_SYSTEM_PLATFORM=linux/arm64",
        "CI_PIPELINE_EVENT=cron CI_COMMIT_BRANCH=main CI_PIPELINE_CRON=nightly CI_COMMIT_MESSAGE=[all]",
    ];
    for (when, expected) in [
        ("{branch: main}", [true, false, true]),
        ("{branch: main, event: [push, tag]}", [true, true, false]),
        ("{cron: night*}", [false, false, true]),
        ("{cron: weekly, event: [push, cron]}", [true, false, false]),
        ("[{tag: v*}, {repo: a/b}]", [true, true, false]),
        ("{ref: {exclude: refs/tags/**}}", [true, false, true]),
        ("{platform: linux/*}", [false, true, false]),
        ("{matrix: {GO: 1.20}}", [true, false, false]),
        ("{target: production}", [false; 3]),
        ("{path: 'src/**'}", [true; 3]),
        ("{path: {include: '*.rs', ignore_message: '[ALL]'}}", [false, false, true]),
        ("{path: {exclude: ['*.md', 'src/**']}}", [false; 3]),
        (r#"{evaluate: 'CI_REPO == "a/b" || CI_COMMIT_TAG startsWith "v" && false'}"#, [true, false, false]),
        (
            r#"{evaluate: 'CI_PIPELINE_EVENT not in ["push"] and !(CI_COMMIT_REF contains "tags")'}"#,
            [false, false, true],
        ),
    ] {
        let all = parse(&format!("when: {when}\nsteps: [{{image: base}}]"), &BTreeMap::new()).unwrap();
        let changed = ["README.md".into(), "src/a/main.rs".into()];
        let admitted = runs.map(variables).map(|variables| {
            let mut facts = Facts::new(&variables);
            facts.changed_files = Some(&changed);
            all[0].is_admitted(&facts, false)
        });
        assert_eq!(admitted, expected, "{when}");
    }
}

#[test]
fn paths_match_by_directory() {
    for (pattern, path, expected) in [
        ("*.md", "docs/a.md", false),
        ("**/*.md", "a.md", true),
        ("**/*.md", "a/b/c.md", true),
        ("a/**/b", "a/xb", false),
        ("{src,web/{a,b}}/**", "web/b/c/d", true),
        ("v[0-9].?", "v1.x", true),
        ("v[!0-9]", "v1", false),
        ("a{b", "a{b", true),
    ] {
        assert_eq!(matches_path(pattern, path), expected, "{pattern} {path}");
    }
}

#[test]
fn string_operations_agree_with_bash() {
    let operations = r"A A:0:4 A:3 A:2:-3 #A A^ A^^ A, A,, A#*/ A##*/ A%.* A%%.* A%[0-9]* A/e/E A//e/E A//\//- A/#Fe/x A/%z/x A:+set E:+set E:-x E:=${A:0:2}";
    for operation in operations.split(' ').chain(["A: -3"]) {
        let (text, value) = (format!("${{{operation}}}"), "Feature/new/v1.2.tar.gz");
        let bash = std::process::Command::new("bash")
            .args(["-c", &format!("printf %s \"{text}\"")])
            .envs([("A", value), ("E", "")])
            .output();
        let all = parse(
            &format!("steps: [{{name: 'x{text}', image: base}}]"),
            &variables(&format!("A={value} E=")),
        )
        .unwrap();
        assert_eq!(&all[0].pipeline.steps[0].name.as_bytes()[1..], bash.unwrap().stdout, "{text}");
    }
}

proptest! {
    #![proptest_config(ProptestConfig { rng_seed: RngSeed::Fixed(37), failure_persistence: None, ..ProptestConfig::default() })]

    #[test]
    fn commit_messages_stay_text(message in "[ -~\n\u{e9}]{0,30}") {
        let text = "steps: [{commands: ['printf %s \"${CI_COMMIT_MESSAGE}\"'], settings: {text: '${CI_COMMIT_MESSAGE}'}}]";
        let all = parse(text, &[("CI_COMMIT_MESSAGE".into(), message.clone())].into()).unwrap();
        let step = &all[0].pipeline.steps[0];
        prop_assert_eq!(&step.environment["PLUGIN_TEXT"], &message);
        match step.environment.get("CI_VALUE_0") {
            Some(value) => prop_assert_eq!([value.as_str(), &step.commands[0]], [&message, "printf %s \"${CI_VALUE_0}\""]),
            None => prop_assert!(step.commands[0].contains(&message) && !message.contains(['"', '\'', '$', '`', '\\', ';', ' ', '\n'])),
        }
    }

    #[test]
    fn a_star_matches_any_infix(before in "[a-c/]{0,5}", infix in "[a-c/]{0,5}", after in "[a-c/]{0,5}") {
        let (pattern, text) = (format!("{before}*{after}"), format!("{before}{infix}{after}"));
        prop_assert!(matches_pattern(&pattern, &text));
        prop_assert_eq!(matches_path(&pattern, &text), !infix.contains('/'));
    }

    #[test]
    fn damaged_workflows_do_not_panic(edits in prop::collection::vec((any::<prop::sample::Index>(), "[-:$*&{}'\"\\[\\]\n 0a#%/\u{e9}]{0,3}"), 0..4)) {
        let mut bytes = DOCUMENTS.as_bytes().to_vec();
        for (index, text) in &edits {
            let index = index.index(bytes.len());
            bytes.splice(index..=index, text.bytes());
        }
        super::fuzz(&String::from_utf8_lossy(&bytes));
    }
}
