//! Submits a build, and follows its job.

use crate::api::{PATH, Prepared};
use crate::plan::{self, Request, context_repository};
use crate::{context, failed};
use http::Method;
use std::time::Duration;
use stead_cli::Global;
use stead_cli::client::Url;
use stead_cli::output::size;
use stead_images::client::store_blob;
use stead_images::local_name;
use stead_module::{Failure, codes};
use stead_scheduler::api::{WorkloadInfo, WorkloadLogs};
use stead_scheduler::cli::Remote;
use stead_workload::{Build, BuildJob, Definition, Deployment, Kind, Phase};
use tokio::time::{Instant, sleep, timeout};

const POLL: Duration = Duration::from_millis(250);
/// The time for an election or a restart of the node.
const OUTAGE: Duration = Duration::from_secs(60);
/// The time for a job to get a node.
const SCHEDULING: Duration = Duration::from_secs(600);

type Log<'a> = &'a (dyn Fn(&str) + 'a);

/// The `NAME:TAG` under which a build of `tag` is stored. A registry's host is removed, and the default tag is `latest`.
pub fn image_name(tag: &str) -> Result<String, Failure> {
    local_name(tag).map(|(repository, tag)| format!("{repository}:{tag}"))
}

/// Builds an image on the cluster, and returns the digest of its manifest. `log` gets each line of output.
///
/// If the repository has an image with the same inputs, that one gets the tag. A failed build moves no tag.
pub async fn build(global: &Global, build: &Build, tag: &str, log: impl Fn(&str)) -> Result<String, Failure> {
    let (repository, tag) = (local_name(tag)?.0, image_name(tag)?);
    let (remote, own) = (Remote::connect(global, Kind::Job).await?, build.clone());
    let context = stead_runtime::blocking(move || context::pack(&own)).await?;
    let request = Request {
        tag: tag.clone(),
        context: context.digest.clone(),
        encrypted_context: Some(context.encrypted.clone()),
        dockerfile: context.dockerfile,
        args: build.args.clone(),
        target: build.target.clone().unwrap_or_default(),
        labels: build.labels.clone(),
        secrets: build.secrets.clone(),
        no_cache: build.no_cache,
        architecture: build.architecture.clone(),
        limits: build.limits.clone(),
    };
    let prepared: Prepared = remote.client.post(Url::new(PATH), &request).await?;
    if let Some(digest) = prepared.digest {
        log(&format!("{tag} is up to date"));
        return Ok(digest);
    }
    let name = format!("build-{:08x}", stead_runtime::Rng::system().below(1 << 32));
    let job = job(build, &tag, &prepared);
    // Finds out whether any node can build, before the upload.
    let trial =
        stead_cli::client::json_request(Method::PUT, remote.url(&name).with("dry_run", "true"), &job)?;
    remote.client.send(trial).await?;
    log(&format!("building {tag} in the job {name}, with a context of {}", size(context.bytes)));
    let (digest, archive) = match prepared.is_encrypted {
        true => (context.encrypted.digest, context.encrypted_archive),
        false => (context.digest, context.archive),
    };
    store_blob(&remote.client, &context_repository(repository), &digest, archive).await?;
    remote.put(&name, &job).await?;
    let outcome =
        timeout(plan::timeout(&build.limits) + SCHEDULING, Box::pin(follow(&remote, &name, &log))).await;
    if let Err(failure) = remote.client.call(Method::DELETE, remote.url(&name)).await {
        log(&format!("warning: cannot remove the job {name}: {}", failure.message));
    }
    let info = outcome.map_err(|_| failed(format!("the build of {tag} has timed out")))??;
    if info.instances.iter().all(|instance| instance.exit != Some(0)) {
        return Err(failed(format!("the build of {tag} has failed")));
    }
    let result = Url::new(PATH).with("repository", repository).with("key", &prepared.key);
    let digest: Option<String> = remote.client.get(result).await?;
    digest.ok_or_else(|| failed(format!("{tag} was deleted after its build")))
}

fn job(build: &Build, tag: &str, prepared: &Prepared) -> Deployment {
    let mut definition = Definition::default();
    definition.service.replicas = 1;
    definition.service.needs.architectures = [prepared.architecture.clone()].into();
    definition.task.image = tag.to_owned();
    definition.task.cpu_millis = build.limits.cpu_millis;
    definition.task.memory_bytes = build.limits.memory_bytes;
    definition.task.options.build =
        Some(BuildJob { tag: tag.to_owned(), ticket: prepared.ticket.clone().unwrap_or_default() });

    Deployment { services: [("build".into(), definition)].into(), ..Deployment::default() }
}

/// Logs the job's output until it ends.
async fn follow(remote: &Remote<'_>, name: &str, log: Log<'_>) -> Result<WorkloadInfo, Failure> {
    let (mut cursor, mut message, mut answered) = ("start".to_owned(), String::new(), Instant::now());
    let outages = [codes::NOT_RUNNING, codes::UNAVAILABLE, codes::NO_LEADER, codes::SHUTTING_DOWN];
    loop {
        let poll = async {
            let info: WorkloadInfo = remote.client.get(remote.url(name)).await?;
            let url = remote.url(name).segment("logs").with("cursor", &cursor);
            Ok::<(_, WorkloadLogs), Failure>((info, remote.client.get(url).await?))
        };
        match poll.await {
            Ok((info, logs)) => {
                logs.lines.iter().for_each(|line| log(&line.text));
                (cursor, answered) = (logs.cursor, Instant::now());
                if !logs.lines.is_empty() {
                    continue;
                } else if !matches!(info.phase, Phase::Pending | Phase::Running) {
                    return Ok(info);
                } else if info.instances.is_empty() && !info.message.is_empty() && info.message != message {
                    log(&info.message);
                    message = info.message;
                }
            }
            Err(failure)
                if outages.into_iter().any(|code| failure.is(code)) && answered.elapsed() < OUTAGE => {}
            Err(failure) => return Err(failure),
        }
        sleep(POLL).await;
    }
}
