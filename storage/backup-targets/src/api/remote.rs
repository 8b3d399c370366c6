//! Network counterparts of the socket's routes, for the console and `--server`.
//!
//! They need an unrestricted administrator of the cluster. Their tag is reserved, so no role can allow them.

use super::{
    AcceptInvitation, BucketRestored, Invite, Invited, KitRequest, Offer, RecoveryKit, RemoveFriend,
    ResourceRestored, RestoreBucket, RestoreResource, TargetOptions, accept, add, change, invite, kit,
    remove_friend, restore, restore_resource,
};
use stead_module::api::{Endpoint, delete, post, put};

#[rustfmt::skip]
pub fn routes() -> [Endpoint; 8] {
    let (target, tag) = ("/api/v1/backup/remote/targets/{name}", "backup");
    [
        post(target, tag, "Adds a target", add::<true>).takes::<TargetOptions>().status(204),
        put(target, tag, "Changes a target", change::<true>).takes::<TargetOptions>().status(204),
        post("/api/v1/backup/remote/targets/{name}/kit", tag, "The recovery kit; always logged", kit::<true>)
            .takes::<KitRequest>().json::<RecoveryKit>(),
        post("/api/v1/backup/remote/restore", tag, "Restores one bucket from a target", restore::<true>)
            .takes::<RestoreBucket>().steps::<BucketRestored>(),
        post("/api/v1/backup/remote/restore/resource", tag, "Restores one resource from a target",
            restore_resource::<true>).takes::<RestoreResource>().steps::<ResourceRestored>(),
        post("/api/v1/backup/remote/friends/{name}/invite", tag, "Offers space on this node", invite::<true>)
            .takes::<Invite>().json::<Invited>(),
        post("/api/v1/backup/remote/friends/{name}/accept", tag, "Accepts an invitation", accept::<true>)
            .takes::<AcceptInvitation>().json::<Offer>(),
        delete("/api/v1/backup/remote/friends/{name}", tag, "Removes a friend and deletes its backups",
            remove_friend::<true>).query::<RemoveFriend>().status(204),
    ]
}
