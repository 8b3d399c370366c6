//! Shows the data that an update would unmount, and asks for confirmation.

use serde_json::json;
use stead_cli::{confirm, output};
use stead_module::{Failure, codes};
use stead_scheduler::api::WorkloadInfo;
use stead_scheduler::cli::Remote;
use stead_workload::Comparison;
use stead_workload::Deployment;

/// The response to data that would lose its mount.
#[derive(Clone, Copy, Default, PartialEq)]
pub enum Consent {
    Ask,
    #[default]
    Proceed,
    Refuse,
}

impl Consent {
    pub fn of(yes: bool) -> Self {
        match !yes && confirm::is_interactive() {
            true => Self::Ask,
            false => Self::Proceed,
        }
    }
}

/// Never fails, because an update must also work with a damaged revision.
pub async fn compare(remote: &Remote<'_>, app: &str, new: &Deployment) -> Comparison {
    let response = remote.client.post(remote.url(app).segment("compare"), new).await;
    response.unwrap_or_else(unchecked)
}

pub fn unchecked(failure: Failure) -> Comparison {
    Comparison {
        unchecked: vec![format!("cannot compare the mounts: {}", failure.message)],
        ..Comparison::default()
    }
}

/// Compares for a dry run, which has no images for the services in `builds`.
pub async fn preview(remote: &Remote<'_>, app: &str, new: &Deployment, builds: &[String]) -> Comparison {
    let mut new = new.clone();
    let services = new.services.iter_mut();
    for (_, one) in services.filter(|(name, _)| builds.contains(name)) {
        one.task.image.clear();
    }
    compare(remote, app, &new).await
}

pub fn warnings(comparison: &Comparison) -> Vec<String> {
    let messages = comparison.unmounted.iter().map(|one| &one.message);
    let lines = messages.chain(&comparison.unchecked);
    lines.map(|line| output::escape_line(line)).collect()
}

pub async fn confirm(
    remote: &Remote<'_>,
    app: &str,
    new: &Deployment,
    consent: Consent,
) -> Result<Comparison, Failure> {
    ask(remote, compare(remote, app, new).await, consent)
}

pub fn ask(remote: &Remote<'_>, comparison: Comparison, consent: Consent) -> Result<Comparison, Failure> {
    for warning in warnings(&comparison) {
        remote.note(format_args!("warning: {warning}"));
    }
    match consent {
        _ if comparison.unmounted.is_empty() => {}
        Consent::Ask => confirm::confirm("This data is not deleted, but the app runs without it.")?,
        Consent::Proceed => {}
        Consent::Refuse => {
            let failure = Failure::new(codes::CONFLICT, "data would lose its mount");
            return Err(failure.next("keep the mounts, or confirm the change; the app is unchanged"));
        }
    }
    Ok(comparison)
}

/// Like [`Remote::finish`], and adds the comparison to the JSON output.
pub async fn finish(
    remote: &Remote<'_>,
    info: WorkloadInfo,
    detach: bool,
    comparison: &Comparison,
) -> Result<(), Failure> {
    if !remote.global.json {
        return remote.finish(info, detach).await;
    }
    let mut result = json!(if detach { info } else { remote.wait(&info.name).await? });
    result["unmounted"] = json!(comparison.unmounted);
    result["unchecked"] = json!(comparison.unchecked);
    output::json(&result);
    Ok(())
}
