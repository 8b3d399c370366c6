//! Requests to the node that has a speaker or display.

use crate::sessions::{Owner, POLL_TIMEOUT, START_TIMEOUT};
use crate::shares::{Share, Shares};
use crate::wav::AudioFormat;
use crate::{Media, NAME, Result, UNAVAILABLE, display, error, monitor, playback, speaker};
use futures::FutureExt;
use serde::{Deserialize, Serialize};
use std::collections::BTreeMap;
use std::sync::Arc;
use std::time::Duration;
use stead_event::NodeId;
use stead_module::api::{ApiError, StatusCode, wire};
use stead_module::state::StateError;
use stead_module::{MemberError, Rpc};
use stead_scheduler::api::{SessionInput, SessionOutput};

/// The time for a request, besides the wait that it asks for.
pub const TIMEOUT: Duration = Duration::from_secs(5);

/// Keeps an error's code and next step.
type Reply<T> = std::result::Result<T, Box<wire::Problem>>;

/// The work of a session.
#[derive(Serialize, Deserialize)]
pub enum Work {
    /// A VNC connection.
    Display { share: Share, control: bool },
    /// A Snapcast server, which takes samples and opens a session on each speaker.
    Playback { speakers: Vec<Share>, format: AudioFormat },
    /// The connection of a Snapcast client.
    Speaker(Share),
}

#[derive(Default, Serialize, Deserialize)]
pub struct Status {
    pub users: Vec<String>,
    pub problem: Option<String>,
}

stead_module::requests! {
    /// Checks that the node can serve a new share.
    pub MediaCheck(Share) -> Reply<()>;
    /// Returns the status of the node's shares, by subject.
    pub MediaStatus -> BTreeMap<String, Status>;
    MediaOpen { owner: Owner, work: Work } -> Reply<String>;
    MediaExchange { binding: String, session: String, input: SessionInput } -> Reply<SessionOutput>;
}

fn reply<T>(result: Result<T>) -> std::result::Result<Reply<T>, String> {
    Ok(result.map_err(|error| error.body))
}

pub fn handle(media: &Arc<Media>) {
    let host = &media.host;
    host.handle(&(), |(), MediaCheck(share)| async move { reply(monitor::check_new(&share).await) });
    host.handle(media, |media, MediaStatus| async move {
        monitor::status(&media).map_err(|error| error.to_string())
    });
    host.handle(
        media,
        |media, MediaOpen { owner, work }| async move { reply(open(media, owner, work).await) },
    );
    host.handle(media, |media, request: MediaExchange| async move {
        reply(media.exchange(&request.binding, &request.session, request.input).await)
    });
}

async fn open(media: Arc<Media>, owner: Owner, work: Work) -> Result<String> {
    // The session ends unless this node knows its share and its access key.
    let caught_up = media.host.context().log().caught_up().await;
    caught_up.map_err(StateError::from)?;
    let (share, uses) = match &work {
        Work::Display { share, .. } | Work::Speaker(share) => (Some(share), Some(share.clone())),
        Work::Playback { speakers, .. } => (speakers.first(), None),
    };
    if let Some(share) = share {
        Shares::read(&media.host)?.get(share.kind(), &share.name)?;
        monitor::check(share)?;
    }
    let (host, own, caller) = (media.host.clone(), media.clone(), owner.clone());
    let worker = move |channel| match work {
        Work::Display { share, control } => display::serve(host, share, control, channel).boxed(),
        Work::Playback { speakers, format } => {
            playback::serve(own, caller, speakers, format, channel).boxed()
        }
        Work::Speaker(share) => speaker::serve(host, share, channel).boxed(),
    };
    media.open(owner, uses, worker).await
}

/// Describes a node that did not handle a request.
pub fn describe(cause: &MemberError) -> String {
    match cause {
        MemberError::Unsupported | MemberError::Witness => format!("the node does not run module {NAME}"),
        cause => cause.to_string(),
    }
}

impl Media {
    pub async fn request<T, Q>(&self, node: &NodeId, request: &Q, wait: Duration) -> Result<T>
    where
        Q: Rpc<Response = Reply<T>>,
    {
        match self.host.request(node, request, TIMEOUT + wait).await {
            Ok(reply) => reply.map_err(|body| ApiError {
                status: StatusCode::from_u16(body.status).unwrap_or(StatusCode::CONFLICT),
                body,
            }),
            Err(cause) => {
                let message = format!("node {}: {}", NodeId::short_of(&node.0), describe(&cause));
                Err(error(UNAVAILABLE, message))
            }
        }
    }

    /// Opens a session on any node, and returns its id.
    pub async fn open_on(&self, node: &NodeId, owner: Owner, work: Work) -> Result<String> {
        self.request(node, &MediaOpen { owner, work }, START_TIMEOUT).await
    }

    pub async fn exchange_on(
        &self,
        node: &NodeId,
        binding: &str,
        session: &str,
        input: SessionInput,
    ) -> Result<SessionOutput> {
        let request = MediaExchange { binding: binding.to_owned(), session: session.to_owned(), input };
        self.request(node, &request, POLL_TIMEOUT).await
    }
}
