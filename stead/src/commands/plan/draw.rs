//! `plan draw`, `plan report`.

use super::resolved;
use crate::args::{Global, PlanDraw, PlanPicture, PlanReport, PlanTheme};
use crate::failure::{self, Failure};
use crate::output;
use std::path::Path;
use stead_plan::Budget;
use stead_plan::draw::{Runbook, Side, Theme, network, power, racks, report};

pub(super) fn draw(global: &Global, args: &PlanDraw) -> Result<u8, Failure> {
    if args.rear && !matches!(args.what, PlanPicture::Rack) {
        return Err(Failure::usage("--rear applies only to rack diagrams"));
    }
    is_for("svg", args.output.as_deref())?;
    let lab = resolved(global, &args.file)?;
    let theme = match args.theme {
        PlanTheme::Auto => Theme::Auto,
        PlanTheme::Light => Theme::Light,
        PlanTheme::Dark => Theme::Dark,
    };
    let picture = match args.what {
        PlanPicture::Rack if args.rear => racks(&lab, Side::Rear, theme),
        PlanPicture::Rack => racks(&lab, Side::Front, theme),
        PlanPicture::Power => power(&lab, &Budget::of(&lab), theme),
        PlanPicture::Network => network(&lab, theme),
    };
    write(global, args.output.as_deref(), ("svg", &picture.svg))
}

pub(super) fn whole(global: &Global, args: &PlanReport) -> Result<u8, Failure> {
    is_for("html", args.output.as_deref())?;
    let lab = resolved(global, &args.file)?;
    let budget = Budget::of(&lab);
    let page = report(&lab, &budget, &Runbook::of(&lab, &budget));
    write(global, args.output.as_deref(), ("html", &page))
}

/// Refuses a file whose name promises what is not made here.
fn is_for(kind: &str, file: Option<&Path>) -> Result<(), Failure> {
    const OTHERS: [&str; 4] = ["pdf", "png", "jpg", "jpeg"];
    let is_other = |file: &&Path| {
        let ending = file.extension().unwrap_or_default();
        OTHERS.iter().any(|other| ending.eq_ignore_ascii_case(other))
    };
    let Some(file) = file.filter(is_other) else {
        return Ok(());
    };
    let instead = file.with_extension(kind);
    let instead = instead.display();
    let next = format!(
        "Write {instead} and print it from a browser, or: chromium --headless --print-to-pdf=FILE.pdf {instead}"
    );
    let message = format!("cannot write {}: the output format is {kind}", file.display());
    Err(Failure::usage(message).next(next))
}

/// To a file, or to standard output: there as a field of that name, where a program asks.
fn write(global: &Global, file: Option<&Path>, (kind, text): (&str, &str)) -> Result<u8, Failure> {
    let Some(file) = file.filter(|file| file.as_os_str() != "-") else {
        match global.json {
            true => output::json(&serde_json::json!({ kind: text })),
            false => output::print(text),
        }
        return Ok(failure::OK);
    };
    let failed = |e: std::io::Error| Failure::io(format_args!("cannot write {}", file.display()), &e);
    std::fs::write(file, text).map_err(failed)?;
    match global.json {
        true => output::json(&serde_json::json!({ "file": file, "bytes": text.len() })),
        false => output::line(format_args!("Wrote {}.", file.display())),
    }
    Ok(failure::OK)
}
