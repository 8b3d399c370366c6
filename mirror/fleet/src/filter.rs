//! Predicts which paths rsync's filters keep, so that clients are not sent to a node that omits a file.

use crate::{Project, Selection};

impl Selection {
    /// Whether a copy with this selection includes a path, which is relative to the project and ends with
    /// a slash if it is a directory.
    pub fn covers(&self, project: &Project, path: &str) -> bool {
        let variant = self.variant.as_ref().and_then(|name| project.variants.get(name));
        let excluded = |path: &str, is_directory: bool| {
            let hit = |pattern: &String| matches(pattern, path, is_directory);
            let mut exclude =
                project.exclude.iter().chain(variant.iter().flat_map(|variant| &variant.exclude));
            !path.is_empty() && !path.ends_with('/') && exclude.any(hit) && !project.include.iter().any(hit)
        };
        // rsync does not descend into an excluded directory.
        let mut parents = path.match_indices('/').take(MAX_DEPTH).map(|(end, _)| &path[..end]);
        project.freshness.file.as_deref() == Some(path)
            || (self.spans(path) && !parents.any(|parent| excluded(parent, true)) && !excluded(path, false))
    }
}

/// Bounds the work for a requested path.
const MAX_DEPTH: usize = 32;

fn matches(pattern: &str, path: &str, is_directory: bool) -> bool {
    if is_directory && pattern.strip_suffix("/***").is_some_and(|parent| matches(parent, path, true)) {
        return true;
    }
    if pattern.ends_with('/') && !is_directory {
        return false;
    }
    let path = [b"/", path.as_bytes()].concat();
    let mut pattern = pattern.trim_end_matches('/').as_bytes();
    // `ends[i]` is set if the pattern so far can match up to byte i. Time is linear in the path.
    let mut ends = vec![pattern.starts_with(b"/") || pattern.starts_with(b"**")];
    ends.extend(path.iter().map(|byte| *byte == b'/' && !pattern.starts_with(b"/")));
    while !pattern.is_empty() && ends.contains(&true) {
        let length = match pattern {
            [b'*', ..] => pattern.iter().take_while(|byte| **byte == b'*').count(),
            [b'\\', _, ..] => 2,
            [b'[', _, rest @ ..] => rest.iter().position(|byte| *byte == b']').map_or(1, |end| end + 3),
            _ => 1,
        };
        let token;
        (token, pattern) = pattern.split_at(length);
        if token[0] == b'*' {
            for (i, byte) in path.iter().enumerate() {
                ends[i + 1] |= ends[i] && (length > 1 || *byte != b'/');
            }
        } else {
            for (i, byte) in path.iter().enumerate().rev() {
                ends[i + 1] = ends[i] && accepts(token, *byte);
            }
            ends[0] = false;
        }
    }
    ends[path.len()]
}

fn accepts(token: &[u8], byte: u8) -> bool {
    match token {
        b"?" => byte != b'/',
        [b'[', b'!' | b'^', class @ .., b']'] => byte != b'/' && !in_class(class, byte),
        [b'[', class @ .., b']'] => byte != b'/' && in_class(class, byte),
        _ => token.last() == Some(&byte),
    }
}

fn in_class(class: &[u8], byte: u8) -> bool {
    match class {
        [low, b'-', high, rest @ ..] => (*low..=*high).contains(&byte) || in_class(rest, byte),
        [member, rest @ ..] => *member == byte || in_class(rest, byte),
        [] => false,
    }
}
