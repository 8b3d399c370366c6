//! The owner and mode of files that have none, such as those from S3 and WebDAV.

mod api;
mod cli;

use stead_module::Manifest;
use stead_module::api::ApiError;
use stead_module::auth::access::files::{FILE_DEFAULTS, FileDefaults};
use stead_module::resources::{self, BucketDocument, Stage, Value};

pub fn declare(manifest: Manifest) -> Manifest {
    let document = BucketDocument::new(FILE_DEFAULTS, normalize);
    manifest
        .routes(api::routes())
        .resource(resources::Kind::new("bucket.files", Stage::Data, document).for_tenants())
        .declare(stead_cli::Commands::new(cli::run).group(stead_cli::Group::Data))
}

fn normalize(definition: Value) -> Result<Value, ApiError> {
    let defaults = validated(resources::decode(&definition)?)?;
    Ok(resources::json!(defaults))
}

/// Checks the values, and spells the modes with four digits. An upload must not become a setuid program.
fn validated(mut defaults: FileDefaults) -> Result<FileDefaults, ApiError> {
    if [defaults.uid, defaults.gid].contains(&Some(u32::MAX)) {
        return Err(ApiError::invalid(format!("{} is not a valid user or group id", u32::MAX)));
    }

    let modes =
        [("file", &mut defaults.file_mode, 0o777), ("directory", &mut defaults.directory_mode, 0o3777)];
    for (kind, text, max) in modes {
        let Some(text) = text else { continue };
        let mode = u32::from_str_radix(text, 8).ok().filter(|mode| *mode <= max);
        let mode = mode.ok_or_else(|| {
            ApiError::invalid(format!("invalid {kind} mode {text:?}"))
                .next(format!("use an octal number from 0000 to {max:04o}"))
        })?;
        *text = format!("{mode:04o}");
    }
    Ok(defaults)
}
