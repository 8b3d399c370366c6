//! The routes. Administrators manage the shares, and roles allow their use.

use crate::access::Mode;
use crate::rpc::{self, MediaCheck, MediaStatus, Status, Work};
use crate::sessions::Owner;
use crate::shares::{Device, Kind, MAX_VOLUME, Share, Shares, SpeakerVolume, Unshared};
use crate::wav::AudioFormat;
use crate::{Media, Result, display};
use schemars::JsonSchema;
use serde::{Deserialize, Serialize};
use std::collections::BTreeSet;
use stead_event::NodeId;
use stead_module::api::{
    Access, ApiContext, ApiError, Endpoint, Extension, Json, JsonBody, Path, Service, State, StatusCode,
    delete, get, post, put,
};
use stead_module::auth::Caller;
use stead_module::auth::Permission;
use stead_module::selector::select;
use stead_module::state::EventKind;
use stead_scheduler::api::{SessionInput, SessionOutput};

const TAG: &str = "media";
const MAX_SPEAKERS: usize = 16;

#[derive(Serialize, Deserialize, JsonSchema)]
#[serde(deny_unknown_fields)]
pub struct NewMediaShare {
    /// The node's name or id.
    pub node: String,
    pub device: Device,
    /// The account on the node that runs snapclient or x11vnc, instead of root.
    pub run_as: Option<String>,
}

#[derive(Serialize, Deserialize, JsonSchema)]
pub struct MediaShare {
    pub name: String,
    pub node: String,
    /// The caller's choices among `play`, `view` and `control`.
    pub modes: Vec<String>,
    /// A speaker's volume in percent.
    pub volume: Option<u8>,
    /// The user of each session.
    pub users: Vec<String>,
    /// The reason why the share is unavailable.
    pub problem: Option<String>,
    /// Shown only to administrators, like `run_as`.
    pub device: Option<Device>,
    pub run_as: Option<String>,
}

#[derive(Default, Serialize, Deserialize, JsonSchema)]
pub struct MediaShares {
    pub speakers: Vec<MediaShare>,
    pub displays: Vec<MediaShare>,
}

#[derive(Default, Serialize, Deserialize, JsonSchema)]
#[serde(default, deny_unknown_fields)]
pub struct DisplaySession {
    /// Whether the viewer may send input.
    pub control: bool,
}

pub fn routes() -> Vec<Endpoint> {
    const SPEAKER: &str = "/api/v1/speakers/{name}";
    const DISPLAY: &str = "/api/v1/displays/{name}";
    let exchange = |path| {
        post(path, TAG, "Sends input to a session, or waits for its output", exchange)
            .takes::<SessionInput>()
            .json::<SessionOutput>()
    };
    let for_users = [
        get("/api/v1/media", TAG, "Lists the caller's speakers and displays", list).json::<MediaShares>(),
        put("/api/v1/speakers/{name}/volume", TAG, "Sets a speaker's volume", set_volume)
            .takes::<SpeakerVolume>()
            .status(204),
        post("/api/v1/speakers/{name}/sessions", TAG, "Starts to play on comma-separated speakers", play)
            .takes::<AudioFormat>()
            .json::<String>(),
        post("/api/v1/displays/{name}/sessions", TAG, "Opens a VNC connection to a display", connect)
            .takes::<DisplaySession>()
            .json::<String>(),
        exchange("/api/v1/speakers/{name}/sessions/{session}"),
        exchange("/api/v1/displays/{name}/sessions/{session}"),
    ];
    let mut routes = Vec::from(for_users.map(|route| route.access(Access::Authenticated)));
    for (path, kind) in [(SPEAKER, Kind::Speaker), (DISPLAY, Kind::Display)] {
        let state = move |api| (api, kind);
        let changes = [
            put(path, TAG, "Creates or replaces a share", share).takes::<NewMediaShare>(),
            delete(path, TAG, "Removes a share, and ends its sessions", unshare),
        ];
        // A share names files and sockets that the node opens as root.
        routes.extend(changes.map(|route| route.status(204).reserved().with_state_from(state)));
    }
    routes
}

impl Media {
    async fn append(
        &self,
        caller: &Caller,
        share: &Share,
        event: &(impl EventKind + Sync),
    ) -> Result<StatusCode> {
        let mut transaction = self.host.state().transaction(caller);
        transaction.append(&share.subject(), event)?;
        transaction.commit().await?;
        Ok(StatusCode::NO_CONTENT)
    }

    /// Returns `NODE.MODE.ID`, from which any node can authorize and route the session's requests.
    async fn start(
        &self,
        caller: &Caller,
        mode: Mode,
        names: &str,
        node: &NodeId,
        work: Work,
    ) -> Result<Json<String>> {
        let owner = Owner {
            binding: self.authorize_session(caller, mode, names)?,
            user: caller.identity.principal.0.clone(),
            access_key: caller.identity.access_key.clone(),
        };
        let (user, mode) = (owner.user.clone(), mode.name());
        let id = self.open_on(node, owner, work).await?;
        tracing::info!(user, mode, shares = names, "opened a media session");
        Ok(Json(format!("{}.{mode}.{id}", node.0)))
    }
}

