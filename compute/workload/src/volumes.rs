//! The names of the volumes that a Compose file does not declare.

use std::fmt::Write;

const MAX_NAME_BYTES: usize = 63;
const SEPARATOR: &str = "--";

/// The reason that an app has an undeclared volume. Its name is `APP.ORIGIN.PATH`.
#[derive(Clone, Copy, Debug, PartialEq)]
pub enum VolumeOrigin {
    /// An anonymous volume, or a `VOLUME` of the image. Each replica has its own directory in it.
    Anonymous,
    /// Like [`Self::Anonymous`], but added by the node that accepted the revision.
    Image,
    /// An imported directory or file that the app can write to.
    Directory,
    /// An imported directory or file that the app only reads.
    Copy,
}

impl VolumeOrigin {
    /// The start of the names of an app's volumes with this origin.
    pub fn prefix(self, app: &str) -> String {
        let word = match self {
            Self::Anonymous => "anon",
            Self::Image => "image",
            Self::Directory => "dir",
            Self::Copy => "copy",
        };
        format!("{app}.{word}.")
    }

    /// Whether this is the origin of an app's volume.
    pub fn matches(self, app: &str, volume: &str) -> bool {
        volume.starts_with(&self.prefix(app))
    }

    /// The volume for a path with `/` as its separator. Different paths have different names.
    pub fn name(self, app: &str, path: &str) -> String {
        let is_allowed = |c: char| c.is_ascii_alphanumeric() || "._-/".contains(c);
        let name = self.prefix(app) + &path.replace(|c| !is_allowed(c), "_").replace('/', SEPARATOR);
        let is_ambiguous =
            ["--", "-/", "/-"].iter().any(|part| path.contains(part)) || !path.chars().all(is_allowed);
        if !is_ambiguous && name.len() <= MAX_NAME_BYTES {
            return name;
        }
        // FNV-1a, because the result is stored and must never change.
        let hash = path.bytes().fold(0xcbf2_9ce4_8422_2325_u64, |hash, byte| {
            (hash ^ u64::from(byte)).wrapping_mul(0x100_0000_01b3)
        });
        let mut short = format!("{name:.0$}", MAX_NAME_BYTES - 13);
        let _ = write!(short, "_{:012x}", hash >> 16);
        short
    }

    /// Whether `volume` is that of a path below `path`.
    pub fn is_below(self, app: &str, path: &str, volume: &str) -> bool {
        let rest = volume.strip_prefix(&self.name(app, path));
        rest.is_some_and(|rest| {
            rest.starts_with(SEPARATOR) != path.is_empty() && !rest.is_empty() && !rest.starts_with("..")
        })
    }
}
