//! Recognizes the events that can change the permissions of a folder.

use ipld_core::ipld::Ipld;
use stead_event::Body;

/// The module that stores the attributes of each bucket's root folder, which has no object.
pub const FILES_MODULE: &str = "files";
/// The kind of the event that changes those attributes.
pub const ROOT_CHANGED: &str = "root_changed";

/// The bucket whose root folder an event gives other attributes.
pub fn changed_root(body: &Body) -> Option<String> {
    let ext = match body {
        Body::Ext(ext) if ext.owner == FILES_MODULE => ext,
        _ => return None,
    };

    // Decoding the envelope would copy the data of every other event of the module.
    match (ext.body.get("type").ok()??, ext.body.get("subject").ok()??) {
        (Ipld::String(kind), Ipld::String(bucket)) if kind == ROOT_CHANGED => Some(bucket.clone()),
        _ => None,
    }
}

pub(crate) fn changes_folder(body: &Body) -> bool {
    match body {
        Body::ObjectPut(put) => put.key.ends_with('/'),
        Body::ObjectDeleted(deleted) => deleted.key.ends_with('/'),
        Body::Ext(ext) => ext.renamed_bucket().is_some() || changed_root(body).is_some(),
        _ => false,
    }
}
