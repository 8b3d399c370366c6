//! Extended attributes and ACLs, and their encoding in object metadata.
//!
//! The object service defines the names that S3 clients cannot see. They hold the ACLs, and the attributes that are too
//! large for a header. The mode is the authority on the bits that the access ACL shares with it.

use crate::{ErrorKind, Kind, Node, Result, Share, Stat, Xattrs};
use base64::prelude::{BASE64_STANDARD, Engine};
use bytes::Bytes;
use stead_event::TextMap;
pub use stead_module::auth::access::files::WINDOWS_ACL;
use stead_module::auth::access::files::{
    ACCESS_ACL_METADATA, Acl, DEFAULT_ACL_METADATA, XATTRS_METADATA, stored_acl, stored_xattrs,
};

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

/// Small `user.` attributes, which S3 clients see and copy.
const HEADER: &str = "stead-xattrs";

fn is_user(name: &str) -> bool {
    name.strip_prefix("user.").is_some_and(|rest| !rest.is_empty() && !rest.contains('\0'))
}

/// Validates the value of a POSIX ACL.
pub fn parse_acl(value: &[u8]) -> Result<Option<Acl>> {
    Acl::parse(value).map_err(|cause| ErrorKind::Invalid.with(cause))
}

fn access_acl(metadata: &TextMap) -> Option<Acl> {
    stored_acl(metadata, ACCESS_ACL_METADATA)
}

pub fn default_acl(metadata: &TextMap) -> Option<Acl> {
    stored_acl(metadata, DEFAULT_ACL_METADATA)
}

/// A quick test that is true for every version with an access ACL or a Windows ACL.
pub fn may_have_acl(metadata: &TextMap) -> bool {
    metadata.contains_key(ACCESS_ACL_METADATA) || metadata.contains_key(XATTRS_METADATA)
}

/// All attributes of a version, including its ACLs.
pub fn xattrs(metadata: &TextMap) -> Xattrs {
    let mut all = stored_xattrs(metadata, HEADER);
    all.retain(|name, _| is_user(name));
    let hidden = stored_xattrs(metadata, XATTRS_METADATA).into_iter();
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
        metadata.insert(ACCESS_ACL_METADATA.into(), text);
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
            let acl = parse_acl(value)?;
            if let Some(acl) = &acl {
                stat.mode = Some(stat.mode.unwrap_or(0) & !0o777 | acl.mode());
            }
            acl.filter(Acl::is_extended)
        }
        DEFAULT_ACL => match parse_acl(value)? {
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
    for name in [HEADER, XATTRS_METADATA, ACCESS_ACL_METADATA, DEFAULT_ACL_METADATA] {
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
    for (name, stored) in [(ACCESS_ACL, ACCESS_ACL_METADATA), (DEFAULT_ACL, DEFAULT_ACL_METADATA)] {
        encoded.extend(all.remove(name).map(|value| (stored, value)));
    }
    if !all.is_empty() {
        let bytes =
            serde_ipld_dagcbor::to_vec(&all).map_err(|error| ErrorKind::Invalid.with(error.to_string()))?;
        let fits = bytes.len() <= MAX_HEADER_BYTES && !all.contains_key(WINDOWS_ACL);
        encoded.push((if fits { HEADER } else { XATTRS_METADATA }, bytes.into()));
    }
    if encoded.iter().map(|(_, bytes)| bytes.len()).sum::<usize>() > MAX_TOTAL_BYTES {
        return Err(ErrorKind::NoSpace.with("the extended attributes of a file are limited to 128 KiB"));
    }
    Ok(encoded)
}

impl Share {
    /// Shows a `chmod` that is waiting to be committed with the file's writes.
    pub(crate) async fn with_pending_mode(&self, node: Node, mut all: Xattrs) -> Result<Xattrs> {
        if let Some(value) = all.get_mut(ACCESS_ACL)
            && let Some(acl) = parse_acl(value)?
            && let Some(mode) = self.stat(node).await?.mode
        {
            *value = acl.with_mode(mode).to_bytes().into();
        }
        Ok(all)
    }
}
