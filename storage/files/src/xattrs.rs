//! Extended attributes and ACLs, and their encoding in object metadata.
//!
//! A metadata name with a colon cannot be an HTTP header, so S3 clients neither receive nor set it. Such names hold the
//! ACLs, and the attributes that are too large for a header. The mode is the authority on the bits that the access ACL
//! shares with it.

use crate::acl::Acl;
use crate::{ErrorKind, Kind, Node, Result, Share, Stat, Xattrs};
use base64::prelude::{BASE64_STANDARD, Engine};
use bytes::Bytes;
use stead_event::TextMap;

/// The largest value of an extended attribute.
pub const MAX_XATTR_VALUE_BYTES: usize = 64 << 10;
/// The limit on a file's encoded attributes and ACLs. Those of a root directory must fit one module transaction.
const MAX_TOTAL_BYTES: usize = 128 << 10;
/// `listxattr` cannot return more.
const MAX_NAMES_BYTES: usize = 64 << 10;
/// Leaves room in S3's 2 KiB of metadata, for clients that send back what they received.
const MAX_HEADER_BYTES: usize = 768;
/// Every name of a file has a copy of its metadata, and all are written in one append.
const MAX_LINKED_BYTES: usize = 8 << 20;

pub const ACCESS_ACL: &str = "system.posix_acl_access";
pub const DEFAULT_ACL: &str = "system.posix_acl_default";
pub const WINDOWS_ACL: &str = "security.NTACL";

/// Small `user.` attributes, which S3 clients see and copy.
const HEADER: &str = "stead-xattrs";
const HIDDEN: &str = "stead:xattrs";
/// Stored apart, so that a permission check decodes nothing else.
const HIDDEN_ACCESS_ACL: &str = "stead:acl";
const HIDDEN_DEFAULT_ACL: &str = "stead:default-acl";

fn is_user(name: &str) -> bool {
    name.strip_prefix("user.").is_some_and(|rest| !rest.is_empty() && !rest.contains('\0'))
}

fn stored(metadata: &TextMap, name: &str) -> Option<Vec<u8>> {
    BASE64_STANDARD.decode(metadata.get(name)?).ok()
}

fn stored_map(metadata: &TextMap, name: &str) -> Xattrs {
    stored(metadata, name).and_then(|bytes| serde_ipld_dagcbor::from_slice(&bytes).ok()).unwrap_or_default()
}

fn access_acl(metadata: &TextMap) -> Option<Acl> {
    Acl::parse(&stored(metadata, HIDDEN_ACCESS_ACL)?).ok()?
}

pub fn default_acl(metadata: &TextMap) -> Option<Acl> {
    Acl::parse(&stored(metadata, HIDDEN_DEFAULT_ACL)?).ok()?
}

/// All attributes of a version, including its ACLs.
pub fn xattrs(metadata: &TextMap) -> Xattrs {
    let mut all = stored_map(metadata, HEADER);
    all.retain(|name, _| is_user(name));
    let hidden = stored_map(metadata, HIDDEN).into_iter();
    all.extend(hidden.filter(|(name, _)| is_user(name) || name == WINDOWS_ACL));
    for (name, acl) in [(ACCESS_ACL, access_acl(metadata)), (DEFAULT_ACL, default_acl(metadata))] {
        all.extend(acl.map(|acl| (name.to_owned(), acl.to_bytes().into())));
    }
    all
}

/// Updates the access ACL after a `chmod`.
pub fn follow_mode(metadata: &mut TextMap, mode: Option<u32>) {
    if let Some((acl, mode)) = access_acl(metadata).zip(mode) {
        let text = BASE64_STANDARD.encode(acl.with_mode(mode).to_bytes());
        metadata.insert(HIDDEN_ACCESS_ACL.into(), text);
    }
}

/// Fails if a file with this metadata cannot have so many names.
pub fn check_links(metadata: &TextMap, links: usize) -> Result<()> {
    match metadata.values().map(String::len).sum::<usize>() * links <= MAX_LINKED_BYTES {
        true => Ok(()),
        false => Err(ErrorKind::TooManyLinks
            .with("the extended attributes of a file, times its hard links, are limited to 6 MiB")),
    }
}

