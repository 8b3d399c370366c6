//! Runs the steps of a pipeline in a workspace, in containers or directly.

use crate::builtin;
use crate::driver::Assignment;
use crate::output::Printer;
use futures::stream::{FuturesUnordered, StreamExt};
use rustix::process::{Pid, Signal, kill_process_group};
use std::cell::RefCell;
use std::collections::{BTreeMap, BTreeSet};
use std::io;
use std::path::PathBuf;
use std::process::Stdio;
use std::time::Duration;
use stead_cli::Global;
use stead_cli::client::{Needs, find};
use stead_cli::signals::StopSignals;
use stead_compose::pipeline::{Pipeline, Step, admits};
use stead_engine::{Container, Engine, Setup, programs};
use stead_module::{Failure, codes};
use stead_workload::{Mount, MountKind, Task};
use tokio::io::{AsyncBufReadExt, AsyncReadExt, BufReader};
use tokio::process::Command;
use tokio::sync::oneshot;
use tokio::time::{Instant, sleep};

/// Where containers see the workspace.
const WORKSPACE: &str = "/workspace";
const MAX_PARALLEL: usize = 8;
const MAX_LINE_BYTES: u64 = 1 << 20;

pub struct Runner<'a> {
    pub global: &'a Global,
    pub assignment: Assignment,
    pub workspace: PathBuf,
    pub branch: String,
    /// The `CI_` variables.
    pub variables: BTreeMap<String, String>,
    /// Runs all commands without containers.
    pub direct: bool,
    pub printer: Printer,
    pub containers: RefCell<Vec<Container>>,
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
        format!(
            "{script}printf '+ %s\\n' '{}'\n{command}\n(exit $?)\n",
            command.replace('\'', r"'\''")
        )
    })
}

