//! Tests that need no root. `tests/cluster/compute/test_apps.py` runs containers.

use crate::{archive, dockerfile, ignore, logs};
use std::fs;
use std::path::Path;
use tar::{EntryType, Header};

fn hostile(entries: &[(&str, EntryType, &str)]) -> Vec<u8> {
    let mut builder = tar::Builder::new(Vec::new());
    for (name, kind, link) in entries {
        let mut header = Header::new_gnu();
        header.as_old_mut().name[..name.len()].copy_from_slice(name.as_bytes());
        header.as_old_mut().linkname[..link.len()].copy_from_slice(link.as_bytes());
        header.set_entry_type(*kind);
        header.set_size(0);
        header.set_mode(0o777);
        header.set_uid(0);
        header.set_gid(0);
        header.set_cksum();
        builder.append(&header, &[][..]).unwrap();
    }
    builder.into_inner().unwrap()
}

#[test]
fn an_archive_cannot_leave_its_directory() {
    let link = ("up", EntryType::Symlink, "..");
    for entries in [
        vec![("../victim", EntryType::Regular, "")],
        vec![link, ("up/victim", EntryType::Regular, "")],
        vec![link, ("up/.wh.victim", EntryType::Regular, "")],
        vec![("copy", EntryType::Link, "../victim")],
        vec![link, ("copy", EntryType::Link, "up/victim")],
    ] {
        let directory = tempfile::tempdir().unwrap();
        let (root, victim) = (directory.path().join("root"), directory.path().join("victim"));
        fs::create_dir(&root).and(fs::write(&victim, "intact")).unwrap();
        let error = archive::unpack(&hostile(&entries)[..], &root, true).unwrap_err();
        assert!(error.to_string().contains("outside the root"), "{error}");
        assert_eq!(fs::read_to_string(victim).unwrap(), "intact");
    }
}

#[test]
fn packing_follows_no_link_out_of_its_directory() {
    let directory = tempfile::tempdir().unwrap();
    let [root, copy, secret] = ["root", "copy", "secret"].map(|name| directory.path().join(name));
    fs::create_dir_all(root.join("site/empty"))
        .and(fs::create_dir(&copy))
        .and(fs::write(&secret, "private"))
        .unwrap();
    std::os::unix::fs::symlink(&secret, root.join("site/link")).unwrap();
    assert!(archive::pack(&root, &[("site/link".into(), "x".into())], Vec::new(), false).is_err());
    assert!(archive::read_text(&root, Path::new("../secret"), 100).is_err());
    let mut packed = Vec::new();
    archive::pack(&root, &[("site".into(), "/srv".into())], &mut packed, false).unwrap();
    archive::unpack(&packed[..], &copy, false).unwrap();
    assert!(copy.join("srv/link").is_symlink() && copy.join("srv/empty").is_dir());
}

#[test]
fn a_log_is_bounded_and_can_be_followed_across_files() {
    let directory = tempfile::tempdir().unwrap();
    let (mut offset, mut numbers) = (0, Vec::new());
    for round in 0..4 {
        let mut writer = logs::Writer::open(directory.path()).unwrap();
        (0..300).for_each(|line| writer.line(&format!("{:<10000}", round * 300 + line)));
        while let Some((lines, next)) =
            logs::read(directory.path(), Some(offset)).ok().filter(|(lines, _)| !lines.is_empty())
        {
            numbers.extend(lines.iter().map(|(_, text)| text.trim().parse::<u32>().unwrap()));
            offset = next;
        }
    }
    assert_eq!((numbers, crate::list(directory.path()).len()), (Vec::from_iter(0..1200), 2));
}

#[test]
fn dockerignore_follows_dockers_rules() {
    let text = "\u{feff}# note\r\n/build/\r\n*.md\n!README*.md\n**/*.py[cod]\ndocs/**\n!docs/api/index\n./a/../t?p\n";
    let rules = ignore::Rules::parse(text).unwrap();
    for path in ["build", "build/a/b", "a.md", "a.pyc", "x/y/a.pyo", "docs/a/b", "tmp/x"] {
        assert!(rules.excludes(path), "{path}");
    }
    for path in
        ["builder", "x/build", "x/a.md", "README.md", "a.py", "docs", "docs/api/index", "t/p", "# note"]
    {
        assert!(!rules.excludes(path), "{path}");
    }
    assert!(rules.may_include_below("docs/api") && !rules.may_include_below("build"));
    assert!(ignore::Rules::parse("a\n[b").is_err_and(|problem| problem.contains("line 2")));
}

