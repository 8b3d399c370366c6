//! Runs the steps of a workflow in a workspace, in containers or directly.

use crate::builtin;
use crate::driver::Assignment;
use crate::run::Run;
use crate::trigger::PULL_REQUEST;
use futures::stream::{FuturesUnordered, StreamExt};
use rustix::process::{Pid, Signal, kill_process_group};
use std::cell::RefCell;
use std::collections::{BTreeMap, BTreeSet};
use std::io;
use std::path::Path;
use std::process::Stdio;
use std::time::Duration;
use stead_cli::client::{Needs, find};
use stead_cli::signals::StopSignals;
use stead_compose::pipeline::{Facts, Step, Workflow, matches_pattern, names_event};
use stead_engine::{Container, Engine, Setup, programs};
use stead_module::{Failure, codes};
use stead_workload::{Mount, MountKind, Task};
use tokio::io::{AsyncBufReadExt, AsyncReadExt, BufReader};
use tokio::process::Command;
use tokio::sync::oneshot;
use tokio::time::{Instant, sleep_until};

/// Where containers see the workspace.
pub const WORKSPACE: &str = "/workspace";
const MAX_PARALLEL: usize = 8;
const MAX_LINE_BYTES: u64 = 1 << 20;

pub struct Runner<'a> {
    pub run: &'a Run<'a>,
    pub workflow: &'a Workflow,
    /// The run has no other workflow, so the output need not name it.
    is_alone: bool,
    containers: RefCell<Vec<Container>>,
}

/// Ends a run at its time limit, or on a signal.
pub struct Stop {
    signals: StopSignals,
    deadline: Instant,
}

impl Stop {
    pub fn new(timeout_secs: u64) -> Result<Self, Failure> {
        Ok(Self {
            signals: StopSignals::listen()?,
            deadline: Instant::now() + Duration::from_secs(timeout_secs),
        })
    }

    /// Fails if the run must stop before `work` is done.
    pub async fn unless<T>(&mut self, work: impl Future<Output = T>) -> Result<T, Failure> {
        tokio::select! {
            result = work => Ok(result),
            () = sleep_until(self.deadline) => Err(failed("the pipeline has exceeded its time limit")),
            _ = self.signals.next() => Err(failed("the pipeline was cancelled")),
        }
    }
}

/// Kills a step's processes when dropped.
struct ProcessGroup(Option<Pid>);

impl Drop for ProcessGroup {
    fn drop(&mut self) {
        self.0.map(|pid| kill_process_group(pid, Signal::KILL));
    }
}

pub fn failed(message: impl Into<String>) -> Failure {
    Failure::new(stead_scheduler::FAILED, message).next("see the output above")
}

/// Prints each command before it runs, and stops at the first failure. `set -e` alone ignores that of `a` in `a && b`.
fn script(commands: &[String]) -> String {
    commands.iter().fold("set -e\n".to_owned(), |script, command| {
        format!("{script}printf '+ %s\\n' '{}'\n{command}\n(exit $?)\n", command.replace('\'', r"'\''"))
    })
}

impl<'a> Runner<'a> {
    pub fn new(run: &'a Run<'a>, workflow: &'a Workflow, is_alone: bool) -> Self {
        Self { run, workflow, is_alone, containers: RefCell::default() }
    }

    /// A step's name within the run.
    pub fn label(&self, step: &Step) -> String {
        match self.is_alone {
            true => step.name.clone(),
            false => format!("{}/{}", self.workflow.label, step.name),
        }
    }

    pub fn print(&self, step: &Step, text: &str) {
        self.run.printer.line(&self.label(step), text);
    }

    /// Prints a line about the whole workflow.
    pub fn note(&self, text: &str) {
        self.run.printer.line(if self.is_alone { "pipeline" } else { &self.workflow.label }, text);
    }

