//! Finds the deleted objects that a restore would reveal to the recipients of a later share or link.

use crate::client::{Client, Url};
use crate::codes;
use crate::failure::Failure;
use serde::Deserialize;
use stead_client::wire;
use stead_event::Timestamp;

#[derive(Deserialize)]
struct SharingList {
    shares: Vec<Grant>,
    links: Vec<Grant>,
}

/// A share or a link.
#[derive(Deserialize)]
struct Grant {
    path: String,
    created: Timestamp,
}

#[derive(Default)]
pub(super) struct SharedFolders(Vec<Grant>);

impl SharedFolders {
    /// Includes the suspended shares and links, because a restore resumes them.
    pub(super) async fn fetch(client: &Client) -> Result<Self, Failure> {
        let mut grants = Vec::<Grant>::new();
        for deleted in [None, Some("true")] {
            let url = Url::new("/api/v1/shares").maybe("deleted", deleted);
            match client.get::<SharingList>(url).await {
                Ok(list) => grants.extend(list.shares.into_iter().chain(list.links)),
                // A node without the sharing module lacks the route, and some credentials may restore objects but not list shares.
                Err(failure) if failure.is(codes::INVALID) || failure.is(codes::ACCESS_DENIED) => {}
                Err(failure) => return Err(failure),
            }
        }
        grants.retain(|grant| grant.path.ends_with('/'));
        Ok(Self(grants))
    }

    /// Whether a folder above the object was shared after the object's deletion.
    pub(super) fn would_reveal(&self, object: &wire::Object) -> bool {
        let path = format!("{}/{}", object.bucket, object.key);
        self.0.iter().any(|grant| object.at < grant.created && path.starts_with(&grant.path))
    }
}
