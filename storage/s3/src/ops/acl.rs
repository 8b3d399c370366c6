//! Access control lists of buckets and objects.

use super::{caller, failed};
use crate::data::ObjectRequest;
use crate::facts::ConditionValues;
use crate::service::S3Gateway;
use crate::xml::{self, Document};
use crate::{acl, headers};
use http::HeaderMap;
use s3s::dto::*;
use s3s::xml::{SerResult, Serializer};
use s3s::{S3Request, S3Response, S3Result, s3_error};
use std::io::Write;
use stead_auth::access::{AclSpec, Action, BucketAccess, grants};
use stead_event::body::Grant as Kept;
use stead_objects::{AclRequest, GetRequest};

impl S3Gateway {
    pub(crate) async fn get_bucket_acl(
        &self,
        request: S3Request<GetBucketAclInput>,
    ) -> S3Result<S3Response<GetBucketAclOutput>> {
        let known = self.access_of(&request.input.bucket)?;
        let users = self.users()?;
        let shown = shown(&known, &known.acl, &known.owner);
        let (owner, grants) = (acl::owner(&known.owner, &users), acl::shown(&shown, &users));
        let document = document(&owner, &grants)?;
        let mut response = S3Response::new(GetBucketAclOutput { grants: Some(grants), owner: Some(owner) });
        response.extensions.insert(document);
        Ok(response)
    }

    pub(crate) async fn put_bucket_acl(
        &self,
        request: S3Request<PutBucketAclInput>,
    ) -> S3Result<S3Response<PutBucketAclOutput>> {
        let caller = caller(&request)?;
        let PutBucketAclInput { bucket, access_control_policy: document, .. } = request.input;
        let known = self.access_of(&bucket)?;
        let facts = self.keys.facts(&caller, &request.headers, request.uri.query());
        let list = self.list_put(&facts, document, &known.owner)?;
        self.objects.set_bucket_acl(&bucket, &list, caller.clone()).await.map_err(failed)?;
        Ok(S3Response::new(PutBucketAclOutput {}))
    }

    pub(crate) async fn get_object_acl(
        &self,
        request: S3Request<GetObjectAclInput>,
    ) -> S3Result<S3Response<GetObjectAclOutput>> {
        let caller = caller(&request)?;
        let input = &request.input;
        let get = GetRequest {
            who: &caller.identity,
            bucket: &input.bucket,
            key: &input.key,
            version: input.version_id.as_deref(),
            at: None,
            range: None,
        };
        let record = self.objects.head_for(&get, Action::GetObjectAcl, get.who).map_err(failed)?;
        let known = self.access_of(&input.bucket)?;
        let users = self.users()?;
        let owner = known.owner_of(record.owner.as_deref());
        let shown = shown(&known, &record.acl, owner);
        let (owner, grants) = (acl::owner(owner, &users), acl::shown(&shown, &users));
        let document = document(&owner, &grants)?;
        let output = GetObjectAclOutput { grants: Some(grants), owner: Some(owner), request_charged: None };
        let mut answer = HeaderMap::new();
        headers::version(&mut answer, record.version.as_deref());
        let mut response = S3Response::with_headers(output, answer);
        response.extensions.insert(document);
        Ok(response)
    }

    pub(crate) async fn put_object_acl(
        &self,
        request: S3Request<PutObjectAclInput>,
    ) -> S3Result<S3Response<PutObjectAclOutput>> {
        let caller = caller(&request)?;
        let PutObjectAclInput { bucket, key, version_id: version, access_control_policy: document, .. } =
            request.input;
        let get = GetRequest {
            who: &caller.identity,
            bucket: &bucket,
            key: &key,
            version: version.as_deref(),
            at: None,
            range: None,
        };
        let ask = ObjectRequest {
            headers: &request.headers,
            query: request.uri.query(),
            bucket: &bucket,
            key: &key,
            caller: &caller,
        };
        let record = self.seen(&ask, Action::PutObjectAcl, &get)?;
        let known = self.access_of(&bucket)?;
        let owner = known.owner_of(record.owner.as_deref());
        let list = self.list_put(&ask.facts(self), document, owner)?;
        let version = self
            .objects
            .set_object_acl(AclRequest {
                bucket: bucket.clone(),
                key: key.clone(),
                version: version.clone(),
                acl: list,
                caller: caller.clone(),
            })
            .await
            .map_err(failed)?;
        let mut answer = HeaderMap::new();
        headers::version(&mut answer, version.as_deref());
        let output = PutObjectAclOutput { request_charged: None };
        Ok(S3Response::with_headers(output, answer))
    }

    /// The list that a request brings: in its headers, or in its document.
    fn list_put(
        &self,
        facts: &ConditionValues<'_>,
        document: Option<AccessControlPolicy>,
        owner: &str,
    ) -> S3Result<AclSpec> {
        match (acl::has_acl_headers(facts), document) {
            (true, Some(_)) => Err(s3_error!(
                UnexpectedContent,
                "This request does not support content: the ACL is already specified in its headers."
            )),
            (true, None) => self.requested_acl(facts),
            (false, Some(document)) => acl::in_document(document, owner, &*self.users()?),
            (false, None) => {
                Err(s3_error!(MissingSecurityHeader, "Your request was missing a required header: x-amz-acl"))
            }
        }
    }
}

/// Writes an ACL document. `s3s` would put the owner after the grants and names before ids, unlike S3.
fn document(owner: &Owner, grants: &[Grant]) -> S3Result<Document> {
    let mut text = Vec::new();
    let mut document = Serializer::new(&mut text);
    let written = document.decl().and_then(|()| {
        document.element_with_ns("AccessControlPolicy", xml::NAMESPACE, |document| {
            document.element("Owner", |document| {
                write_texts(document, &[("ID", &owner.id), ("DisplayName", &owner.display_name)])
            })?;
            document.element("AccessControlList", |document| {
                grants.iter().try_for_each(|grant| write_grant(document, grant))
            })
        })
    });
    written.map_err(|_| s3_error!(InternalError))?;
    Ok(Document(text))
}

fn write_grant<W: Write>(document: &mut Serializer<W>, grant: &Grant) -> SerResult {
    document.element("Grant", |document| {
        if let Some(to) = &grant.grantee {
            let kind =
                [("xmlns:xsi", "http://www.w3.org/2001/XMLSchema-instance"), ("xsi:type", to.type_.as_str())];
            document.element_with_attrs("Grantee", &kind, |document| {
                let fields = [("ID", &to.id), ("DisplayName", &to.display_name), ("URI", &to.uri)];
                write_texts(document, &fields)
            })?;
        }
        match &grant.permission {
            Some(permission) => document.content("Permission", permission.as_str()),
            None => Ok(()),
        }
    })
}

/// Writes those of the elements that have a text.
fn write_texts<W: Write>(document: &mut Serializer<W>, elements: &[(&str, &Option<String>)]) -> SerResult {
    for (name, text) in elements {
        if let Some(text) = text {
            document.content(name, text)?;
        }
    }
    Ok(())
}

/// The effective ACL. It has only the owner if ACLs are disabled, and omits public grants that Block Public Access
/// ignores.
fn shown(bucket: &BucketAccess, kept: &[Kept], owner: &str) -> Vec<Kept> {
    let kept = if bucket.effective_ownership().has_acls() { kept } else { &[] };
    let mut shown = grants::from_stored(kept, owner);
    if bucket.public_access_block().ignore_public_acls {
        shown.retain(|grant| !grants::is_public(std::slice::from_ref(grant)));
    }
    shown
}
