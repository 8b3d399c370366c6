//! Compares the needs of modules with what this machine provides.

use crate::settings::{ENABLE, may_use_standard_ports};
use crate::{FindProgram, Setup};
use std::collections::BTreeSet;
use stead_module::codes::{self, Code};
use stead_module::health::{self, Check};
use stead_module::settings::Effective;
use stead_module::{Registry, Requirement};

/// The combined needs of several modules.
#[derive(Default)]
pub struct Requirements {
    /// Whether the node must run as root, without a sandbox.
    pub root: bool,
    /// Whether the node must be allowed to compile machine code.
    pub executable_memory: bool,
    /// Each program with its Debian package.
    programs: BTreeSet<(&'static str, &'static str)>,
}

impl Requirements {
    /// Ignores names that the registry lacks.
    pub fn of(registry: &Registry, modules: &[String]) -> Self {
        let mut all = Self::default();
        for (module, requirement) in registry.declared::<Requirement>() {
            match requirement {
                _ if !modules.iter().any(|enabled| enabled == module) => {}
                Requirement::Root => all.root = true,
                Requirement::ExecutableMemory => all.executable_memory = true,
                Requirement::Programs(programs) => all.programs.extend(programs),
                other => unreachable!("module {module} has the unknown requirement {other:?}"),
            }
        }
        all
    }

    /// The Debian packages of the programs that are not installed.
    pub fn missing_packages(&self, find_program: FindProgram) -> Vec<&'static str> {
        let missing = self.programs.iter().filter(|(program, _)| find_program(program).is_none());
        let packages: BTreeSet<_> = missing.map(|(_, package)| *package).collect();
        packages.into_iter().collect()
    }
}

/// The needs that this node does not meet.
pub(crate) struct Shortfall {
    /// Completes the sentence "this node lacks".
    pub missing: String,
    /// The operator's next step.
    pub remedy: String,
}

impl Setup {
    pub(crate) fn shortfall(&self, modules: &[String]) -> Option<Shortfall> {
        let required = Requirements::of(self.host.registry(), modules);
        let packages = required.missing_packages(self.find_program).join(" ");
        let mut missing = Vec::new();
        let mut steps = Vec::new();

        if !packages.is_empty() {
            missing.push(format!("the packages {packages}"));
            steps.push(format!("run `sudo apt install {packages}`"));
        }
        if required.root && !rustix::process::geteuid().is_root() {
            missing.push("root privileges".to_owned());
            steps.push("start the node as root".to_owned());
        } else if required.executable_memory && self.denies_executable_memory {
            missing.push("the permission to compile code".to_owned());
        }

        // Only the service's unit grants the standard ports.
        let remedy = match may_use_standard_ports() {
            true => "run `sudo stead service update` on this node".to_owned(),
            false => steps.join(", and "),
        };
        (!missing.is_empty()).then(|| Shortfall { missing: missing.join(" and "), remedy })
    }

    /// Warns if `modules.enable` has a module that this node cannot run. The setting can change on another machine,
    /// whereas `stead service install` has provided for the modules in `--enable`.
    pub(crate) fn check_requirements(&self) -> Option<(Code, Check)> {
        // No module with requirements runs on a witness.
        if self.host.is_witness() {
            return None;
        }

        let values = self.host.registry().service::<Effective>()?.values.get();
        let names = values.0.get(ENABLE)?.as_array()?.iter().filter_map(|name| name.as_str());
        let mut modules = Vec::from_iter(names.map(str::to_owned));
        let Shortfall { missing, remedy } = self.shortfall(&modules)?;

        modules.retain(|module| self.shortfall(std::slice::from_ref(module)).is_some());
        let message = format!("this node cannot run {}, because it lacks {missing}", modules.join(", "));
        Some((codes::SETTINGS, health::warn("modules", message, remedy)))
    }
}
