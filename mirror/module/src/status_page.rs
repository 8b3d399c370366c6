//! The public status page and its JSON forms. They show no error text and no client networks.

use crate::public::{Response, respond};
use crate::rotation::View;
use crate::service::Mirror;
use crate::wire::NodeState;
use http::header::{ACCESS_CONTROL_ALLOW_ORIGIN, CONTENT_SECURITY_POLICY};
use http::{HeaderMap, HeaderValue, StatusCode};
use quick_xml::escape::escape;
use stead_mirror_fleet::Fleet;
use stead_mirror_fleet::status::{self, Observed};
use stead_module::text::duration;

const HEAD: &str = "<!doctype html>\n<html lang=\"en\">\n<meta charset=\"utf-8\">\n\
    <meta name=\"viewport\" content=\"width=device-width, initial-scale=1\">\n<style>\
    :root{color-scheme:light dark}\
    body{font:16px/1.5 system-ui,sans-serif;max-width:70rem;margin:2rem auto;padding:0 1rem}\
    div{overflow-x:auto}table{border-collapse:collapse;width:100%}\
    th,td{text-align:left;padding:.4rem .8rem;border-bottom:1px solid #8885}\
    small{display:block;font-weight:400}.in{background:#2a52}.out{background:#d422}</style>\n";

pub fn html(view: &View) -> Response {
    let fleet = &view.snapshot.fleet;
    let title = escape(fleet.site.name.as_deref().unwrap_or("Mirrors"));
    let projects = fleet.projects.iter().map(|(name, project)| {
        let description = escape(project.description.as_deref().unwrap_or_default());
        format!("<th scope=\"col\">{}<small>{description}</small>", link(&format!("/{name}/"), name))
    });
    let projects: String = projects.collect();
    let rows: String = view.snapshot.hosted.keys().map(|name| row(view, name)).collect();
    let contact = fleet.site.contact.as_ref();
    let contact = contact.map_or_else(String::new, |to| format!(" · {}", link(&format!("mailto:{to}"), to)));
    let page = format!(
        "{HEAD}<title>{title}: status</title>\n<main><h1>{title}</h1>\n\
         <p>Downloads go to a nearby node that is online and has a fresh copy.\n\
         <div><table><tr><th scope=\"col\">Node<th scope=\"col\">Sponsor{projects}\n{rows}</table></div>\n\
         <p><a href=\"/status/tunasync.json\">tunasync JSON</a> · \
         <a href=\"/status/mirrorz.json\">mirrorz JSON</a>{contact}</main>\n"
    );
    let mut response = respond(StatusCode::OK, "text/html; charset=utf-8", page);
    let policy = HeaderValue::from_static("default-src 'none'; style-src 'unsafe-inline'");
    response.headers_mut().insert(CONTENT_SECURITY_POLICY, policy);
    response
}

fn link(url: &str, text: &str) -> String {
    format!("<a href=\"{}\">{}</a>", escape(url), escape(text))
}

fn row(view: &View, name: &str) -> String {
    let (node, state) = (view.snapshot.fleet.nodes.get(name), view.node_state(name));
    if !view.snapshot.is_active(name) {
        return String::new();
    }
    let sponsor = match node.map(|node| (&node.sponsor, &node.sponsor_url)) {
        Some((Some(sponsor), Some(url))) => link(url, sponsor),
        Some((Some(sponsor), None)) => escape(sponsor).into(),
        _ => String::new(),
    };
    let cells = view.snapshot.fleet.projects.keys().map(|project| {
        if !view.snapshot.hosted[name].contains_key(project) {
            return "<td>".into();
        }
        let class = if view.in_rotation(name, project) { "in" } else { "out" };
        let label = match state {
            NodeState::Online => view.copy_state(name, project).name(),
            state => state.name(),
        };
        let age = view.copy_age_secs(name, project).map(|age| format!("synced {} ago", duration(age)));
        format!("<td class=\"{class}\">{label}<small>{}</small>", age.unwrap_or_default())
    });
    let node = link(&node.map_or("/".into(), |node| node.http_url()), name);
    format!("<tr><th scope=\"row\">{node}<td>{sponsor}{}\n", cells.collect::<String>())
}

pub fn tunasync(mirror: &Mirror) -> Response {
    json(mirror, status::tunasync)
}

pub fn mirrorz(mirror: &Mirror, headers: &HeaderMap) -> Response {
    json(mirror, |fleet, reports| status::mirrorz(fleet, &mirror.base_url(headers), reports))
}

fn json(mirror: &Mirror, format: impl Fn(&Fleet, &[Observed]) -> serde_json::Value) -> Response {
    let view = mirror.view();
    let online = view.snapshot.hosted.keys().filter(|node| view.node_state(node) == NodeState::Online);
    let reports = online.filter_map(|node| {
        Some(Observed {
            report: view.report(node)?,
            received_at: mirror.now_secs().saturating_sub(view.report_age_secs(node)?),
        })
    });
    let document = format(&view.snapshot.fleet, &reports.collect::<Vec<_>>());
    let mut response = respond(StatusCode::OK, "application/json", document.to_string());
    // Status sites fetch these documents from their visitors' browsers.
    response.headers_mut().insert(ACCESS_CONTROL_ALLOW_ORIGIN, HeaderValue::from_static("*"));
    response
}
