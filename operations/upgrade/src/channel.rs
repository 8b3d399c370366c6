//! The release channel: a signed file from `cargo xtask release` that names the current release and its packages.

use crate::build::{Build, parse_version};
use crate::errors::channel_error;
use crate::package::MAX_BYTES;
use crate::service::Upgrades;
use crate::stage::{Verified, cannot_store};
use crate::trust::MAX_SIGNATURE_BYTES;
use crate::{download, trust};
use schemars::JsonSchema;
use serde::{Deserialize, Serialize};
use std::cmp::Ordering;
use std::io::{ErrorKind, Write};
use std::path::Path;
use stead_event::Timestamp;
use stead_module::api::ApiError;
use stead_runtime::blocking;
use url::Url;

const SYSTEM_FILE: &str = "/etc/stead/upgrade-channel";
const MAX_CHANNEL_BYTES: usize = 64 << 10;

/// Later releases may add fields.
#[derive(Clone, Deserialize)]
pub struct ChannelFile {
    pub version: String,
    commit: Option<String>,
    commit_time: Option<u64>,
    packages: Vec<Entry>,
}

#[derive(Clone, Deserialize)]
struct Entry {
    architecture: String,
    format: String,
    /// Relative to the channel file.
    path: String,
    bytes: u64,
    sha256: String,
}

/// A channel file whose signature this node has verified.
#[derive(Clone)]
pub struct Found {
    pub file: ChannelFile,
    url: Url,
    checked: Timestamp,
}

/// The release in a node's channel.
#[derive(Serialize, Deserialize, JsonSchema)]
pub struct ChannelRelease {
    /// The URL of the channel file.
    pub channel: String,
    pub version: String,
    pub commit: Option<String>,
    /// Whether an online node runs an older release.
    pub is_newer: bool,
    #[schemars(with = "String")]
    pub checked: Timestamp,
}

impl std::fmt::Display for ChannelRelease {
    fn fmt(&self, formatter: &mut std::fmt::Formatter<'_>) -> std::fmt::Result {
        let version = &self.version;
        match self.is_newer {
            true => write!(formatter, "Stead {version} is available. `stead cluster upgrade` installs it."),
            false => write!(formatter, "No newer release: the channel offers Stead {version}."),
        }
    }
}

impl ChannelFile {
    fn parse(json: &[u8]) -> Result<Self, String> {
        let file: Self = serde_json::from_slice(json).map_err(|error| error.to_string())?;
        parse_version(&file.version)?;
        Ok(file)
    }

    /// Whether the release has a higher version, or the same version and a later commit.
    pub fn supersedes(&self, build: &Build) -> bool {
        build.compare_with(&self.version, self.commit_time) == Ok(Ordering::Less)
    }
}

impl Found {
    pub fn describe<'a>(&self, mut builds: impl Iterator<Item = &'a Build>) -> ChannelRelease {
        ChannelRelease {
            channel: self.url.to_string(),
            version: self.file.version.clone(),
            commit: self.file.commit.clone(),
            is_newer: builds.any(|build| self.file.supersedes(build)),
            checked: self.checked,
        }
    }
}

fn parse_url(bytes: Vec<u8>) -> Result<Url, String> {
    let text = stead_module::encoding::utf8(bytes).map_err(|error| error.to_string())?;
    stead_release::channel_url(stead_text::strip_bom(&text).trim())
}

/// The data directory's file takes precedence over the host's. Blocks.
fn configured_url(data: &Path) -> Result<Url, ApiError> {
    for path in [&data.join("upgrade-channel"), Path::new(SYSTEM_FILE)] {
        let bytes = match std::fs::read(path) {
            Err(error) if error.kind() == ErrorKind::NotFound => continue,
            bytes => bytes.map_err(|error| error.to_string()),
        };
        let url = bytes.and_then(parse_url);
        return url.map_err(|error| channel_error(format!("cannot read {}: {error}", path.display())));
    }
    Err(channel_error("this node has no release channel").next(format!(
        "write a channel's URL to {SYSTEM_FILE}, or give a package: `stead cluster upgrade PACKAGE`"
    )))
}

