//! Records which of a user's keys and sessions has changed a file. An event's actor names only the user.
//!
//! The stamp is the first product token of the user agent, because events have no field for it that all releases accept.
//! It holds a digest, so the readers of a bucket's events learn no access key ids.

use sha2::{Digest, Sha256};
use stead_auth::Identity;
use stead_event::{Body, Via};
use stead_view::DirectoryRename;

const TOKEN: &str = "stead-key/";
const DIGEST_BYTES: usize = 6;

/// The stamp of an access key.
pub fn stamp_of(access_key: &str) -> String {
    hex::encode(&Sha256::digest(access_key.as_bytes())[..DIGEST_BYTES])
}

/// Stamps a change by an account. A service key needs no stamp, because its name is the actor.
pub(crate) fn add_stamp(via: &mut Via, who: &Identity) {
    if !who.has_account() {
        return;
    }

    let token = format!("{TOKEN}{}", stamp_of(&who.access_key));
    via.agent = Some(match via.agent.take() {
        Some(agent) => format!("{token} {agent}"),
        None => token,
    });
}

/// The stamp of a put, a deletion or a folder's rename. The events of earlier releases have none.
pub fn recorded_stamp(body: &Body) -> Option<String> {
    let read = |via: &Via| Some(via.agent.as_deref()?.strip_prefix(TOKEN)?.split(' ').next()?.to_owned());
    match body {
        Body::ObjectPut(put) => read(&put.via),
        Body::ObjectDeleted(deleted) => read(&deleted.via),
        body => read(&DirectoryRename::decode(body)?.via),
    }
}
