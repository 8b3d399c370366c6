//! The public routes that exchange a proof of identity for a session.

use super::{Directory, TAG, console_url};
use schemars::JsonSchema;
use serde::{Deserialize, Serialize};
use stead_accounts::{DeviceCode, DeviceRequest, Issued, Result, passkey};
use stead_event::Via;
use stead_module::api::{Access, Endpoint, Extension, HeaderMap, Json, JsonBody, Service, post};
use stead_module::net::listen::is_secure;

#[derive(Serialize, Deserialize, JsonSchema)]
pub struct PasswordSignIn {
    /// `NAME`, or `TENANT/NAME`.
    pub user: String,
    pub password: String,
    /// A code from the authenticator app, or a recovery code.
    pub code: Option<String>,
}

#[derive(Serialize, JsonSchema)]
pub struct PasskeyChallenge {
    /// Give its UTF-8 bytes to WebAuthn.
    pub challenge: String,
}

#[derive(Deserialize, JsonSchema)]
struct InvitationUse {
    /// The part of the link after `#invite=`.
    token: String,
    /// The new password. Without it, the invitation is only checked.
    password: Option<String>,
}

#[derive(Serialize, JsonSchema)]
struct InvitedUser {
    /// The name to sign in with.
    user: String,
}

pub fn routes() -> [Endpoint; 6] {
    [
        post("/api/v1/signin/password", TAG, "Signs in with a password", password)
            .takes::<PasswordSignIn>()
            .json::<Issued>(),
        post("/api/v1/signin/challenge", TAG, "Starts a sign-in with a passkey", challenge)
            .json::<PasskeyChallenge>(),
        post("/api/v1/signin/passkey", TAG, "Signs in with a passkey", passkey)
            .takes::<passkey::Response>()
            .json::<Issued>(),
        post("/api/v1/signin/invitation", TAG, "Checks or accepts an invitation", invitation)
            .takes::<InvitationUse>()
            .json::<InvitedUser>(),
        post("/api/v1/signin/device", TAG, "Starts a sign-in that the user approves in the console", device)
            .json::<DeviceRequest>(),
        post("/api/v1/signin/device/token", TAG, "Signs an approved device in", device_token)
            .takes::<DeviceCode>()
            .json::<Issued>(),
    ]
    .map(|route| route.access(Access::Public))
}

async fn password(
    Service(accounts): Directory,
    Extension(via): Extension<Via>,
    headers: HeaderMap,
    JsonBody(body): JsonBody<PasswordSignIn>,
) -> Result<Json<Issued>> {
    accounts
        .sign_in(&body.user, &body.password, body.code.as_deref(), &via, is_secure(&headers))
        .await
        .map(Json)
}

async fn challenge(Service(accounts): Directory) -> Json<PasskeyChallenge> {
    Json(PasskeyChallenge { challenge: accounts.passkey_challenge() })
}

async fn passkey(
    Service(accounts): Directory,
    Extension(via): Extension<Via>,
    JsonBody(response): JsonBody<passkey::Response>,
) -> Result<Json<Issued>> {
    accounts.sign_in_with_passkey(&response, &via).await.map(Json)
}

async fn invitation(
    Service(accounts): Directory,
    Extension(via): Extension<Via>,
    headers: HeaderMap,
    JsonBody(body): JsonBody<InvitationUse>,
) -> Result<Json<InvitedUser>> {
    // The page checks the invitation first, so it shows this error instead of asking for a password.
    let secure = is_secure(&headers);
    accounts.context().plaintext().check(&via, secure)?;

    let account = match &body.password {
        Some(password) => accounts.accept_invitation(&body.token, password, &via, secure).await?,
        None => accounts.invited(&accounts.rows()?, &body.token)?,
    };
    Ok(Json(InvitedUser { user: account.sign_in_name() }))
}

async fn device(Service(accounts): Directory) -> Result<Json<DeviceRequest>> {
    Ok(Json(accounts.begin_device(&console_url(&accounts)?)))
}

async fn device_token(
    Service(accounts): Directory,
    Extension(via): Extension<Via>,
    JsonBody(body): JsonBody<DeviceCode>,
) -> Result<Json<Issued>> {
    accounts.redeem_device(&body.device_code, &via).await.map(Json)
}
