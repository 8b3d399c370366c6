//! Decides whether a file already has the state that a snapshot or a backup would give it.

use super::without_inode;
use crate::attributes::{POSIX, Posix, Signer};
use stead_event::TextMap;
use stead_view::ObjectRecord;

/// A file's attributes, in a form that is independent of its bucket, location and inode.
#[derive(PartialEq)]
pub(super) struct Attributes<'a> {
    /// The verified type, mode and owners.
    pub posix: Option<Posix>,
    /// All other metadata, which includes POSIX and Windows ACLs and extended attributes.
    unsigned: Vec<(&'a String, &'a String)>,
}

impl<'a> Attributes<'a> {
    pub fn new(metadata: &'a TextMap, signer: &Signer<'_>) -> Self {
        let decode = || without_inode(Posix::decode(metadata, signer));
        Self {
            posix: metadata.contains_key(POSIX).then(decode),
            unsigned: metadata.iter().filter(|(name, _)| *name != POSIX).collect(),
        }
    }
}

/// One side of a comparison.
pub(super) struct FileState<'a> {
    pub record: &'a ObjectRecord,
    pub attributes: Attributes<'a>,
}

impl PartialEq for FileState<'_> {
    fn eq(&self, other: &Self) -> bool {
        self.record.cid == other.record.cid
            && self.record.headers == other.record.headers
            && self.record.tags == other.record.tags
            && self.record.acl == other.record.acl
            && self.attributes == other.attributes
    }
}

#[cfg(test)]
mod tests {
    use super::*;
    use stead_module::auth::SecretBox;

    #[test]
    fn permissions_count_but_the_bucket_and_inode_do_not() {
        let secrets = SecretBox::new([1; 32]);
        let signer = |bucket| Signer { secrets: &secrets, bucket, key: "file" };
        let metadata = |bucket, mode, uid| {
            let posix = Posix { mode: Some(mode), uid: Some(uid), inode: Some(bucket), ..Posix::default() };
            let mut metadata = TextMap::new();
            posix.encode(&mut metadata, &signer(bucket));
            metadata
        };
        let saved = metadata(1, 0o4700, 7);
        let is_same =
            |current: &TextMap| Attributes::new(&saved, &signer(1)) == Attributes::new(current, &signer(2));

        let mut current = metadata(2, 0o4700, 7);
        assert!(is_same(&current));
        current.insert("stead-xattrs".into(), "added".into());
        assert!(!is_same(&current));
        assert!(!is_same(&metadata(2, 0o4777, 7)));
        assert!(!is_same(&metadata(2, 0o4700, 8)));
        // A plain copy has an invalid signature, so it has lost its setuid bit.
        assert!(!is_same(&saved));
    }
}
