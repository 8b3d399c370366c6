//! The error codes of an edge.

use stead_module::Failure;
use stead_module::codes::{Code, Page};

pub(crate) const NOT_ENROLLED: Page = Page {
    code: Code(535),
    title: "The edge is not enrolled",
    meaning: "An edge needs a token on its first start. The token is missing or damaged, or the cluster refused it. \
        A token enrols only one edge.",
    next: "run `stead mirror token NODE` on the cluster, and start the edge with --token-file",
};

pub(crate) const REVOKED: Page = Page {
    code: Code(536),
    title: "The edge was revoked",
    meaning: "The cluster no longer accepts this edge's key. The edge stopped syncing and serving, and kept its files.",
    next: NOT_ENROLLED.next,
};

pub(crate) const CERTIFICATE: Page = Page {
    code: Code(537),
    title: "The edge's certificate files are unusable",
    meaning: "A file is unreadable or not PEM, or the key does not belong to the certificate.",
    next: "pass the PEM chain as --tls-cert and its unencrypted key as --tls-key",
};

pub(crate) const DAMAGED: Page = Page {
    code: Code(538),
    title: "The edge's state is damaged",
    meaning: "A file in the edge's data directory cannot be parsed or fails its signature check.",
    next: "delete the file and start the edge with a new token; the mirrored files are kept",
};

/// The pages for `stead explain`.
pub const PAGES: &[Page] = &[NOT_ENROLLED, REVOKED, CERTIFICATE, DAMAGED];

pub(crate) fn failure(page: Page, message: impl ToString) -> Failure {
    Failure::new(page.code, message.to_string()).next(page.next)
}
