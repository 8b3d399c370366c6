//! Routes for access keys, tokens, locks and IPFS publishing.

use super::Route;
use crate::{ipfs, keys, locks, tokens, wire};
use stead_module::api::{Access, Paging, delete, get, post, put};

pub(super) fn keys() -> Vec<Route> {
    let routes = [
        get("/api/v1/keys", "access", "Access keys", keys::list)
            .query::<Paging>()
            .json::<wire::Page<wire::Key>>(),
        post(
            "/api/v1/keys",
            "access",
            "Makes an access key; its secret is told this once",
            keys::create,
        )
        .takes::<wire::CreateKey>()
        .created::<wire::NewKey>(),
        delete(
            "/api/v1/keys/{access_key}",
            "access",
            "Revokes an access key",
            keys::revoke,
        )
        .status(204),
        post(
            "/api/v1/tokens",
            "access",
            "Makes a short-lived token",
            tokens::create,
        )
        .access(Access::Authenticated)
        .takes::<wire::CreateToken>()
        .created::<wire::NewToken>(),
        post(
            "/api/v1/presign",
            "objects",
            "A URL that works without a key",
            crate::presign::presign,
        )
        .access(Access::Authenticated)
        .takes::<wire::Presign>()
        .json::<wire::Presigned>(),
    ];
    routes.map(|route| route.label("Key")).into()
}

pub(super) fn locks() -> Vec<Route> {
    let routes = [
        get("/api/v1/locks", "locks", "Locks that are held", locks::list)
            .query::<Paging>()
            .json::<wire::Page<wire::Lock>>(),
        get("/api/v1/locks/{*name}", "locks", "Who holds a lock", locks::show).json::<wire::Lock>(),
        post(
            "/api/v1/locks/{*name}",
            "locks",
            "Acquires a lock, waiting for it where asked to",
            locks::acquire,
        )
        .takes::<wire::AcquireLock>()
        .created::<wire::Lock>(),
        put(
            "/api/v1/locks/{*name}",
            "locks",
            "Begins a lock's lease anew",
            locks::renew,
        )
        .takes::<wire::RenewLock>()
        .json::<wire::Lock>(),
        delete(
            "/api/v1/locks/{*name}",
            "locks",
            "Releases a lock",
            locks::release,
        )
        .query::<locks::End>()
        .status(204),
    ];
    routes.map(|route| route.access(Access::Authenticated)).into()
}

pub(super) fn ipfs() -> Vec<Route> {
    let routes = [
        get("/api/v1/ipfs", "ipfs", "What is public to IPFS", ipfs::list).json::<wire::Ipfs>(),
        post(
            "/api/v1/ipfs/publish",
            "ipfs",
            "Makes a bucket or prefix public to IPFS",
            ipfs::publish,
        )
        .takes::<wire::IpfsPlace>()
        .json::<wire::IpfsPublication>(),
        post(
            "/api/v1/ipfs/unpublish",
            "ipfs",
            "Takes that back",
            ipfs::unpublish,
        )
        .takes::<wire::IpfsPlace>()
        .json::<wire::IpfsUnpublished>(),
        post("/api/v1/ipfs/import", "ipfs", "Takes a CAR in", ipfs::import)
            .query::<ipfs::Import>()
            .takes_bytes()
            .json::<wire::IpfsImported>(),
        post(
            "/api/v1/ipfs/pin",
            "ipfs",
            "Fetches a DAG from gateways and keeps it",
            ipfs::pin,
        )
        .takes::<wire::IpfsFetch>()
        .steps::<wire::IpfsImported>(),
        post(
            "/api/v1/ipfs/unpin",
            "ipfs",
            "Lets go of a DAG that was kept",
            ipfs::unpin,
        )
        .takes::<wire::IpfsUnpin>()
        .json::<wire::IpfsUnpublished>(),
        get("/api/v1/ipfs/export", "ipfs", "A DAG as a CAR", ipfs::export)
            .query::<ipfs::Export>()
            .bytes("application/vnd.ipld.car"),
    ];
    routes
        .map(|route| route.access(Access::Authenticated).label("Ipfs"))
        .into()
}
