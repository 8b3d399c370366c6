//! Keeps an edge's certificate current, from ACME or from the operator's files. The key never leaves the edge.

use crate::errors::{CERTIFICATE, failure};
use crate::{Hook, Site};
use parking_lot::Mutex;
use serde::{Deserialize, Serialize};
use std::error::Error;
use std::path::PathBuf;
use std::sync::Arc;
use std::time::Duration;
use stead_acme::{Directory, HttpTokens};
use stead_mirror_fleet::Acme;
use stead_module::Failure;
use stead_net::tls::{Certificate, CertificateError, ServerTls, read_pem};
use stead_runtime::{blocking, scaled};
use tokio::time::sleep;

const ACME_FILE: &str = "acme.json";
const CHECK_INTERVAL: Duration = Duration::from_secs(10);

/// A certificate that the operator renews. The edge reloads the files while it runs.
#[derive(Clone, Debug)]
pub struct CertificateFiles {
    /// The PEM chain.
    pub chain: PathBuf,
    /// The PEM private key.
    pub key: PathBuf,
}

impl CertificateFiles {
    fn load(&self) -> Result<Certificate, CertificateError> {
        Certificate::from_pem(&read_pem(&self.chain)?, &read_pem(&self.key)?)
    }
}

#[derive(Default, Serialize, Deserialize)]
pub(crate) struct AcmeState {
    /// The server that issued the account and the certificate.
    directory: String,
    account: Option<String>,
    chain: String,
    key: String,
}

#[derive(Clone, Default)]
pub(crate) struct Certificates {
    pub tls: ServerTls,
    pub files: Option<CertificateFiles>,
    tokens: HttpTokens,
    error: Arc<Mutex<Option<String>>>,
}

impl Certificates {
    pub fn new(files: Option<CertificateFiles>) -> Result<Self, Failure> {
        let certificates = Self { files, ..Self::default() };
        if let Some(files) = &certificates.files {
            certificates.tls.set(files.load().map_err(|error| failure(CERTIFICATE, error))?);
        }
        Ok(certificates)
    }

    /// Responds to HTTP-01 challenges.
    pub fn hook(&self) -> Hook {
        let tokens = self.tokens.clone();
        Arc::new(move |_, request| {
            let body = tokens.response(request.uri().path());
            Box::pin(async { body.map(|body| http::Response::new(body.into())) })
        })
    }

    /// A certificate for another name counts as missing, so that the redirector sends no HTTPS clients here.
    pub fn report(&self, hostname: &str) -> stead_mirror_fleet::Certificate {
        let certificate = self.tls.certificate();
        let wrong_name = certificate.as_ref().is_some_and(|certificate| !certificate.covers(hostname));
        let mismatch = wrong_name.then(|| format!("the certificate is not valid for {hostname}"));
        stead_mirror_fleet::Certificate {
            not_after: certificate
                .filter(|_| !wrong_name)
                .and_then(|certificate| certificate.not_after().try_into().ok()),
            error: self.error.lock().clone().or(mismatch),
        }
    }

    /// Reads the saved ACME state, and serves its certificate. The operator's files take precedence.
    pub fn load_saved(&self, site: &Site) -> AcmeState {
        if self.files.is_some() {
            return AcmeState::default();
        }
        let state: AcmeState = site.store.load_or_default(ACME_FILE);
        if let Ok(certificate) = Certificate::from_pem(&state.chain, &state.key) {
            self.tls.set(certificate);
        }
        state
    }

    /// Runs until cancelled. After a failure, the previous certificate stays in use.
    pub async fn maintain(self, site: Site, hostname: String, acme: Option<Acme>, mut state: AcmeState) {
        self.set_error(None);
        while let Some(files) = self.files.clone() {
            sleep(scaled(CHECK_INTERVAL)).await;
            let result = blocking(move || files.load()).await.map(|certificate| self.tls.set(certificate));
            self.set_error(result.err().map(|error| error.to_string()));
        }
        let Some(acme) = acme else { return };
        if state.directory != acme.directory {
            state = AcmeState { directory: acme.directory.clone(), ..AcmeState::default() };
        }
        let mut failures = 0;
        loop {
            let result = self.renew(&site, &hostname, &acme, &mut state).await;
            failures = if result.is_ok() { 0 } else { failures + 1 };
            self.set_error(result.as_ref().err().map(ToString::to_string));
            sleep(result.unwrap_or_else(|_| {
                scaled(stead_acme::RETRY.delay(failures, &stead_runtime::Rng::system()))
            }))
            .await;
        }
    }

    /// Orders a certificate if one is due, and returns the time until the next check.
    async fn renew(
        &self,
        site: &Site,
        hostname: &str,
        acme: &Acme,
        state: &mut AcmeState,
    ) -> Result<Duration, Box<dyn Error + Send + Sync>> {
        let now = site.runtime.clock.now_micros() / 1_000_000;
        let usable = |certificate: Certificate| certificate.covers(hostname) && !certificate.renewal_due(now);
        let mut delay = scaled(CHECK_INTERVAL);
        if state.chain.is_empty() || !self.tls.certificate().is_some_and(usable) {
            let directory = Directory {
                url: acme.directory.clone(),
                ca: site.store.ca_file(acme.ca.as_deref()).await.map_err(|failure| failure.message)?,
                email: acme.email.clone(),
            };
            let tasks = &site.runtime.tasks;
            // A failed order discards the account, in case the server no longer knows it.
            let account = match state.account.take() {
                Some(account) => account,
                None => directory.register(tasks).await?,
            };
            let issued = directory.order(&account, &[hostname.to_owned()], &self.tokens, tasks).await?;
            let certificate = Certificate::from_pem(&issued.chain, &issued.key)?;
            // A monotonic delay keeps a wrong clock from exhausting the CA's rate limit.
            delay = Duration::from_secs(certificate.not_after().abs_diff(certificate.not_before()) / 3);
            self.tls.set(certificate);
            (state.account, state.chain, state.key) = (Some(account), issued.chain, issued.key);
            tracing::info!(hostname, "obtained a certificate");
        }
        site.store.save(ACME_FILE, state).await.map_err(|failure| failure.message)?;
        Ok(delay)
    }

    fn set_error(&self, error: Option<String>) {
        let mut current = self.error.lock();
        if error.is_some() && *current != error {
            tracing::warn!(error, "cannot update the certificate");
        }
        *current = error;
    }
}