async fn list(Service(media): Service<Media>, caller: Caller) -> Result<Json<MediaShares>> {
    let mut responses = media.host.request_all(&MediaStatus, rpc::TIMEOUT).await;
    let members = media.host.cluster().nodes().await;
    let (shares, mut list) = (Shares::read(&media.host)?, MediaShares::default());
    for share in shares.all()? {
        let kind = share.kind();
        let sees_host = Permission::AccessHost.allows(&caller.identity);
        let is_usable = |mode: &Mode| {
            mode.kind() == kind
                && (kind == Kind::Speaker || display::offers(&share, *mode == Mode::Control))
                && media.authorize(&caller, *mode, &share.name).is_ok()
        };
        let modes =
            Vec::from_iter(Mode::ALL.into_iter().filter(is_usable).map(|mode| mode.name().to_owned()));
        if modes.is_empty() {
            continue;
        }
        let unavailable = |problem| Status { problem: Some(problem), ..Status::default() };
        let Status { users, problem } = match responses.iter_mut().find(|(node, _)| *node == share.node) {
            Some((_, Ok(statuses))) => statuses.remove(&share.subject()).unwrap_or_default(),
            Some((_, Err(cause))) => unavailable(rpc::describe(cause)),
            None => unavailable("the node is not a member".to_owned()),
        };
        let member = members.iter().find(|member| member.node == share.node && !member.label.is_empty());
        let entry = MediaShare {
            node: member
                .map_or_else(|| NodeId::short_of(&share.node.0).to_owned(), |member| member.label.clone()),
            volume: (kind == Kind::Speaker).then(|| shares.volume(&share)).transpose()?,
            name: share.name,
            modes,
            users,
            problem,
            device: sees_host.then_some(share.device),
            run_as: share.run_as.filter(|_| sees_host),
        };
        match kind {
            Kind::Speaker => list.speakers.push(entry),
            Kind::Display => list.displays.push(entry),
        }
    }
    Ok(Json(list))
}

type OfKind = State<(ApiContext, Kind)>;

async fn share(
    State((api, kind)): OfKind,
    Extension(caller): Extension<Caller>,
    Path(name): Path<String>,
    JsonBody(new): JsonBody<NewMediaShare>,
) -> Result<StatusCode> {
    let media = api.service::<Media>()?;
    let members = media.host.cluster().nodes().await;
    let member = select(&members, &new.node, |member| (&member.node.0, &member.label));
    let member = member.map_err(|problem| ApiError::invalid(problem).next("run `stead node list`"))?;
    let share = Share { name, node: member.node.clone(), device: new.device, run_as: new.run_as };
    if share.kind() != kind {
        return Err(ApiError::invalid(format!("the device is not a {kind}")));
    }
    share.validate()?;
    media.request(&share.node, &MediaCheck(share.clone()), rpc::TIMEOUT).await?;
    media.append(&caller, &share, &share).await
}

async fn unshare(
    State((api, kind)): OfKind,
    Extension(caller): Extension<Caller>,
    Path(name): Path<String>,
) -> Result<StatusCode> {
    let media = api.service::<Media>()?;
    let share = Shares::read(&media.host)?.get(kind, &name)?;
    media.append(&caller, &share, &Unshared {}).await
}

async fn set_volume(
    Service(media): Service<Media>,
    caller: Caller,
    Path(name): Path<String>,
    JsonBody(volume): JsonBody<SpeakerVolume>,
) -> Result<StatusCode> {
    media.authorize(&caller, Mode::Play, &name)?;
    if volume.percent > MAX_VOLUME {
        return Err(ApiError::invalid(format!("the volume must be from 0 to {MAX_VOLUME}")));
    }
    let speaker = Shares::read(&media.host)?.get(Kind::Speaker, &name)?;
    media.append(&caller, &speaker, &volume).await
}

async fn play(
    Service(media): Service<Media>,
    caller: Caller,
    Path(names): Path<String>,
    JsonBody(format): JsonBody<AudioFormat>,
) -> Result<Json<String>> {
    media.authorize_session(&caller, Mode::Play, &names)?;
    let format = AudioFormat::new(format.rate, 16, format.channels)?;
    let (shares, unique) = (Shares::read(&media.host)?, BTreeSet::from_iter(names.split(',')));
    if unique.len() > MAX_SPEAKERS {
        return Err(ApiError::invalid(format!("a playback has at most {MAX_SPEAKERS} speakers")));
    }
    let speakers = Result::<Vec<_>>::from_iter(unique.iter().map(|name| shares.get(Kind::Speaker, name)))?;
    drop(shares);
    // The server runs beside a speaker, so other nodes need no engine. `split` yields at least one name.
    let node = speakers[0].node.clone();
    media.start(&caller, Mode::Play, &names, &node, Work::Playback { speakers, format }).await
}

async fn connect(
    Service(media): Service<Media>,
    caller: Caller,
    Path(name): Path<String>,
    JsonBody(DisplaySession { control }): JsonBody<DisplaySession>,
) -> Result<Json<String>> {
    let mode = if control { Mode::Control } else { Mode::View };
    media.authorize(&caller, mode, &name)?;
    let share = Shares::read(&media.host)?.get(Kind::Display, &name)?;
    let node = share.node.clone();
    media.start(&caller, mode, &name, &node, Work::Display { share, control }).await
}

async fn exchange(
    Service(media): Service<Media>,
    caller: Caller,
    Path((names, session)): Path<(String, String)>,
    JsonBody(input): JsonBody<SessionInput>,
) -> Result<Json<SessionOutput>> {
    let [node, mode, id] = <[&str; 3]>::try_from(Vec::from_iter(session.split('.'))).unwrap_or_default();
    let mode = Mode::ALL.into_iter().find(|known| known.name() == mode);
    let binding = media.authorize_session(&caller, mode.unwrap_or(Mode::View), &names)?;
    mode.ok_or_else(|| ApiError::invalid("invalid session"))?;
    let output = media.exchange_on(&NodeId(node.to_owned()), &binding, id, input).await?;
    // The caller may have lost its access during the wait.
    media.host.context().check_not_revoked(&caller.identity)?;
    Ok(Json(output))
}
