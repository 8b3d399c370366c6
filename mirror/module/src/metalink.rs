//! Metalink documents with the size and hash of a file.
//!
//! Hashes come from the [agreement](crate::agreement) of the manifests. Edges are asked only about unlisted files.

use crate::probe::Prober;
use crate::public::{Response, respond, text};
use base64::Engine;
use base64::prelude::BASE64_STANDARD;
use http::header::{CONTENT_DISPOSITION, CONTENT_LENGTH, LAST_MODIFIED};
use http::{HeaderMap, HeaderValue, Method, StatusCode};
use percent_encoding::{NON_ALPHANUMERIC, utf8_percent_encode};
use quick_xml::escape::escape;
use sha2::{Digest, Sha256};
use std::os::unix::fs::MetadataExt;
use std::time::{Duration, UNIX_EPOCH};
use stead_mirror_edge::Site;
use stead_mirror_fleet::Sample;
use stead_mirror_fleet::route::{self, Link, METALINK_TYPE};

/// The only file for which dnf requests a Metalink.
const REPOMD: &str = "repomd.xml";
const MIRRORMANAGER: &str = "http://fedorahosted.org/mirrormanager";
const TIMEOUT: Duration = Duration::from_secs(4);
/// The largest file that is downloaded from an edge that sends no digest.
const MAX_DOWNLOAD_BYTES: u64 = 1 << 20;

pub fn file_name(path: &str) -> &str {
    path.rsplit('/').next().unwrap_or(path)
}

/// The document for a file that this member serves itself.
pub async fn local(site: &Site, project: &str, path: &str, link: Link) -> Response {
    let Ok((metadata, digest)) = site.describe(project, path).await else {
        return text(StatusCode::NOT_FOUND, "no mirror has this file");
    };
    let mut sources = Sources::unverified(&[link]);
    sources.add_version(Version {
        size: metadata.len(),
        modified: metadata.mtime().try_into().unwrap_or(0),
        sha256: digest.map(hex::encode),
    });
    sources.response(file_name(path))
}

/// One version of a file.
#[derive(Clone, PartialEq)]
pub struct Version {
    pub size: u64,
    /// In Unix seconds.
    pub modified: u64,
    /// In hexadecimal.
    pub sha256: Option<String>,
}

impl Version {
    /// Equal for copies that clients may combine. It includes the size, because a wrong one would fail the download.
    pub fn content(&self) -> (u64, Option<&str>) {
        (self.size, self.sha256.as_deref())
    }

    /// Asks an edge about an encoded path. The error is the status for the client.
    ///
    /// An edge with a manifest omits the digest of a damaged file, so its files are never hashed here.
    pub async fn fetch(
        prober: &Prober,
        base: &str,
        path: &str,
        has_manifest: bool,
    ) -> Result<Self, StatusCode> {
        let request = async |method| match prober.exchange(method, base, path, true, TIMEOUT).await {
            Ok((parts, body)) if parts.status == StatusCode::OK => {
                let version = Self::from_headers(&parts.headers).ok_or(StatusCode::SERVICE_UNAVAILABLE)?;
                Ok((version, body))
            }
            Ok((parts, _)) if !parts.status.is_server_error() => Err(StatusCode::NOT_FOUND),
            _ => Err(StatusCode::SERVICE_UNAVAILABLE),
        };
        let (version, _) = request(Method::HEAD).await?;
        if has_manifest || version.sha256.is_some() || version.size > MAX_DOWNLOAD_BYTES {
            return Ok(version);
        }
        let (version, body) = request(Method::GET).await?;
        let sha256 = Some(stead_runtime::blocking(move || hex::encode(Sha256::digest(body))).await);
        Ok(Self { sha256, ..version })
    }

    fn from_headers(headers: &HeaderMap) -> Option<Self> {
        let header = |name: &str| headers.get(name)?.to_str().ok();
        let modified = header(LAST_MODIFIED.as_str())
            .and_then(|date| httpdate::parse_http_date(date).ok()?.duration_since(UNIX_EPOCH).ok());
        let digest = header("repr-digest")
            .and_then(|value| value.strip_prefix("sha-256=:")?.strip_suffix(':'))
            .and_then(|value| BASE64_STANDARD.decode(value).ok());
        Some(Self {
            size: header(CONTENT_LENGTH.as_str())?.parse().ok()?,
            modified: modified.unwrap_or_default().as_secs(),
            sha256: digest.filter(|digest| digest.len() == 32).map(hex::encode),
        })
    }

