//! Authenticates HTTP requests that carry an access key and its secret.

use crate::Host;
use crate::api::conditions;
use base64::prelude::{BASE64_STANDARD, Engine};
use http::header::AUTHORIZATION;
use http::request::Parts;
use stead_auth::identity::via;
use stead_auth::{Caller, ObjectError};
use stead_net::Peer;

impl Host {
    /// Accepts Basic credentials, or `SCHEME KEY:SECRET` for one of the lowercase `schemes`. Returns `None` if they
    /// are missing or wrong. The caller may belong to any tenant.
    pub async fn authenticate(
        &self,
        peer: Peer,
        request: &Parts,
        schemes: &[&str],
    ) -> Result<Option<Caller>, ObjectError> {
        let via = via(self.name(), peer);
        let conditions = conditions(request);
        // This also refuses a request without credentials, because a challenge would make the client send them.
        self.context().plaintext().check(&via, conditions.secure)?;

        let credentials = request.headers.get(AUTHORIZATION).and_then(|value| {
            let (scheme, text) = value.to_str().ok()?.split_once(' ')?;
            match scheme.to_ascii_lowercase().as_str() {
                "basic" => String::from_utf8(BASE64_STANDARD.decode(text.trim()).ok()?).ok(),
                other => schemes.contains(&other).then(|| text.trim().to_owned()),
            }
        });
        let Some((key, secret)) = credentials.as_deref().and_then(|text| text.split_once(':')) else {
            return Ok(None);
        };
        // The key may have been created or revoked on another node.
        self.context().caught_up().await?;
        match self.context().authenticate(key, secret, via, conditions.secure) {
            Err(ObjectError::Denied { .. }) => Ok(None),
            caller => Ok(Some(caller?.with_conditions(conditions))),
        }
    }
}
