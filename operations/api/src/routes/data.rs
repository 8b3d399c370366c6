//! Routes for buckets, objects and multipart uploads.

use super::{Route, guards};
use crate::objects::Which;
use crate::{buckets, listing, objects, restore, time, uploads, wire, zip};
use stead_module::api::{Access, Paging, delete, get, post, put};

pub(super) fn buckets() -> Vec<Route> {
    let routes = [
        get("/api/v1/buckets", "buckets", "Lists the buckets visible to the caller", buckets::list)
            .access(Access::Authenticated)
            .query::<Paging>()
            .json::<wire::Page<wire::Bucket>>(),
        put("/api/v1/buckets/{bucket}", "buckets", "Creates a bucket", buckets::create)
            .access(Access::Authenticated)
            .guard(guards::create_bucket)
            .query::<buckets::Create>()
            .status(201),
        delete("/api/v1/buckets/{bucket}", "buckets", "Removes an empty bucket", buckets::delete)
            .access(Access::Authenticated)
            .guard(guards::delete_bucket)
            .status(204),
        put(
            "/api/v1/buckets/{bucket}/copies",
            "buckets",
            "Sets a bucket's replica count or erasure coding",
            buckets::copies,
        )
        .takes::<wire::BucketCopies>()
        .status(204),
        put("/api/v1/buckets/{bucket}/writes", "buckets", "Sets a bucket's write quorum", buckets::writes)
            .takes::<wire::BucketWrites>()
            .status(204),
        get("/api/v1/timeline/{bucket}", "buckets", "The time range of a bucket's history", time::timeline)
            .access(Access::Authenticated)
            .guard(guards::history)
            .json::<wire::Timeline>(),
    ];
    routes.map(|route| route.label("Bucket")).into()
}

pub(super) fn objects() -> Vec<Route> {
    let routes = [
        get("/api/v1/objects/{bucket}", "objects", "Lists objects or versions", listing::list)
            .guard(guards::read)
            .label("ListObjects")
            .query::<listing::List>()
            .json::<wire::Listing>(),
        get(
            "/api/v1/objects/{bucket}/{*key}",
            "objects",
            "Downloads an object; supports `Range`",
            objects::get,
        )
        .guard(guards::read)
        .label("GetObject")
        .query::<Which>()
        .bytes("application/octet-stream"),
        put("/api/v1/objects/{bucket}/{*key}", "objects", "Stores an object", objects::put)
            .guard(guards::put_object)
            .label("PutObject")
            .takes_bytes()
            .json::<wire::Stored>(),
        delete(
            "/api/v1/objects/{bucket}/{*key}",
            "objects",
            "Deletes an object, or permanently deletes one version",
            objects::delete,
        )
        .guard(guards::delete_object)
        .label("DeleteObject")
        .query::<objects::DeleteQuery>()
        .json::<wire::Deleted>(),
        post("/api/v1/copy", "objects", "Copies a current or historical object", objects::copy)
            .label("CopyObject")
            .takes::<wire::Copy>()
            .json::<wire::Stored>(),
        post("/api/v1/undelete", "objects", "Restores a deleted file or folder", restore::undelete)
            .label("CopyObject")
            .takes::<wire::Undelete>()
            .json::<wire::Undeleted>(),
    ];
    routes.map(|route| route.access(Access::Authenticated)).into()
}

pub(super) fn archives() -> Vec<Route> {
    let routes = [
        get("/api/v1/zip", "objects", "Downloads objects as a ZIP archive", zip::get)
            .query::<zip::Asked>()
            .bytes("application/zip"),
        post("/api/v1/zip", "objects", "Downloads objects as a ZIP archive", zip::post)
            .query::<zip::ZipBase>()
            .takes::<wire::Zip>()
            .bytes("application/zip"),
    ];
    routes.map(|route| route.access(Access::Authenticated).label("Zip")).into()
}

pub(super) fn uploads() -> Vec<Route> {
    let routes = [
        post("/api/v1/uploads", "uploads", "Starts a multipart upload", uploads::start)
            .takes::<wire::StartUpload>()
            .created::<wire::Upload>(),
        get("/api/v1/uploads/{upload}", "uploads", "Lists the uploaded parts", uploads::parts)
            .query::<uploads::Target>()
            .json::<wire::Upload>(),
        post("/api/v1/uploads/{upload}", "uploads", "Completes a multipart upload", uploads::complete)
            .query::<uploads::Target>()
            .takes::<wire::CompleteUpload>()
            .json::<wire::Stored>(),
        delete("/api/v1/uploads/{upload}", "uploads", "Aborts a multipart upload", uploads::abort)
            .query::<uploads::Target>()
            .status(204),
        put("/api/v1/uploads/{upload}/{number}", "uploads", "Stores a part", uploads::part)
            .query::<uploads::Target>()
            .takes_bytes()
            .json::<wire::Part>(),
    ];
    routes.map(|route| route.access(Access::Authenticated).label("Upload")).into()
}
