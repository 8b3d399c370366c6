//! Property tests for the index parsers.

use super::*;
use proptest::prelude::*;
use proptest::test_runner::RngSeed;
use std::path::Component;

fn parse(format: Format, input: impl AsRef<[u8]>) -> Result<Vec<Entry>> {
    let mut entries = Vec::new();
    format.parse(input.as_ref(), &mut |entry| {
        entries.push(entry);
        Ok(())
    })?;
    Ok(entries)
}

fn indexes(path: &str, size: u64, digest: &str) -> [(Format, Vec<u8>); 4] {
    let description = format!("%FILENAME%\n{path}\n\n%CSIZE%\n{size}\n\n%SHA256SUM%\n{digest}\n");
    let (mut archive, mut header) = (tar::Builder::new(Vec::new()), tar::Header::new_gnu());
    header.set_size(description.len() as u64);
    archive.append_data(&mut header, "a-1/desc", description.as_bytes()).unwrap();
    let packages = format!("\nDescription: a\n Size: 1\nFilename: {path}\r\nsize: {size}\nSHA256: {digest}");
    let sources = format!("Checksums-Sha256:\n {digest} {size} {path}\nDirectory: .\n\n\n");
    let primary = format!(
        "<metadata><package><checksum type='sha256'>{digest}</checksum><size package='{size}'/>\
         <location href='{path}'/></package></metadata>"
    );
    [
        (Format::Apt, packages.into()),
        (Format::Apt, sources.into()),
        (Format::Rpm, primary.into()),
        (Format::Pacman, archive.into_inner().unwrap()),
    ]
}

proptest! {
    #![proptest_config(ProptestConfig { rng_seed: RngSeed::Fixed(1), ..ProptestConfig::default() })]

    #[test]
    fn entries_round_trip(path in "[a-z+~]{1,9}(/[a-z:]{1,9}){0,3}", size: u64, digest: [u8; 32]) {
        let entry = Entry { path, size: Some(size), sha256: Some(digest) };
        for (format, index) in indexes(&entry.path, size, &hex::encode(digest)) {
            prop_assert_eq!(parse(format, index).unwrap(), [entry.clone()]);
        }
    }

    #[test]
    fn checksum_lists_round_trip(path in "[a-z][a-z ()=]{0,9}[a-z]", digest: [u8; 32], end in "\r?\n") {
        let hash = hex::encode(digest);
        let lines = [format!("\u{feff}{hash} *{path}"), "# comment".into(), format!("{hash}  ./{path}"),
            format!("{hash}  ../{path}"), format!("SHA256 ({path}) = {hash}"), format!("SHA1 ({path}) = 00")];
        let mut entries = Vec::new();
        parse_checksums(lines.join(&end).as_bytes(), &mut |entry| {
            entries.push(entry);
            Ok(())
        }).unwrap();
        prop_assert_eq!(entries, vec![Entry { path, size: None, sha256: Some(digest) }; 3]);
    }

    #[test]
    fn file_lists_name_only_paths_inside_the_tree(path in "[a. /]{0,8}", size: u64, cut in 0..8usize) {
        let text = format!("[Version]\n2\n\n[Files]\n1\tf\t{size}\t{path}\n\n[End]\n");
        let mut lines = Vec::new();
        let result = parse_file_list(&text.as_bytes()[..text.len() - cut], &mut |line| lines.push(line.to_vec()));
        prop_assert_eq!(result.is_ok_and(|is_complete| is_complete), cut < 2);
        let is_plain = path.strip_prefix("./").unwrap_or(&path).split('/').all(|part| !matches!(part, "" | "." | ".."));
        prop_assert_eq!(FileListLine::parse(&lines[0]).and_then(|line| line.size), is_plain.then_some(size));
    }

    #[test]
    fn alpine_indexes_name_packages_by_version(name in "[a-z./]{1,6}", size: u64) {
        let text = format!("p:other\nP:{name}\nV:1-r0\nS:{size}\n\n");
        let (mut archive, mut header) = (tar::Builder::new(Vec::new()), tar::Header::new_gnu());
        header.set_size(text.len() as u64);
        archive.append_data(&mut header, "APKINDEX", text.as_bytes()).unwrap();
        let mut found = None;
        let _ = parse_alpine(&archive.into_inner().unwrap()[..], &mut |entry| {
            found = Some(entry);
            Ok(())
        });
        prop_assert_eq!(found, Entry::new(&format!("{name}-1-r0.apk"), Some(&size.to_string()), None).ok());
    }

    #[test]
    fn damaged_indexes_never_name_a_path_outside_the_tree(path in "[a./]{0,8}", offset: usize, byte: u8) {
        for (format, mut index) in indexes(&path, 1, &"0".repeat(64)) {
            let offset = offset % index.len();
            index[offset] = byte;
            for entry in parse(format, index).unwrap_or_default() {
                prop_assert!(Path::new(&entry.path).components().all(|part| matches!(part, Component::Normal(_))));
            }
        }
    }

    #[test]
    fn text_outside_a_signature_is_rejected(text in "[a-z-]{1,9}") {
        let message = format!(
            "-----BEGIN PGP SIGNED MESSAGE-----\nHash: SHA256\n\n- {text} \n\
             -----BEGIN PGP SIGNATURE-----\n\nAAAA\n-----END PGP SIGNATURE-----\n"
        );
        prop_assert_eq!(&split_clearsigned(&message).unwrap().0, &text);
        for invalid in [format!("{text}\n{message}"), format!("{message}{text}"), message.repeat(2)] {
            prop_assert!(split_clearsigned(&invalid).is_err());
        }
    }
}

#[test]
fn truncated_and_oversized_indexes_are_rejected() {
    assert!(parse(Format::Rpm, "<repomd><data>").is_err());
    assert!(parse(Format::Apt, vec![b'a'; 17 << 20]).is_err());
}

#[test]
fn release_dates_are_parsed_as_archives_write_them() {
    for date in
        ["Thu, 01 Jan 1970 01:00:00 UTC", "Thu, 01 Jan 1970  1:00:00 UTC", "Thu, 1 Jan 1970 02:00:00 +0100"]
    {
        assert_eq!(Release::parse(format!("Date: {date}")).unwrap().time("Date"), Some(3600), "{date}");
    }
}
