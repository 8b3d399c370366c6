//! The owner and mode of files that have none, such as those from S3 and WebDAV.

use schemars::JsonSchema;
use serde::{Deserialize, Serialize};
use stead_view::{Names, ViewError};

/// The bucket configuration document that holds the default owner and modes.
pub const FILE_DEFAULTS: &str = "stead-file-defaults";

/// A bucket's defaults. An absent field leaves the choice to the protocol.
#[derive(Clone, Debug, Default, PartialEq, Serialize, Deserialize, JsonSchema)]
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
    pub file_mode: Option<String>,
    /// The permissions of directories in octal, such as `2775`.
    #[serde(skip_serializing_if = "Option::is_none")]
    pub directory_mode: Option<String>,
}

impl FileDefaults {
    /// The defaults of a bucket.
    pub fn read(names: &Names, bucket: &str) -> Result<Self, ViewError> {
        let document = names.config(bucket, FILE_DEFAULTS)?;
        Ok(document.and_then(|text| serde_json::from_str(&text).ok()).unwrap_or_default())
    }

    /// The default mode of a directory or of a regular file.
    pub fn mode(&self, is_directory: bool) -> Option<u32> {
        let text = if is_directory { &self.directory_mode } else { &self.file_mode };
        u32::from_str_radix(text.as_deref()?, 8).ok()
    }
}
