//! The module's listener: `GET /boot/MAC/FILE` for firmware and iPXE, and `POST /report/KEY` for installers.

use crate::Netboot;
use crate::channel::{Channel, MAX_MESSAGE_BYTES, Server};
use crate::image::kernel_options;
use crate::protocol::Reply;
use bytes::Bytes;
use futures::TryStreamExt;
use http::header::CONTENT_LENGTH;
use http::{Method, Request, Response, StatusCode};
use http_body::Frame;
use http_body_util::combinators::UnsyncBoxBody;
use http_body_util::{BodyExt, Full, Limited, StreamBody};
use std::io;
use std::sync::Arc;
use stead_module::net::listen::Body;
use stead_module::net::{Peer, Service};

type Content = UnsyncBoxBody<Bytes, io::Error>;

#[derive(Clone)]
pub struct Http(pub Arc<Netboot>);

fn text(text: String) -> Response<Content> {
    Response::new(Full::from(text).map_err(|never| match never {}).boxed_unsync())
}

impl Netboot {
    /// This member, as an installer must know it.
    pub fn server(&self) -> io::Result<Server> {
        Ok(Server { key: self.host.context().node.0.clone(), address: self.address()?.into() })
    }
}

impl Http {
    async fn script(&self, mac: &str) -> Option<Response<Content>> {
        super::file(&self.0.host, mac, "kernel").await?;
        let options = kernel_options(Some(&self.0.server().ok()?.to_string()));
        Some(text(format!("#!ipxe\nkernel kernel initrd=initrd {options}\ninitrd initrd\nboot\n")))
    }

    async fn file(&self, mac: &str, name: &str) -> Option<Response<Content>> {
        let blob = super::file(&self.0.host, mac, name).await?;
        let content = self.0.host.state().stream_blob(blob, None).await;
        let content =
            content.inspect_err(|error| tracing::warn!(name, %error, "cannot read a boot file")).ok()?;
        let body = StreamBody::new(content.map_ok(Frame::data).map_err(io::Error::other));
        let response = Response::builder().header(CONTENT_LENGTH, blob.size);
        response.body(body.boxed_unsync()).ok()
    }

    async fn report(&self, node: &str, body: Body) -> Option<Response<Content>> {
        let host = &self.0.host;
        let sealed = Limited::new(body, MAX_MESSAGE_BYTES).collect().await.ok()?.to_bytes();
        let channel = Channel::new(&host.node_key(), node).ok()?;
        let reply = self.0.on_report(node, channel.open("", &sealed).ok()?).await;
        let reply = reply
            .unwrap_or_else(|error| Reply::Refused(format!("The cluster is unavailable; retrying: {error}")));
        let request = String::from_utf8_lossy(&sealed);
        Some(text(channel.seal(&request, &reply, &host.context().rng)))
    }
}

impl Service for Http {
    type Body = Content;

    async fn call(&self, _: Peer, request: Request<Body>) -> Response<Content> {
        let (head, body) = request.into_parts();
        let path = Vec::from_iter(head.uri.path().splitn(4, '/'));
        let response = match (&head.method, &path[..]) {
            (&Method::GET, ["", "boot", mac, "script"]) => self.script(mac).await,
            // UEFI HTTP boot asks for the size first.
            (&Method::GET | &Method::HEAD, ["", "boot", mac, name]) => self.file(mac, name).await,
            (&Method::POST, ["", "report", node]) => self.report(node, body).await,
            _ => None,
        };
        response.unwrap_or_else(|| {
            let mut response = text("not found\n".into());
            *response.status_mut() = StatusCode::NOT_FOUND;
            response
        })
    }
}
