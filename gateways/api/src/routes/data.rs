//! Routes for buckets, objects and multipart uploads.

use super::{Route, guards};
use crate::objects::Which;
use crate::{buckets, listing, objects, restore, time, uploads, wire, zip};
use stead_module::api::{Access, Paging, delete, get, post, put};

pub(super) fn buckets() -> Vec<Route> {
    let routes = [
        get(
            "/api/v1/buckets",
            "buckets",
            "The buckets that the caller may see",
            buckets::list,
        )
        .access(Access::Authenticated)
        .query::<Paging>()
        .json::<wire::Page<wire::Bucket>>(),
        put(
            "/api/v1/buckets/{bucket}",
            "buckets",
            "Makes a bucket",
            buckets::create,
        )
        .access(Access::Authenticated)
        .guard(guards::create_bucket)
        .query::<buckets::Create>()
        .status(201),
        delete(
            "/api/v1/buckets/{bucket}",
            "buckets",
            "Removes an empty bucket",
            buckets::delete,
        )
        .access(Access::Authenticated)
        .guard(guards::delete_bucket)
        .status(204),
        put(
            "/api/v1/buckets/{bucket}/copies",
            "buckets",
            "Says how many nodes are to have a bucket's blocks",
            buckets::copies,
        )
        .takes::<wire::BucketCopies>()
        .status(204),
        put(
            "/api/v1/buckets/{bucket}/writes",
            "buckets",
            "Says when a bucket's writers are answered",
            buckets::writes,
        )
        .takes::<wire::BucketWrites>()
        .status(204),
        get(
            "/api/v1/timeline/{bucket}",
            "buckets",
            "Between which moments a bucket can be looked at",
            time::timeline,
        )
        .access(Access::Authenticated)
        .guard(guards::history)
        .json::<wire::Timeline>(),
    ];
    routes.map(|route| route.label("Bucket")).into()
}

pub(super) fn objects() -> Vec<Route> {
    let routes = [
        get(
            "/api/v1/objects/{bucket}",
            "objects",
            "Lists objects or versions",
            listing::list,
        )
        .guard(guards::read)
        .label("ListObjects")
        .query::<listing::List>()
        .json::<wire::Listing>(),
        get(
            "/api/v1/objects/{bucket}/{*key}",
            "objects",
            "The bytes of an object; `Range` is honoured",
            objects::get,
        )
        .guard(guards::read)
        .label("GetObject")
        .query::<Which>()
        .bytes("application/octet-stream"),
        put(
            "/api/v1/objects/{bucket}/{*key}",
            "objects",
            "Stores an object",
            objects::put,
        )
        .guard(guards::put_object)
        .label("PutObject")
        .takes_bytes()
        .json::<wire::Stored>(),
        delete(
            "/api/v1/objects/{bucket}/{*key}",
            "objects",
            "Deletes an object, or one version of it for good",
            objects::delete,
        )
        .guard(guards::delete_object)
        .label("DeleteObject")
        .query::<Which>()
        .json::<wire::Deleted>(),
        post(
            "/api/v1/copy",
            "objects",
            "Copies an object, also from the past",
            objects::copy,
        )
        .label("CopyObject")
        .takes::<wire::Copy>()
        .json::<wire::Stored>(),
        post(
            "/api/v1/undelete",
            "objects",
            "Brings a deleted object back",
            restore::undelete,
        )
        .label("CopyObject")
        .takes::<wire::Undelete>()
        .json::<wire::Undeleted>(),
    ];
    routes.map(|route| route.access(Access::Authenticated)).into()
}

pub(super) fn archives() -> Vec<Route> {
    let routes = [
        get("/api/v1/zip", "objects", "Many objects as one zip", zip::get)
            .query::<zip::Asked>()
            .bytes("application/zip"),
        post("/api/v1/zip", "objects", "Many objects as one zip", zip::post)
            .takes::<wire::Zip>()
            .bytes("application/zip"),
    ];
    routes
        .map(|route| route.access(Access::Authenticated).label("Zip"))
        .into()
}

pub(super) fn uploads() -> Vec<Route> {
    let routes = [
        post(
            "/api/v1/uploads",
            "uploads",
            "Starts an upload in parts",
            uploads::start,
        )
        .takes::<wire::StartUpload>()
        .created::<wire::Upload>(),
        get(
            "/api/v1/uploads/{upload}",
            "uploads",
            "The parts that arrived",
            uploads::parts,
        )
        .query::<uploads::Target>()
        .json::<wire::Upload>(),
        post(
            "/api/v1/uploads/{upload}",
            "uploads",
            "Joins the parts",
            uploads::complete,
        )
        .query::<uploads::Target>()
        .takes::<wire::CompleteUpload>()
        .json::<wire::Stored>(),
        delete(
            "/api/v1/uploads/{upload}",
            "uploads",
            "Gives an upload up",
            uploads::abort,
        )
        .query::<uploads::Target>()
        .status(204),
        put(
            "/api/v1/uploads/{upload}/{number}",
            "uploads",
            "Stores a part",
            uploads::part,
        )
        .query::<uploads::Target>()
        .takes_bytes()
        .json::<wire::Part>(),
    ];
    routes
        .map(|route| route.access(Access::Authenticated).label("Upload"))
        .into()
}