impl Runner<'_> {
    fn is_direct(&self, step: &Step) -> bool {
        self.direct || step.image.is_empty()
    }

    /// Refuses the whole pipeline before any step runs.
    fn check(&self, step: &Step) -> Result<(), String> {
        if let Some(name) = step
            .secrets
            .values()
            .find(|name| !self.assignment.pipeline.secrets.contains(name))
        {
            return Err(format!(
                "the secret {name} was not granted; add `--secret {name}`"
            ));
        }
        if builtin::is_builtin(step) {
            return builtin::check(step);
        }
        match (self.is_direct(step), self.assignment.pipeline.trusted) {
            (true, _) if step.commands.is_empty() => {
                Err("it has no commands, so it needs a container".into())
            }
            (is_direct, false) if is_direct || step.privileged => {
                Err("it has no image or is privileged, which needs `stead ci add --trusted`".into())
            }
            (false, _) => programs::missing(&[(programs::runtime(), "runc")]).map_or(Ok(()), |lack| {
                Err(format!("this machine {lack}; --direct runs without containers"))
            }),
            _ => Ok(()),
        }
    }

    fn environment(&self, step: &Step) -> BTreeMap<String, String> {
        let secrets = step.secrets.iter().filter_map(|(variable, name)| {
            Some((variable.clone(), self.assignment.secrets.get(name)?.clone()))
        });
        let workspace = if self.is_direct(step) {
            self.workspace.display().to_string()
        } else {
            WORKSPACE.into()
        };
        let own = [
            ("CI_STEP_NAME".into(), step.name.clone()),
            ("CI_WORKSPACE".into(), workspace),
        ];
        self.variables
            .clone()
            .into_iter()
            .chain(own)
            .chain(step.environment.clone())
            .chain(secrets)
            .collect()
    }

    async fn container_command(&self, pipeline: &Pipeline, step: &Step) -> Result<Command, Failure> {
        let Assignment {
            engine,
            id,
            network,
            resolver,
            ..
        } = &self.assignment;
        let (engine, client) = (Engine::new(engine.clone()), find(self.global, Needs::Node).await?);
        let image = stead_images::client::pull(&client, &engine, &step.image).await?;
        let container = engine.container(&format!("{id}.{}", self.containers.borrow().len()));
        self.containers.borrow_mut().push(container.clone());
        let has_script = !step.commands.is_empty();
        let task = Task {
            entrypoint: step
                .entrypoint
                .clone()
                .or(has_script.then(|| vec!["/bin/sh".into(), "-c".into()])),
            command: has_script.then(|| vec![script(&step.commands)]),
            environment: self.environment(step),
            working_dir: (has_script || !step.detached).then(|| WORKSPACE.into()),
            mounts: vec![Mount {
                kind: MountKind::Bind,
                source: self.workspace.display().to_string(),
                target: WORKSPACE.into(),
                ..Mount::default()
            }],
            // All steps share one network namespace.
            extra_hosts: pipeline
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
        prepare
            .await
            .map_err(|error| Failure::io("cannot create the container", &error))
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
            while (&mut output)
                .take(MAX_LINE_BYTES)
                .read_until(b'\n', &mut line)
                .await?
                > 0
            {
                self.printer.line(
                    &step.name,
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
        pipeline: &Pipeline,
        step: &Step,
        started: oneshot::Sender<()>,
    ) -> Result<(), Failure> {
        if builtin::is_builtin(step) {
            return Box::pin(self.run_builtin(step, &self.environment(step))).await;
        }
        let mut command = Command::new("/bin/sh");
        match self.is_direct(step) {
            true => drop(
                command
                    .args(["-c", &script(&step.commands)])
                    .envs(self.environment(step))
                    .current_dir(&self.workspace),
            ),
            false => command = self.container_command(pipeline, step).await?,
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

    /// Returns the names of the steps that have failed.
    async fn run_steps(&self, pipeline: &Pipeline) -> Vec<String> {
        let (mut pending, mut done, mut failures) =
            (Vec::from_iter(&pipeline.steps), BTreeSet::new(), Vec::new());
        let (mut running, mut starting, mut active) = (FuturesUnordered::new(), FuturesUnordered::new(), 0);
        loop {
            while let Some(index) = pending.iter().position(|step| {
                active < MAX_PARALLEL && step.depends_on.iter().all(|name| done.contains(name))
            }) {
                let step = pending.remove(index);
                if !admits(
                    &step.when,
                    &self.branch,
                    &self.assignment.event,
                    !failures.is_empty(),
                ) {
                    self.printer.line(&step.name, "skipped");
                    done.insert(&step.name);
                    continue;
                }
                let (sender, receiver) = oneshot::channel();
                running
                    .push(async move { (step, Instant::now(), self.run_step(pipeline, step, sender).await) });
                starting.extend(
                    step.detached
                        .then_some(async move { receiver.await.map(|()| step) }),
                );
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
                    self.printer.line(&step.name, &format!("{outcome} ({:.1} s)", began.elapsed().as_secs_f64()));
                    failures.extend((result.is_err() && !step.may_fail && !done.contains(&step.name)).then(|| step.name.clone()));
                    step
                }
            };
            active -= usize::from(done.insert(&step.name));
        }
    }

    pub async fn run(&self, pipeline: &Pipeline, deadline: Duration) -> Result<(), Failure> {
        pipeline
            .warnings
            .iter()
            .for_each(|warning| self.printer.line("pipeline", &format!("warning: {warning}")));
        if !admits(&pipeline.when, &self.branch, &self.assignment.event, false) {
            self.printer
                .line("pipeline", "skipped, because its conditions do not match");
            return Ok(());
        }
        for step in pipeline.steps.iter().filter(|step| {
            [false, true]
                .iter()
                .any(|has_failed| admits(&step.when, &self.branch, &self.assignment.event, *has_failed))
        }) {
            self.check(step).map_err(|problem| {
                Failure::new(codes::INVALID, format!("step {}: {problem}", step.name))
                    .next("no step has run; see docs/ci.md")
            })?;
        }
        let mut signals = StopSignals::listen()?;
        let result = tokio::select! {
            failures = self.run_steps(pipeline) => if failures.is_empty() { Ok(()) } else { Err(failed(format!("the pipeline has failed at {}", failures.join(", ")))) },
            () = sleep(deadline) => Err(failed("the pipeline has exceeded its time limit")),
            _ = signals.next() => Err(failed("the pipeline was cancelled")),
        };
        for container in self.containers.take() {
            container
                .remove()
                .await
                .map_err(|error| Failure::io("cannot remove a container", &error))?;
        }
        result
    }
}
