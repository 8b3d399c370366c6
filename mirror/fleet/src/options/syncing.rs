//! Options of a project's syncs.

use crate::syntax::{expect, is_word, text};
use crate::validate::Checker;
use schemars::JsonSchema;
use serde::{Deserialize, Serialize};

/// The options in a `[project.NAME]` table.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize, JsonSchema)]
#[serde(default)]
pub struct ProjectOptions {
    /// The login for rsync upstreams.
    pub credentials: Option<Credentials>,
    /// How many edges may sync from the upstream at once.
    pub upstream_slots: u16,
    /// Whether edges may copy the project from each other.
    pub fill_from_siblings: bool,
    /// Whether to publish content that is older than the published content.
    pub allow_rollback: bool,
}

impl Default for ProjectOptions {
    fn default() -> Self {
        Self { credentials: None, upstream_slots: 1, fill_from_siblings: true, allow_rollback: false }
    }
}

/// An rsync login. The password stays on the nodes, because assignments are not encrypted.
#[derive(Clone, Debug, Default, PartialEq, Eq, Serialize, Deserialize, JsonSchema)]
#[serde(default)]
pub struct Credentials {
    /// The user name.
    pub user: String,
    /// A file with the password on its first line. A relative path starts at the node's mirror directory.
    pub password_file: String,
}

impl ProjectOptions {
    pub(crate) fn check(&self, check: &mut Checker) {
        check.require("upstream_slots", self.upstream_slots > 0, "must be at least 1");
        if let Some(credentials) = &self.credentials {
            check.values("credentials.user", [&credentials.user], |user| {
                expect(is_word(user, "-_.@"), user, "a user name")
            });
            check.values("credentials.password_file", [&credentials.password_file], text);
        }
    }
}
