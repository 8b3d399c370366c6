//! Moves files between the local disk and the API.

use super::args::{FileFormat, Import, Transfer};
use super::{confirm, print, url};
use crate::import::ImportedRows;
use futures::TryStreamExt;
use http::Method;
use http_body_util::BodyExt;
use std::io::Write;
use std::path::Path;
use stead_cli::client::{self, Client, Url};
use stead_cli::output::{self, count, size};
use stead_cli::{Global, progress};
use stead_module::{Failure, codes};
use tokio_util::io::ReaderStream;

impl Transfer {
    /// The route for the file, and its table unless it is a SQLite file.
    fn route(&self) -> Result<(Url, Option<String>), Failure> {
        let extension = self.file.extension().unwrap_or_default().to_string_lossy().to_lowercase();
        let format = match (self.format, extension.as_str()) {
            (Some(FileFormat::Csv), _) | (None, "csv" | "tsv" | "txt") => "csv",
            (Some(FileFormat::Jsonl), _) | (None, "jsonl" | "ndjson") => "jsonl",
            (Some(FileFormat::Json), _) | (None, "json") => "json",
            (Some(FileFormat::Sqlite), _) | (None, "sqlite" | "sqlite3" | "db") => {
                return match self.table {
                    Some(_) => Err(Failure::usage("--table does not apply to a SQLite file")),
                    None => Ok((url(&self.name).segment("file"), None)),
                };
            }
            _ => {
                return Err(Failure::usage(format!("cannot tell the format of {}", self.file.display()))
                    .next("use a .sqlite, .csv, .jsonl or .json file, or add --format"));
            }
        };
        let table = self
            .table
            .clone()
            .unwrap_or_else(|| self.file.file_stem().unwrap_or_default().to_string_lossy().into_owned());
        Ok((
            url(&self.name)
                .segment("tables")
                .segment(&table)
                .with("format", format)
                .maybe("decimal", self.decimal.as_deref())
                .maybe("raw", self.raw.then_some("true")),
            Some(table),
        ))
    }
}

/// A SQLite file alone may lack committed transactions, or contain part of an unfinished one.
fn require_closed(path: &Path) -> Result<(), Failure> {
    for suffix in ["-wal", "-journal"] {
        let mut other = path.canonicalize().unwrap_or_default().into_os_string();
        other.push(suffix);
        if std::fs::metadata(&other).is_ok_and(|metadata| metadata.len() > 0) {
            return Err(Failure::new(
                codes::LOCAL_FILE,
                format!("{} is in use or was not closed: it has a {suffix} file", path.display()),
            )
            .next("import a copy: sqlite3 FILE \"VACUUM INTO 'copy.sqlite'\""));
        }
    }
    Ok(())
}

pub async fn import(global: &Global, client: &Client, import: Import) -> Result<(), Failure> {
    let Import { transfer, encoding, dates, header_line } = import;
    let failed = |error| Failure::io(format_args!("cannot read {}", transfer.file.display()), &error);
    let ((url, table), file) =
        (transfer.route()?, tokio::fs::File::open(&transfer.file).await.map_err(failed)?);
    let url = url
        .maybe("encoding", encoding.as_deref())
        .maybe("dates", dates.as_deref())
        .maybe("header_line", header_line.map(|line| line.to_string()).as_deref());
    require_closed(&transfer.file)?;

    let bar = progress::bytes("importing", file.metadata().await.map_err(failed)?.len(), global.json);
    let counter = bar.clone();
    let content =
        ReaderStream::with_capacity(file, 1 << 20).inspect_ok(move |chunk| counter.inc(chunk.len() as u64));
    let method = if table.is_some() { Method::POST } else { Method::PUT };
    let response = client.send(client::request(method, url, client::streamed(content))?).await;
    bar.finish_and_clear();
    match table {
        None => confirm(global, "imported", client::read(response?).await?),
        Some(table) => {
            print(global, client::read(response?).await?, |ImportedRows { rows, created, notes }| {
                output::line(format_args!(
                    "imported {} into {}table {table}",
                    count(rows, "row"),
                    if created { "new " } else { "" }
                ));
                for note in notes {
                    output::line(format_args!("note: {note}"));
                }
            })
        }
    }
    Ok(())
}

/// The file appears only when it is complete.
pub async fn export(
    global: &Global,
    client: &Client,
    transfer: Transfer,
    at: Option<String>,
) -> Result<(), Failure> {
    let (path, url) = (&transfer.file, transfer.route()?.0.maybe("at", at.as_deref()));
    let failed = |error| {
        Failure::io(format_args!("cannot write {}", path.display()), &error)
            .next("check the directory and its free space")
    };
    if path.symlink_metadata().is_ok() {
        return Err(Failure::new(codes::LOCAL_FILE, format!("{} already exists", path.display()))
            .next("choose another file"));
    }
    let directory = path.parent().filter(|parent| !parent.as_os_str().is_empty());
    let mut file = tempfile::NamedTempFile::new_in(directory.unwrap_or(Path::new("."))).map_err(failed)?;
    let response = client.send(client::request(Method::GET, url, client::empty())?).await?;
    let (bar, mut bytes) = (progress::spinner("exporting", global.json), 0);
    let mut content = response.into_body().into_data_stream();
    while let Some(chunk) = content.try_next().await.map_err(|error| client::interrupted(&error))? {
        file.write_all(&chunk).map_err(failed)?;
        bytes += chunk.len() as u64;
        progress::message(&bar, &size(bytes));
    }
    bar.finish_and_clear();
    file.as_file().sync_all().map_err(failed)?;
    file.persist_noclobber(path).map_err(|error| failed(error.error))?;
    // The export is complete, and a write-only directory cannot be synced.
    if let Err(error) = stead_runtime::durable::sync_parent(path) {
        output::notice(format_args!("warning: cannot sync the directory: {error}"));
    }
    print(global, serde_json::json!({ "file": path.display().to_string(), "size_bytes": bytes }), |_| {
        output::line(format_args!("wrote {} ({})", path.display(), size(bytes)));
    });
    Ok(())
}
