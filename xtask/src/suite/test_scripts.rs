//! Finds the scripts that a step runs, and the words in them.

use super::tree::Tree;
use std::collections::{BTreeMap, BTreeSet};

/// Directories from which any suite may import Python modules, besides the areas of `tests/cluster`.
const IMPORT_PATH: [&str; 3] = ["tests/cluster", "tests/power", "tests/s3"];

/// The scripts of a step.
#[derive(Default)]
pub struct Scripts<'a> {
    /// Files, and directories with a trailing slash. A deleted script still matches one of them.
    pub prefixes: BTreeSet<String>,
    /// The words of each file.
    words: Vec<&'a BTreeSet<String>>,
}

impl Scripts<'_> {
    /// `word` is in lowercase.
    pub fn mention(&self, word: &str) -> bool {
        self.words.iter().any(|words| words.contains(word))
    }
}

#[derive(Default)]
struct Script {
    words: BTreeSet<String>,
    /// The prefixes of the scripts that it may import or run.
    uses: BTreeSet<String>,
}

/// All test scripts, by path.
pub struct Index(BTreeMap<String, Script>);

impl Index {
    pub fn new(tree: &Tree) -> Self {
        let mut files = Vec::new();
        for prefix in [
            "tests/",
            "stead/tests/",
            "docs/how-to/",
            "docs/start/",
            "xtask/src/chaos/",
            "xtask/src/torture/",
        ] {
            files.extend(tree.below(prefix));
        }
        files.retain(|(path, _)| [".py", ".mjs", ".sh", ".md", ".rs"].iter().any(|end| path.ends_with(end)));
        let javascript =
            Vec::from_iter(files.iter().map(|(path, _)| *path).filter(|path| path.ends_with(".mjs")));
        let areas = BTreeSet::from_iter(files.iter().filter_map(|(path, _)| area_folder(path)));

        Self(
            files
                .iter()
                .map(|(path, text)| (path.to_string(), parse(path, text, &javascript, &areas)))
                .collect(),
        )
    }

    /// Whether the step's test itself contains a lowercase word, and not only a script that it uses.
    pub fn test_mentions(&self, step: &str, word: &str) -> bool {
        self.below(&self.entry_points(step)[0]).iter().any(|script| script.words.contains(word))
    }

    fn below(&self, prefix: &str) -> Vec<&Script> {
        let files = self.0.range(prefix.to_owned()..);
        files.take_while(|(path, _)| path.starts_with(prefix)).map(|(_, script)| script).collect()
    }

    /// The step's own scripts, and all that they use.
    pub fn of(&self, step: &str) -> Scripts<'_> {
        let mut scripts = Scripts::default();
        let mut pending = self.entry_points(step);
        while let Some(prefix) = pending.pop() {
            if !scripts.prefixes.insert(prefix.clone()) {
                continue;
            }
            for script in self.below(&prefix) {
                scripts.words.push(&script.words);
                pending.extend(script.uses.iter().cloned());
            }
        }
        scripts
    }

    /// The prefixes of a step's own scripts. The first is the test itself.
    pub fn entry_points(&self, step: &str) -> Vec<String> {
        let Some((suite, name)) = step.split_once('-') else {
            return fixed_entry_points(step);
        };

        let directory = format!("tests/{suite}/");
        let mut paths = self.0.keys().filter(|path| path.starts_with(&directory));
        match paths.find(|path| subject(path) == Some(name)) {
            Some(test) => {
                vec![test.clone(), format!("{directory}conftest.py"), format!("{directory}pytest.ini")]
            }
            None => fixed_entry_points(step),
        }
    }
}

/// Returns `SUBJECT` for a path whose file name is `test_SUBJECT.py`.
pub fn subject(path: &str) -> Option<&str> {
    path.rsplit('/').next()?.strip_prefix("test_")?.strip_suffix(".py")
}

/// Returns `tests/cluster/AREA` for a test file in that folder.
fn area_folder(path: &str) -> Option<&str> {
    let (folder, _) = path.rsplit_once('/')?;
    (folder.starts_with("tests/cluster/") && subject(path).is_some()).then_some(folder)
}

/// The entry points of a step that is not named after a test file.
fn fixed_entry_points(step: &str) -> Vec<String> {
    let prefixes: &[&str] = match step.split_once('-').unwrap_or((step, "")) {
        ("crash", _) | ("power", "cut") | ("pool", "power-cut") => &["xtask/src/crash/"],
        ("api" | "debian" | "helia" | "ipfs" | "s3", _) => return vec![format!("tests/{step}/")],
        ("aws" | "boto3" | "cids" | "rclone" | "restic" | "s3cmd", _) => &["tests/clients/"],
        ("console" | "pictures", _) => &["tests/web/"],
        ("cli", _) => &["stead/tests/integration/"],
        ("guides", _) => &["tests/guides/", "docs/how-to/", "docs/start/"],
        ("chaos", "pool") => &["xtask/src/chaos/", "xtask/src/crash/"],
        ("chaos" | "upgrade", _) => &["xtask/src/chaos/"],
        ("bit" | "disk" | "idle" | "refusals" | "slow" | "volume", _) => &["xtask/src/torture/"],
        // A step that is not listed here may run anything.
        _ => &[""],
    };
    prefixes.iter().map(ToString::to_string).collect()
}

fn parse(path: &str, text: &str, javascript: &[&str], areas: &BTreeSet<&str>) -> Script {
    let directory = path.rsplit_once('/').map_or("", |(directory, _)| directory);
    let mut script = Script::default();
    let mut words = Vec::new();
    for line in text.lines().map(str::trim_start) {
        let import = line.strip_prefix("from ").or(line.strip_prefix("import "));
        if let Some(import) = import.filter(|_| path.ends_with(".py")) {
            for module in import.split(',').filter_map(|name| name.trim().split([' ', '.']).next()) {
                for parent in IMPORT_PATH.into_iter().chain([directory]) {
                    script.uses.insert(format!("{parent}/{module}.py"));

                    // An area is not a package: `import storage` means the helper `storage.py`.
                    let package = format!("{parent}/{module}");
                    if !areas.contains(package.as_str()) {
                        script.uses.insert(format!("{package}/"));
                    }
                }
                if module.starts_with("test_") {
                    script.uses.extend(areas.iter().map(|area| format!("{area}/{module}.py")));
                }
                // The rest of the line lists names, not modules.
                if line.starts_with("from ") {
                    break;
                }
            }
        } else if !line.starts_with("# ") && !line.starts_with("//") {
            words.extend(
                line.split(|letter: char| !letter.is_ascii_alphanumeric()).filter(|word| !word.is_empty()),
            );
        }
    }
    for word in words {
        if !script.words.contains(word) {
            script.words.insert(word.to_ascii_lowercase());
        }
    }
    // Tests name a JavaScript file with its suffix, and a browser flow without it.
    for file in javascript {
        let name = file.rsplit('/').next().unwrap_or(file);
        let is_flow =
            script.words.contains("flow") && text.contains(&format!("\"{}\"", name.trim_end_matches(".mjs")));
        if is_flow || (script.words.contains("mjs") && text.contains(name)) {
            script.uses.insert(file.to_string());
        }
    }
    script
}
