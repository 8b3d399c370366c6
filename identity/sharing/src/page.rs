//! The HTML pages of share links. Every name is escaped.
//!
//! A folder is a plain list, which the console's script replaces with a grid.

use http::header;
use percent_encoding::{AsciiSet, NON_ALPHANUMERIC, utf8_percent_encode};
use quick_xml::escape::escape;
use stead_event::Timestamp;
use stead_module::api::{IntoResponse, Response, StatusCode};
use stead_module::text::{moment, size};
use stead_view::{ObjectRecord, Page};

const POLICY: &str = "default-src 'none'; script-src 'self'; style-src 'self' 'unsafe-inline'; img-src 'self' blob:; \
     media-src 'self'; connect-src 'self'; form-action 'self'; frame-ancestors 'none'; base-uri 'none'";
const STYLE: &str = include_str!("../page.css");
/// Everything except slashes and the unreserved characters of RFC 3986.
const IN_PATH: &AsciiSet = &NON_ALPHANUMERIC.remove(b'/').remove(b'-').remove(b'_').remove(b'.').remove(b'~');

/// The file or folder that a page shows.
pub struct Place<'a> {
    /// The path of the link.
    pub base: &'a str,
    /// The path below the link's folder.
    pub below: &'a str,
    pub name: &'a str,
    pub expires: Timestamp,
    pub accepts_uploads: bool,
    pub has_thumbnails: bool,
}

impl Place<'_> {
    fn url(&self, below: &str) -> String {
        match below {
            "" => self.base.to_owned(),
            _ => format!("{}/{}", self.base, encode(below)),
        }
    }

    fn page(&self, action: &str, body: &str) -> Response {
        let (url, expires) = (self.url(self.below), moment(self.expires));
        let parent = self.below.trim_end_matches('/').rfind('/').map_or("", |slash| &self.below[..=slash]);
        let up = match self.below {
            "" => String::new(),
            _ => format!(r#" <a href="{}">Parent folder</a>"#, self.url(parent)),
        };
        let body = format!(
            r#"<p><a class="button" href="{url}?download">{action}</a>{up}</p>{body}<p class="quiet">This link expires on {expires}.</p>"#
        );
        html(StatusCode::OK, self.name, &body)
    }
}

/// Percent-encodes a path.
pub fn encode(path: &str) -> String {
    utf8_percent_encode(path, IN_PATH).to_string()
}

/// The media type of a raster image or a video, which cannot contain scripts.
pub fn media_type(name: &str) -> Option<&'static str> {
    match name.rsplit_once('.')?.1.to_ascii_lowercase().as_str() {
        "jpg" | "jpeg" => Some("image/jpeg"),
        "png" => Some("image/png"),
        "gif" => Some("image/gif"),
        "webp" => Some("image/webp"),
        "avif" => Some("image/avif"),
        "heic" | "heif" => Some("image/heic"),
        "mp4" | "m4v" => Some("video/mp4"),
        "mov" => Some("video/quicktime"),
        "webm" => Some("video/webm"),
        _ => None,
    }
}

fn html(status: StatusCode, title: &str, body: &str) -> Response {
    let title = escape(title);
    let text = format!(
        r#"<!doctype html><html lang="en"><head><meta charset="utf-8">
<meta name="viewport" content="width=device-width, initial-scale=1"><meta name="robots" content="noindex">
<link rel="icon" href="/icon.svg"><title>{title}</title><style>{STYLE}</style></head>
<body><main><h1>{title}</h1>{body}</main></body></html>
"#
    );
    let headers =
        [(header::CONTENT_TYPE, "text/html; charset=utf-8"), (header::CONTENT_SECURITY_POLICY, POLICY)];
    (status, headers, text).into_response()
}

pub fn message(status: StatusCode, title: &str, text: &str) -> Response {
    html(status, title, &format!("<p>{}</p>", escape(text)))
}

pub fn password(status: StatusCode, base: &str, problem: &str) -> Response {
    let form = format!(
        r#"<form method="post" action="{base}"><p role="alert">{problem}</p><label for="password">Password</label>
<input id="password" name="password" type="password" required autofocus><button class="button">Open</button></form>"#
    );
    html(status, "This link needs a password", &form)
}

pub fn file(place: &Place<'_>, record: &ObjectRecord) -> Response {
    let (url, name) = (place.url(place.below), escape(place.name));
    let preview = match media_type(place.name) {
        Some("image/heic") if place.has_thumbnails => {
            format!(r#"<img src="{url}?thumbnail&amp;large" alt="{name}">"#)
        }
        Some("image/heic") | None => String::new(),
        Some(kind) if kind.starts_with("video/") => {
            format!(r#"<video src="{url}?download" controls playsinline preload="metadata"></video>"#)
        }
        Some(_) => format!(r#"<img src="{url}?download" alt="{name}">"#),
    };
    place.page(&format!("Download ({})", size(record.size)), &preview)
}

/// `prefix` is the folder's key.
pub fn folder(place: &Place<'_>, prefix: &str, page: &Page) -> Response {
    let folders = page.prefixes.iter().map(|key| (key, String::new()));
    let files = page.objects.iter().map(|(key, record)| (key, size(record.size)));
    let row = |(key, size): (&String, String)| {
        let name = key.strip_prefix(prefix).filter(|name| !name.is_empty())?;
        let url = place.url(&format!("{}{name}", place.below));
        Some(format!(r#"<li><a href="{url}">{}</a><span class="quiet">{size}</span></li>"#, escape(name)))
    };
    let rows: String = folders.chain(files).filter_map(row).collect();
    let next = page.next.as_ref().and_then(|last| last.strip_prefix(prefix));
    let more = next.map(|last| format!(r#"<p><a href="?after={}">Next page</a></p>"#, encode(last)));
    let list = match rows.as_str() {
        "" => "<p>This folder is empty.</p>".to_owned(),
        _ => format!("<ul>{rows}</ul>{}", more.unwrap_or_default()),
    };
    let body = format!(
        r#"<div id="folder" data-base="{}" data-uploads="{}">{list}</div><script type="module" src="/link.js"></script>"#,
        place.base, place.accepts_uploads
    );
    place.page("Download all", &body)
}