/// Validates one change. Returns the value to store, and updates the mode from an access ACL.
fn accept(name: &str, value: &Bytes, stat: &mut Stat) -> Result<Option<Bytes>> {
    if value.len() > MAX_XATTR_VALUE_BYTES {
        return Err(ErrorKind::TooLarge.with("the value of an extended attribute is limited to 64 KiB"));
    }
    let acl = match name {
        _ if is_user(name) || name == WINDOWS_ACL => return Ok(Some(value.clone())),
        ACCESS_ACL | DEFAULT_ACL if stat.kind == Kind::Symlink => {
            return Err(ErrorKind::NotPermitted.with("a symbolic link cannot have an ACL"));
        }
        ACCESS_ACL => {
            let acl = Acl::parse(value)?;
            if let Some(acl) = &acl {
                stat.mode = Some(stat.mode.unwrap_or(0) & !0o777 | acl.mode());
            }
            acl.filter(Acl::is_extended)
        }
        DEFAULT_ACL => match Acl::parse(value)? {
            Some(_) if stat.kind != Kind::Directory => {
                return Err(ErrorKind::Denied.with("only a directory can have a default ACL"));
            }
            acl => acl,
        },
        _ => {
            return Err(ErrorKind::NotPermitted.with(format!(
                "the extended attribute {name:?} is not supported; use a name that starts with \"user.\""
            )));
        }
    };
    Ok(acl.map(|acl| acl.to_bytes().into()))
}

/// Applies changes to the metadata of the file that `stat` describes. An error leaves the metadata as it was.
pub(crate) fn change_xattrs(
    metadata: &mut TextMap,
    changes: &[(String, Option<Bytes>)],
    stat: &mut Stat,
) -> Result<()> {
    if changes.is_empty() {
        return Ok(());
    }
    let mut all = xattrs(metadata);
    for (name, value) in changes {
        let accepted = value.as_ref().map(|value| accept(name, value, stat));
        match accepted.transpose()?.flatten() {
            Some(value) => all.insert(name.clone(), value),
            None => all.remove(name),
        };
    }
    let encoded = encode_xattrs(all)?;
    for name in [HEADER, HIDDEN, HIDDEN_ACCESS_ACL, HIDDEN_DEFAULT_ACL] {
        metadata.remove(name);
    }
    for (name, bytes) in encoded {
        metadata.insert(name.into(), BASE64_STANDARD.encode(bytes));
    }
    Ok(())
}

fn encode_xattrs(mut all: Xattrs) -> Result<Vec<(&'static str, Bytes)>> {
    if all.keys().map(|name| name.len() + 1).sum::<usize>() > MAX_NAMES_BYTES {
        return Err(
            ErrorKind::NoSpace.with("the names of a file's extended attributes are limited to 64 KiB")
        );
    }
    let mut encoded = Vec::new();
    for (name, stored) in [(ACCESS_ACL, HIDDEN_ACCESS_ACL), (DEFAULT_ACL, HIDDEN_DEFAULT_ACL)] {
        encoded.extend(all.remove(name).map(|value| (stored, value)));
    }
    if !all.is_empty() {
        let bytes =
            serde_ipld_dagcbor::to_vec(&all).map_err(|error| ErrorKind::Invalid.with(error.to_string()))?;
        let fits = bytes.len() <= MAX_HEADER_BYTES && !all.contains_key(WINDOWS_ACL);
        encoded.push((if fits { HEADER } else { HIDDEN }, bytes.into()));
    }
    if encoded.iter().map(|(_, bytes)| bytes.len()).sum::<usize>() > MAX_TOTAL_BYTES {
        return Err(ErrorKind::NoSpace.with("the extended attributes of a file are limited to 128 KiB"));
    }
    Ok(encoded)
}

impl Share {
    /// The access ACL of a file whose attributes the caller has just read, if it says more than the mode.
    pub fn acl(&self, stat: &Stat) -> Result<Option<Acl>> {
        let Some(mode) = stat.mode.filter(|_| stat.node != Node::SNAPSHOTS) else {
            return Ok(None);
        };
        let tree = self.local_tree(stat.node.at)?;
        let entry = tree.inode(stat.node.inode)?;
        let acl = access_acl(&entry.metadata);
        if acl.is_some() {
            tree.authorize_stat(&entry)?;
        }
        Ok(acl.map(|acl| acl.with_mode(mode)))
    }

    /// Shows a `chmod` that is waiting to be committed with the file's writes.
    pub(crate) async fn with_pending_mode(&self, node: Node, mut all: Xattrs) -> Result<Xattrs> {
        if let Some(value) = all.get_mut(ACCESS_ACL)
            && let Some(acl) = self.acl(&self.stat(node).await?)?
        {
            *value = acl.to_bytes().into();
        }
        Ok(all)
    }
}
