//! Finds tests that never run because their crate saves build time with `test = false` or `doctest = false`.

use super::layers::Package;
use super::{Findings, sources};
use crate::Outcome;
use std::path::Path;

fn has_test(text: &str) -> bool {
    ["#[test]", "#[tokio::test", "#[cfg(test)]"].iter().any(|attribute| text.contains(attribute))
}

fn has_doctest(text: &str) -> bool {
    let docs =
        text.lines().map(str::trim).filter_map(|line| line.strip_prefix("///").or(line.strip_prefix("//!")));
    let mut languages = docs.filter_map(|line| line.trim().strip_prefix("```")).step_by(2);
    text.contains("doc = include_str!")
        || languages.any(|language| !["json", "sh", "sql", "text", "toml", "yaml"].contains(&language))
}

/// Checks the sources of every library.
pub fn check(root: &Path, packages: &[Package], findings: &mut Findings) -> Outcome {
    for package in packages.iter().filter(|package| package.skips_tests || package.skips_doctests) {
        let dir = &package.dir;
        let src = root.join(dir).join("src");
        for file in sources(&src)? {
            let text = std::fs::read_to_string(src.join(&file))?;
            for (key, hidden) in [
                ("test", package.skips_tests && has_test(&text)),
                ("doctest", package.skips_doctests && has_doctest(&text)),
            ] {
                if hidden {
                    findings.error(format!("{dir}/src/{file} has a test that never runs: remove `{key} = false` from {dir}/Cargo.toml"));
                }
            }
        }
    }
    Ok(())
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn tests_and_rust_examples_are_found() {
        assert!(has_test("#[tokio::test(start_paused = true)]") && !has_test("/// [default: the latest]"));
        let diagram = "//! ```text\n//! a -> b\n//! ```\n";
        assert!(!has_doctest(diagram));
        for language in ["", "rust", "no_run"] {
            assert!(has_doctest(&format!("{diagram}  /// ```{language}\n  /// ```")));
        }
    }
}
