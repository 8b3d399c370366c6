//! Index pages.

use super::conditions::http_date;
use crate::trees::{TreePath, Trees};
use percent_encoding::{AsciiSet, NON_ALPHANUMERIC, percent_encode};
use std::collections::BTreeSet;
use std::ffi::OsStr;
use std::fmt::Display;
use std::fs::File;
use std::io;
use std::os::unix::ffi::OsStrExt;
use std::os::unix::fs::MetadataExt;
use stead_mirror_fleet::{AssignedProject, Assignment};

/// Rows beyond this size, about 100,000 files, are omitted.
const MAX_PAGE_BYTES: usize = 16 << 20;
const ENCODED: &AsciiSet = &NON_ALPHANUMERIC.remove(b'-').remove(b'.').remove(b'_').remove(b'~').remove(b'/');
const STYLE: &str = ":root{color-scheme:light dark}\
    body{font:1rem/1.5 system-ui,sans-serif;max-width:64rem;margin:2rem auto;padding:0 1rem}\
    h1{font-size:1.4rem}h1,a{overflow-wrap:anywhere}table{width:100%;border-collapse:collapse}\
    th,td{padding:.2rem .5rem;text-align:left;border-bottom:1px solid #8884}\
    tr>:nth-child(3){text-align:right;font-variant-numeric:tabular-nums}";

pub(super) fn encode_path(path: &[u8]) -> impl Display {
    percent_encode(path, ENCODED)
}

/// Lists the projects, and the first segments of their aliases.
pub(super) fn root(assignment: &Assignment, aliases: &BTreeSet<&str>) -> String {
    let row = |(name, assigned): (&String, &AssignedProject)| {
        let description = assigned.project.description.as_deref().unwrap_or_default();
        format!("<tr><td>{}<td>{}\n", link(name.as_bytes(), "/"), html_text(description))
    };
    let alias = |name: &&str| format!("<tr><td>{}<td>\n", link(name.as_bytes(), "/"));
    let rows: String = assignment.projects.iter().map(row).chain(aliases.iter().map(alias)).collect();
    let title = assignment.site.name.as_deref().unwrap_or("Software mirror");
    header(assignment, title) + "<tr><th>Project<th>Description\n" + &rows + "</table>\n"
}

/// Lists a directory that exists only as a parent of aliases.
pub(super) fn parent(assignment: &Assignment, path: &TreePath, names: &BTreeSet<&str>) -> String {
    let row = |name: &&str| format!("<tr><td>{}<td><td>-\n", link(name.as_bytes(), "/"));
    directory_header(assignment, path) + &names.iter().map(row).collect::<String>() + "</table>\n"
}

/// Lists the entries of a directory that can be downloaded, subdirectories first. Blocks on the disk.
pub(super) fn directory(
    assignment: &Assignment,
    trees: &Trees,
    requested: &TreePath,
    path: &TreePath,
    directory: File,
) -> io::Result<String> {
    let (mut rows, mut bytes, mut note) = (Vec::new(), 0, "");
    for entry in rustix::fs::Dir::new(directory)? {
        let entry = entry?;
        let name = entry.file_name().to_bytes();
        if name.starts_with(b".") {
            continue;
        }
        let metadata =
            match trees.open_blocking(path.project(), &path.relative().join(OsStr::from_bytes(name))) {
                Err(error)
                    if matches!(error.kind(), io::ErrorKind::NotFound | io::ErrorKind::PermissionDenied) =>
                {
                    continue;
                }
                file => file?.metadata()?,
            };
        let (link, size) = match metadata.file_type() {
            kind if kind.is_dir() => (link(name, "/"), "-".to_owned()),
            kind if kind.is_file() => (link(name, ""), metadata.len().to_string()),
            _ => continue,
        };
        let row = format!("<tr><td>{link}<td>{}<td>{size}\n", http_date(metadata.mtime()));
        bytes += row.len();
        if bytes > MAX_PAGE_BYTES {
            note = "<p>This list is incomplete because the directory is too large. Use rsync to list it.\n";
            break;
        }
        rows.push((metadata.is_file(), row.into_boxed_str()));
    }
    rows.sort_unstable();
    let mut page = directory_header(assignment, requested);
    page.extend(rows.into_iter().map(|(_, row)| row));
    Ok(page + "</table>\n" + note)
}

fn directory_header(assignment: &Assignment, path: &TreePath) -> String {
    let title = format!("Index of /{}/", String::from_utf8_lossy(path.as_bytes()));
    header(assignment, &title)
        + "<tr><th>Name<th>Modified<th>Bytes\n<tr><td><a href=\"../\">../</a><td><td>\n"
}

fn header(assignment: &Assignment, title: &str) -> String {
    let url = assignment.node.sponsor_url.as_deref();
    let url = url.filter(|url| url.starts_with("https://") || url.starts_with("http://"));
    let sponsor = match (assignment.node.sponsor.as_deref().or(url).map(html_text), url.map(html_text)) {
        (Some(name), Some(url)) => format!("<p>Sponsored by <a href=\"{url}\">{name}</a></p>\n"),
        (Some(name), None) => format!("<p>Sponsored by {name}</p>\n"),
        (None, _) => String::new(),
    };
    let title = html_text(title);
    format!(
        "<!doctype html>\n<html lang=\"en\"><meta charset=\"utf-8\">\
         <meta name=\"viewport\" content=\"width=device-width\">\n\
         <title>{title}</title><style>{STYLE}</style>\n<h1>{title}</h1>\n{sponsor}<table>\n"
    )
}

fn link(name: &[u8], suffix: &str) -> String {
    let text = html_text(&String::from_utf8_lossy(name));
    format!("<a href=\"{}{suffix}\">{text}{suffix}</a>", encode_path(name))
}

/// Escapes text, and replaces its control characters.
fn html_text(text: &str) -> String {
    quick_xml::escape::escape(text).replace(char::is_control, "\u{fffd}")
}