    fn facts<'b>(&'b self, variables: &'b BTreeMap<String, String>) -> Facts<'b> {
        let mut facts = Facts::new(variables);
        (facts.changed_files, facts.is_local) = (self.run.changed_files.as_deref(), self.run.is_local());
        facts
    }

    pub fn is_admitted(&self, has_failed: bool) -> bool {
        self.workflow.is_admitted(&self.facts(&self.workflow.variables), has_failed)
    }

    fn admits(&self, step: &Step, has_failed: bool) -> bool {
        // A pull request has its target's branch, so `when: {branch: main}` would deploy code before its review.
        let is_unreviewed = self.run.assignment.trigger.event == PULL_REQUEST && builtin::publishes(step);
        let mut variables = step.environment.clone();
        variables.extend(self.workflow.variables.clone());
        self.facts(&variables).admit(&step.when, has_failed)
            && (!is_unreviewed || names_event(&step.when, PULL_REQUEST))
    }

    fn is_direct(&self, step: &Step) -> bool {
        self.run.options.direct || step.image.is_empty()
    }

    /// The value of a granted secret. As in Woodpecker, the name's case need not match.
    fn secret(&self, name: &str) -> Option<&String> {
        let Assignment { pipeline, secrets, .. } = &self.run.assignment;
        let granted = pipeline.secrets.iter().filter(|granted| granted.eq_ignore_ascii_case(name));
        secrets.get(granted.max_by_key(|granted| *granted == name)?)
    }

    /// The node has removed a fork's grants. This limits its images, and explains the refusals.
    fn check_fork(&self, step: &Step) -> Result<(), String> {
        let images = &self.run.assignment.pipeline.fork_images;
        let refused = if !step.secrets.is_empty() {
            "use secrets".to_owned()
        } else if builtin::publishes(step) {
            "publish images or deploy".into()
        } else if step.privileged || self.is_direct(step) {
            "run privileged steps or steps without an image".into()
        } else if !builtin::is_builtin(step)
            && !images.iter().any(|pattern| matches_pattern(pattern, &step.image))
        {
            format!("run {}, which no --fork-image matches", step.image)
        } else {
            return Ok(());
        };
        Err(format!("a pull request from a fork may not {refused}; limit the step with `when`"))
    }

    fn check_step(&self, step: &Step) -> Result<(), String> {
        if self.run.assignment.trigger.is_fork() {
            self.check_fork(step)?;
        }
        if let Some(name) = step.secrets.values().find(|name| self.secret(name).is_none()) {
            return Err(format!("the secret {name} was not granted; add `--secret {name}`"));
        }
        if builtin::is_builtin(step) {
            return builtin::check(step);
        }
        match (self.is_direct(step), self.run.assignment.pipeline.trusted) {
            (true, _) if step.commands.is_empty() => {
                Err("it has no commands, so it needs a container".into())
            }
            (is_direct, false) if is_direct || step.privileged => {
                Err("it has no image or is privileged, which needs `stead ci add --trusted`".into())
            }
            (false, _) => programs::missing(&[(programs::runtime(), "runc")])
                .map_or(Ok(()), |lack| Err(format!("this machine {lack}; --direct runs without containers"))),
            _ => Ok(()),
        }
    }

    /// Refuses the whole run before any step starts.
    pub fn check(&self) -> Result<(), Failure> {
        let steps = self.workflow.pipeline.steps.iter();
        for step in steps.filter(|step| self.admits(step, false) || self.admits(step, true)) {
            self.check_step(step).map_err(|problem| {
                Failure::new(codes::INVALID, format!("step {}: {problem}", self.label(step)))
                    .next("no step has run; see docs/reference/ci.md")
            })?;
        }
        Ok(())
    }

    /// Prints the steps without running them.
    pub fn describe(&self) {
        self.note_matrix();
        for step in &self.workflow.pipeline.steps {
            let image = if self.is_direct(step) { "without a container" } else { &step.image };
            match [false, true].map(|has_failed| self.is_admitted(has_failed) && self.admits(step, false)) {
                [true, _] => self.print(step, &format!("would run {image}")),
                [_, after_failure] if after_failure || self.admits(step, true) => {
                    self.print(step, &format!("would run {image} after a failure"))
                }
                _ => self.print(step, "skipped"),
            }
        }
    }

