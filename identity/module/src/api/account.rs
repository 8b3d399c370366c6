//! The routes through which signed-in users manage their own account.

use super::signin::PasskeyChallenge;
use super::users::{User, describe};
use super::{Directory, TAG, no_content};
use qrcodegen::{QrCode, QrCodeEcc};
use schemars::JsonSchema;
use serde::{Deserialize, Serialize};
use stead_accounts::{CredentialKind, Issued, Result, passkey};
use stead_event::Timestamp;
use stead_event::body::Scope;
use stead_module::api::{
    Access, ApiError, Endpoint, Json, JsonBody, Path, Service, StatusCode, delete, get, post, put,
};
use stead_module::auth::Caller;

#[derive(Serialize, JsonSchema)]
struct OwnAccount {
    user: User,
    recovery_codes_left: usize,
    passkeys: Vec<OwnCredential>,
    keys: Vec<OwnCredential>,
    /// Sessions and temporary credentials.
    sessions: Vec<OwnCredential>,
}

#[derive(Serialize, JsonSchema)]
struct OwnCredential {
    id: String,
    label: String,
    #[schemars(with = "String")]
    created: Timestamp,
    #[schemars(with = "Option<String>")]
    expires: Option<Timestamp>,
}

#[derive(Deserialize, JsonSchema)]
struct NewPassword {
    password: String,
}

#[derive(Serialize, JsonSchema)]
struct TotpEnrolment {
    /// In base32.
    secret: String,
    /// The `otpauth:` URI as a QR code: one row of `0` and `1` per string.
    qr: Vec<String>,
    /// Send it back with the app's first code.
    token: String,
}

#[derive(Deserialize, JsonSchema)]
struct TotpConfirmation {
    token: String,
    code: String,
}

#[derive(Serialize, JsonSchema)]
struct RecoveryCodes {
    recovery_codes: Vec<String>,
}

#[derive(Default, Deserialize, JsonSchema)]
#[serde(default, deny_unknown_fields)]
struct NewOwnKey {
    label: String,
    read_only: bool,
    /// Limits the key to these resources: each is `KIND/NAME`, or a name that only one kind has.
    buckets: Vec<String>,
    /// The days until the key expires.
    days: Option<std::num::NonZeroU16>,
}

#[derive(Deserialize, JsonSchema)]
struct DeviceApproval {
    user_code: String,
}

pub fn routes() -> [Endpoint; 12] {
    const TOTP: &str = "/api/v1/account/totp";
    const PASSKEYS: &str = "/api/v1/account/passkeys";
    [
        get("/api/v1/account", TAG, "The caller's account", show).json::<OwnAccount>(),
        put("/api/v1/account/password", TAG, "Replaces the password", password)
            .takes::<NewPassword>()
            .status(204),
        post(TOTP, TAG, "Starts to enrol an authenticator app", begin_totp).json::<TotpEnrolment>(),
        put(TOTP, TAG, "Enrols the authenticator app", confirm_totp)
            .takes::<TotpConfirmation>()
            .json::<RecoveryCodes>(),
        delete(TOTP, TAG, "Removes the authenticator app", remove_totp).status(204),
        post("/api/v1/account/recovery-codes", TAG, "Replaces the recovery codes", renew_codes)
            .json::<RecoveryCodes>(),
        post(PASSKEYS, TAG, "Starts to register a passkey", begin_passkey).json::<PasskeyChallenge>(),
        put(PASSKEYS, TAG, "Registers a passkey", add_passkey).takes::<passkey::Response>().status(204),
        delete("/api/v1/account/passkeys/{id}", TAG, "Removes a passkey", remove_passkey).status(204),
        post("/api/v1/account/credentials", TAG, "Creates an access key", create_key)
            .takes::<NewOwnKey>()
            .created::<Issued>(),
        delete("/api/v1/account/credentials/{id}", TAG, "Revokes an access key or ends a session", revoke)
            .status(204),
        post("/api/v1/account/devices", TAG, "Approves a device's sign-in", approve)
            .takes::<DeviceApproval>()
            .status(204),
    ]
    .map(|route| route.access(Access::Authenticated).for_tenants())
}

