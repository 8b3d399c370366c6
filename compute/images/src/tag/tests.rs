//! Tests of the order of tags.

use super::{Version, fuzz_tags};
use stead_runtime::Rng;

fn successors(tag: &str, tags: &str) -> String {
    Version::parse(tag).unwrap().successors(tags.split(' ')).join(" ")
}

#[test]
fn successors_have_the_same_shape_and_higher_numbers() {
    let tags = "1.9 1.10 1.11-rc1 1.11.0 2.0 3.1 2024.1 v1.12 1.12-slim 17 1..2 99999999999999999999.1";
    for (tag, expected) in [
        ("1.8", "1.10 3.1"),
        ("3.1", ""),
        ("v1.2", "v1.12"),
        ("1.2-slim", "1.12-slim"),
        ("16", "17"),
        ("2023.12", "2024.1"),
    ] {
        assert_eq!(successors(tag, tags), expected, "{tag}");
    }
}

#[test]
fn common_tag_families_have_successors() {
    for (old, new) in [
        ("2.14.2-ls236", "2.15.1-ls250"),
        ("2.14.2-ls99", "2.14.2-ls100"),
        ("4.6.5-r1-ls334", "4.6.7-r0-ls350"),
        ("v0.21.1-ls7", "v0.22.0-ls9"),
        ("arm64v8-1.2.3-ls3", "arm64v8-1.2.4-ls4"),
        ("10.9.11ubu2204-ls30", "10.10.3ubu2404-ls45"),
        ("1.40.2.8395-c67dce28e-ls213", "1.41.0.8992-8463ad060-ls233"),
        ("16.2-alpine3.19", "16.4-alpine3.20"),
        ("16.2.0-debian-12-r9", "16.2.0-debian-12-r10"),
        ("php8.2-1.5", "php8.2-1.6"),
        ("pg16", "pg17"),
        ("20240115", "20240302"),
        ("2024-01-15", "2024-11-02"),
        ("RELEASE.2024-01-16T16-07-38Z", "RELEASE.2024-01-16T17-01-02Z"),
    ] {
        assert_eq!(successors(old, new), new);
        assert_eq!(successors(new, old), "", "{new}");
    }
}

#[test]
fn prereleases_and_other_variants_are_no_successors() {
    for (tag, others) in [
        ("2.14.2-ls236", "develop-2.16.0-ls9 2.16.0-nightly-ls300 2.16.0-rc1-ls300 amd64-2.16.0-ls300"),
        ("6.5-php8.2-apache", "6.6-php8.3-apache 6.6-php8.2-fpm"),
        ("1.2-jdk-17", "1.3-jdk-21"),
        ("16.2-alpine3.19", "16.4-alpine 16.4-bookworm 17rc1-alpine3.20"),
        ("arm32v6-1.2", "arm32v7-1.2 arm64v8-1.3"),
        ("1.0-rc1", "1.0-rc2 1.1-rc1"),
        ("3.12.0b1", "3.13.0b1"),
        ("nightly-1.0-ls1", "nightly-1.1-ls2"),
    ] {
        assert_eq!(successors(tag, others), "", "{tag}");
    }
}

#[test]
fn a_random_repository_yields_the_highest_release_of_the_same_family() {
    const FAMILIES: [&str; 7] =
        ["V-lsN", "vV-lsN", "V-r0-lsN", "V-alpine3.N", "V-php8-rN", "V-php9-rN", "amd64-V-lsN"];
    const PRERELEASES: [&str; 3] = ["V-rcN", "V-beta.N", "nightly-V-lsN"];

    let rng = Rng::seeded(2);
    let release = |patterns: &[&'static str]| {
        let pattern = patterns[rng.below(patterns.len() as u64) as usize];
        let [minor, build] = [rng.below(12), rng.below(120)];
        let tag = pattern.replace('V', &format!("1.{minor}")).replace('N', &build.to_string());
        (pattern, (minor, build), tag)
    };

    for _ in 0..500 {
        let (family, order, tag) = release(&FAMILIES);
        let all = Vec::from_iter((0..30).flat_map(|_| [release(&FAMILIES), release(&PRERELEASES)]));
        let highest = all.iter().filter(|other| other.0 == family && other.1 > order).max();

        let tags = Vec::from_iter(all.iter().map(|other| other.2.as_str())).join(" ");
        assert_eq!(successors(&tag, &tags), highest.map_or("", |other| other.2.as_str()), "{tag}");
    }
}

#[test]
fn random_tags_are_ordered_consistently() {
    let rng = Rng::seeded(1);
    for _ in 0..5000 {
        let text = rng.bytes::<40>().map(|byte| b"0129..v--rcTZ  \xff"[usize::from(byte) % 16]);
        fuzz_tags(&String::from_utf8_lossy(&text));
    }
}
