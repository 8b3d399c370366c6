//! Tests that need no root. `tests/cluster/test_apps.py` runs containers.

use crate::{archive, logs};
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
        while let Some((lines, next)) = logs::read(directory.path(), Some(offset))
            .ok()
            .filter(|(lines, _)| !lines.is_empty())
        {
            numbers.extend(lines.iter().map(|(_, text)| text.trim().parse::<u32>().unwrap()));
            offset = next;
        }
    }
    assert_eq!(
        (numbers, crate::list(directory.path()).len()),
        (Vec::from_iter(0..1200), 2)
    );
}
