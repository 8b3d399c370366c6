//! Packages are fully optimised, whatever the release profile saves on.

use super::Findings;

pub fn check(manifest: &str, findings: &mut Findings) {
    let overrides = |profile: &str| {
        let header = format!("[profile.{profile}.package]");
        let section = manifest
            .lines()
            .skip_while(move |line| *line != header)
            .skip(1)
            .take_while(|line| !line.starts_with('['));
        section.filter_map(|line| line.split_once(".opt-level = "))
    };
    for (name, _) in overrides("release") {
        if !overrides("dist").any(|entry| entry == (name, "3")) {
            findings.error(format!(
                "Cargo.toml: add `{name}.opt-level = 3` to [profile.dist.package]"
            ));
        }
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn an_override_that_packages_would_inherit_is_an_error() {
        let mut findings = Findings::default();
        check(
            "[profile.release.package]\na.opt-level = 0\nb.opt-level = 1\n[profile.dist.package]\na.opt-level = 3",
            &mut findings,
        );
        assert!(matches!(&findings.errors[..], [error] if error.contains("`b.")));
    }
}