    fn metalink3(&self) -> String {
        let hash = |hash| format!("<verification><hash type=\"sha256\">{hash}</hash></verification>");
        format!(
            "<mm0:timestamp>{}</mm0:timestamp><size>{}</size>{}",
            self.modified,
            self.size,
            self.sha256.as_ref().map(hash).unwrap_or_default()
        )
    }
}

/// Links in order of preference. Each has the index of its entry in `versions`.
#[derive(Default)]
pub struct Sources {
    /// Empty if nothing is known about the file. The first is the preferred one.
    versions: Vec<Version>,
    links: Vec<(usize, Link)>,
}

impl Sources {
    /// Links to a file whose size and hash are unknown.
    pub fn unverified(links: &[Link]) -> Self {
        Self { versions: Vec::new(), links: links.iter().map(|link| (0, link.clone())).collect() }
    }

    /// Returns the version's index. Versions without a hash are all distinct.
    pub fn add_version(&mut self, version: Version) -> usize {
        let is_same = |known: &Version| known.sha256.is_some() && known.content() == version.content();
        self.versions.iter().position(is_same).unwrap_or_else(|| {
            self.versions.push(version);
            self.versions.len() - 1
        })
    }

    pub fn add_link(&mut self, version: usize, link: Link) {
        self.links.push((version, link));
    }

    /// A Metalink 4 document. It links only one version, because clients combine ranges from all links.
    pub fn response(&self, name: &str) -> Response {
        let sample = self.versions.first().map(|version| Sample {
            path: name.into(),
            size: version.size,
            sha256: version.sha256.clone().unwrap_or_default(),
        });
        let links = self.links.iter().filter(|(version, _)| *version == 0);
        let links: Vec<_> = links.map(|(_, link)| link.clone()).collect();
        let mut xml = route::metalink(name, sample.as_ref(), &links);
        if let (REPOMD, Some(end)) = (name, xml.rfind("</metalink>")) {
            xml.insert_str(end, &self.metalink3());
        }
        let mut response = respond(StatusCode::OK, METALINK_TYPE, xml);
        // Without its own name, the document would be saved in place of the file.
        let name = utf8_percent_encode(name, NON_ALPHANUMERIC);
        if let Ok(value) = HeaderValue::try_from(format!("attachment; filename*=UTF-8''{name}.meta4")) {
            response.headers_mut().insert(CONTENT_DISPOSITION, value);
        }
        response
    }

    /// The `files` element of Metalink 3, with MirrorManager's extensions. dnf reads only this element, and
    /// Metalink 4 clients skip it. It keeps the document's namespace, because aria2 fails on another one.
    fn metalink3(&self) -> String {
        let mut xml = format!("  <files xmlns:mm0=\"{MIRRORMANAGER}\">\n    <file name=\"{REPOMD}\">\n");
        if let Some((preferred, others)) = self.versions.split_first() {
            xml += &format!("      {}\n", preferred.metalink3());
            let alternate = |other: &Version| format!("<mm0:alternate>{}</mm0:alternate>", other.metalink3());
            if !others.is_empty() {
                let alternates: String = others.iter().map(alternate).collect();
                xml += &format!("      <mm0:alternates>{alternates}</mm0:alternates>\n");
            }
        }
        xml += "      <resources maxconnections=\"1\">\n";
        for ((_, Link { url, country }), preference) in self.links.iter().zip((1..=100).rev()) {
            let scheme = if url.starts_with("https:") { "https" } else { "http" };
            let location =
                country.as_ref().map(|code| format!(" location=\"{}\"", escape(code.to_uppercase())));
            xml += &format!(
                "        <url protocol=\"{scheme}\" type=\"{scheme}\"{} \
                 preference=\"{preference}\">{}</url>\n",
                location.unwrap_or_default(),
                escape(url)
            );
        }
        xml + "      </resources>\n    </file>\n  </files>\n"
    }
}
