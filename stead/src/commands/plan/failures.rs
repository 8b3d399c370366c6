//! `plan lose` and `plan what-if`.

use super::kinds::kinds;
use super::{live, read, refuse, resolved, wrong};
use crate::args::{Global, PlanLose, PlanWhatIf};
use crate::codes;
use crate::failure::{self, Failure};
use crate::output;
use stead_plan::Budget;
use stead_plan::design::worst_of;
use stead_plan::failures::{FailureKind, Forecaster, Report, Verdict, WhatIf, understand, unverifiable};
use stead_plan::lab::Resolved;
use stead_plan::live::Live;

/// Of which one may be asked to fail.
const KINDS: [FailureKind; 13] = [
    FailureKind::Disk,
    FailureKind::Node,
    FailureKind::Card,
    FailureKind::Cable,
    FailureKind::Switch,
    FailureKind::Supply,
    FailureKind::Outlet,
    FailureKind::Circuit,
    FailureKind::Pdu,
    FailureKind::Ups,
    FailureKind::Battery,
    FailureKind::Power,
    FailureKind::Site,
];

pub(super) fn lose(global: &Global, args: &PlanLose) -> Result<u8, Failure> {
    let lab = resolved(global, &args.file)?;
    let survive = kinds(&args.survive, &KINDS)?;
    let mut report = Report::of(&Forecaster::new(&lab), args.double);
    let mut gaps: Vec<String> = survive.iter().filter_map(|kind| unverifiable(&lab, *kind)).collect();
    gaps.sort();
    gaps.dedup();
    report.findings.extend(gaps.iter().cloned());
    let problem = gaps.into_iter().chain(Budget::of(&lab).problems).next();
    let asked = survive.iter().map(|kind| worst_of(&report.singles, *kind)).max();
    let worst = asked.unwrap_or(report.worst).max(report.now.worst());
    if global.json {
        output::json(&report);
        return Ok(problem.map_or(code(worst), |_| failure::FAILED));
    }
    output::print(&report.to_string());
    if let Some(problem) = problem {
        return Err(Failure::new(codes::FOUND, problem).next("Complete or correct the inventory."));
    }
    let next = match report.fixes.is_empty() {
        true => "`stead plan design` proposes labs that meet your requirements.",
        false => "See RECOMMENDATIONS above.",
    };
    told(worst, "a single failure can interrupt service", next)
}

/// A lab as a file says, or as the cluster is now, or both; what of the state is to be said besides.
async fn asked(global: &Global, args: &PlanWhatIf) -> Result<(Resolved, Option<Live>, Vec<String>), Failure> {
    let (file, _) = args.parts();
    if !args.live {
        let file = file.map_or("lab.toml".as_ref(), |file| file.as_path());
        return Ok((resolved(global, file)?, None, Vec::new()));
    }
    let live = live::state(global).await?;
    let (lab, mut notes) = match file {
        Some(file) => {
            let (mut lab, _) = read(global, file)?;
            let notes = live.over(&mut lab);
            (lab, notes)
        }
        None => (live.lab(), Vec::new()),
    };
    notes.extend(live.notes());
    let name = file.map_or("the cluster".as_ref(), |file| file.as_path());
    let lab = lab.resolve().map_err(|errors| refuse(global, name, &errors))?;
    if file.is_some() {
        notes.extend(live.drift(&lab));
    }
    Ok((lab, Some(live), notes))
}

pub(super) async fn what_if(global: &Global, args: &PlanWhatIf) -> Result<u8, Failure> {
    let (lab, live, notes) = asked(global, args).await?;
    let (_, words) = args.parts();
    let understood = understand(&lab, &words.join(" ")).map_err(|error| {
        if global.json {
            output::json(&serde_json::json!({ "not_understood": error }));
        } else {
            for example in &error.understood {
                output::notice(format_args!("  {example}"));
            }
        }
        Failure { next: format!("{} See the examples above.", error.next), ..wrong(error.message) }
    })?;
    let forecaster = match &live {
        Some(live) => live.forecaster(&lab),
        None => Forecaster::new(&lab),
    };
    let mut answer = WhatIf::of(&forecaster, &understood);
    answer.notes.extend(notes);
    let worst = answer.outcome.worst();
    if global.json {
        output::json(&answer);
        return Ok(code(worst));
    }
    output::print(&answer.to_string());
    told(worst, "service is interrupted", "Run `stead plan lose` for recommendations.")
}

fn code(worst: Verdict) -> u8 {
    if worst.goes_on() { failure::OK } else { failure::FAILED }
}

fn told(worst: Verdict, what: &str, next: &str) -> Result<u8, Failure> {
    match code(worst) {
        failure::OK => Ok(failure::OK),
        _ => Err(Failure::new(codes::FOUND, format!("{what}: {worst}")).next(next)),
    }
}
