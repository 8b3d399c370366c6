//! API routes. Only the cluster's administrators manage providers, because a provider makes nodes open connections.

use crate::Sso;
use crate::ldap::sync::SsoSyncResult;
use crate::provider::{Config, Provider};
use schemars::JsonSchema;
use serde::{Deserialize, Serialize};
use std::time::Duration;
use stead_accounts::{DeviceCode, DeviceRequest, Issued, NewCredential, Person, Result};
use stead_event::{Tenant, Via};
use stead_module::api::queries::TenantQuery;
use stead_module::api::{
    Access, ApiError, Endpoint, Extension, Json, JsonBody, Path, Query, Service, StatusCode, delete, get,
    post, put,
};
use stead_module::auth::Caller;
use stead_module::auth::throttle::Attempt;

const TAG: &str = "access";

#[derive(Serialize, Deserialize, JsonSchema)]
pub struct SsoProviderList {
    pub providers: Vec<Provider>,
    /// The redirect URI to register at OIDC providers.
    pub redirect_uri: Option<String>,
}

#[derive(Serialize, Deserialize, JsonSchema)]
#[serde(deny_unknown_fields)]
pub struct SsoProviderChange {
    pub config: Config,
    /// The client secret, or the password of the account that searches. Defaults to the stored one.
    pub secret: Option<String>,
}

#[derive(Serialize, Deserialize, JsonSchema)]
pub struct SsoTestResult {
    /// The checks that passed.
    pub passed: Vec<String>,
}

#[derive(Default, Deserialize, JsonSchema)]
#[serde(default, deny_unknown_fields)]
struct SsoSyncRequest {
    /// Applies the result even if the directory shows none of the users, or none in a mapped group.
    force: bool,
}

#[derive(Serialize, JsonSchema)]
struct SsoChoices {
    /// The names of the OIDC providers.
    providers: Vec<String>,
}

#[derive(Serialize, JsonSchema)]
struct SsoRedirect {
    /// The provider's sign-in page.
    url: String,
    /// The page that the provider returns to.
    redirect_uri: String,
    /// Keep it until then.
    flow: String,
}

#[derive(Deserialize, JsonSchema)]
struct SsoReply {
    flow: String,
    /// The query that the provider added to the redirect URI.
    query: String,
}

pub fn routes() -> impl Iterator<Item = Endpoint> {
    const PROVIDER: &str = "/api/v1/sso/{provider}";
    let public = [
        get("/api/v1/signin/providers", TAG, "Lists the OIDC providers to sign in with", choices)
            .query::<TenantQuery>()
            .json::<SsoChoices>(),
        post("/api/v1/signin/providers/{provider}/start", TAG, "Starts a sign-in at a provider", start)
            .json::<SsoRedirect>(),
        post("/api/v1/signin/providers/{provider}/finish", TAG, "Finishes a sign-in at a provider", finish)
            .takes::<SsoReply>()
            .json::<Issued>(),
        post("/api/v1/signin/providers/{provider}/device", TAG, "Starts a provider's device flow", device)
            .json::<DeviceRequest>(),
        post(
            "/api/v1/signin/providers/{provider}/device/token",
            TAG,
            "Signs in a device that a provider has approved",
            device_token,
        )
        .takes::<DeviceCode>()
        .json::<Issued>(),
    ];
    public.into_iter().map(|route| route.access(Access::Public)).chain([
        get("/api/v1/sso", TAG, "Lists external providers", list).json::<SsoProviderList>(),
        post(PROVIDER, TAG, "Adds a provider", set::<true>)
            .query::<TenantQuery>()
            .takes::<SsoProviderChange>()
            .status(204),
        put(PROVIDER, TAG, "Replaces a provider's settings", set::<false>)
            .query::<TenantQuery>()
            .takes::<SsoProviderChange>()
            .status(204),
        delete(PROVIDER, TAG, "Removes a provider", remove).status(204),
        post("/api/v1/sso/{provider}/test", TAG, "Tests the connection to a provider", test)
            .json::<SsoTestResult>(),
        post("/api/v1/sso/{provider}/sync", TAG, "Updates the accounts of an LDAP provider's users", sync)
            .takes::<SsoSyncRequest>()
            .json::<SsoSyncResult>(),
    ])
}

impl Sso {
    fn redirect_uri(&self) -> Option<String> {
        Some(self.accounts.host().registry().console_url()? + "/signin")
    }

    async fn sign_in(
        &self,
        person: impl Future<Output = Result<Person>>,
        session: NewCredential,
        via: &Via,
    ) -> Result<Json<Issued>> {
        let work = async {
            self.accounts.issue_for(&self.accounts.link(&person.await?, via).await?, &session, via).await
        };
        self.accounts
            .throttled(&Attempt { via, subject: "provider", is_password: false }, None, work)
            .await
            .map(Json)
    }
}

