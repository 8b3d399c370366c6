//! Finds the top-level index of the repository that a path belongs to. No I/O.

/// A suite's name has at most this many components, as in `stable/updates`.
const MAX_SUITE_DEPTH: usize = 2;

/// The indexes that may have the checksum of a file below `dists/SUITE/` or `repodata/`. The first that exists applies.
pub fn above(path: &str) -> Vec<String> {
    let mut directories: Vec<_> = path.split('/').collect();
    directories.pop();
    let file = |depth: usize, name: &str| format!("{}/{name}", directories[..depth].join("/"));

    let Some(position) = directories.iter().rposition(|name| matches!(*name, "dists" | "repodata")) else {
        return Vec::new();
    };
    let depth = position + 1;
    if directories[position] == "repodata" {
        return vec![file(depth, "repomd.xml")];
    }

    // The directories within a suite may have a `Release` too, but never an `InRelease`.
    let suites = depth + 1..=directories.len().min(depth + MAX_SUITE_DEPTH);
    let inline = suites.clone().rev().map(|depth| file(depth, "InRelease"));
    inline.chain(suites.map(|depth| file(depth, "Release"))).collect()
}

/// Whether the file is itself a top-level index.
pub fn is_index(path: &str) -> bool {
    above(path).iter().any(|index| index == path)
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn files_belong_to_the_index_of_their_repository() {
        assert_eq!(above("os/repodata/primary.xml.gz"), ["os/repodata/repomd.xml"]);
        assert_eq!(above("dists/a/Release.gpg"), ["dists/a/InRelease", "dists/a/Release"]);
        assert_eq!(
            above("dists/a/b/c/Packages"),
            ["dists/a/b/InRelease", "dists/a/InRelease", "dists/a/Release", "dists/a/b/Release"]
        );
        for path in ["", "dists", "dists/README", "pool/a.deb"] {
            assert!(above(path).is_empty(), "{path}");
        }

        assert!(is_index("repodata/repomd.xml") && is_index("debian/dists/a/InRelease"));
        assert!(!is_index("dists/a/main/installer.iso") && !is_index("Release"));
    }
}
