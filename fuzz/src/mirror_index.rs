//! Repository indexes: parsing never panics, and never yields a path that leaves the tree.

use stead_mirror_sync::index::{Entry, Format, Release, split_clearsigned};

fn check(entry: &Entry) {
    assert!(entry.path.split('/').all(|part| !matches!(part, "" | "." | "..")));
}

pub fn run(bytes: &[u8]) {
    for format in [Format::Apt, Format::Rpm, Format::Pacman] {
        let _ = format.parse(bytes, &mut |entry| {
            check(&entry);
            Ok(())
        });
    }
    let text = String::from_utf8_lossy(bytes);
    let _ = split_clearsigned(&text);
    if let Ok(release) = Release::parse(text.into()) {
        release.entries.iter().for_each(check);
    }
}
