//! Repository indexes: parsing never panics, and never yields a path that leaves the tree.
#![no_main]

use libfuzzer_sys::fuzz_target;
use stead_mirror_sync::index::{Entry, Format, Release, split_clearsigned};

fn check(entry: &Entry) {
    assert!(entry.path.split('/').all(|part| !matches!(part, "" | "." | "..")));
}

fuzz_target!(|bytes: &[u8]| {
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
});
