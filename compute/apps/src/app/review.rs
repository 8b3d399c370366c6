//! Shows the data that an update would unmount, and gets the consent without which the node refuses it.

use serde_json::json;
use stead_cli::client::Url;
use stead_cli::{confirm, output};
use stead_module::Failure;
use stead_scheduler::api::WorkloadInfo;
use stead_scheduler::cli::Remote;
use stead_workload::Comparison;
use stead_workload::Deployment;

/// The response to data that would lose its mount.
#[derive(Clone, Copy, Default, PartialEq)]
pub enum Consent {
    Ask,
    Proceed,
    #[default]
    Withhold,
}

impl Consent {
    pub fn of(yes: bool) -> Self {
        match yes {
            true => Self::Proceed,
            false if confirm::is_interactive() => Self::Ask,
            false => Self::Withhold,
        }
    }

    /// Adds the consent to a request. `shown` is the result of [`ask`], which the user has therefore accepted.
    pub fn sign(self, url: Url, shown: &Comparison) -> Url {
        let is_given = match self {
            Self::Ask => !shown.problems().is_empty(),
            Self::Proceed => true,
            Self::Withhold => false,
        };
        url.maybe("allow_unmounted", is_given.then_some("true"))
    }
}

/// Never fails, because an update with consent must also work with a damaged revision.
pub async fn compare(remote: &Remote<'_>, app: &str, new: &Deployment) -> Comparison {
    let response = remote.client.post(remote.url(app).segment("compare"), new).await;
    response.unwrap_or_else(unchecked)
}

pub fn unchecked(failure: Failure) -> Comparison {
    Comparison::failed(&failure.message)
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
    comparison.problems().iter().map(|line| output::escape_line(line)).collect()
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
    let warnings = warnings(&comparison);
    for warning in &warnings {
        remote.note(format_args!("warning: {warning}"));
    }

    if consent == Consent::Ask && !warnings.is_empty() {
        confirm::confirm("The app may run without some of its data. No volume is deleted.")?;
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
