//! Format 2 stays readable. `tests/format-2` holds a data directory without derived files, and its backup, after
//! `SET greeting hello`, `CAS gone 0 x` and `DEL gone`. Its keys are for this test only. Never regenerate it.

use crate::support::{Client, gc, with_kv};
use std::fs;
use std::os::unix::fs::PermissionsExt;
use std::path::Path;

fn copy(from: &Path, to: &Path) {
    if from.is_dir() {
        fs::create_dir_all(to).unwrap();
        for entry in fs::read_dir(from).unwrap().map(Result::unwrap) {
            copy(&entry.path(), &to.join(entry.file_name()));
        }
    } else {
        fs::copy(from, to).unwrap();
        fs::set_permissions(to, PermissionsExt::from_mode(0o600)).unwrap();
    }
}

#[tokio::test(flavor = "multi_thread")]
async fn a_format_2_directory_and_backup_open() {
    let dir = tempfile::tempdir().unwrap();
    copy(Path::new("tests/format-2"), dir.path());
    let [data, backup, restored] = ["data", "backup", "restored"].map(|name| dir.path().join(name));
    with_kv(&restored).restore(backup, None).await.unwrap();
    for data in [data, restored] {
        let node = with_kv(&data).start().await.unwrap();
        gc(&node).await.unwrap();
        let mut client = Client::of(&node).await;
        assert_eq!(client.send("GET greeting").await, "VALUE 1 hello");
        assert!(client.send("CAS gone 0 again").await.starts_with("OK"));
        node.stop().await.unwrap();
    }
}
