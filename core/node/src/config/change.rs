//! Replaces the shared document.

use super::Schema;
use http::StatusCode;
use stead_auth::Caller;
use stead_client::wire;
use stead_module::api::ApiError;
use stead_module::codes;
use stead_module::settings::{Scope, Values};
use stead_objects::{ObjectError, Objects, WriteContext};

/// Maximum length of a change message.
const MESSAGE_BYTES: usize = 1024;

fn refused(why: String) -> ApiError {
    ApiError::new(StatusCode::BAD_REQUEST, codes::CONFIG, why)
        .next("`stead config reference` describes every setting")
}

/// Validates a document, commits it if it differs, and returns the changes.
pub(crate) async fn set(
    schema: &Schema,
    write: &WriteContext,
    wanted: wire::SetConfig,
    caller: Caller,
) -> Result<wire::ConfigChanged, ApiError> {
    let new = schema.parse(&wanted.document, Scope::Shared).map_err(refused)?;
    if wanted.message.len() > MESSAGE_BYTES || wanted.message.chars().any(char::is_control) {
        return Err(refused(format!("the message must be one line of at most {MESSAGE_BYTES} bytes")));
    }
    let now = write.views.config()?.now()?;
    let (revision, document) = now.map(|now| (now.revision, now.document)).unwrap_or_default();
    if wanted.revision != revision {
        return Err(ObjectError::ConfigChanged(wanted.revision).into());
    }
    // One that this release does not understand counts as none.
    let old = schema.parse(&document, Scope::Shared).unwrap_or_default();
    let changes = changes(schema, &old.values, &new.reject_unknown(&old).map_err(refused)?);
    let revision = match wanted.dry_run || wanted.document == document {
        true => revision,
        false => {
            let objects = Objects::new(write.clone());
            objects.set_config(revision, (wanted.document, wanted.message), caller).await?
        }
    };
    Ok(wire::ConfigChanged { revision, changes })
}

/// The effect of a new document on a node without local settings.
fn changes(schema: &Schema, old: &Values, new: &Values) -> Vec<wire::SettingChange> {
    let changed = schema.settings().filter(|setting| old.of(setting) != new.of(setting));
    changed
        .map(|setting| wire::SettingChange {
            name: setting.name.clone(),
            from: old.of(setting).clone(),
            to: new.of(setting).clone(),
            restart: setting.scope != Scope::Live,
        })
        .collect()
}
