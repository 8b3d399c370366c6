//! Keeps decisions about roles in `core/auth`. Other crates ask for a `Permission`.

use super::layers::Package;
use super::{Findings, sources};
use crate::Outcome;
use std::path::Path;

/// The methods of `core/auth` that expose a role.
const ROLE_METHODS: [&str; 9] = [
    "authorize_administrator",
    "authorize_cluster_administrator",
    "check_administrator",
    "check_oversee",
    "delegated",
    "is_administrator",
    "may_oversee",
    "rights",
    "role_allows",
];

/// The role method that a line calls, or passes as a function.
fn role_method(line: &str) -> Option<&'static str> {
    if line.trim_start().starts_with("//") {
        return None;
    }
    let mut mentioned = ROLE_METHODS.into_iter().filter(|name| line.contains(name));
    mentioned.find(|name| {
        let uses = [format!(".{name}("), format!("::{name}("), format!("::{name})")];
        uses.iter().any(|text| line.contains(text))
    })
}

/// Checks the sources of every other crate.
pub fn check(root: &Path, packages: &[Package], findings: &mut Findings) -> Outcome {
    for package in packages.iter().filter(|package| package.dir != "core/auth") {
        let dir = &package.dir;
        let src = root.join(dir).join("src");
        if !src.is_dir() {
            continue;
        }
        for file in sources(&src)? {
            let text = std::fs::read_to_string(src.join(&file))?;
            for (index, line) in text.lines().enumerate() {
                if let Some(name) = role_method(line) {
                    let number = index + 1;
                    findings.error(format!(
                        "{dir}/src/{file}:{number} calls `{name}`: ask for a `stead_auth::Permission`"
                    ));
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
    fn calls_are_found_but_not_definitions_or_comments() {
        for name in ROLE_METHODS {
            assert_eq!(role_method(&format!("if who.{name}() {{")), Some(name));
            assert_eq!(role_method(&format!(".filter(Identity::{name})")), Some(name));
            assert_eq!(role_method(&format!("pub fn {name}(&self) {{")), None);
            assert_eq!(role_method(&format!("  // who.{name}()")), None);
        }
    }
}
