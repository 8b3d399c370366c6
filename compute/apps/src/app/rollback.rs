//! `stead app rollback`.

use super::review::{self, Consent};
use clap::Args;
use serde_json::json;
use stead_cli::output;
use stead_module::Failure;
use stead_scheduler::app_api::RollbackPlan;
use stead_scheduler::cli::Remote;

#[derive(Args)]
pub struct Rollback {
    /// The app
    name: String,
    /// The revision [default: the one that ran before the update]
    #[arg(long)]
    to: Option<u32>,
    /// Also restore the volumes and managed databases to their state before the update; their current data is kept
    /// as a snapshot
    #[arg(long)]
    with_data: bool,
    /// With --with-data: restore or keep its managed databases; required if one has other clients
    #[arg(long, requires = "with_data", value_parser = ["restore", "keep"])]
    databases: Option<String>,
    /// Keep the current data, even after an update that never became ready
    #[arg(long, conflicts_with = "with_data")]
    keep_data: bool,
    /// Continue even if the app would be open without a sign-in, or its sign-in would not work
    #[arg(long)]
    ignore_sign_in: bool,
    /// Do not ask, and continue even if data would lose its mount
    #[arg(short, long)]
    yes: bool,
    /// Only show the revision, and the data that would lose its mount
    #[arg(long)]
    dry_run: bool,
}

fn describe(plan: &RollbackPlan) -> String {
    let time = plan.at.replace('T', " ");
    let mut text =
        format!("revision {} of {time:.19} ({})", plan.revision, output::escape_line(&plan.summary));
    if let Some(snapshot) = &plan.snapshot {
        text += &format!(", with the data of snapshot {snapshot}");
    }
    if plan.requires_sign_in {
        text += "; it requires a sign-in";
    }
    text
}

impl Rollback {
    pub async fn run(self, remote: &Remote<'_>) -> Result<(), Failure> {
        let url = remote
            .url(&self.name)
            .segment("rollback")
            .maybe("with_data", self.with_data.then_some("true"))
            .maybe("databases", self.databases.as_deref())
            .maybe("keep_data", self.keep_data.then_some("true"))
            .maybe("ignore_sign_in", self.ignore_sign_in.then_some("true"));
        let to = self.to.map(|number| number.to_string());
        let plan: RollbackPlan = remote.client.get(url.clone().maybe("to", to.as_deref())).await?;
        let target = describe(&plan);

        if self.dry_run {
            let warnings = review::warnings(&plan.comparison).into_iter().chain(plan.sign_in_problem.clone());
            warnings.for_each(|warning| remote.note(format_args!("warning: {warning}")));
            let mounts = output::count(plan.comparison.unmounted.len() as u64, "mount");
            output::report(remote.global, plan, |_| {
                output::line(format_args!("app {} would return to {target}", self.name));
                output::line(format_args!("{mounts} would change"));
            });
            return Ok(());
        }

        remote.note(format_args!("the rollback deploys {target}"));
        if let Some(problem) = plan.sign_in_problem.filter(|_| self.ignore_sign_in) {
            remote.note(format_args!("warning: {problem}"));
        }
        let consent = Consent::of(self.yes);
        let comparison = review::ask(remote, plan.comparison, consent)?;

        // The request names the target, so that a concurrent change cannot redirect it.
        let url = url.with("to", &plan.revision.to_string()).maybe("snapshot", plan.snapshot.as_deref());
        let info = remote.client.post(consent.sign(url, &comparison), &json!({})).await?;
        review::finish(remote, info, false, &comparison).await
    }
}