async fn list(Service(sso): Service<Sso>) -> Result<Json<SsoProviderList>> {
    Ok(Json(SsoProviderList { providers: sso.providers()?, redirect_uri: sso.redirect_uri() }))
}

async fn set<const NEW: bool>(
    Service(sso): Service<Sso>,
    caller: Caller,
    Path(name): Path<String>,
    Query(query): Query<TenantQuery>,
    JsonBody(change): JsonBody<SsoProviderChange>,
) -> Result<StatusCode> {
    let tenant = query.tenant.or_else(|| Some(sso.provider(&name).ok()?.tenant)).unwrap_or_else(Tenant::main);
    sso.put(&caller, &Provider { name, tenant, config: change.config }, change.secret.as_deref(), NEW)
        .await?;
    Ok(StatusCode::NO_CONTENT)
}

async fn remove(Service(sso): Service<Sso>, caller: Caller, Path(name): Path<String>) -> Result<StatusCode> {
    sso.remove(&caller, &name).await.map(|()| StatusCode::NO_CONTENT)
}

async fn test(Service(sso): Service<Sso>, Path(name): Path<String>) -> Result<Json<SsoTestResult>> {
    let result = probe(&sso, sso.provider(&name)?).await;
    result.map_err(|error| {
        error.next(format!("check the provider, or correct its settings with `stead sso set {name}`"))
    })
}

async fn sync(
    Service(sso): Service<Sso>,
    Path(name): Path<String>,
    JsonBody(request): JsonBody<SsoSyncRequest>,
) -> Result<Json<SsoSyncResult>> {
    let provider = sso.provider(&name)?;
    if !provider.config.is_ldap() {
        return Err(ApiError::invalid(format!("{name} is an OIDC provider, which cannot list its users"))
            .next("when someone leaves, run `stead user offboard NAME`"));
    }
    sso.sync(&provider, request.force).await.map(Json)
}

async fn probe(sso: &Sso, provider: Provider) -> Result<Json<SsoTestResult>> {
    if provider.config.is_ldap() {
        sso.probe_directory(&provider).await?;
        return Ok(Json(SsoTestResult {
            passed: vec![
                "the search account can bind".into(),
                format!("users are visible below {}", provider.config.base),
            ],
        }));
    }
    let metadata = sso.metadata(&provider, Duration::ZERO).await?;
    // A provider authenticates the client before it looks at the code.
    let fields = [
        ("grant_type", "authorization_code"),
        ("code", "test"),
        ("redirect_uri", &sso.redirect_uri().unwrap_or_default()),
    ];
    sso.post(&provider, "token_endpoint", &fields).await?;
    let mut passed = vec![
        "the issuer matches".to_owned(),
        format!("signing keys: {}", metadata.keys.len()),
        "the token endpoint does not refuse the client".into(),
    ];
    passed.extend(
        metadata.endpoint("device_authorization_endpoint").map(|_| "it offers the device flow".to_owned()),
    );
    Ok(Json(SsoTestResult { passed }))
}

async fn choices(Service(sso): Service<Sso>, Query(query): Query<TenantQuery>) -> Result<Json<SsoChoices>> {
    let tenant = query.tenant.unwrap_or_else(Tenant::main);
    let providers = sso
        .providers()?
        .into_iter()
        .filter(|provider| provider.tenant == tenant && !provider.config.is_ldap());
    Ok(Json(SsoChoices { providers: providers.map(|provider| provider.name).collect() }))
}

async fn start(Service(sso): Service<Sso>, Path(name): Path<String>) -> Result<Json<SsoRedirect>> {
    let redirect_uri = sso
        .redirect_uri()
        .ok_or_else(|| ApiError::invalid("this node has no console").next("set web.url"))?;
    let (url, flow) = sso.start(&sso.provider(&name)?, redirect_uri.clone()).await?;
    Ok(Json(SsoRedirect { url, redirect_uri, flow }))
}

async fn finish(
    Service(sso): Service<Sso>,
    Extension(via): Extension<Via>,
    Path(name): Path<String>,
    JsonBody(reply): JsonBody<SsoReply>,
) -> Result<Json<Issued>> {
    sso.sign_in(
        sso.finish(&sso.provider(&name)?, &reply.flow, &reply.query),
        NewCredential::session(&name),
        &via,
    )
    .await
}

async fn device(Service(sso): Service<Sso>, Path(name): Path<String>) -> Result<Json<DeviceRequest>> {
    sso.begin_device(&sso.provider(&name)?).await.map(Json)
}

async fn device_token(
    Service(sso): Service<Sso>,
    Extension(via): Extension<Via>,
    Path(name): Path<String>,
    JsonBody(body): JsonBody<DeviceCode>,
) -> Result<Json<Issued>> {
    let session = NewCredential::device_session(&format!("command line through {name}"));
    sso.sign_in(sso.redeem_device(&sso.provider(&name)?, &body.device_code), session, &via).await
}
