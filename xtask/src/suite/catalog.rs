//! Joins the definitions of the steps with their areas, tiers and costs in `steps.txt`.

use super::steps::{self, Definition};
use crate::Outcome;

/// The suffix of a step that runs only the `essential` tests of a file.
const ESSENTIAL: &str = ".essential";
/// The area column of a step whose folder gives its area.
const FROM_FOLDER: &str = "-";
/// The area of the build, the lints and the Rust tests.
pub const COMMON: &str = "common";

/// The smallest run that includes a step.
#[derive(Clone, Copy, Debug, PartialEq, Eq, PartialOrd, Ord)]
pub enum Tier {
    /// `cargo xtask test`
    Default,
    /// `cargo xtask test AREA`, or `--all`.
    Area,
    /// `--full`
    Full,
}

/// A unit of the suite, with its own process and log.
pub struct Step {
    pub name: &'static str,
    /// The capability's folder, or [`COMMON`].
    pub area: &'static str,
    pub tier: Tier,
    /// Expected wall time.
    pub seconds: usize,
    /// Expected average CPU use, in percent of one core.
    pub load: usize,
    /// The further time of the tests that `--full` adds, if they keep a core busy.
    full_seconds: Option<usize>,
    /// The `--part` option of `tests/cluster/conftest.py`, if the step runs only a part of its file.
    pub part: Option<&'static str>,
    pub definition: Definition,
}

impl Step {
    /// Adjusts the estimates to a run with `--full`.
    pub fn include_full_tests(&mut self) {
        if let Some(seconds) = self.full_seconds {
            self.seconds += seconds;
            self.load = self.load.max(100);
        }
    }
}

/// Returns every step, in the order of the summary.
pub fn steps() -> Outcome<Vec<Step>> {
    parse(include_str!("steps.txt"), &steps::all()?)
        .map_err(|error| format!("xtask/src/suite/steps.txt: {error}").into())
}

fn parse(table: &'static str, definitions: &[Definition]) -> Outcome<Vec<Step>> {
    let mut steps: Vec<Step> = Vec::new();
    for line in table.lines().filter(|line| !line.is_empty() && !line.starts_with('#')) {
        let step = row(line, definitions).map_err(|error| format!("{error} in `{line}`"))?;
        if steps.iter().any(|other| other.name == step.name) {
            return Err(format!("{} has two rows", step.name).into());
        }
        steps.push(step);
    }
    for Definition { name, .. } in definitions {
        let split = steps.iter().any(|step| step.name.strip_suffix(ESSENTIAL) == Some(name));
        let step = steps.iter_mut().find(|step| step.name == *name);
        step.ok_or_else(|| format!("add a row for {name}"))?.part = split.then_some("rest");
    }
    Ok(steps)
}

fn row(line: &'static str, definitions: &[Definition]) -> Outcome<Step> {
    let columns = Vec::from_iter(line.split_whitespace());
    let ([name, area, tier, wall, cpu] | [name, area, tier, wall, cpu, _]) = columns[..] else {
        return Err("expected five or six columns".into());
    };
    let file = name.strip_suffix(ESSENTIAL);
    let definition = definitions.iter().find(|definition| definition.name == file.unwrap_or(name));
    let definition = *definition.ok_or("unknown step")?;

    let area = match (definition.area(), area) {
        (Some(folder), FROM_FOLDER) => folder,
        (Some(_), _) => return Err(format!("the folder gives the area, so write `{FROM_FOLDER}`").into()),
        (None, FROM_FOLDER) => return Err("missing area".into()),
        (None, area) => area,
    };

    let seconds = wall.parse::<usize>()?.max(1);
    Ok(Step {
        name,
        area,
        tier: match tier {
            "default" => Tier::Default,
            "area" => Tier::Area,
            "full" => Tier::Full,
            _ => return Err("unknown tier".into()),
        },
        seconds,
        load: 100 * cpu.parse::<usize>()? / seconds,
        full_seconds: columns.get(5).map(|seconds| seconds.parse()).transpose()?,
        part: file.map(|_| "essential"),
        definition,
    })
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::paths;

    #[test]
    fn every_step_has_exactly_one_row() {
        let format = &steps::all().unwrap()[..1];
        assert!(parse("format common default 1 1", format).is_ok());
        for (table, expected) in [
            ("", "add a row for format"),
            ("format.essential common default 1 1", "add a row for format"),
            ("format common default 1 1\nformat core area 1 1", "two rows"),
            ("other common default 1 1", "unknown step"),
            ("format - default 1 1", "missing area"),
            ("format common default 1 1 1 1", "five or six columns"),
        ] {
            let error = parse(table, format).err().unwrap().to_string();
            assert!(error.contains(expected), "{error}");
        }
    }

    #[test]
    fn a_cluster_test_takes_its_area_from_its_folder() {
        let mut redis = steps::all().unwrap();
        redis.retain(|definition| definition.name == "cluster-redis");

        assert_eq!(parse("cluster-redis - area 1 1", &redis).unwrap()[0].area, "database");
        assert!(parse("cluster-redis database area 1 1", &redis).is_err());
    }

    #[test]
    fn busy_tests_reserve_a_core_only_in_a_full_run() {
        let format = &steps::all().unwrap()[..1];
        for (table, expected) in
            [("format common area 10 2", (10, 20)), ("format common area 10 2 90", (100, 100))]
        {
            let mut step = parse(table, format).unwrap().remove(0);
            assert_eq!((step.seconds, step.load), (10, 20));
            step.include_full_tests();
            assert_eq!((step.seconds, step.load), expected);
        }
    }

    #[test]
    fn every_area_is_a_folder_with_a_real_client_in_the_default_tier() {
        let all = steps().unwrap();
        for Step { area, .. } in all.iter().filter(|step| step.area != COMMON) {
            assert!(paths::root().join(area).join("README.md").is_file(), "{area}");
            let mut default = all.iter().filter(|step| step.tier == Tier::Default);
            assert!(default.any(|step| step.area == *area && step.definition.client), "{area}");
        }
    }

    #[test]
    fn a_file_is_split_if_and_only_if_it_has_essential_tests() {
        for step in steps().unwrap() {
            let text = match step.definition.file {
                Some(file) => std::fs::read_to_string(paths::root().join("tests").join(file)).unwrap(),
                None => String::new(),
            };
            assert_eq!(text.contains("mark.essential"), step.part.is_some(), "{}", step.name);
        }
    }
}
