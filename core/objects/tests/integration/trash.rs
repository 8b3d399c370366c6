//! Which changes are deletions, and which states belong to a deleted file.

use crate::common::Node;
use stead_objects::trash::{Entry, Trash, mark_folder_deletion};
use stead_objects::{ObjectError, Version};
use stead_view::ObjectRecord;

const BUCKET: &str = "bucket";

fn sees_all(_: &str, _: &ObjectRecord) -> Result<bool, ObjectError> {
    Ok(true)
}

/// Each file's size identifies it.
async fn write(node: &Node, key: &str, size: usize) {
    node.put(BUCKET, key, &vec![b'x'; size]).await;
}

async fn delete(node: &Node, keys: &[&str], folder: Option<&str>) {
    let mut caller = node.caller();
    if let Some(folder) = folder {
        mark_folder_deletion(&mut caller.via, folder);
    }

    for key in keys {
        let mut batch = node.objects.batch(BUCKET, &caller);
        batch.delete(key).unwrap();
        batch.commit().await.unwrap();
    }
}

async fn rename(node: &Node, from: &str, to: &str) {
    let mut batch = node.objects.batch(BUCKET, &node.caller());
    if from.ends_with('/') {
        assert!(batch.rename_directory(from, to, 0).unwrap());
    } else {
        let mut version = Version::of(&node.objects.head(&node.request(BUCKET, from)).unwrap()).unwrap();
        version.source = Some(format!("{BUCKET}/{from}"));
        batch.put(to, version).unwrap();
        batch.delete(from).unwrap();
    }
    batch.commit().await.unwrap();
}

fn with_trash<T>(node: &Node, read: impl FnOnce(&Trash<'_>) -> T) -> T {
    let context = node.objects.context();
    let names = context.views.names().unwrap();
    read(&Trash::open(context, &names, BUCKET).unwrap())
}

fn entries(node: &Node) -> Vec<Entry> {
    with_trash(node, |trash| trash.entries("", None, &sees_all).unwrap().0)
}

/// Each entry's key, and the sizes of its members. It also checks that each id finds the same members.
fn listing(node: &Node) -> Vec<String> {
    let sizes = |entry: &Entry| Vec::from_iter(entry.members.iter().map(|member| member.size));
    let describe = |entry: &Entry| {
        let id = entry.id.to_string().parse().unwrap();
        let found = with_trash(node, |trash| trash.find(id, &sees_all).unwrap().unwrap());
        assert_eq!((&found.key, sizes(&found)), (&entry.key, sizes(entry)));
        format!("{} {:?}", entry.key, sizes(entry))
    };
    entries(node).iter().map(describe).collect()
}

fn version_sizes(node: &Node, key: &str) -> Vec<u64> {
    let mut states = with_trash(node, |trash| trash.versions(key).unwrap());
    states.sort_by_key(|state| state.record.seq);
    states.iter().map(|state| state.record.size).collect()
}

#[tokio::test]
async fn deletions_outlive_other_uses_of_their_name() {
    let node = Node::with_bucket(BUCKET).await;
    for size in [1, 2] {
        write(&node, "cv", size).await;
        delete(&node, &["cv"], None).await;
    }
    write(&node, "draft", 3).await;
    rename(&node, "draft", "cv").await;
    write(&node, "cv", 4).await;
    assert_eq!(listing(&node), ["cv [2]", "cv [1]"]);

    rename(&node, "cv", "draft").await;
    assert_eq!(listing(&node), ["cv [2]", "cv [1]"]);
    assert_eq!(version_sizes(&node, "draft"), [3, 3, 4, 4]);

    let newest = entries(&node).remove(0);
    assert_eq!(with_trash(&node, |trash| trash.states(&newest.members[0]).unwrap().len()), 1);
}

#[tokio::test]
async fn the_saves_of_editors_are_versions() {
    let node = Node::with_bucket(BUCKET).await;
    write(&node, "doc", 1).await;

    // A rename over the file.
    write(&node, "new", 2).await;
    rename(&node, "new", "doc").await;
    // A backup while the file is written.
    rename(&node, "doc", "doc~").await;
    write(&node, "doc", 3).await;
    delete(&node, &["doc~"], None).await;
    // A deletion before the rename.
    write(&node, "a.tmp", 4).await;
    delete(&node, &["doc"], None).await;
    rename(&node, "a.tmp", "doc").await;
    assert!(listing(&node).is_empty());
    assert_eq!(version_sizes(&node, "doc"), [1, 2, 3, 4]);

    // An erasure also takes the two temporary files and the backup.
    delete(&node, &["doc"], None).await;
    let entry = entries(&node).remove(0);
    assert_eq!(with_trash(&node, |trash| trash.states(&entry.members[0]).unwrap().len()), 7);
}

#[tokio::test]
async fn a_file_that_is_deleted_while_open_has_one_entry() {
    let node = Node::with_bucket(BUCKET).await;
    for (name, hidden) in [("fuse", ".fuse_hidden0123456789abcdef"), ("nfs", ".nfs00000000001a2b3c00000001")]
    {
        write(&node, name, 1).await;
        rename(&node, name, hidden).await;
        delete(&node, &[hidden], None).await;
    }
    write(&node, ".nfsrc", 2).await;
    delete(&node, &[".nfsrc"], None).await;

    assert_eq!(listing(&node), [".nfsrc [2]", "fuse [1]", "nfs [1]"]);
    assert_eq!(with_trash(&node, |trash| trash.unlinked_beside("fuse").unwrap().len()), 2);
}

#[tokio::test]
async fn a_declared_folder_omits_earlier_deletions_and_keeps_its_name() {
    let node = Node::with_bucket(BUCKET).await;
    for (key, size) in [("top/", 0), ("top/f/a", 1), ("top/f/b", 2), ("top/f/sub/c", 3)] {
        write(&node, key, size).await;
    }
    delete(&node, &["top/f/a"], None).await;
    delete(&node, &["top/f/b", "top/f/sub/c"], Some("top/f/")).await;
    assert_eq!(listing(&node), ["top/f/ [2, 3]", "top/f/a [1]"]);
    let id = entries(&node)[0].id;

    write(&node, "top/f/b", 4).await;
    rename(&node, "top/", "moved/").await;
    assert_eq!(listing(&node), ["moved/f/ [2, 3]", "moved/f/a [1]"]);

    rename(&node, "moved/f/", "moved/g/").await;
    assert_eq!(listing(&node)[0], "moved/f/ [2, 3]");
    assert_eq!(entries(&node)[0].id, id);
}

#[tokio::test]
async fn deleting_key_by_key_is_one_entry_only_if_the_folder_is_gone() {
    let node = Node::with_bucket(BUCKET).await;
    for (key, size) in [("f/", 0), ("f/a", 1), ("f/b", 2), ("g/a", 3), ("g/b", 4), ("g/c", 5), ("h/only", 6)]
    {
        write(&node, key, size).await;
    }
    // The write separates the first deletion from the others.
    delete(&node, &["f/a"], None).await;
    write(&node, "f/c", 7).await;
    delete(&node, &["f/b", "f/c", "f/", "g/a", "g/b", "h/only"], None).await;
    assert_eq!(listing(&node), ["f/ [0, 2, 7]", "f/a [1]", "g/a [3]", "g/b [4]", "h/only [6]"]);

    delete(&node, &["g/c"], None).await;
    write(&node, "g/a", 8).await;
    write(&node, "g/b", 9).await;
    delete(&node, &["g/a", "g/b"], None).await;
    assert_eq!(listing(&node)[2..4], ["g/ [8, 9]", "g/ [3, 4, 5]"]);
}
