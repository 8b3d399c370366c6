//! `stead app rollback`.

use super::review::{self, Consent};
use super::upgraded::require_upgraded;
use clap::Args;
use serde_json::{Value, json};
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
    /// With --with-data: a snapshot from `stead app show` [default: the one from before the update]
    #[arg(long, requires = "with_data")]
    snapshot: Option<String>,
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
        text.extend(plan.snapshot_reason.iter().map(|reason| format!(" ({reason})")));
    }
    if plan.requires_sign_in {
        text += "; it requires a sign-in";
    }
    text
}

impl Rollback {
    /// The name of the app's newest snapshot.
    async fn last_snapshot(&self, remote: &Remote<'_>) -> Result<Option<String>, Failure> {
        let app: Value = remote.client.get(remote.url(&self.name)).await?;
        let last = app["snapshots"].as_array().and_then(|all| all.last());
        Ok(last.and_then(|one| one["name"].as_str()).map(str::to_owned))
    }

    pub async fn run(self, remote: &Remote<'_>) -> Result<(), Failure> {
        require_upgraded(&remote.client, &self.name).await?;
        let url = remote
            .url(&self.name)
            .segment("rollback")
            .maybe("with_data", self.with_data.then_some("true"))
            .maybe("databases", self.databases.as_deref())
            .maybe("keep_data", self.keep_data.then_some("true"))
            .maybe("ignore_sign_in", self.ignore_sign_in.then_some("true"));
        let to = self.to.map(|number| number.to_string());
        let preview = url.clone().maybe("to", to.as_deref()).maybe("snapshot", self.snapshot.as_deref());
        let plan: RollbackPlan = remote.client.get(preview).await?;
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
        let previous = if self.with_data { self.last_snapshot(remote).await? } else { None };
        let info = remote.client.post(consent.sign(url, &comparison), &json!({})).await?;
        let result = review::finish(remote, info, false, &comparison).await;

        // The data has also been replaced if the revision then fails to start.
        if self.with_data
            && let Ok(Some(saved)) = self.last_snapshot(remote).await
            && previous.as_ref() != Some(&saved)
        {
            let databases = self.databases.map(|choice| format!(" --databases {choice}")).unwrap_or_default();
            remote.note(format_args!(
                "to undo the restore, run `stead app rollback {} --with-data --snapshot {saved}{databases}`",
                self.name
            ));
        }
        result
    }
}
