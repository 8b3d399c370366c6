//! The owner and mode of files that have none, such as those from S3 and WebDAV.

mod api;
mod cli;

use crate::Kind;
use schemars::JsonSchema;
use serde::{Deserialize, Serialize};
use stead_module::Manifest;
use stead_module::api::ApiError;
use stead_module::resources::{self, BucketDocument, Stage, Value};
use stead_view::{Names, ViewError};

/// The bucket configuration document that holds the default owner and modes.
pub const FILE_DEFAULTS: &str = "stead-file-defaults";

/// A bucket's defaults. An absent field leaves the choice to the protocol.
#[derive(Clone, Default, PartialEq, Serialize, Deserialize, JsonSchema)]
#[serde(default, deny_unknown_fields)]
pub struct FileDefaults {
    /// The numeric user id.
    #[serde(skip_serializing_if = "Option::is_none")]
    pub uid: Option<u32>,
    /// The numeric group id.
    #[serde(skip_serializing_if = "Option::is_none")]
    pub gid: Option<u32>,
    /// The permissions of files in octal, such as `0664`.
    #[serde(skip_serializing_if = "Option::is_none")]
    file_mode: Option<String>,
    /// The permissions of directories in octal, such as `2775`.
    #[serde(skip_serializing_if = "Option::is_none")]
    directory_mode: Option<String>,
}

pub fn declare(manifest: Manifest) -> Manifest {
    let document = BucketDocument::new(FILE_DEFAULTS, normalize);
    manifest
        .routes(api::routes())
        .resource(resources::Kind::new("bucket.files", Stage::Data, document).for_tenants())
        .declare(stead_cli::Commands::new(cli::run).group(stead_cli::Group::Data))
}

fn normalize(definition: Value) -> Result<Value, ApiError> {
    let defaults = resources::decode::<FileDefaults>(&definition)?.validated()?;
    Ok(resources::json!(defaults))
}

impl FileDefaults {
    pub fn read(names: &Names, bucket: &str) -> Result<Self, ViewError> {
        let document = names.config(bucket, FILE_DEFAULTS)?;
        Ok(document.and_then(|text| serde_json::from_str(&text).ok()).unwrap_or_default())
    }

    pub fn mode(&self, kind: Kind) -> Option<u32> {
        let text = match kind {
            Kind::File => &self.file_mode,
            Kind::Directory => &self.directory_mode,
            _ => &None,
        };
        u32::from_str_radix(text.as_deref()?, 8).ok()
    }

    /// Checks the values, and spells the modes with four digits. An upload must not become a setuid program.
    fn validated(mut self) -> Result<Self, ApiError> {
        if [self.uid, self.gid].contains(&Some(u32::MAX)) {
            return Err(ApiError::invalid(format!("{} is not a valid user or group id", u32::MAX)));
        }
        let modes = [("file", &mut self.file_mode, 0o777), ("directory", &mut self.directory_mode, 0o3777)];
        for (kind, text, max) in modes {
            let Some(text) = text else { continue };
            let mode = u32::from_str_radix(text, 8).ok().filter(|mode| *mode <= max);
            let mode = mode.ok_or_else(|| {
                ApiError::invalid(format!("invalid {kind} mode {text:?}"))
                    .next(format!("use an octal number from 0000 to {max:04o}"))
            })?;
            *text = format!("{mode:04o}");
        }
        Ok(self)
    }
}
