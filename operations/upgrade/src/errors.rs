//! Error codes.

use stead_module::api::{ApiError, StatusCode};
use stead_module::codes::{Code, Page};

pub const INVALID_PACKAGE: Page = Page {
    code: Code(910),
    title: "The package cannot be installed",
    meaning: "The file is not a Stead package, is too large, is mislabelled, or is older than a node's release.",
    next: "use the .deb package or the tarball of a current release",
};

pub const UNTRUSTED: Page = Page {
    code: Code(911),
    title: "The package is not signed by a trusted key",
    meaning: "The signature is missing, does not match the package, or is from a key that a node \
              does not trust.",
    next: "if the signature is bad, repeat the download; otherwise check the clock, and that every node has the \
           signer's current public key in /etc/stead/upgrade-keys",
};

pub const NOT_READY: Page = Page {
    code: Code(912),
    title: "The cluster is not ready for an upgrade",
    meaning: "A node is offline, unhealthy, too old or without a package, or the cluster cannot lose a node. \
              No node was changed.",
    next: "check `stead cluster status` and `stead cluster upgrade --status`",
};

pub const HALTED: Page = Page {
    code: Code(913),
    title: "A cluster upgrade failed",
    meaning: "A node rejected the package or rolled it back, and the upgrade stopped. Nodes that passed \
              earlier keep the new release.",
    next: "read that node's log, then upgrade again, or dismiss this with `stead cluster upgrade --cancel`",
};

pub const CHANNEL: Page = Page {
    code: Code(914),
    title: "The release channel cannot be read",
    meaning: "This node has no channel, its server is unreachable, or a download differs from the signed \
              channel file. No node was changed.",
    next: "check the URL in the file upgrade-channel, in the data directory or else in /etc/stead, and repeat \
           `stead cluster upgrade --check`",
};

pub const DAMAGED_STATE: Page = Page {
    code: Code(915),
    title: "The record of staged releases is damaged",
    meaning: "The node cannot tell which release it was upgraded to. It keeps the staged executables, but \
              starts the installed one, which may be older.",
    next: "repeat `stead cluster upgrade`; if the installed release is the current one, stop the node and \
           delete releases/ in its data directory",
};

pub const PAGES: [Page; 6] = [INVALID_PACKAGE, UNTRUSTED, NOT_READY, HALTED, CHANNEL, DAMAGED_STATE];

pub fn channel_error(message: impl Into<String>) -> ApiError {
    ApiError::new(StatusCode::FAILED_DEPENDENCY, CHANNEL.code, message).next(CHANNEL.next)
}

pub fn invalid_package(message: impl Into<String>) -> ApiError {
    ApiError::new(StatusCode::BAD_REQUEST, INVALID_PACKAGE.code, message).next(INVALID_PACKAGE.next)
}

pub fn untrusted(message: impl Into<String>) -> ApiError {
    ApiError::new(StatusCode::BAD_REQUEST, UNTRUSTED.code, message).next(UNTRUSTED.next)
}

pub fn not_ready(message: impl Into<String>) -> ApiError {
    ApiError::new(StatusCode::CONFLICT, NOT_READY.code, message).next(NOT_READY.next)
}
