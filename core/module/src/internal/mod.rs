//! Shared by Stead's own crates. These items are not public API, and can change in any release.

mod advice;
mod backup_blocks;
pub mod bucket_history;
mod election;
pub mod file_time;
mod follows_prefix;
pub mod log_archive;
pub mod loss;
mod restored;
pub mod retention;
mod root_key;
pub mod standard_ports;
pub mod streams;
mod undeleted;

pub use crate::api::roles::{authorize_route, is_built_in};
pub use crate::state::appender::Appender;
pub use advice::ADVICE;
pub use backup_blocks::{BackupSource, BackupSources};
pub use election::Election;
pub use follows_prefix::FollowsPrefix;
pub use restored::try_restored_at;
pub use root_key::follow_root_rotation;
pub use stead_auth::Permission;
pub use undeleted::FollowsUndeletes;
