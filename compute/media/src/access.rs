//! The policy actions, and the check that every request of a session passes.

use crate::shares::Kind;
use crate::{Media, Result};
use serde::{Deserialize, Serialize};
use stead_module::auth::Permission;
use stead_module::auth::access::Operation;
use stead_module::auth::{Caller, ObjectError};

pub const PLAY: &str = "speakers:Play";
pub const VIEW: &str = "displays:View";
pub const CONTROL: &str = "displays:Control";

/// The use that a session makes of its shares.
#[derive(Clone, Copy, PartialEq, Serialize, Deserialize)]
pub enum Mode {
    Play,
    View,
    Control,
}

impl Mode {
    pub const ALL: [Self; 3] = [Self::Play, Self::View, Self::Control];

    pub fn name(self) -> &'static str {
        match self {
            Self::Play => "play",
            Self::View => "view",
            Self::Control => "control",
        }
    }

    pub fn kind(self) -> Kind {
        match self {
            Self::Play => Kind::Speaker,
            Self::View | Self::Control => Kind::Display,
        }
    }
}

impl Media {
    /// Requires an administrator or a role. A key's scope grants no share.
    pub fn authorize(&self, caller: &Caller, mode: Mode, name: &str) -> Result {
        let (who, context) = (&caller.identity, self.host.context());
        if !Permission::UseMedia.allows(who) {
            return Err(ObjectError::Denied {
                who: who.principal.0.clone(),
                what: mode.name().to_owned(),
                on: format!("{} {name} without a role", mode.kind()),
            }
            .into());
        }
        let first = match mode {
            Mode::Play => Operation::write(PLAY, name),
            Mode::View | Mode::Control => Operation::read(VIEW, name),
        };
        context.authorize(caller, first)?;
        if mode == Mode::Control {
            context.authorize(caller, Operation::write(CONTROL, name))?;
        }
        Ok(())
    }

    /// Authorizes a session on comma-separated shares. Returns its [`binding`](crate::sessions::Owner).
    pub fn authorize_session(&self, caller: &Caller, mode: Mode, names: &str) -> Result<String> {
        for name in names.split(',') {
            self.authorize(caller, mode, name)?;
        }
        let who = &caller.identity;
        let parts = [mode.name(), names, &who.canonical_id, &who.principal.0];
        Ok(format!("{parts:?}"))
    }
}
