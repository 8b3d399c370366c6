//! Checks that the version, the tag and the changelog name the same release.

use crate::Outcome;
use crate::process::output;
use std::path::Path;
use std::process::Command;

/// Returns the tagged commit.
pub fn check(root: &Path, version: &str) -> Outcome<String> {
    let git = |arguments: &[&str]| output(Command::new("git").args(arguments).current_dir(root));
    let tags = git(&["tag", "--points-at", "HEAD"])?;
    let changelog = std::fs::read_to_string(root.join("CHANGELOG.md"))?;
    let mut problems = disagreements(version, &tags, &changelog);
    if !git(&["status", "--porcelain"])?.is_empty() {
        problems.push("the checkout has uncommitted changes".into());
    }
    if !problems.is_empty() {
        let problems = problems.join("\n  ");
        return Err(format!(
            "Cargo.toml has version {version}, but:\n  {problems}\nFor a trial, add --untagged."
        )
        .into());
    }
    Ok(git(&["rev-parse", "HEAD"])?.trim().to_owned())
}

fn disagreements(version: &str, tags: &str, changelog: &str) -> Vec<String> {
    let mut problems = Vec::new();
    if !tags.lines().any(|tag| tag.strip_prefix('v') == Some(version)) {
        problems.push(format!("HEAD does not have the tag v{version}"));
    }
    let heading = changelog.lines().find_map(|line| line.strip_prefix("## ")).unwrap_or_default();
    if heading.split_whitespace().next() != Some(version) {
        problems.push(format!("the first section of CHANGELOG.md is {heading:?}"));
    }
    problems
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn the_tag_and_the_first_section_must_have_the_whole_version() {
        let count = |tags, changelog| disagreements("1.2.0", tags, changelog).len();
        assert_eq!(count("other\nv1.2.0\n", "# Changelog\r\n\r\n## 1.2.0 (2027-01-31)\r\n## 1.1.0\r\n"), 0);
        assert_eq!(count("v1.2.0-rc.1\n", "## 1.2.0\n"), 1);
        assert_eq!(count("v1.2.0\n", "## Unreleased\n## 1.2.0\n"), 1);
        assert_eq!(count("", "## 1.2.01\n"), 2);
    }
}
