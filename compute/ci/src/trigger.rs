//! The cause of a run, and the webhooks of GitHub, Gitea and Forgejo.
//!
//! Only a webhook's body is signed, so its headers do not decide the event.

use crate::state::Pipeline;
use serde::{Deserialize, Serialize};
use serde_json::Value;
use stead_compose::pipeline::matches_pattern;

pub const TAG: &str = "tag";
pub const PULL_REQUEST: &str = "pull_request";

#[derive(Clone, Default, Serialize, Deserialize)]
#[serde(default)]
pub struct Trigger {
    /// The value of `CI_PIPELINE_EVENT`.
    pub event: String,
    /// The branch to build, or a pull request's target. Empty for a tag.
    pub branch: String,
    pub tag: String,
    pub pull_request: Option<PullRequest>,
    /// The name of the schedule.
    pub cron: String,
    /// The commit or tag object in the webhook.
    pub commit: Option<String>,
    /// The branch's head before a push.
    pub before: Option<String>,
    /// The forge's user who caused it.
    pub sender: String,
}

#[derive(Clone, Default, Serialize, Deserialize)]
#[serde(default)]
pub struct PullRequest {
    pub number: u64,
    pub source_branch: String,
    pub labels: String,
    /// Its author may be unable to push to the repository.
    pub is_fork: bool,
}

/// Whether a branch or tag is safe to use in a refspec.
fn is_valid_name(name: &str) -> bool {
    (1..=255).contains(&name.len())
        && !name.starts_with('-')
        && !name.contains("..")
        && !name.contains(|c: char| c.is_control() || " ~^:?*[\\".contains(c))
}

fn text(value: &Value) -> String {
    format!("{:.1000}", value.as_str().unwrap_or_default()).replace(char::is_control, " ")
}

/// A forge sends zeros for an object that does not exist.
fn object_id(value: &Value) -> Option<String> {
    let is_id = |id: &&str| [40, 64].contains(&id.len()) && id.bytes().all(|c| c.is_ascii_hexdigit());
    let id = value.as_str().filter(is_id)?;
    id.contains(|c| c != '0').then(|| id.to_owned())
}

impl Trigger {
    pub fn on_branch(event: &str, branch: &str) -> Self {
        Self { event: event.into(), branch: branch.into(), ..Self::default() }
    }

    /// For `refs/heads/NAME` or `refs/tags/NAME`. A tag always has the event `tag`.
    pub fn on_reference(event: &str, reference: &str) -> Option<Self> {
        match reference.strip_prefix("refs/")?.split_once('/')? {
            (_, name) if !is_valid_name(name) => None,
            ("heads", branch) => Some(Self::on_branch(event, branch)),
            ("tags", tag) => Some(Self { event: TAG.into(), tag: tag.into(), ..Self::default() }),
            _ => None,
        }
    }

    fn from_push(body: &Value) -> Option<Self> {
        let commit = object_id(&body["after"]);
        let is_deleted = body["deleted"] == true
            || (commit.is_none() && body["after"].as_str().is_some_and(|id| id.starts_with("0000000000")));
        let trigger = Self::on_reference("push", body["ref"].as_str()?)?;
        // The events `create` and `delete` have a `ref_type`, and accompany a push.
        let is_valid =
            !is_deleted && body["ref_type"].is_null() && (trigger.event != TAG || commit.is_some());
        is_valid.then(|| Self { commit, before: object_id(&body["before"]), ..trigger })
    }

    fn from_pull_request(body: &Value) -> Option<Self> {
        let request = &body["pull_request"];
        let (head, base) = (&request["head"], &request["base"]);
        let (source_branch, branch) = (text(&head["ref"]), text(&base["ref"]));
        // With Gitea's AGit flow, any reader can create a head in the repository itself, but not a branch.
        let is_own = head["repo"]["id"].is_u64()
            && head["repo"]["id"] == base["repo"]["id"]
            && is_valid_name(&source_branch)
            && !source_branch.starts_with("refs/");
        let labels = request["labels"].as_array().into_iter().flatten().take(50);
        let has_new_code =
            ["opened", "reopened", "synchronize", "synchronized"].contains(&body["action"].as_str()?);
        (has_new_code && is_valid_name(&branch)).then_some(Self {
            commit: Some(object_id(&head["sha"])?),
            pull_request: Some(PullRequest {
                number: request["number"].as_u64()?,
                source_branch,
                labels: Vec::from_iter(labels.map(|label| text(&label["name"]))).join(","),
                is_fork: !is_own,
            }),
            ..Self::on_branch(PULL_REQUEST, &branch)
        })
    }

    /// `None` if the webhook announces no new code.
    pub fn from_webhook(body: &Value) -> Option<Self> {
        let trigger = match body["pull_request"].is_object() {
            true => Self::from_pull_request(body),
            false => Self::from_push(body),
        };
        Some(Self { sender: text(&body["sender"]["login"]), ..trigger? })
    }

    pub fn is_fork(&self) -> bool {
        self.pull_request.as_ref().is_some_and(|request| request.is_fork)
    }

    pub fn is_built_by(&self, pipeline: &Pipeline) -> bool {
        match self.event.as_str() {
            TAG => pipeline.tags.iter().any(|pattern| matches_pattern(pattern, &self.tag)),
            PULL_REQUEST => pipeline.pull_requests && !(self.is_fork() && pipeline.fork_images.is_empty()),
            _ => {
                self.branch == pipeline.branch
                    || pipeline.branches.iter().any(|pattern| matches_pattern(pattern, &self.branch))
            }
        }
    }

    pub fn reference(&self) -> String {
        match &self.pull_request {
            Some(request) => format!("refs/pull/{}/head", request.number),
            None if self.event == TAG => format!("refs/tags/{}", self.tag),
            None => format!("refs/heads/{}", self.branch),
        }
    }

    /// The commit that the run must build. A branch has none, because its head is built.
    pub fn pinned_commit(&self) -> Option<&str> {
        self.commit.as_deref().filter(|_| [TAG, PULL_REQUEST].contains(&self.event.as_str()))
    }

    pub fn describe(&self) -> String {
        match &self.pull_request {
            Some(request) if request.is_fork => format!("pull request {} from a fork", request.number),
            Some(request) => format!("pull request {}", request.number),
            None if self.event == TAG => format!("tag {}", self.tag),
            None if !self.cron.is_empty() => format!("cron {} on {}", self.cron, self.branch),
            None => format!("{} on {}", self.event, self.branch),
        }
    }
}
