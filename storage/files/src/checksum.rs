//! Keeps the metadata in which S3 clients describe an object's bytes from outliving those bytes.

use stead_objects::Version;

/// rclone stores the MD5 of a multipart upload here.
const RCLONE_MD5: &str = "md5chksum";
/// s3cmd stores `NAME:VALUE` fields here, separated by slashes.
const S3CMD_ATTRIBUTES: &str = "s3cmd-attrs";

/// Removes every description of a version's previous content. The S3 gateway computes the new MD5 on demand.
pub fn remove(version: &mut Version) {
    version.headers.remove("content-encoding");
    version.metadata.remove(RCLONE_MD5);
    if let Some(fields) = version.metadata.remove(S3CMD_ATTRIBUTES) {
        let kept: Vec<_> = fields.split('/').filter(|field| !field.starts_with("md5:")).collect();
        if !kept.is_empty() {
            version.metadata.insert(S3CMD_ATTRIBUTES.to_owned(), kept.join("/"));
        }
    }
}
