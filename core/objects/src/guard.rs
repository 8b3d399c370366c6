//! Reauthorization of responses that are still being sent.

use crate::{ObjectError, ReadContext};
use bytes::Bytes;
use http_body::{Body, Frame, SizeHint};
use std::pin::Pin;
use std::task::{Context, Poll};
use std::time::Duration;
use stead_auth::Identity;
use stead_auth::identity::CredentialError;
use stead_auth::keeps_rights;
use stead_event::{Position, Tenant};
use stead_view::ObjectRecord;
use tokio::time::Sleep;

/// How often access is checked while the logs do not change, to notice expiry.
const INTERVAL: Duration = Duration::from_secs(1);

type BoxError = Box<dyn std::error::Error + Send + Sync>;

/// A response body that fails as soon as its access check does.
///
/// The request's own authorization covers the first frame, so short responses are never cut off and cost no check.
/// After that the check runs whenever a log has advanced, and at a fixed interval.
pub struct Guarded<B, F> {
    /// `None` after a failed check.
    body: Option<B>,
    check: F,
    context: ReadContext,
    started: bool,
    /// The positions of the data log and the system log at the last check.
    checked: Option<(Position, Position)>,
    timer: Option<Pin<Box<Sleep>>>,
}

impl<B, F> Guarded<B, F> {
    /// Wraps `body`. An error from `check` becomes the body's error.
    pub fn new(context: &ReadContext, body: B, check: F) -> Self {
        Self { body: Some(body), check, context: context.clone(), started: false, checked: None, timer: None }
    }

    fn is_due(&mut self, cx: &mut Context<'_>) -> bool {
        let views = &self.context.views;
        let positions = (views.position(&self.context.tenant), views.position(&Tenant::system()));
        let mut due = self.checked.replace(positions) != Some(positions);
        let timer = self.timer.get_or_insert_with(|| Box::pin(tokio::time::sleep(INTERVAL)));
        while timer.as_mut().poll(cx).is_ready() {
            timer.set(tokio::time::sleep(INTERVAL));
            due = true;
        }
        due
    }
}

impl<B, F, E> Body for Guarded<B, F>
where
    B: Body<Data = Bytes, Error: Into<BoxError>> + Unpin,
    F: FnMut() -> Result<(), E> + Unpin,
    E: Into<BoxError>,
{
    type Data = Bytes;
    type Error = BoxError;

    fn poll_frame(
        mut self: Pin<&mut Self>,
        cx: &mut Context<'_>,
    ) -> Poll<Option<Result<Frame<Bytes>, BoxError>>> {
        let Some(body) = &mut self.body else {
            return Poll::Ready(None);
        };
        // Poll before checking: a frame produced after a revocation is then always checked against it.
        let polled = Pin::new(body).poll_frame(cx).map_err(Into::into);
        if self.started
            && !matches!(polled, Poll::Ready(None))
            && self.is_due(cx)
            && let Err(error) = (self.check)()
        {
            let error: BoxError = error.into();
            tracing::info!(%error, "closed a response that is no longer authorized");
            self.body = None;
            return Poll::Ready(Some(Err(error)));
        }
        self.started |= polled.is_ready();
        polled
    }

    fn is_end_stream(&self) -> bool {
        self.body.as_ref().is_none_or(Body::is_end_stream)
    }

    fn size_hint(&self) -> SizeHint {
        self.body.as_ref().map(Body::size_hint).unwrap_or_default()
    }
}

impl ReadContext {
    /// Fails if the caller's access key has been revoked, has expired or has lost rights since it was authenticated.
    pub fn check_not_revoked(&self, who: &Identity) -> Result<(), ObjectError> {
        if who.access_key.is_empty() {
            return Ok(());
        }
        match self.credentials().find_in_any_tenant(&who.access_key) {
            Ok(now) if keeps_rights(&now, who) => Ok(()),
            Ok(_) => Err(ObjectError::Denied {
                who: who.principal.0.clone(),
                what: "continue after a change of roles or grants with access key".into(),
                on: who.access_key.clone(),
            }),
            Err(CredentialError::View(error)) => Err((*error).into()),
            Err(_) => Err(ObjectError::Denied {
                who: who.principal.0.clone(),
                what: "use the revoked access key".into(),
                on: who.access_key.clone(),
            }),
        }
    }

    /// Returns shortly after [`Self::check_not_revoked`] starts to refuse the caller. Close its connection then.
    pub async fn revoked(&self, who: &Identity) -> ObjectError {
        let system = Tenant::system();
        loop {
            // Lets short requests finish without a check, and limits the checks on a busy system log.
            tokio::time::sleep(INTERVAL).await;
            let position = self.views.position(&system);
            match self.check_not_revoked(who) {
                Err(denied @ ObjectError::Denied { .. }) => {
                    // A request that is under way gets the chance to report the error.
                    tokio::time::sleep(INTERVAL).await;
                    return denied;
                }
                Err(_) => continue,
                Ok(()) => {}
            }
            let left =
                who.expires().map(|expires| expires.as_micros().saturating_sub(self.now().as_micros()));
            let left = left.map_or(Duration::MAX, |left| {
                Duration::from_micros(left.clamp(0, 60_000_000).unsigned_abs())
            });
            let _ = tokio::time::timeout(left, self.tail.wait_past(&system, position)).await;
        }
    }

    /// Runs `work`, and cancels it if the caller is [revoked](Self::revoked).
    pub async fn until_revoked<T>(
        &self,
        who: &Identity,
        work: impl Future<Output = T>,
    ) -> Result<T, ObjectError> {
        tokio::select! {
            biased;
            output = work => Ok(output),
            error = self.revoked(who) => Err(error),
        }
    }

    /// Reloads the tags and ACL of a version that is being read. A deleted version keeps the last ones seen.
    pub fn refresh_record(
        &self,
        bucket: &str,
        key: &str,
        record: &mut ObjectRecord,
    ) -> Result<(), ObjectError> {
        let current = self.views.names()?.version(bucket, key, record.version_id())?;
        if let Some(current) = current.filter(|current| current.seq == record.seq) {
            *record = current;
        }
        Ok(())
    }
}
