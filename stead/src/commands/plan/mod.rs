//! `plan`: what follows from an inventory file. Needs no node, but for what is asked of the running cluster.
//!
//! Owns: reading and writing the files; what is in them and what follows is `stead_plan`'s.

mod apply;
mod check;
mod design;
mod diff;
mod draw;
mod failures;
mod init;
mod kinds;
pub(super) mod live;
mod netbox;
mod parts;

use super::input;
use crate::args::{Global, PlanCommand, PlanExport, PlanImport};
use crate::codes;
use crate::failure::{self, Failure};
use crate::output;
use std::io::{ErrorKind, Write as _};
use std::path::Path;
use stead_plan::lab::{Lab, LabError, MAX_BYTES, Resolved, locate};

pub(super) async fn run(global: &Global, command: PlanCommand) -> Result<u8, Failure> {
    match command {
        PlanCommand::Init(args) => init::run(global, &args).await,
        PlanCommand::Check(args) => check::run(global, &args),
        PlanCommand::Lose(args) => failures::lose(global, &args),
        PlanCommand::WhatIf(args) => failures::what_if(global, &args).await,
        PlanCommand::Diff(args) => diff::run(global, &args),
        PlanCommand::Design(args) => design::run(global, &args),
        PlanCommand::Parts(args) => parts::run(global, &args),
        PlanCommand::Apply(args) => apply::run(global, &args).await,
        PlanCommand::Draw(args) => draw::draw(global, &args),
        PlanCommand::Report(args) => draw::whole(global, &args),
        PlanCommand::Import(PlanImport::Netbox(args)) => netbox::import(global, &args.file),
        PlanCommand::Export(PlanExport::Netbox(args)) => netbox::export(global, &args.file),
    }
}

/// A lab as its file says, which need not hold together yet, and the file's text.
fn read(global: &Global, path: &Path) -> Result<(Lab, String), Failure> {
    let text = text(path, MAX_BYTES)?;
    let lab = Lab::read_or_all(&text).map_err(|errors| refuse(global, path, &errors))?;
    Ok((lab, text))
}

/// Loads and validates a lab. If it is invalid, reports all problems and fails with exit code 2.
fn resolved(global: &Global, path: &Path) -> Result<Resolved, Failure> {
    let (lab, text) = read(global, path)?;
    lab.resolve().map_err(|mut errors| {
        locate(&text, &mut errors);
        refuse(global, path, &errors)
    })
}

/// A file's text of at most so many bytes and one more, which its reader refuses. `-` is standard input.
fn text(path: &Path, most: usize) -> Result<String, Failure> {
    let failed = |e: std::io::Error| {
        let failure = Failure {
            exit: failure::USAGE,
            ..Failure::io(format_args!("cannot read {}", path.display()), &e)
        };
        let is_inventory = path.extension().is_some_and(|it| it == "toml");
        match e.kind() == ErrorKind::NotFound && is_inventory {
            true => failure
                .next(format!("Specify another file, or create it: stead plan init {}", path.display())),
            false => failure,
        }
    };
    let bytes = input::bytes(path, most).map_err(failed)?;
    crate::encoding::utf8(bytes).map_err(|e| wrong(format!("{}: {e}", path.display())))
}

/// Writes a file, over one that is there only where that is asked for.
fn create(path: &Path, text: &str, over: bool) -> Result<(), Failure> {
    let mut options = std::fs::OpenOptions::new();
    options.write(true);
    match over {
        true => options.create(true).truncate(true),
        false => options.create_new(true),
    };
    let written = options.open(path).and_then(|mut file| file.write_all(text.as_bytes()));
    written.map_err(|e| match e.kind() {
        ErrorKind::AlreadyExists => Failure::new(codes::FILE, format!("{} already exists", path.display()))
            .next("Specify another file, or overwrite it with --force."),
        _ => Failure::io(format_args!("cannot write {}", path.display()), &e),
    })
}

/// A file that is not what it must be.
fn wrong(message: impl Into<String>) -> Failure {
    Failure { exit: failure::USAGE, ..Failure::new(codes::INVENTORY, message) }
}

/// Tells all that is wrong.
fn refuse(global: &Global, path: &Path, errors: &[LabError]) -> Failure {
    if global.json {
        output::json(&serde_json::json!({ "errors": errors }));
    }
    for error in errors.iter().filter(|_| !global.json) {
        let place = error.place.map_or(String::new(), |place| format!(":{}:{}", place.line, place.column));
        output::notice(format_args!(
            "{}{place}: {} [{}]\n    {}",
            path.display(),
            error,
            error.kind,
            error.next
        ));
    }
    let things = if errors.len() == 1 { "error" } else { "errors" };
    wrong(format!("{} {things} in {}", errors.len(), path.display()))
}
