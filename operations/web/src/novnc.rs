//! Serves the scripts of Debian's `novnc` package, which show displays and virtual machines' screens.

use bytes::Bytes;

const DIRECTORY: &str = "/usr/share/novnc";

/// The script at a path below `/novnc/`, if the package is installed.
pub(crate) async fn script(path: &str) -> Option<Bytes> {
    let name = path.strip_prefix("/novnc/")?;
    let is_plain = |part: &str| {
        !part.is_empty() && part.bytes().all(|byte| byte.is_ascii_alphanumeric() || b"_-".contains(&byte))
    };
    let is_library = name.starts_with("core/") || name.starts_with("vendor/");
    if !is_library || !name.strip_suffix(".js")?.split('/').all(is_plain) {
        return None;
    }
    tokio::fs::read(format!("{DIRECTORY}/{name}")).await.ok().map(Bytes::from)
}
