//! One body type for all clients and servers, because hyper and h2 are compiled for each.

use bytes::Bytes;
use http_body::Body;
use http_body_util::BodyExt;
use http_body_util::combinators::UnsyncBoxBody;

type Error = Box<dyn std::error::Error + Send + Sync>;
pub(crate) type BoxedBody = UnsyncBoxBody<Bytes, Error>;

pub(crate) fn box_body(body: impl Body<Data = Bytes, Error: Into<Error>> + Send + 'static) -> BoxedBody {
    body.map_err(Into::into).boxed_unsync()
}