    fn note_matrix(&self) {
        let values =
            Vec::from_iter(self.workflow.matrix.iter().map(|(name, value)| format!("{name}={value}")));
        if !values.is_empty() {
            self.note(&values.join(" "));
        }
    }

    /// The step's working directory, if it has one.
    fn directory(&self, step: &Step, workspace: &Path) -> Option<std::path::PathBuf> {
        Some(workspace.join(self.workflow.options.get(&step.name)?.directory.as_ref()?))
    }

    fn environment(&self, step: &Step, has_failed: bool) -> BTreeMap<String, String> {
        let secrets = step
            .secrets
            .iter()
            .filter_map(|(variable, name)| Some((variable.clone(), self.secret(name)?.clone())));
        let status = if has_failed { "failure" } else { "success" };
        let workspace =
            if self.is_direct(step) { self.run.workspace.display().to_string() } else { WORKSPACE.into() };
        let own = [
            ("CI_STEP_NAME".into(), step.name.clone()),
            ("DRONE_STEP_NAME".into(), step.name.clone()),
            ("CI_WORKSPACE".into(), workspace.clone()),
            ("DRONE_WORKSPACE".into(), workspace),
            ("CI_PIPELINE_STATUS".into(), status.into()),
            ("DRONE_BUILD_STATUS".into(), status.into()),
        ];
        self.workflow
            .variables
            .clone()
            .into_iter()
            .chain(own)
            .chain(step.environment.clone())
            .chain(secrets)
            .collect()
    }

    async fn container_command(
        &self,
        step: &Step,
        environment: BTreeMap<String, String>,
    ) -> Result<Command, Failure> {
        let Assignment { engine, id, network, resolver, .. } = &self.run.assignment;
        let (engine, client) = (Engine::new(engine.clone()), find(self.run.global, Needs::Node).await?);
        let image = stead_images::client::pull(&client, &engine, &step.image).await?;
        let container = engine.container(&format!("{id}.{}", self.containers.borrow().len()));
        self.containers.borrow_mut().push(container.clone());
        let has_script = !step.commands.is_empty();
        let directory = self.directory(step, WORKSPACE.as_ref()).map(|path| path.display().to_string());
        let task = Task {
            entrypoint: step.entrypoint.clone().or(has_script.then(|| vec!["/bin/sh".into(), "-c".into()])),
            command: has_script
                .then(|| vec![script(&step.commands)])
                .or_else(|| self.workflow.options.get(&step.name)?.command.clone()),
            environment,
            working_dir: directory.or((has_script || !step.detached).then(|| WORKSPACE.into())),
            mounts: vec![Mount {
                kind: MountKind::Bind,
                source: self.run.workspace.display().to_string(),
                target: WORKSPACE.into(),
                ..Mount::default()
            }],
            // All steps share one network namespace.
            extra_hosts: self
                .workflow
                .pipeline
                .steps
                .iter()
                .filter(|other| other.detached)
                .map(|other| (other.name.clone(), "127.0.0.1".into()))
                .collect(),
            privileged: step.privileged,
            ..Task::default()
        };
        let setup = Setup {
            task: &task,
            image: &image,
            network: network.clone(),
            resolver: resolver.clone(),
            volumes: BTreeMap::new(),
        };
        let prepare = async {
            container.mount(&image).await?;
            container.prepare(&setup).await
        };
        prepare.await.map_err(|error| Failure::io("cannot create the container", &error))
    }

