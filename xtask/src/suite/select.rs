//! Decides which steps a command line runs, and why it leaves out the others.

use super::catalog::{COMMON, Step, Tier};
use crate::Outcome;
use std::collections::BTreeSet;

/// The common steps that every area's suite includes.
const IN_EVERY_AREA: [&str; 3] = ["tools", "build", "tests"];

/// The selecting arguments of `cargo xtask test`.
#[derive(Default)]
pub struct Selection {
    pub areas: Vec<String>,
    /// Names of steps, or prefixes.
    pub only: Vec<String>,
    pub all: bool,
    pub full: bool,
    pub skip_clients: bool,
}

/// The outcome of a selection.
#[derive(Default)]
pub struct Plan<'a> {
    pub steps: Vec<&'a Step>,
    /// Steps within the requested areas and names that do not run, each with the reason.
    pub excluded: Vec<(&'static str, String)>,
    /// The number of steps that `--changed` left out because their inputs are the same.
    pub unaffected: usize,
}

impl Selection {
    /// Fails if an argument is unknown, or if nothing would run.
    pub fn plan<'a>(&self, all: &'a [Step]) -> Outcome<Plan<'a>> {
        self.validate(all)?;
        // An exact name selects one file or step; anything else is a prefix.
        let named = |step: &Step, name: &str| match all.iter().any(|step| step.definition.name == name) {
            true => step.definition.name == name,
            false => step.name.starts_with(name),
        };
        let mut plan = Plan::default();
        for step in all {
            let in_area = self.areas.is_empty()
                || self.areas.iter().any(|area| area == step.area)
                || IN_EVERY_AREA.contains(&step.name);
            if in_area && (self.only.is_empty() || self.only.iter().any(|name| named(step, name))) {
                match self.exclusion(step) {
                    Some(reason) => plan.excluded.push((step.name, reason)),
                    None => plan.steps.push(step),
                }
            }
        }
        if plan.steps.is_empty() {
            return Err("these arguments select no step; see `cargo xtask test --list`".into());
        }
        Ok(plan)
    }

    /// Whether no argument names a tier, an area or a step.
    pub fn is_default(&self) -> bool {
        !self.all && !self.full && self.areas.is_empty() && self.only.is_empty()
    }

    /// The folders whose Rust tests run. Empty means the whole workspace.
    pub fn folders(&self) -> &[String] {
        match self.areas.iter().any(|area| area == COMMON) {
            true => &[],
            false => &self.areas,
        }
    }

    fn validate(&self, all: &[Step]) -> Outcome {
        let areas: BTreeSet<_> = all.iter().map(|step| step.area).collect();
        if let Some(area) = self.areas.iter().find(|area| !areas.contains(area.as_str())) {
            return Err(
                format!("unknown area {area:?}; choose from {}", Vec::from_iter(areas).join(", ")).into()
            );
        }
        if self.all && !self.areas.is_empty() {
            return Err("give either --all or areas, not both".into());
        }
        for name in &self.only {
            if !all.iter().any(|step| step.name.starts_with(name.as_str())) {
                return Err(format!("there is no step {name:?}; see `cargo xtask test --list`").into());
            }
        }
        Ok(())
    }

    fn exclusion(&self, step: &Step) -> Option<String> {
        match step.tier {
            _ if self.skip_clients && step.definition.client => Some("excluded by --skip-clients".into()),
            _ if self.full => None,
            Tier::Full if !self.only.iter().any(|name| name == step.name) => Some("needs --full".into()),
            Tier::Area if self.is_default() => Some(format!("needs `cargo xtask test {}`", step.area)),
            _ => None,
        }
    }
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::suite::catalog;

    fn selected(change: impl FnOnce(&mut Selection)) -> Outcome<BTreeSet<&'static str>> {
        let mut selection = Selection::default();
        change(&mut selection);
        Ok(selection.plan(&catalog::steps()?)?.steps.iter().map(|step| step.name).collect())
    }

    #[test]
    fn the_default_run_keeps_the_safety_checks_and_lists_the_rest() -> Outcome {
        let all = catalog::steps()?;
        let plan = Selection::default().plan(&all)?;
        assert_eq!(plan.steps.len() + plan.excluded.len(), all.len());
        for name in
            "lints tests crash power-cut bit-rot cluster-compatibility cluster-identity_matrix".split(' ')
        {
            assert!(plan.steps.iter().any(|step| step.name == name), "{name}");
        }
        assert!(plan.excluded.contains(&("s3", "needs `cargo xtask test storage`".into())));
        Ok(())
    }

    #[test]
    fn all_is_the_union_of_the_areas_and_full_is_everything() -> Outcome {
        let (all, mut union) = (catalog::steps()?, BTreeSet::new());
        for area in BTreeSet::from_iter(all.iter().map(|step| step.area)) {
            union.extend(selected(|run| run.areas.push(area.into()))?);
        }
        assert_eq!(union, selected(|run| run.all = true)?);
        assert!(!union.contains("upgrade"));
        assert_eq!(selected(|run| run.full = true)?.len(), all.len());
        Ok(())
    }

    #[test]
    fn a_name_selects_its_whole_file_in_any_tier() -> Outcome {
        let only = |name: &str| selected(|run| run.only.push(name.into()));
        assert_eq!(only("cluster-redis")?, ["cluster-redis", "cluster-redis.essential"].into());
        assert_eq!(only("cluster-redis.essential")?, ["cluster-redis.essential"].into());
        assert_eq!(only("upgrade")?, ["upgrade"].into());
        assert!(only("upgra").is_err() && only("nothing").is_err());
        assert!(selected(|run| run.areas.push("databases".into())).is_err());
        Ok(())
    }
}
