//! One run: clones the commit, runs its workflows one after another, and reports the result to the forge.
//!
//! Workflows never overlap, because their services share one network namespace.

use crate::checkout::Checkout;
use crate::cli::RunOptions;
use crate::driver::Assignment;
use crate::output::Printer;
use crate::runner::{Runner, Stop, WORKSPACE, failed};
use crate::trigger::Trigger;
use crate::{files, forge, local, variables};
use std::collections::BTreeSet;
use std::path::PathBuf;
use stead_cli::{Global, read_text};
use stead_compose::pipeline::{Workflow, matches_pattern, parse_workflows};
use stead_module::{Failure, codes};

const MAX_ASSIGNMENT_BYTES: usize = 8 << 20;

/// The state that a run's workflows share.
pub struct Run<'a> {
    pub global: &'a Global,
    pub assignment: Assignment,
    pub options: RunOptions,
    pub printer: Printer,
    pub workspace: PathBuf,
    pub changed_files: Option<Vec<String>>,
    /// The clone that each workspace starts from. A local run has only its workspace.
    source: PathBuf,
    /// The commit that gets the final status.
    status_commit: Option<String>,
}

impl<'a> Run<'a> {
    async fn new(global: &'a Global, options: RunOptions) -> Result<Self, Failure> {
        let (mut assignment, source, workspace): (Assignment, _, _) = match &options.assignment {
            Some(file) => (
                serde_json::from_str(&read_text(file, MAX_ASSIGNMENT_BYTES)?)
                    .map_err(|_| Failure::usage("invalid assignment"))?,
                file.with_file_name("source"),
                file.with_file_name("workspace"),
            ),
            None => {
                let here =
                    std::env::current_dir().map_err(|error| Failure::io("the current directory", &error))?;
                (local::assignment(&options, &here).await?, here.clone(), here)
            }
        };
        // A stored run of an earlier release has no trigger.
        if assignment.trigger.event.is_empty() {
            assignment.trigger = Trigger::on_branch(&assignment.event, &assignment.pipeline.branch);
        }
        Ok(Self {
            global,
            printer: Printer::new(assignment.secrets.values(), global.json),
            status_commit: assignment.trigger.commit.clone(),
            changed_files: None,
            assignment,
            options,
            workspace,
            source,
        })
    }

    pub fn is_local(&self) -> bool {
        self.options.assignment.is_none()
    }

    fn checkout(&self) -> Checkout<'_> {
        Checkout { assignment: &self.assignment, directory: &self.source }
    }

    async fn set_status(&self, state: &str) {
        if let Some(commit) = &self.status_commit
            && let Err(problem) = forge::set_status(&self.assignment, commit, state).await
        {
            self.printer.line("pipeline", &format!("warning: cannot set the commit status: {problem}"));
        }
    }

    /// Clones the commit, and parses its files. There are no workflows if the commit was replaced.
    async fn load(&mut self) -> Result<Vec<Workflow>, Failure> {
        let trigger = &self.assignment.trigger;
        if !self.is_local() {
            if !self.checkout().clone_commit().await? {
                self.printer.line(
                    "pipeline",
                    &format!("skipped, because {} has another commit by now", trigger.describe()),
                );
                return Ok(Vec::new());
            }
            self.changed_files = self.checkout().changed_files().await;
        }
        let mut variables =
            variables::of_run(&self.assignment, &self.source, self.changed_files.as_deref()).await;
        let workspace =
            if self.options.direct { self.workspace.display().to_string() } else { WORKSPACE.into() };
        variables.insert("CI_WORKSPACE".into(), workspace);
        self.status_commit = variables.get("CI_COMMIT_SHA").filter(|commit| !commit.is_empty()).cloned();
        if let Some(commit) = &self.status_commit {
            let place = match trigger.pull_request.is_some() || !trigger.tag.is_empty() {
                true => format!("of {}", trigger.describe()),
                false => format!("on {}", trigger.branch),
            };
            self.printer.line("pipeline", &format!("commit {commit:.12} {place}"));
        }
        let named = self.options.file.clone().or(self.assignment.pipeline.file.clone().map(PathBuf::from));
        parse_workflows(&files::read(&self.source, named, self.is_local())?, &variables).map_err(|problem| {
            Failure::new(codes::INVALID, problem).next("correct the file; no step has run")
        })
    }

    /// Prints a workflow's warnings, and returns a runner unless it cannot run.
    fn select<'b>(&'b self, workflow: &'b Workflow, is_alone: bool) -> Option<Runner<'b>> {
        let (runner, platform) = (Runner::new(self, workflow, is_alone), variables::platform());
        let mut warnings = workflow.pipeline.warnings.clone();
        if workflow.wants_submodules && !self.assignment.pipeline.submodules && !self.is_local() {
            warnings.push("submodules need `stead ci add --submodules`".into());
        }
        let needed = workflow.platform.as_ref().filter(|needed| !matches_pattern(needed, &platform));
        warnings.extend(
            needed.map(|needed| format!("it is written for {needed}, but this machine is {platform}")),
        );
        for warning in warnings {
            runner.note(&format!("warning: {warning}"));
        }
        let reason = match needed {
            Some(_) if !is_alone => "it needs another platform",
            _ if !runner.is_admitted(false) && !runner.is_admitted(true) => "its conditions do not match",
            _ => return Some(runner),
        };
        runner.note(&format!("skipped, because {reason}"));
        None
    }

    async fn run_workflows(&self, runners: &[Runner<'_>], stop: &mut Stop) -> Result<(), Failure> {
        let (mut failures, mut failed_workflows) = (Vec::new(), BTreeSet::new());
        for (index, runner) in runners.iter().enumerate() {
            let workflow = runner.workflow;
            let mut has_failed = workflow.depends_on.iter().any(|name| failed_workflows.contains(name));
            if runner.is_admitted(has_failed) {
                if !self.is_local() {
                    let (checkout, is_last) = (self.checkout(), index + 1 == runners.len());
                    stop.unless(checkout.copy_to(&self.workspace, workflow.skips_clone, is_last)).await??;
                }
                let steps = runner.run(stop).await?;
                has_failed |= !steps.is_empty();
                failures.extend(steps);
            } else if has_failed {
                runner.note("skipped, because a workflow that it depends on has failed");
            } else {
                runner.note("skipped, because its conditions do not match");
            }
            failed_workflows.extend(has_failed.then_some(&workflow.name));
        }
        match failures.is_empty() {
            true => Ok(()),
            false => Err(failed(format!("the pipeline has failed at {}", failures.join(", ")))),
        }
    }

    /// Returns whether there was anything to run.
    async fn execute(&mut self) -> Result<bool, Failure> {
        let mut stop = Stop::new(self.assignment.pipeline.timeout_secs)?;
        let workflows = stop.unless(self.load()).await??;
        let runners = Vec::from_iter(
            workflows.iter().filter_map(|workflow| self.select(workflow, workflows.len() == 1)),
        );
        if self.options.dry_run || runners.is_empty() {
            runners.iter().for_each(Runner::describe);
            return Ok(false);
        }
        runners.iter().try_for_each(Runner::check)?;
        stop.unless(self.set_status("pending")).await?;
        self.run_workflows(&runners, &mut stop).await.map(|()| true)
    }
}

pub async fn run_here(global: &Global, options: RunOptions) -> Result<(), Failure> {
    let mut run = Run::new(global, options).await?;
    let result = run.execute().await;
    match result {
        Ok(false) => {}
        Ok(true) => run.set_status("success").await,
        Err(_) => run.set_status("failure").await,
    }
    result.map(drop)
}
