//! `AssumeRoleWithWebIdentity` of the AWS Security Token Service.

use crate::Sso;
use crate::oidc::{groups, person};
use crate::token::{EXPIRED, Token};
use bytes::Bytes;
use http::header::{CONTENT_TYPE, HeaderValue};
use http::{Response, StatusCode};
use quick_xml::escape::escape;
use std::collections::HashMap;
use std::sync::Arc;
use stead_accounts::errors::{PROVIDER, SIGN_IN, THROTTLED, has_code, refused};
use stead_accounts::{CredentialKind, NewCredential, Result};
use stead_event::Via;
use stead_module::accounts::SecurityTokens;
use stead_module::api::ApiError;
use stead_module::async_trait;
use stead_module::auth::throttle::Attempt;

const ACTION: &str = "AssumeRoleWithWebIdentity";
const NAMESPACE: &str = "https://sts.amazonaws.com/doc/2011-06-15/";

pub struct TokenService(pub Arc<Sso>);

#[async_trait]
impl SecurityTokens for TokenService {
    async fn call(&self, via: Via, parameters: &[u8]) -> Response<Bytes> {
        let parameters = url::form_urlencoded::parse(parameters).into_owned().collect();
        let attempt = Attempt { via: &via, subject: "web identity", is_password: false };
        let (status, xml) = match self
            .0
            .accounts
            .throttled(&attempt, None, self.0.assume_role(&parameters, &via))
            .await
        {
            Ok(result) => (
                StatusCode::OK,
                format!(
                    r#"<{ACTION}Response xmlns="{NAMESPACE}"><{ACTION}Result>{result}</{ACTION}Result></{ACTION}Response>"#
                ),
            ),
            Err(error) => {
                let (status, code) = classify(&error);
                let error = elements([("Type", "Sender"), ("Code", code), ("Message", &error.body.detail)]);
                (
                    status,
                    format!(r#"<ErrorResponse xmlns="{NAMESPACE}"><Error>{error}</Error></ErrorResponse>"#),
                )
            }
        };
        let mut response = Response::new(xml.into());
        *response.status_mut() = status;
        response.headers_mut().insert(CONTENT_TYPE, HeaderValue::from_static("text/xml"));
        response
    }
}

fn classify(error: &ApiError) -> (StatusCode, &'static str) {
    match error.status {
        _ if error.body.detail == EXPIRED => (StatusCode::BAD_REQUEST, "ExpiredTokenException"),
        StatusCode::FORBIDDEN => (StatusCode::FORBIDDEN, "AccessDenied"),
        _ if has_code(error, SIGN_IN) => (StatusCode::BAD_REQUEST, "InvalidIdentityToken"),
        _ if has_code(error, PROVIDER) => (StatusCode::BAD_REQUEST, "IDPCommunicationError"),
        _ if has_code(error, THROTTLED) => (StatusCode::BAD_REQUEST, "Throttling"),
        status if status.is_client_error() => (StatusCode::BAD_REQUEST, "ValidationError"),
        _ => (StatusCode::SERVICE_UNAVAILABLE, "ServiceUnavailable"),
    }
}

fn elements<const N: usize>(fields: [(&str, &str); N]) -> String {
    fields
        .map(|(name, text)| format!("<{name}>{}</{name}>", escape(text.replace(char::is_control, ""))))
        .concat()
}

impl Sso {
    async fn assume_role(&self, parameters: &HashMap<String, String>, via: &Via) -> Result<String> {
        let get = |name: &str| parameters.get(name).map(String::as_str);
        if get("Action") != Some(ACTION) {
            return Err(ApiError::invalid(format!("the only supported action is {ACTION}")));
        }
        if parameters.keys().any(|name| name.starts_with("Policy")) {
            return Err(ApiError::invalid(
                "session policies are not supported; name a narrower role in RoleArn",
            ));
        }
        let seconds = get("DurationSeconds")
            .map_or(Some(3600), |text| text.parse().ok())
            .filter(|seconds| (900..=43_200).contains(seconds));
        let seconds =
            seconds.ok_or_else(|| ApiError::invalid("DurationSeconds must be between 900 and 43200"))?;
        let token = Token::parse(get("WebIdentityToken").unwrap_or_default()).map_err(refused)?;

        self.accounts.context().caught_up().await?;
        let mut providers = self.providers()?;
        providers.retain(|provider| !provider.config.is_ldap() && token.claims["iss"] == provider.config.url);
        let audience_of = |provider: &'_ crate::Provider| {
            provider
                .config
                .audiences
                .iter()
                .chain([&provider.config.client])
                .find(|audience| token.is_for(audience))
                .cloned()
        };
        let Some((audience, provider)) =
            providers.iter().find_map(|provider| Some((audience_of(provider)?, provider)))
        else {
            return Err(refused(if providers.is_empty() {
                "the token is from an unknown issuer"
            } else {
                "the token is meant for another audience"
            }));
        };
        let claims = self.verify(provider, token, &[&audience]).await?;
        // Linking would take the roles of the user's groups away.
        if groups(provider, &claims).is_null() && provider.config.roles.keys().any(|group| group != "*") {
            return Err(refused("the token has no groups claim"));
        }
        let person = person(provider, &claims);
        let account = self.accounts.link(&person, via).await?;
        let role = get("RoleArn").map(|arn| arn.rsplit('/').next().unwrap_or_default().to_owned());
        let roles = self.accounts.rows()?.roles(&account)?;
        if role.as_ref().is_some_and(|role| !roles.contains(role)) {
            let message = format!(
                "RoleArn must end in a role of {}: {}",
                account.name,
                Vec::from_iter(roles).join(", ")
            );
            return Err(refused(message).status(StatusCode::FORBIDDEN));
        }
        let label = format!("{} through {}", role.as_deref().unwrap_or("all roles"), provider.name);
        let arn = format!(
            "arn:aws:sts::000000000000:assumed-role/{}/{}",
            role.as_deref().unwrap_or("all"),
            account.name
        );
        let new = NewCredential {
            kind: CredentialKind::Temporary,
            label,
            seconds: Some(seconds),
            role,
            scope: Default::default(),
        };
        let issued = self.accounts.issue_for(&account, &new, via).await?;
        let expires = issued.expires.map(|expires| expires.to_string()).unwrap_or_default();
        // The credential is stored, so the session token carries nothing. Clients require one.
        let credentials = elements([
            ("AccessKeyId", &issued.access_key),
            ("SecretAccessKey", &issued.secret_key),
            ("SessionToken", &issued.access_key),
            ("Expiration", &expires),
        ]);
        let (user, about) = (
            elements([("AssumedRoleId", &issued.id), ("Arn", &arn)]),
            elements([
                ("SubjectFromWebIdentityToken", &person.subject),
                ("Provider", &person.issuer),
                ("Audience", &audience),
            ]),
        );
        Ok(format!(
            "<Credentials>{credentials}</Credentials><AssumedRoleUser>{user}</AssumedRoleUser>{about}"
        ))
    }
}
