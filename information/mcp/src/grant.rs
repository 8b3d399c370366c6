//! Paths, and the folders in which an assistant may change files.

use stead_module::api::ApiError;
use stead_module::{Failure, codes};

const MAX_FOLDERS: usize = 32;

/// Splits `BUCKET/KEY`. The key may be empty.
pub fn split(path: &str) -> (&str, &str) {
    let path = path.trim_start_matches('/');
    path.split_once('/').unwrap_or((path, ""))
}

/// Keys may have such segments, but file protocols and people would read them as other paths.
fn is_plain(path: &str) -> bool {
    let path = path.strip_suffix('/').unwrap_or(path);
    !path.contains(char::is_control) && !path.split('/').any(|segment| ["", ".", ".."].contains(&segment))
}

/// Each folder is `BUCKET/` or `BUCKET/FOLDER/`.
#[derive(Default)]
pub struct Grant(pub Vec<String>);

impl Grant {
    pub fn new(folders: impl Iterator<Item = impl AsRef<str>>) -> Result<Self, ApiError> {
        let mut all = Vec::new();
        for folder in folders {
            let folder = folder.as_ref().trim_start_matches('/');
            if !is_plain(folder) || all.len() == MAX_FOLDERS {
                let message = format!("cannot allow changes in {folder:?}");
                return Err(
                    ApiError::invalid(message).next(format!("name up to {MAX_FOLDERS} buckets or folders"))
                );
            }
            all.push(format!("{}/", folder.trim_end_matches('/')));
        }
        Ok(Self(all))
    }

    /// Returns the bucket and the key of a path that may be changed.
    pub fn check<'a>(&self, path: &'a str) -> Result<(&'a str, &'a str), Failure> {
        let path = path.trim_start_matches('/');
        if !is_plain(path) {
            return Err(
                Failure::new(codes::INVALID, format!("{path:?} is not a plain path")).next("use BUCKET/KEY")
            );
        }
        if !self.0.iter().any(|folder| path.len() > folder.len() && path.starts_with(folder)) {
            let message =
                format!("the user has allowed changes only to what is inside {}", self.0.join(", "));
            return Err(Failure::new(codes::ACCESS_DENIED, message).next("ask the user"));
        }
        Ok(split(path))
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn a_grant_covers_only_what_is_within_its_folders() {
        let grant = Grant::new(["home/ana/Notes", "/scratch/"].iter()).unwrap();
        assert_eq!(grant.check("/home/ana/Notes/a/b.md").unwrap(), ("home", "ana/Notes/a/b.md"));
        assert!(grant.check("scratch/folder/").is_ok());
        for path in
            ["home/ana/Notes2/a", "home/ana/Notes/", "home/ana/Notes/../a", "scratch//a", "scratch", ""]
        {
            assert!(grant.check(path).is_err(), "{path}");
        }
        assert!(Grant::default().check("scratch/a").is_err());
        assert!(Grant::new([""].iter()).is_err() && Grant::new(["/"].iter()).is_err());
    }
}
