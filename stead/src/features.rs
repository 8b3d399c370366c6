//! The Cargo features of the program, and the errors for the parts that a build leaves out.

use stead_module::{Failure, codes};

/// A feature, with the names that it adds. They are listed here because a build without it has no manifests to ask.
pub struct Feature {
    pub name: &'static str,
    is_included: bool,
    modules: &'static str,
    commands: &'static str,
}

const FEATURES: &[Feature] = &[
    Feature {
        name: "compute",
        is_included: cfg!(feature = "compute"),
        modules: "apps ci compute devices dns floating-ip images inference ingress managed-postgres \
                  media registry vms vpn",
        commands: "ai app ci compute device display dns image job model speaker vm vpn",
    },
    Feature {
        name: "database",
        is_included: cfg!(feature = "database"),
        modules: "databases models postgres redis rest system-db timeseries",
        commands: "attachment db doc graph search series transaction",
    },
    Feature {
        name: "functions",
        is_included: cfg!(feature = "functions"),
        modules: "functions",
        commands: "fn",
    },
    Feature {
        name: "identity",
        is_included: cfg!(feature = "identity"),
        modules: "ldap oidc sharing sso",
        commands: "oidc share sso",
    },
    Feature {
        name: "information",
        is_included: cfg!(feature = "information"),
        modules: "bitswap inventory ipfs mcp process search solid streams types",
        commands: "ask find index inventory links mcp netbox pod process schema stream subscription",
    },
    Feature {
        name: "lab",
        is_included: cfg!(feature = "lab"),
        modules: "planner power",
        commands: "plan power",
    },
    Feature { name: "mirror", is_included: cfg!(feature = "mirror"), modules: "mirror", commands: "mirror" },
    Feature {
        name: "operations",
        is_included: cfg!(feature = "operations"),
        modules: "alerts netboot",
        commands: "alert netboot",
    },
    Feature {
        name: "storage",
        is_included: cfg!(feature = "storage"),
        modules: "fuse import nbd nfs quotas smb snapshots stores thumbnails volumes webdav",
        commands: "export import mount quota restore smb snapshot store volume",
    },
];

/// The features that this build leaves out.
pub fn missing() -> impl Iterator<Item = &'static Feature> {
    FEATURES.iter().filter(|feature| !feature.is_included)
}

/// The error for a top-level command, if this build leaves it out.
pub fn missing_command(name: &str) -> Option<Failure> {
    let feature = missing().find(|feature| has_word(feature.commands, name))?;
    Some(not_built(&format!("`stead {name}`"), feature.name))
}

/// The error for a module, if this build leaves it out.
pub fn missing_module(name: &str) -> Option<Failure> {
    let feature = missing().find(|feature| has_word(feature.modules, name))?;
    Some(not_built(&format!("the module {name}"), feature.name))
}

/// The error for a part of the program that needs `feature`.
pub fn not_built(part: &str, feature: &str) -> Failure {
    Failure::new(codes::USAGE, format!("this build of Stead does not include {part}"))
        .next(format!("use a complete build, or add `{feature}` to Cargo's --features and build again"))
}

fn has_word(words: &str, word: &str) -> bool {
    words.split_whitespace().any(|own| own == word)
}

#[cfg(test)]
mod tests {
    use super::*;
    use std::collections::BTreeSet;
    use stead_cli::Commands;

    #[test]
    fn each_feature_lists_its_modules_and_commands() {
        let mut listed = Vec::new();
        let mut declared = Vec::new();
        for feature in FEATURES.iter().filter(|feature| feature.is_included) {
            let manifests = crate::modules::manifests_of(feature.name);
            let modules = BTreeSet::from_iter(manifests.iter().map(|manifest| manifest.name));
            let program = manifests
                .iter()
                .flat_map(|manifest| manifest.declared::<Commands>())
                .fold(clap::Command::new("stead"), |program, commands| commands.add_to(program));
            let mut commands = BTreeSet::from_iter(program.get_subcommands().map(clap::Command::get_name));
            commands.extend(program.get_subcommands().flat_map(clap::Command::get_all_aliases));
            // This crate implements `plan` itself.
            commands.extend((feature.name == "lab").then_some("plan"));
            declared.extend([modules, commands].map(|names| Vec::from_iter(names).join(" ")));
            listed.extend([feature.modules, feature.commands]);
        }
        assert_eq!(listed, declared);
    }
}
