//! Chooses the `Content-Type` of a file.

use std::path::Path;

const BINARY: &str = "application/octet-stream";

/// Corrects the general table for extensions that it lacks, or that mean something else on a mirror.
pub(super) fn of(path: impl AsRef<Path>) -> &'static str {
    let extension = path.as_ref().extension().unwrap_or_default();
    match extension.to_string_lossy().to_ascii_lowercase().as_str() {
        "rpm" | "drpm" => "application/x-redhat-package-manager",
        "zst" => "application/zstd",
        "zsync" => "application/x-zsync",
        "tgz" => "application/gzip",
        "repo" | "dsc" | "changes" | "manifest" | "md5" | "sha256" | "sha512" => "text/plain",
        // Alpine packages, disk images, boot modules and public keys.
        "apk" | "raw" | "box" | "mod" | "pub" | "src" | "udeb" => BINARY,
        other => mime_guess::from_ext(other).first_raw().unwrap_or(BINARY),
    }
}

#[cfg(test)]
mod tests {
    #[test]
    fn mirror_files_have_suitable_types() {
        for (path, expected) in [
            ("a.x86_64.RPM", "application/x-redhat-package-manager"),
            ("a.deb", super::BINARY),
            ("a.iso", super::BINARY),
            ("a.apk", super::BINARY),
            ("a.raw", super::BINARY),
            ("Release", super::BINARY),
            ("a.pkg.tar.zst", "application/zstd"),
            ("a.sig", "application/pgp-signature"),
            ("a.asc", "application/pgp-signature"),
            ("a.torrent", "application/x-bittorrent"),
            ("a.zsync", "application/x-zsync"),
            ("a.repo", "text/plain"),
            ("index.html", "text/html"),
        ] {
            assert_eq!(super::of(path), expected, "{path}");
        }
    }
}