async fn show(Service(accounts): Directory, caller: Caller) -> Result<Json<OwnAccount>> {
    let (rows, now) = (accounts.rows()?, accounts.context().now());
    let (account, _) = accounts.signed_in(&rows, &caller)?;
    let (profile, mut keys, mut sessions) = (accounts.profile(&rows, &account)?, Vec::new(), Vec::new());
    for own in accounts.credentials(&rows, &account)?.into_iter().filter(|own| own.is_valid(now)) {
        let list = if own.kind == CredentialKind::Key { &mut keys } else { &mut sessions };
        list.push(OwnCredential { id: own.id, label: own.label, created: own.created, expires: own.expires });
    }
    let recovery_codes_left = profile.recovery_codes_left();
    let passkeys = profile.passkeys.into_iter().map(|own| OwnCredential {
        id: own.id,
        label: own.name,
        created: own.created,
        expires: None,
    });
    Ok(Json(OwnAccount {
        user: describe(&accounts, &rows, account)?,
        recovery_codes_left,
        passkeys: passkeys.collect(),
        keys,
        sessions,
    }))
}

async fn password(
    Service(accounts): Directory,
    caller: Caller,
    JsonBody(body): JsonBody<NewPassword>,
) -> Result<StatusCode> {
    accounts.set_own_password(&caller, &body.password).await.map(no_content)
}

async fn begin_totp(Service(accounts): Directory, caller: Caller) -> Result<Json<TotpEnrolment>> {
    let (secret, token) = accounts.begin_totp(&caller)?;
    let name = accounts.signed_in(&accounts.rows()?, &caller)?.0.sign_in_name().replace('/', "%2F");
    let code = QrCode::encode_text(
        &format!("otpauth://totp/Stead:{name}?secret={secret}&issuer=Stead"),
        QrCodeEcc::Medium,
    );
    let code = code.map_err(|error| ApiError::internal(error.to_string()))?;
    let row = |y| (0..code.size()).map(|x| if code.get_module(x, y) { '1' } else { '0' }).collect();
    Ok(Json(TotpEnrolment { secret, qr: (0..code.size()).map(row).collect(), token }))
}

async fn confirm_totp(
    Service(accounts): Directory,
    caller: Caller,
    JsonBody(body): JsonBody<TotpConfirmation>,
) -> Result<Json<RecoveryCodes>> {
    Ok(Json(RecoveryCodes { recovery_codes: accounts.confirm_totp(&caller, &body.token, &body.code).await? }))
}

async fn remove_totp(Service(accounts): Directory, caller: Caller) -> Result<StatusCode> {
    accounts.remove_totp(&caller).await.map(no_content)
}

async fn renew_codes(Service(accounts): Directory, caller: Caller) -> Result<Json<RecoveryCodes>> {
    Ok(Json(RecoveryCodes { recovery_codes: accounts.renew_recovery_codes(&caller).await? }))
}

async fn begin_passkey(Service(accounts): Directory, caller: Caller) -> Result<Json<PasskeyChallenge>> {
    Ok(Json(PasskeyChallenge { challenge: accounts.begin_passkey(&caller)? }))
}

async fn add_passkey(
    Service(accounts): Directory,
    caller: Caller,
    JsonBody(response): JsonBody<passkey::Response>,
) -> Result<StatusCode> {
    accounts.add_passkey(&caller, &response).await.map(no_content)
}

async fn remove_passkey(
    Service(accounts): Directory,
    caller: Caller,
    Path(id): Path<String>,
) -> Result<StatusCode> {
    accounts.remove_passkey(&caller, &id).await.map(no_content)
}

async fn create_key(
    Service(accounts): Directory,
    caller: Caller,
    JsonBody(key): JsonBody<NewOwnKey>,
) -> Result<(StatusCode, Json<Issued>)> {
    let scope = Scope { read_only: key.read_only, buckets: key.buckets };
    Ok((
        StatusCode::CREATED,
        Json(accounts.create_own_key(&caller, &key.label, scope, key.days.map(u16::from)).await?),
    ))
}

async fn revoke(Service(accounts): Directory, caller: Caller, Path(id): Path<String>) -> Result<StatusCode> {
    accounts.revoke(&caller, &id).await.map(no_content)
}

async fn approve(
    Service(accounts): Directory,
    caller: Caller,
    JsonBody(body): JsonBody<DeviceApproval>,
) -> Result<StatusCode> {
    accounts.approve_device(&caller, &body.user_code).await.map(no_content)
}
