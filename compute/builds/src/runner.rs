//! The process of a build job. Its output is the job's log.

use crate::driver::Assignment;
use crate::failed;
use crate::layout::{self, BaseLayers};
use crate::plan::{self, Plan, context_repository};
use crate::sandbox::{self, BASES, CONTEXT, RESULT};
use std::io;
use std::path::{Path, PathBuf};
use stead_cli::Global;
use stead_cli::client::{Client, Needs, find};
use stead_cli::output::{line, size};
use stead_engine::{Container, Engine, Setup};
use stead_module::Failure;
use stead_workload::units::cores;
use stead_workload::{Image, Task};

/// Runs the build in the file that the driver has written. The node removes its container afterwards.
pub async fn run(global: &Global, file: &Path) -> Result<(), Failure> {
    let assignment: Assignment = serde_json::from_str(&stead_cli::read_text(file, 8 << 20)?)
        .map_err(|_| Failure::usage("invalid assignment"))?;
    let limit = plan::timeout(&assignment.plan.request.limits);
    let container = Engine::new(assignment.engine.clone()).container(&assignment.id).with_user_namespaces();
    match tokio::time::timeout(limit, Box::pin(build(global, &assignment, &container))).await {
        Ok(result) => result,
        Err(_) => {
            container.signal("KILL").await;
            Err(failed(format!("the build has exceeded its time limit of {} s", limit.as_secs())))
        }
    }
}

async fn fetch_context(client: &Client, plan: &Plan, path: PathBuf) -> Result<(), Failure> {
    let repository = context_repository(&plan.repository);
    let digest = plan.request.context.clone();
    let Some(encrypted) = plan.request.encrypted_context.clone() else {
        return layout::download(client, &repository, &digest, &path).await;
    };

    layout::download(client, &repository, &encrypted.digest, &path).await?;
    let decrypted = stead_runtime::blocking(move || encrypted.decrypt(&path, &digest)).await;
    decrypted.map_err(|error| Failure::io("cannot decrypt the build context", &error))
}

async fn build(global: &Global, assignment: &Assignment, container: &Container) -> Result<(), Failure> {
    let (plan, unusable) = (&assignment.plan, |error| Failure::io("cannot run buildah", &error));
    container.mount(&Image::default()).await.map_err(unusable)?;
    let work = container.mount_scratch(plan.request.limits.disk_bytes).await.map_err(unusable)?;
    let disk_bytes = stead_runtime::free_bytes(&work).map_err(unusable)?;
    std::fs::create_dir_all(work.join("var")).map_err(unusable)?;
    let (client, mut known) = (find(global, Needs::Node).await?, BaseLayers::new());
    fetch_context(&client, plan, work.join(CONTEXT)).await?;
    for (index, base) in plan.bases.values().enumerate() {
        line(format_args!("fetching {}", base.repository));
        layout::export(&client, base, &work.join(BASES).join(index.to_string()), &mut known).await?;
    }
    let task = sandbox::task(plan, &work);
    match run_buildah(assignment, container, &task).await.map_err(unusable)? {
        0 => {}
        code => {
            return Err(failed(format!(
                "buildah has exited with code {code}; its limits were {} of memory, {} of disk and {} CPUs",
                size(task.memory_bytes.unwrap_or(0)),
                size(disk_bytes),
                cores(task.cpu_millis.unwrap_or(0))
            )));
        }
    }
    // The node may have restarted meanwhile.
    let client = find(global, Needs::Node).await?;
    let digest = layout::import(&client, plan, &work, RESULT, &known).await?;
    line(format_args!("stored {}@{digest}", plan.request.tag));
    Ok(())
}

async fn run_buildah(assignment: &Assignment, container: &Container, task: &Task) -> io::Result<i32> {
    let setup = Setup {
        task,
        image: &Image::default(),
        network: assignment.network.clone(),
        resolver: assignment.resolver.clone(),
        volumes: Default::default(),
    };
    // The container must not inherit the job's output: the job ends only when that is closed.
    let ((mut reader, writer), mut command) = (io::pipe()?, container.prepare(&setup).await?);
    let mut child = command.stdout(writer.try_clone()?).stderr(writer).spawn()?;
    drop(command);
    stead_runtime::blocking(move || io::copy(&mut reader, &mut io::stdout())).await?;
    child.wait().await.map(stead_engine::shim::exit_code)
}