impl Upgrades {
    async fn signature_of(&self, url: &Url) -> Result<Vec<u8>, ApiError> {
        let mut signature = url.clone();
        signature.set_path(&format!("{}.sig", url.path()));
        download::read(self.host.tasks(), &signature, MAX_SIGNATURE_BYTES).await
    }

    /// Downloads the channel file. Nothing parses it before its signature is verified.
    pub async fn read_channel(&self) -> Result<Found, ApiError> {
        self.host.registry().require_promoted("check for releases")?;
        let data = self.host.data().to_owned();
        let directory = data.clone();
        let url = blocking(move || configured_url(&directory)).await?;
        let json = download::read(self.host.tasks(), &url, MAX_CHANNEL_BYTES).await?;
        let signature = self.signature_of(&url).await?;
        let failed = |error| cannot_store("the channel file", &error);
        let mut copy = self.temporary_file().map_err(failed)?;
        let checked = self.host.context().now();
        blocking(move || {
            copy.write_all(&json).map_err(failed)?;
            trust::verify(&data, url.as_str(), copy.path(), &signature)?;
            let file = ChannelFile::parse(&json)
                .map_err(|error| channel_error(format!("{url} is not a channel file: {error}")))?;
            Ok(Found { file, url, checked })
        })
        .await
    }

    /// Downloads one package, and checks it against its signature and the channel file.
    pub async fn download(&self, found: &Found, architecture: &str) -> Result<Verified, ApiError> {
        let ChannelFile { version, packages, .. } = &found.file;
        let is_usable = |entry: &&Entry| entry.architecture == architecture && entry.format == "deb";
        let entry = packages.iter().find(is_usable);
        let entry = entry.ok_or_else(|| {
            channel_error(format!("release {version} has no deb package for {architecture}"))
        })?;
        let url = found.url.join(&entry.path);
        let url = url.map_err(|error| channel_error(format!("invalid path in the channel file: {error}")))?;
        let signature = self.signature_of(&url).await?;
        let content = download::open(self.host.tasks(), &url, entry.bytes.min(MAX_BYTES) as usize).await?;
        let received = self.receive(content).await?;
        // An incomplete copy on the server must not be mistaken for a forgery.
        if received.size != entry.bytes {
            return Err(channel_error(format!(
                "{url} is incomplete: it has {} of {} bytes",
                received.size, entry.bytes
            )));
        }
        let verified = self.verify(received, signature).await?;
        // A server could substitute the signed package of another release.
        let label = &verified.label;
        if verified.sha256 != entry.sha256 || label.version != *version || label.architecture != architecture
        {
            return Err(channel_error(format!("{url} is not the package that the channel file names")));
        }
        Ok(verified)
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn only_a_later_release_supersedes_a_build() {
        let running = Build::new("0.9.0", None, Some(100), 2);
        let supersedes = |version: &str, time: u64| {
            let json =
                format!(r#"{{"version": "{version}", "commit_time": {time}, "packages": [], "new": 1}}"#);
            ChannelFile::parse(json.as_bytes()).map(|file| file.supersedes(&running))
        };
        assert_eq!(supersedes("0.10.0", 1), Ok(true));
        assert_eq!(supersedes("0.9.0", 101), Ok(true));
        assert_eq!(supersedes("0.9.0", 100), Ok(false));
        assert_eq!(supersedes("0.9.0-rc.1", 200), Ok(false));
        assert!(supersedes("latest", 200).is_err());
    }

    #[test]
    fn the_url_is_read_as_editors_save_it() {
        let url = "https://example.org/stead/stable.json";
        assert_eq!(parse_url(format!("\u{feff} {url}\r\n\r\n").into()).unwrap().as_str(), url);
        for text in [
            "",
            "example.org",
            "file:///etc/passwd",
            "https://a:b@example.org/stable.json",
            "https://example.org/stead",
            "https://example.org/stable.json?token=1",
            "http://a/a.json\nhttp://b/b.json",
        ] {
            assert!(parse_url(text.into()).is_err(), "{text}");
        }
    }
}
