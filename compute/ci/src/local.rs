//! The assignment of a run in the current directory.

use crate::checkout::query;
use crate::cli::RunOptions;
use crate::driver::Assignment;
use crate::state::Pipeline;
use crate::trigger::{PULL_REQUEST, PullRequest, TAG, Trigger};
use std::path::Path;
use stead_module::Failure;

const TIMEOUT_SECS: u64 = 86_400;

fn secret(name: &str) -> Result<(String, String), Failure> {
    let variable = name.to_uppercase().replace(['-', '.'], "_");
    let value = std::env::var(&variable)
        .map_err(|_| Failure::usage(format!("the variable {variable} is not set")))?;
    Ok((name.to_owned(), value))
}

fn without_credentials(url: String) -> String {
    let parts = url.split_once("://").and_then(|(scheme, rest)| Some((scheme, rest.rsplit_once('@')?.1)));
    parts.map(|(scheme, rest)| format!("{scheme}://{rest}")).unwrap_or(url)
}

fn trigger(options: &RunOptions, branch: &str, default_branch: &str) -> Result<Trigger, Failure> {
    let trigger = match &options.reference {
        Some(reference) => Trigger::on_reference(&options.event, reference),
        None => Some(Trigger::on_branch(&options.event, branch)),
    };
    let mut trigger = trigger
        .filter(|trigger| trigger.event != TAG || !trigger.tag.is_empty())
        .ok_or_else(|| Failure::usage("--ref must be refs/heads/BRANCH, or refs/tags/TAG for a tag"))?;
    if trigger.event == PULL_REQUEST {
        trigger.pull_request = Some(PullRequest {
            source_branch: std::mem::replace(&mut trigger.branch, default_branch.into()),
            ..PullRequest::default()
        });
    }
    trigger.cron = options.cron.clone().unwrap_or_default();
    Ok(trigger)
}

pub async fn assignment(options: &RunOptions, workspace: &Path) -> Result<Assignment, Failure> {
    let directory = workspace.file_name().unwrap_or_default().to_string_lossy().to_lowercase();
    let name = format!("{:.40}", directory.replace(|c: char| !c.is_ascii_alphanumeric(), "-"));
    let branch = query(workspace, &["branch", "--show-current"]).await.unwrap_or_default();
    let head = query(workspace, &["symbolic-ref", "refs/remotes/origin/HEAD"]).await.unwrap_or_default();
    let default_branch = head.strip_prefix("refs/remotes/origin/").unwrap_or(&branch);
    let repository = query(workspace, &["remote", "get-url", "origin"]).await;
    Ok(Assignment {
        pipeline: Pipeline {
            name: name.trim_end_matches('-').to_owned(),
            repository: without_credentials(repository.unwrap_or_default()),
            branch: default_branch.into(),
            secrets: options.secret.clone(),
            trusted: true,
            timeout_secs: TIMEOUT_SECS,
            ..Pipeline::default()
        },
        secrets: options.secret.iter().map(|name| secret(name)).collect::<Result<_, _>>()?,
        trigger: trigger(options, &branch, default_branch)?,
        engine: std::env::home_dir().unwrap_or_default().join(".cache/stead/containers"),
        id: format!("local-{}", std::process::id()),
        resolver: std::fs::read_to_string("/etc/resolv.conf").unwrap_or_default(),
        ..Assignment::default()
    })
}
