//! The replicated list of shares, and the volume of each speaker.

use crate::{NAME, NOT_SHARED, Result, error};
use schemars::JsonSchema;
use serde::{Deserialize, Serialize};
use stead_event::NodeId;
use stead_module::Host;
use stead_module::api::ApiError;
use stead_module::sentences::Rules;
use stead_module::state::{EventKind, Reader, Schema, Table};

/// Both tables are keyed by the subject of the events, `KIND/NAME`.
const SHARES: Table<Share> = Table::new("shares");
const VOLUMES: Table<u8> = Table::new("volumes");
const MAX_NAME_BYTES: usize = 63;
const MAX_TEXT_BYTES: usize = 1024;
pub const MAX_VOLUME: u8 = 100;

pub const SENTENCES: Rules = &[
    ("shared", "shared {subject}"),
    ("unshared", "stopped sharing {subject}"),
    ("volume-set", "~set the volume of {subject} to {percent}%"),
];

#[derive(Clone, Copy, PartialEq)]
pub enum Kind {
    Speaker,
    Display,
}

impl std::fmt::Display for Kind {
    fn fmt(&self, formatter: &mut std::fmt::Formatter<'_>) -> std::fmt::Result {
        formatter.write_str(match self {
            Self::Speaker => "speaker",
            Self::Display => "display",
        })
    }
}

/// The hardware or server behind a share.
#[derive(Clone, PartialEq, Serialize, Deserialize, JsonSchema)]
#[serde(tag = "type", rename_all = "snake_case", deny_unknown_fields)]
#[schemars(rename = "MediaDevice")]
pub enum Device {
    /// An ALSA device, by a name that `snapclient --list` prints.
    Alsa { soundcard: Option<String> },
    /// A sink of PulseAudio or PipeWire.
    Pulse { soundcard: Option<String> },
    /// A file or named pipe that receives raw samples.
    File { path: String },
    /// An X11 display, such as `:0`.
    X11 {
        display: String,
        xauthority: Option<String>,
        /// Whether users may send input.
        #[serde(default)]
        control: bool,
    },
    /// The Unix sockets of running VNC servers. The server at `view` must ignore input.
    Vnc { view: Option<String>, control: Option<String> },
}

#[derive(Clone, PartialEq, Serialize, Deserialize)]
pub struct Share {
    pub name: String,
    pub node: NodeId,
    pub device: Device,
    /// The node's account that runs the engine, instead of root.
    pub run_as: Option<String>,
}

#[derive(Serialize, Deserialize)]
pub struct Unshared {}

#[derive(Serialize, Deserialize, JsonSchema)]
#[serde(deny_unknown_fields)]
pub struct SpeakerVolume {
    /// From 0 to 100.
    pub percent: u8,
}

impl EventKind for Share {
    const KIND: &'static str = "shared";
}

impl EventKind for Unshared {
    const KIND: &'static str = "unshared";
    const DELETES: bool = true;
}

impl EventKind for SpeakerVolume {
    const KIND: &'static str = "volume-set";
}

pub fn schema() -> Schema {
    Schema::new(1)
        .on::<Share>(|tables, event| tables.put(&SHARES, event.subject, &event.data))
        .on::<Unshared>(|tables, event| {
            tables.remove(&VOLUMES, &event.subject)?;
            tables.remove(&SHARES, &event.subject)
        })
        .on::<SpeakerVolume>(|tables, event| match tables.get(&SHARES, &event.subject)? {
            Some(_) => tables.put(&VOLUMES, event.subject, &event.data.percent),
            None => Ok(()),
        })
}

/// This node's replica of the tables.
pub struct Shares(Reader);

impl Shares {
    pub fn read(host: &Host) -> Result<Self> {
        let context = host.context();
        Ok(Self(context.views.module(NAME, &context.tenant)?))
    }

    pub fn all(&self) -> Result<Vec<Share>> {
        let rows = self.0.scan(&SHARES, b"", None, usize::MAX)?;
        Ok(rows.into_iter().map(|(_, share)| share).collect())
    }

    pub fn get(&self, kind: Kind, name: &str) -> Result<Share> {
        let share = self.0.get(&SHARES, format!("{kind}/{name}"))?;
        share.ok_or_else(|| {
            error(NOT_SHARED, format!("no {kind} is shared as {name:.80?}"))
                .next(format!("run `stead {kind} list`"))
        })
    }

    /// Whether the share has been changed or removed.
    pub fn is_outdated(&self, share: &Share) -> Result<bool> {
        Ok(self.0.get(&SHARES, share.subject())?.as_ref() != Some(share))
    }

    pub fn volume(&self, speaker: &Share) -> Result<u8> {
        Ok(self.0.get(&VOLUMES, speaker.subject())?.unwrap_or(MAX_VOLUME))
    }
}

fn require(is_valid: bool, problem: &str) -> Result {
    is_valid.then_some(()).ok_or_else(|| ApiError::invalid(problem))
}

fn is_word(text: &str) -> bool {
    text.len() <= MAX_NAME_BYTES
        && text.starts_with(|c: char| c.is_ascii_alphanumeric() || c == '_')
        && text.chars().all(|c| c.is_ascii_alphanumeric() || "._-".contains(c))
}

fn is_text(text: &str) -> bool {
    (1..=MAX_TEXT_BYTES).contains(&text.len()) && !text.contains(char::is_control)
}

fn check_path(path: Option<&str>) -> Result {
    let is_valid = path.is_none_or(|path| path.starts_with('/') && is_text(path));
    require(is_valid, "a path must be absolute, and have at most 1,024 bytes")
}

impl Share {
    pub fn kind(&self) -> Kind {
        match self.device {
            Device::Alsa { .. } | Device::Pulse { .. } | Device::File { .. } => Kind::Speaker,
            Device::X11 { .. } | Device::Vnc { .. } => Kind::Display,
        }
    }

    pub fn subject(&self) -> String {
        format!("{}/{}", self.kind(), self.name)
    }

    /// Checks everything that does not depend on the node. The values become arguments of the engines.
    pub fn validate(&self) -> Result {
        let rule = "a name has up to 63 letters, digits and the characters . _ -, and starts with no . or -";
        require(is_word(&self.name) && self.run_as.as_deref().is_none_or(is_word), rule)?;
        match &self.device {
            Device::Alsa { soundcard } | Device::Pulse { soundcard } => {
                require(soundcard.as_deref().is_none_or(is_text), "invalid sound card name")
            }
            Device::File { path } => {
                check_path(Some(path))?;
                require(!path.contains(','), "Snapcast cannot write to a path with a comma")
            }
            Device::X11 { display, xauthority, .. } => {
                let is_number = |part: &str| part.parse::<u16>().is_ok();
                let numbers = display.strip_prefix(':');
                let is_local = numbers.is_some_and(|numbers| numbers.splitn(2, '.').all(is_number));
                require(is_local, "the X11 display must be local, such as :0")?;
                check_path(xauthority.as_deref())
            }
            Device::Vnc { view, control } => {
                let rule = "name a view socket, a control socket, or two different sockets";
                require(view != control, rule)?;
                require(self.run_as.is_none(), "an existing VNC server needs no account to run as")?;
                check_path(view.as_deref()).and(check_path(control.as_deref()))
            }
        }
    }
}