    async fn execute(
        &self,
        step: &Step,
        mut command: Command,
        started: oneshot::Sender<()>,
    ) -> io::Result<i32> {
        let (reader, writer) = io::pipe()?;
        let mut child = command
            .stdin(Stdio::null())
            .stdout(writer.try_clone()?)
            .stderr(writer)
            .process_group(0)
            .spawn()?;
        let group = ProcessGroup(child.id().and_then(|id| Pid::from_raw(id as i32)));
        drop((command, started.send(())));
        let mut output = BufReader::new(tokio::net::unix::pipe::Receiver::from_owned_fd(reader.into())?);
        let print = async {
            let mut line = Vec::new();
            while (&mut output).take(MAX_LINE_BYTES).read_until(b'\n', &mut line).await? > 0 {
                self.print(
                    step,
                    String::from_utf8_lossy(&std::mem::take(&mut line)).trim_end_matches(['\r', '\n']),
                );
            }
            io::Result::Ok(())
        };
        // Background processes end with the step, or they would keep its output open.
        let wait = async { child.wait().await.inspect(|_| drop(group)) };
        Ok(stead_engine::shim::exit_code(tokio::try_join!(wait, print)?.0))
    }

    async fn run_step(
        &self,
        step: &Step,
        has_failed: bool,
        started: oneshot::Sender<()>,
    ) -> Result<(), Failure> {
        let environment = self.environment(step, has_failed);
        if builtin::is_builtin(step) {
            return Box::pin(self.run_builtin(step, &environment)).await;
        }
        let mut command = Command::new("/bin/sh");
        match self.is_direct(step) {
            true => drop(command.args(["-c", &script(&step.commands)]).envs(environment).current_dir(
                self.directory(step, &self.run.workspace).unwrap_or(self.run.workspace.clone()),
            )),
            false => command = self.container_command(step, environment).await?,
        }
        match self
            .execute(step, command, started)
            .await
            .map_err(|error| Failure::io("cannot run the step", &error))?
        {
            0 => Ok(()),
            code => Err(failed(format!("exit code {code}"))),
        }
    }

    /// Returns the labels of the steps that have failed.
    async fn run_steps(&self) -> Vec<String> {
        let (mut pending, mut done, mut failures) =
            (Vec::from_iter(&self.workflow.pipeline.steps), BTreeSet::new(), Vec::new());
        let (mut running, mut starting, mut active) = (FuturesUnordered::new(), FuturesUnordered::new(), 0);
        loop {
            while let Some(index) = pending.iter().position(|step| {
                active < MAX_PARALLEL && step.depends_on.iter().all(|name| done.contains(name))
            }) {
                let (step, has_failed) = (pending.remove(index), !failures.is_empty());
                if !self.admits(step, has_failed) {
                    self.print(step, "skipped");
                    done.insert(&step.name);
                    continue;
                }
                let (sender, receiver) = oneshot::channel();
                running.push(
                    async move { (step, Instant::now(), self.run_step(step, has_failed, sender).await) },
                );
                starting.extend(step.detached.then_some(async move { receiver.await.map(|()| step) }));
                active += 1;
            }
            if active == 0 {
                return failures;
            }
            let step = tokio::select! {
                biased;
                Some(started) = starting.next() => match started {
                    Ok(step) => step,
                    Err(_) => continue,
                },
                Some((step, began, result)) = running.next() => {
                    let outcome = result.as_ref().map_or_else(|failure| format!("failed: {}", failure.message), |()| "succeeded".into());
                    self.print(step, &format!("{outcome} ({:.1} s)", began.elapsed().as_secs_f64()));
                    failures.extend((result.is_err() && !step.may_fail && !done.contains(&step.name)).then(|| self.label(step)));
                    step
                }
            };
            active -= usize::from(done.insert(&step.name));
        }
    }

    /// Returns the labels of the steps that have failed. An error ends the whole run.
    pub async fn run(&self, stop: &mut Stop) -> Result<Vec<String>, Failure> {
        self.note_matrix();
        let result = stop.unless(self.run_steps()).await;
        for container in self.containers.take() {
            container.remove().await.map_err(|error| Failure::io("cannot remove a container", &error))?;
        }
        result
    }
}
