//! The `CI_` variables of Woodpecker, with their older names and those of Drone.

use crate::checkout::query;
use crate::driver::Assignment;
use crate::forge::Location;
use std::collections::BTreeMap;
use std::path::Path;
use stead_runtime::Clock;

const MAX_MESSAGE_CHARS: usize = 4096;
/// Linux limits each variable to 128 KiB.
const MAX_FILES_BYTES: usize = 64 << 10;

pub fn platform() -> String {
    format!("linux/{}", stead_engine::architecture())
}

/// The variables that all workflows of a run share.
#[rustfmt::skip]
pub async fn of_run(assignment: &Assignment, repository: &Path, changed_files: Option<&[String]>) -> BTreeMap<String, String> {
    let (pipeline, trigger) = (&assignment.pipeline, &assignment.trigger);
    let log = query(repository, &["log", "-1", "--no-show-signature", "--format=%H%x00%an%x00%ae%x00%B"]).await.unwrap_or_default();
    let mut fields = log.split('\0').map(|field| format!("{field:.MAX_MESSAGE_CHARS$}"));
    let [commit, author, email, message] = [(); 4].map(|()| fields.next().unwrap_or_default());
    let (location, request) = (Location::parse(&pipeline.repository), trigger.pull_request.as_ref());
    let (name, forge) = (location.full_name(), location.forge());
    let link = |path: &str| forge.as_ref().map(|forge| format!("{forge}/{name}{path}")).unwrap_or_default();
    let files = changed_files.map(|files| serde_json::json!(files).to_string());
    let (source, target) = request.map_or(("", ""), |request| (&request.source_branch, &trigger.branch));
    let values: [(&str, &str); 33] = [
        ("CI", "true"),
        ("CI_SYSTEM_NAME", "stead"),
        ("CI_SYSTEM_VERSION DRONE_SYSTEM_VERSION", env!("CARGO_PKG_VERSION")),
        ("CI_SYSTEM_PLATFORM", &platform()),
        ("DRONE_STAGE_OS", "linux"),
        ("DRONE_STAGE_ARCH", stead_engine::architecture()),
        ("CI_FORGE_URL", forge.as_deref().unwrap_or_default()),
        ("CI_REPO DRONE_REPO", name),
        ("CI_REPO_OWNER DRONE_REPO_OWNER DRONE_REPO_NAMESPACE", name.split_once('/').unwrap_or_default().0),
        ("CI_REPO_NAME DRONE_REPO_NAME", &pipeline.name),
        ("CI_REPO_URL CI_REPO_LINK DRONE_REPO_LINK", &link("")),
        ("CI_REPO_CLONE_URL CI_REPO_REMOTE DRONE_REMOTE_URL DRONE_GIT_HTTP_URL", &pipeline.repository),
        ("CI_REPO_DEFAULT_BRANCH DRONE_REPO_BRANCH", &pipeline.branch),
        ("CI_REPO_TRUSTED", &pipeline.trusted.to_string()),
        ("CI_COMMIT_SHA DRONE_COMMIT_SHA DRONE_COMMIT DRONE_COMMIT_AFTER", &commit),
        ("CI_PREV_COMMIT_SHA DRONE_COMMIT_BEFORE", trigger.before.as_deref().unwrap_or_default()),
        ("CI_COMMIT_REF DRONE_COMMIT_REF", &trigger.reference()),
        ("CI_COMMIT_REFSPEC", &request.map(|_| format!("{source}:{target}")).unwrap_or_default()),
        ("CI_COMMIT_BRANCH DRONE_BRANCH DRONE_COMMIT_BRANCH", &trigger.branch),
        ("CI_COMMIT_SOURCE_BRANCH DRONE_SOURCE_BRANCH", source),
        ("CI_COMMIT_TARGET_BRANCH DRONE_TARGET_BRANCH", target),
        ("CI_COMMIT_TAG DRONE_TAG", &trigger.tag),
        ("CI_COMMIT_PULL_REQUEST DRONE_PULL_REQUEST", &request.map(|request| request.number.to_string()).unwrap_or_default()),
        ("CI_COMMIT_PULL_REQUEST_LABELS", request.map_or("", |request| &request.labels)),
        ("CI_COMMIT_MESSAGE DRONE_COMMIT_MESSAGE", &message),
        ("CI_COMMIT_AUTHOR DRONE_COMMIT_AUTHOR DRONE_COMMIT_AUTHOR_NAME", &author),
        ("CI_COMMIT_AUTHOR_EMAIL DRONE_COMMIT_AUTHOR_EMAIL", &email),
        ("CI_PIPELINE_FORGE_URL CI_COMMIT_URL CI_COMMIT_LINK DRONE_COMMIT_LINK", &link(&format!("/commit/{commit}"))),
        ("CI_PIPELINE_NUMBER CI_BUILD_NUMBER DRONE_BUILD_NUMBER", &assignment.number.to_string()),
        ("CI_PIPELINE_EVENT CI_BUILD_EVENT DRONE_BUILD_EVENT", &trigger.event),
        ("CI_PIPELINE_CRON DRONE_CRON", &trigger.cron),
        ("CI_PIPELINE_AUTHOR", &trigger.sender),
        ("CI_PIPELINE_CREATED CI_PIPELINE_STARTED CI_BUILD_CREATED CI_BUILD_STARTED DRONE_BUILD_CREATED DRONE_BUILD_STARTED", &(Clock::system().now_micros() / 1_000_000).to_string()),
    ];
    let files = files.as_deref().filter(|files| files.len() <= MAX_FILES_BYTES).map(|files| ("CI_PIPELINE_FILES", files));
    let all = values.into_iter().chain(files);
    all.flat_map(|(names, value)| names.split(' ').map(move |name| (name.to_owned(), value.to_owned()))).collect()
}
