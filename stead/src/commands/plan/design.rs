//! `plan design`.
//!
//! Promises: with `--write`, no file that is there is written over, but for `--force`.

use super::kinds::kinds;
use super::{create, text, wrong};
use crate::args::{Global, PlanDesign};
use crate::codes;
use crate::failure::{self, Failure};
use crate::output;
use std::path::{Path, PathBuf};
use stead_plan::design::{Design, NOT_COMPARED, SURVIVABLE, Wish, search};
use stead_plan::lab::model::Part;
use stead_plan::lab::{Lab, MAX_BYTES};

/// Figures beyond this are no wish.
const MOST: f64 = 1e9;

pub(super) fn run(global: &Global, args: &PlanDesign) -> Result<u8, Failure> {
    let wish = Wish {
        usable_tb: terabytes(&args.usable)?,
        budget_usd: positive("budget", args.budget)?,
        watts: positive("watts", args.watts)?,
        survive: kinds(&args.survive, &SURVIVABLE)?,
    };
    let own = args.parts.as_deref().map(parts).transpose()?.unwrap_or_default();
    let designs = match search(&wish, &own) {
        Ok(designs) => designs,
        Err(none) if global.json => {
            output::json(&serde_json::json!({ "wish": wish, "designs": [], "give": none.give }));
            return Ok(failure::FAILED);
        }
        Err(none) => {
            for give in &none.give {
                output::line(format_args!("Possible with {give}."));
            }
            let failed = Failure::new(codes::FOUND, none.to_string());
            return Err(failed.next("Relax a requirement as suggested above."));
        }
    };
    let files = match &args.write {
        Some(directory) => write(directory, &designs, args.force)?,
        None => Vec::new(),
    };
    if global.json {
        let notes = [NOT_COMPARED];
        output::json(
            &serde_json::json!({ "wish": wish, "designs": designs, "files": files, "notes": notes }),
        );
        return Ok(failure::OK);
    }
    for (at, design) in designs.iter().enumerate() {
        output::print(&format!("{}{design}", if at > 0 { "\n" } else { "" }));
        if let Some(file) = files.get(at) {
            output::line(format_args!("    {}", file.display()));
        }
    }
    output::line(format_args!("\n{NOT_COMPARED}"));
    Ok(failure::OK)
}

/// A size in terabytes of 10^12, as disks are sold.
fn terabytes(text: &str) -> Result<f64, Failure> {
    let trimmed = text.trim();
    let end = trimmed.find(|letter: char| !letter.is_ascii_digit() && letter != '.');
    let (number, unit) = trimmed.split_at(end.unwrap_or(trimmed.len()));
    let factor = match unit.trim().to_ascii_uppercase().as_str() {
        "TB" | "T" => 1.0,
        "GB" | "G" => 1e-3,
        "PB" | "P" => 1e3,
        "GIB" => 1.073_741_824e-3,
        "TIB" => 1.099_511_627_776,
        "PIB" => 1_125.899_906_842_624,
        _ => 0.0,
    };
    let size = number.parse::<f64>().ok().map(|number| number * factor);
    size.filter(|size| (1e-3..=MOST).contains(size)).ok_or_else(|| {
        Failure::usage(format!("--usable cannot be {text:?}; use a size such as 8TB, 500GB or 8TiB"))
    })
}

fn positive(name: &str, value: Option<f64>) -> Result<Option<f64>, Failure> {
    match value {
        Some(value) if !(value > 0.0 && value <= MOST) => {
            Err(Failure::usage(format!("--{name} cannot be {value}; use a number above 0")))
        }
        value => Ok(value),
    }
}

fn parts(path: &Path) -> Result<Vec<Part>, Failure> {
    let text = text(path, MAX_BYTES)?;
    let lab =
        Lab::read(&text).map_err(|error| wrong(format!("{}: {error}", path.display())).next(error.next))?;
    Ok(lab.parts)
}

fn write(directory: &Path, designs: &[Design], over: bool) -> Result<Vec<PathBuf>, Failure> {
    let usage = |failure: Failure| Failure { exit: failure::USAGE, ..failure };
    std::fs::create_dir_all(directory)
        .map_err(|error| usage(Failure::io(format_args!("cannot write {}", directory.display()), &error)))?;
    let mut files = Vec::new();
    for (at, design) in designs.iter().enumerate() {
        let path = directory.join(format!("design-{}.toml", at + 1));
        create(&path, &design.lab_toml, over).map_err(usage)?;
        files.push(path);
    }
    Ok(files)
}
