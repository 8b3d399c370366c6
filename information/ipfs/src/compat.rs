//! [`IpfsService`] is also the released `stead_objects::Objects`. `Deref` covers method calls but not paths such as
//! `Objects::put(&objects, ..)`, so the released methods are forwarded here. New methods need no entry.

use crate::IpfsService;
use bytes::Bytes;
use futures::Stream;
use stead_auth::access::{Ownership, PublicAccessBlock, Wanted};
use stead_event::body::{KeyHolder, Versioning};
use stead_objects::{
    Algorithm, BodyError, Caller, CompleteRequest, CopyRequest, DeleteDone, DeleteRequest, DeleteTarget,
    Expiry, GrantRequest, HoldRequest, Keep, KeyDone, KeyRequest, LockConfig, NewBucket, ObjectError,
    Objects, PartCopyRequest, PartDone, PartRequest, PutDone, PutRequest, Quorum, Reader, RetainRequest,
    StartRequest, TagRequest, Verify, WriteContext,
};

macro_rules! forward {
    ($($name:ident $(<$body:ident>)? ($($argument:ident: $type:ty),*) -> $output:ty;)*) => {
        #[doc(hidden)]
        impl IpfsService {
            pub fn context(&self) -> &WriteContext {
                Objects::context(self)
            }

            pub fn reader(&self) -> &Reader {
                Objects::reader(self)
            }

            $(pub fn $name $(<$body>)? (&self, $($argument: $type),*)
                -> impl Future<Output = Result<$output, ObjectError>>
            $(where $body: Stream<Item = Result<Bytes, BodyError>> + Send)?
            {
                Objects::$name(self, $($argument),*)
            })*
        }
    };
}

forward! {
    create_bucket(bucket: &str, caller: Caller) -> ();
    create_bucket_with(bucket: &str, options: NewBucket, caller: Caller) -> ();
    delete_bucket(bucket: &str, caller: Caller) -> ();
    set_versioning(bucket: &str, state: Versioning, caller: Caller) -> ();
    configure_bucket(bucket: &str, name: &str, document: Option<String>, caller: Caller) -> ();
    complete_upload(request: CompleteRequest) -> PutDone;
    set_config(over: u64, change: (String, String), caller: Caller) -> u64;
    set_quorum(bucket: &str, quorum: Quorum, caller: Caller) -> ();
    set_keep(bucket: &str, keep: Option<Keep>, caller: Caller) -> ();
    copy(request: CopyRequest) -> PutDone;
    copy_with(request: CopyRequest, algorithm: Option<Algorithm>) -> PutDone;
    copy_listed(request: CopyRequest, algorithm: Option<Algorithm>, list: &Wanted) -> PutDone;
    delete(request: DeleteRequest) -> DeleteDone;
    delete_many(bucket: &str, targets: Vec<DeleteTarget>, caller: Caller)
        -> Vec<Result<DeleteDone, ObjectError>>;
    tag(request: TagRequest) -> Option<String>;
    expire(bucket: &str, due: Vec<Expiry>, caller: &Caller) -> u64;
    grant(request: GrantRequest) -> Option<String>;
    grant_bucket(bucket: &str, list: &Wanted, caller: Caller) -> ();
    put_policy(bucket: &str, text: String, caller: Caller) -> ();
    set_public_access_block(bucket: &str, block: Option<PublicAccessBlock>, caller: Caller) -> ();
    set_ownership(bucket: &str, ownership: Option<Ownership>, caller: Caller) -> ();
    create_key(request: KeyRequest, caller: Caller) -> KeyDone;
    revoke_key(access_key: &str, caller: Caller) -> ();
    configure_lock(bucket: &str, config: LockConfig, caller: Caller) -> ();
    retain(request: RetainRequest) -> String;
    hold(request: HoldRequest) -> String;
    start_upload(request: StartRequest) -> (String, Option<KeyHolder>);
    start_upload_listed(request: StartRequest, list: &Wanted) -> (String, Option<KeyHolder>);
    put_part<S>(request: PartRequest, body: S, verify: Verify) -> PartDone;
    copy_part(request: PartCopyRequest) -> PartDone;
    abort_upload(bucket: &str, key: &str, upload: &str, caller: Caller) -> ();
    put<S>(request: PutRequest, body: S, verify: Verify) -> PutDone;
    put_listed<S>(request: PutRequest, list: &Wanted, body: S, verify: Verify) -> PutDone;
}
