//! Provides what the enabled modules need from the operating system.

use crate::failure::Failure;
use crate::output;
use std::collections::BTreeSet;
use std::process::{Command, Stdio};
use stead_engine::programs;
use stead_module::Requirement;

#[derive(Default)]
pub(super) struct Requirements {
    pub root: bool,
    pub executable_memory: bool,
    programs: BTreeSet<(&'static str, &'static str)>,
}

impl Requirements {
    pub fn of(modules: &[String]) -> Result<Self, Failure> {
        let mut all = Self::default();
        for (module, requirement) in crate::modules::registry()?.declared::<Requirement>() {
            match requirement {
                _ if !modules.iter().any(|enabled| enabled == module) => {}
                Requirement::Root => all.root = true,
                Requirement::ExecutableMemory => all.executable_memory = true,
                Requirement::Programs(programs) => all.programs.extend(programs),
                other => {
                    return Err(super::error(format!("cannot provide {other:?} for module {module}")));
                }
            }
        }
        Ok(all)
    }

    pub fn missing_packages(&self) -> Vec<&'static str> {
        let missing = self.programs.iter().filter(|(program, _)| programs::find(program).is_none());
        missing.map(|(_, package)| *package).collect()
    }

    /// The node also starts without the packages, so a failure is only a warning.
    pub fn install_packages(&self) {
        let missing = self.missing_packages();
        if !missing.is_empty() && programs::find("apt-get").is_some() {
            output::notice(format!("Installing {}", missing.join(" ")));
            let install =
                [&["install", "--yes", "--no-install-recommends", "--no-remove"], &missing[..]].concat();
            // A new system has no package lists.
            if !apt(&install) && apt(&["update"]) {
                apt(&install);
            }
        }
        if let missing @ [_, ..] = &self.missing_packages()[..] {
            output::notice(format!(
                "warning: this node cannot run workloads until these Debian packages, or their equivalents, are installed: {}",
                missing.join(" ")
            ));
        }
    }
}

fn apt(arguments: &[&str]) -> bool {
    let mut command = Command::new("apt-get");
    command
        .args(["--quiet", "-o", "DPkg::Lock::Timeout=120"])
        .args(arguments)
        .env("DEBIAN_FRONTEND", "noninteractive");
    // Standard output is reserved for the result.
    command.stdin(Stdio::null()).stdout(std::io::stderr()).status().is_ok_and(|status| status.success())
}