fn images(text: &str, target: &str) -> Result<String, String> {
    let arguments = [("VERSION".to_owned(), "2".to_owned())].into();
    dockerfile::replace_images(text, &arguments, target, &mut |name| format!("<{name}>"))
}

#[test]
fn a_dockerfile_names_only_the_images_that_its_target_needs() {
    let text = "\u{feff}ARG VERSION=1 BASE=\"go:${VERSION}\"\r\nfrom --platform=$BUILDPLATFORM \\\r\n# note\r\n $BASE as Build\r\n\
        RUN --mount=type=bind,from=${TOOL:-tool}:$VERSION make <<EOF\nFROM text\nEOF\n\
        FROM unused AS test\nRUN false\nFROM scratch\nCOPY --link --from=BUILD /a /a\nCOPY --from=nginx:1 /b /b\n";
    let build = "ARG VERSION=1 BASE=\"go:${VERSION}\"\nFROM <go:2> AS build\n\
        RUN --mount=type=bind,from=<tool:2> eval \"$(printf %b 'make \\0074\\0074EOF\\nFROM text\\nEOF')\"\n";
    let rest = "FROM scratch\nFROM scratch\nCOPY --from=build /a /a\nCOPY --from=<nginx:1> /b /b\n";
    assert_eq!(images(text, "build").unwrap(), build);
    assert_eq!(images(text, "").unwrap(), format!("{build}{rest}"));
    for (text, target) in [(text, "other"), ("", ""), ("RUN true", ""), ("FROM $UNSET", ""), ("FROM ${A", "")]
    {
        assert!(images(text, target).is_err(), "{text}");
    }
}

#[test]
fn no_text_makes_a_parser_panic() {
    let parts = Vec::from_iter(
        "FROM |ARG |COPY |RUN | AS |a|é|0|=|$|${|}|:-|:+|\"|'|\\|\n|\nFROM a\n| |\t|--from=|--mount=from=|<<a|#|*|**/|[|]|-|!|/|..".split('|'),
    );
    let mut state = 7u64;
    for _ in 0..20_000 {
        let pick = |_| {
            state = state.wrapping_mul(6_364_136_223_846_793_005).wrapping_add(1);
            parts[(state >> 33) as usize % parts.len()]
        };
        let text = String::from_iter((0..12).map(pick));
        crate::fuzz(format!("FROM {text}").as_bytes());
    }
}

#[test]
fn layers_are_kept_while_a_container_is_unreadable() {
    let root = tempfile::tempdir().unwrap();
    let engine = crate::Engine::new(root.path().to_owned());
    let layer = root.path().join("layers/old");
    fs::create_dir_all(&layer).unwrap();
    fs::File::open(&layer).unwrap().set_modified(std::time::UNIX_EPOCH).unwrap();
    // A directory in place of the file makes the read fail.
    let references = root.path().join("containers/app/layers");
    fs::create_dir_all(&references).unwrap();
    assert!(engine.prune_layers().is_err());
    assert!(layer.exists());

    fs::remove_dir(&references).unwrap();
    engine.prune_layers().unwrap();
    assert!(!layer.exists());
}

#[test]
fn an_unreadable_lock_does_not_mean_that_a_container_has_stopped() {
    let directory = tempfile::tempdir().unwrap();
    let container = crate::Engine::new(directory.path().to_owned()).container("a");
    assert!(!container.is_running());
    fs::create_dir_all(&container.directory).unwrap();
    // Even root cannot open a socket as a file.
    let lock = container.directory.join("lock");
    rustix::fs::mknodat(rustix::fs::CWD, &lock, rustix::fs::FileType::Socket, rustix::fs::Mode::RUSR, 0)
        .unwrap();
    assert!(container.is_running());
    assert!(container.try_is_running().is_err());
}
