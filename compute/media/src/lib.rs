//! Shares the speakers and displays of nodes, through Snapcast and VNC.
//!
//! The log holds the shares. An engine runs only during a session, in a network namespace of its own,
//! so Stead is the only way to reach it. Any node authorizes a client's requests, and forwards them to the
//! session's node.

mod access;
mod api;
mod cli;
mod display;
mod engine;
mod monitor;
mod playback;
mod rpc;
mod sessions;
mod shares;
mod speaker;
mod wav;

pub use wav::fuzz as fuzz_wav;

use std::sync::Arc;
use stead_module::accounts::PolicyActions;
use stead_module::api::{ApiError, StatusCode};
use stead_module::codes::{Code, Page};
use stead_module::{ConsolePage, Failure, Host, Manifest, Module, Requirement, async_trait};

const NAME: &str = "media";
const NOT_SHARED: Code = Code(925);
const BUSY: Code = Code(926);
const UNSUPPORTED_AUDIO: Code = Code(927);
const UNAVAILABLE: Code = Code(928);
const ENDED: Code = Code(929);

const PAGES: [Page; 5] = [
    Page {
        code: NOT_SHARED,
        title: "The speaker or display is not shared",
        meaning: "No share has this name, or the share does not offer the requested mode.",
        next: "run `stead speaker list` or `stead display list`",
    },
    Page {
        code: BUSY,
        title: "The speaker or display is busy",
        meaning: "A speaker plays one stream at a time, and a node has a limited number of sessions.",
        next: "try again when the other session has ended",
    },
    Page {
        code: UNSUPPORTED_AUDIO,
        title: "Unsupported audio format",
        meaning: "Speakers play 16-bit PCM with 1 or 2 channels at 8 to 192 kHz, as WAV or raw samples.",
        next: "convert it: `ffmpeg -i FILE -ac 2 -f wav - | stead speaker play NAME -`",
    },
    Page {
        code: UNAVAILABLE,
        title: "The speaker or display is unavailable",
        meaning: "Its node is offline or lacks a program, or Snapcast or the VNC server failed.",
        next: "run `stead doctor` on its node, and see docs/reference/containers.md",
    },
    Page {
        code: ENDED,
        title: "The media session has ended",
        meaning: "The share was changed or removed, the module stopped, or the client was idle.",
        next: "connect again",
    },
];

type Result<T = ()> = std::result::Result<T, ApiError>;

fn error(code: Code, message: impl Into<String>) -> ApiError {
    let status = match code {
        NOT_SHARED => StatusCode::NOT_FOUND,
        UNSUPPORTED_AUDIO => StatusCode::BAD_REQUEST,
        ENDED => StatusCode::GONE,
        _ => StatusCode::CONFLICT,
    };
    ApiError::new(status, code, message)
}

/// Converts an I/O error, and names the step that failed.
fn failed(step: &str) -> impl Fn(std::io::Error) -> ApiError {
    move |cause| error(UNAVAILABLE, format!("cannot {step}: {cause}"))
}

/// The `media` module.
pub struct MediaModule;

/// The service behind the routes and the requests of other members.
struct Media {
    host: Host,
    sessions: sessions::Sessions,
    metrics: monitor::Metrics,
}

#[async_trait]
impl Module for MediaModule {
    fn manifest(&self) -> Manifest {
        let programs = [engine::PROGRAMS, speaker::PROGRAMS, display::PROGRAMS].concat();
        let manifest = Manifest::new(NAME, "Shares the speakers and displays of nodes")
            .per_machine()
            .needs_keys()
            .declare(Requirement::Root)
            .declare(Requirement::Programs(programs))
            .state(shares::schema())
            .sentences("", shares::SENTENCES)
            .routes(api::routes())
            .declare(PolicyActions(&[access::PLAY, access::VIEW, access::CONTROL]))
            .declare(stead_cli::Commands::new(cli::run))
            .declare(ConsolePage {
                title: "Speakers and displays",
                icon: "play",
                script: include_str!("../console.js"),
            });
        PAGES.into_iter().fold(manifest, Manifest::error_page)
    }

    async fn start(&self, host: &Host) -> std::result::Result<(), Failure> {
        let media = Arc::new(Media {
            host: host.clone(),
            sessions: sessions::Sessions::default(),
            metrics: monitor::start(host),
        });
        rpc::handle(&media);
        host.provide(media);
        Ok(())
    }
}
