//! `cargo xtask bench search`: checks the figures that `search.py` measures against their targets.

use super::page::{Row, Section};
use crate::args::Args;
use crate::server::{Build, binary};
use crate::suite::{clients, tools};
use crate::{Outcome, paths, process};
use serde_json::Value;
use std::process::{Command, Stdio};

const PASSAGES: u64 = 100_000;
const ABOUT: &str = "\
    `cargo xtask bench search --xquad DIR`: one node, through its API. Quality uses the 240 paragraphs and \
    1,190 questions in each language of [XQuAD](https://github.com/google-deepmind/xquad) (Artetxe, Ruder and \
    Yogatama; CC BY-SA 4.0), which is an easy set. The peer is SQLite's FTS5 in memory, searching for any \
    Snowball stem, or in Thai and Chinese for any pair of characters. The scans are ten pages of XQuAD in \
    English and German, which Chromium printed and Poppler rendered. The large indexes have 10,000 text files, \
    each with 10 passages of 1,000 bytes of XQuAD's sentences, and answer the same 200 of its questions in each row. Their vectors \
    are random and come from a mock server, so a real model adds its own time to each query. Memory is the \
    rise of the node's resident size, without child processes and the model's server.";
const LANGUAGES: [(&str, &str); 11] = [
    ("ar", "Arabic"),
    ("zh", "Chinese"),
    ("en", "English"),
    ("de", "German"),
    ("el", "Greek"),
    ("hi", "Hindi"),
    ("ro", "Romanian"),
    ("ru", "Russian"),
    ("es", "Spanish"),
    ("th", "Thai"),
    ("tr", "Turkish"),
];
/// How far nDCG@10 may be below the peer's.
const TOLERANCE: f64 = 0.01;

enum Target {
    None,
    AtLeast(f64),
    AtMost(f64),
}

/// The figure's name, its label, its unit, its decimal places and its target.
const ROWS: [(&str, &str, &str, usize, Target); 17] = [
    ("MiniLM nDCG", "nDCG@10 in English with MiniLM", "", 3, Target::AtLeast(0.965)),
    ("MiniLM median", "query with MiniLM over XQuAD, median", " ms", 0, Target::None),
    ("scanned words", "words found in clean scans at 300 dpi", "%", 1, Target::AtLeast(95.0)),
    ("scanned page", "OCR of one page", " s", 1, Target::None),
    ("words median", "query by words over 100,000 passages, median", " ms", 0, Target::AtMost(150.0)),
    ("words p95", "the same, p95", " ms", 0, Target::AtMost(150.0)),
    ("Thai p95", "the same in Thai, p95", " ms", 0, Target::AtMost(150.0)),
    ("member p95", "the same in English for a member who may read 1%, p95", " ms", 0, Target::AtMost(150.0)),
    ("both median", "query with vectors too, median", " ms", 0, Target::AtMost(150.0)),
    ("both p95", "the same, p95", " ms", 0, Target::AtMost(150.0)),
    ("member both p95", "the same for that member, p95", " ms", 0, Target::AtMost(150.0)),
    ("peer median", "query of the peer, median", " ms", 0, Target::None),
    ("peer p95", "the same, p95", " ms", 0, Target::None),
    ("searchable", "from an upload to its first hit, slowest of 10", " s", 2, Target::AtMost(5.0)),
    ("indexing", "indexing the words of 100,000 passages", " s", 0, Target::None),
    ("memory", "extra node memory, peak", " MiB", 0, Target::AtMost(128.0)),
    ("disk", "index with vectors, against the size of the text", " ×", 1, Target::None),
];

/// `cargo xtask bench search --xquad DIR [--smoke]`
pub fn run(mut args: Args) -> Outcome {
    let smoke = args.flag("--smoke");
    let xquad =
        args.values("--xquad")?.pop().ok_or("--xquad must name the directory that has xquad.en.json")?;
    args.done()?;
    tools::language_models()?;
    tools::programs(&tools::DOCUMENTS.map(|(program, _)| program))?;
    tools::programs(&["chromium"])?;
    let mut command = Command::new(clients::python()?);
    command
        .arg("-B")
        .arg(paths::root().join("xtask/src/bench/search.py"))
        .args([xquad, if smoke { PASSAGES / 100 } else { PASSAGES }.to_string()])
        .env("STEAD_BIN", binary(if smoke { Build::Test } else { Build::Release })?)
        .env("STEAD_LANGUAGE_MODELS", paths::target().join(tools::LANGUAGE_MODELS))
        .env("PATH", tools::search_path())
        .env_remove("STEAD_TEST_TIMER_DIVISOR")
        .stderr(Stdio::inherit());
    let results: Value = serde_json::from_str(&process::output(&mut command)?)?;
    let mut section = Section::new("Document search", ABOUT);
    let figure = |name: &str| results[name].as_f64().ok_or("a figure is missing");
    for (code, name) in LANGUAGES {
        let own = figure(code)?;
        let peer = figure(&format!("{code} peer"))?;
        section.row(&Row {
            what: format!("nDCG@10 by words in {name}"),
            bar: format!("≥ peer − {TOLERANCE}"),
            figure: format!("{own:.3} (peer {peer:.3})"),
            met: Some(own >= peer - TOLERANCE),
        });
    }
    for (name, what, unit, places, target) in ROWS {
        let value = figure(name)?;
        let (bar, met) = match target {
            Target::None => (String::new(), None),
            Target::AtLeast(least) => (format!("≥ {least}{unit}"), Some(value >= least)),
            Target::AtMost(most) => (format!("≤ {most}{unit}"), Some(value <= most)),
        };
        section.row(&Row { what: what.to_owned(), bar, figure: format!("{value:.places$}{unit}"), met });
    }
    if smoke { Ok(()) } else { section.write() }
}
