//! ETags, `If-Match` and `If-None-Match` (RFC 9110, section 13).

use crate::access::READ;
use crate::server::Call;
use crate::{rdf, refuse};
use http::StatusCode;
use stead_module::api::ApiError;

const TURTLE_SUFFIX: &str = ".ttl";
const JSON_LD_SUFFIX: &str = ".jsonld";

/// The unquoted ETag of a representation that is generated from a stored document or a listing.
pub fn variant(version: &str, media_type: &str) -> String {
    let suffix = if media_type == rdf::TURTLE { TURTLE_SUFFIX } else { JSON_LD_SUFFIX };
    format!("{version}{suffix}")
}

fn failed() -> ApiError {
    refuse(StatusCode::PRECONDITION_FAILED, "the resource does not match If-Match or If-None-Match")
}

impl Call {
    /// The items of a conditional header, from all of its lines.
    fn tags(&self, name: &'static str) -> impl Iterator<Item = &str> {
        let lines = self.request.headers.get_all(name).into_iter();
        lines.flat_map(|line| line.to_str().unwrap_or_default().split(',').map(str::trim))
    }

    pub fn is_conditional(&self) -> bool {
        self.header("if-match").or(self.header("if-none-match")).is_some()
    }

    /// Fails unless `If-Match` holds, and returns whether `If-None-Match` matches.
    /// `etags` are the current ones, and are empty if the resource does not exist.
    pub fn is_unmodified(&self, etags: &[String]) -> Result<bool, ApiError> {
        let matches = |tag: &str| etags.iter().any(|own| tag == "*" || tag.trim_matches('"') == own);
        if self.header("if-match").is_some() && !self.tags("if-match").any(matches) {
            return Err(failed());
        }
        // Only this header uses the weak comparison.
        Ok(self.tags("if-none-match").any(|tag| matches(tag.trim_start_matches("W/"))))
    }

    /// Checks the conditions of a write, which accepts the ETag of any representation.
    pub fn check_write(&self, version: Option<&str>) -> Result<(), ApiError> {
        let etags = version.map(|own| [own.into(), variant(own, rdf::TURTLE), variant(own, rdf::JSON_LD)]);
        match self.is_unmodified(etags.as_ref().map_or(&[], |etags| etags))? {
            true => Err(failed()),
            false => Ok(()),
        }
    }

    /// Checks the conditions of a write to a container that exists.
    pub async fn check_container(&self) -> Result<(), ApiError> {
        if self.tags("if-match").chain(self.tags("if-none-match")).all(|tag| tag == "*") {
            return self.check_write(Some(""));
        }
        // Otherwise a sender could test guesses about an inbox's members.
        self.granted.require(READ)?;
        self.check_write(Some(&self.store.listing(&self.key).await?.version))
    }
}
