//! The [short paths](ShortPath) of SMB users, as absolute paths in Samba's namespace. Samba knows an open or changed file
//! only by the path that its client used.

use crate::feed::path_of;
use crate::logins::Principal;
use stead_event::{Position, Tenant};
use stead_module::Host;
use stead_module::auth::access::ShortPath;

/// The short paths of one user on one share.
#[derive(Default)]
pub struct ShortPaths {
    /// The position of the system log, which holds the shares, when the paths were read.
    read_at: Option<Position>,
    paths: Vec<ShortPath>,
}

impl ShortPaths {
    /// The current paths.
    pub fn get(
        &mut self,
        host: &Host,
        principal: &Principal,
        bucket: &str,
        mount_point: &str,
    ) -> &[ShortPath] {
        let position = host.context().views.position(&Tenant::system());
        if self.read_at == Some(position) {
            return &self.paths;
        }

        match principal.identity(host) {
            Ok(who) => {
                let absolute = |path: &ShortPath| ShortPath {
                    bucket: path.bucket.clone(),
                    real: path_of(mount_point, &path.real),
                    short: path_of(mount_point, &path.short),
                };
                self.paths =
                    who.short_paths().iter().filter(|path| path.bucket == bucket).map(absolute).collect();
                self.read_at = Some(position);
            }
            // The user's open files keep their paths.
            Err(error) => tracing::debug!(%error, "cannot read the shared folders of an SMB user"),
        }
        &self.paths
    }
}

/// The real form of a path that a client used.
pub fn expand(paths: &[ShortPath], path: &str) -> String {
    paths.iter().find_map(|short| short.expand(path)).unwrap_or_else(|| path.to_owned())
}

/// The form of a real path for a user who watches a directory. Only a watch that was set by the full path gets that.
pub fn shown(paths: &[ShortPath], watched: &str, real: &str) -> String {
    let mut unknown = paths.iter().filter(|path| !path.is_known_from(&format!("{watched}/")));
    unknown.find_map(|path| path.shorten(real)).unwrap_or_else(|| real.to_owned())
}
