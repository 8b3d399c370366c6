//! Repository indexes: parsing never panics, and never yields a path that leaves the tree.

use std::path::Component;
use stead_mirror_sync::index::{
    Entry, FileListLine, Format, Release, parse_alpine, parse_checksums, parse_file_list, split_clearsigned,
};

fn check(entry: &Entry) {
    assert!(entry.path.split('/').all(|part| !matches!(part, "" | "." | "..")));
}

pub fn run(bytes: &[u8]) {
    let visit = &mut |entry| {
        check(&entry);
        Ok(())
    };
    for format in [Format::Apt, Format::Rpm, Format::Pacman] {
        let _ = format.parse(bytes, visit);
    }
    let _ = (parse_alpine(bytes, visit), parse_checksums(bytes, visit));
    let _ = parse_file_list(bytes, &mut |line| {
        let mut parts = FileListLine::parse(line).into_iter().flat_map(|line| line.path.components());
        assert!(parts.all(|part| matches!(part, Component::Normal(_))));
    });
    let text = String::from_utf8_lossy(bytes);
    let _ = split_clearsigned(&text);
    if let Ok(release) = Release::parse(text.into()) {
        release.entries.iter().for_each(check);
    }
}
