//! The tools that change nothing. Their results are short, because they fill a model's context.

use crate::grant::split;
use crate::session::Session;
use crate::tools::{Call, Outcome};
use schemars::JsonSchema;
use serde::Deserialize;
use serde_json::{Value, json};
use stead_client::Url;
use stead_module::{Failure, codes};

const PAGE: &str = "100";
const SQL_TIMEOUT_SECS: u64 = 30;
const MAX_ROWS: usize = 200;
const MAX_ROW_BYTES: usize = 64 << 10;

fn items(list: &Value) -> impl Iterator<Item = &Value> {
    list.as_array().into_iter().flatten()
}

fn text(value: &Value) -> &str {
    value.as_str().unwrap_or_default()
}

fn path_of(object: &Value) -> String {
    format!("{}/{}", text(&object["bucket"]), text(&object["key"]))
}

/// The URL of a file below a route.
pub fn file_url(route: &str, path: &str) -> Result<Url, Failure> {
    match split(path) {
        (bucket, key) if bucket.is_empty() || key.is_empty() || key.ends_with('/') => {
            Err(Failure::new(codes::INVALID, format!("{path:?} is not a file")).next("use BUCKET/KEY"))
        }
        (bucket, key) => Ok(Url::new(route).segment(bucket).key(key)),
    }
}

#[derive(Deserialize, JsonSchema)]
#[serde(deny_unknown_fields)]
pub struct Search {
    /// Words or a question. `insur*` is a prefix, and "double quotes" require an exact phrase.
    query: String,
    /// Search only in this bucket or folder.
    path: Option<String>,
    /// The number of files, from 1 to 100. The default is 10.
    limit: Option<u32>,
}

impl Call for Search {
    const NAME: &'static str = "search";
    const DESCRIPTION: &'static str =
        "Finds files by their names and their text, and returns the best passage of each.";

    async fn run(self, session: &Session) -> Outcome {
        let limit = self.limit.map(|limit| limit.to_string());
        let folder = self.path.map(|path| format!("{}/", path.trim_end_matches('/')));
        let url = Url::new("/api/v1/search").with("q", &self.query);
        let url = url.maybe("in", folder.as_deref()).maybe("limit", limit.as_deref());
        let found: Value = session.api.get(&url).await?;
        let hits = items(&found["hits"])
            .map(|hit| json!({ "path": path_of(hit), "page": hit["page"], "text": hit["text"] }));
        Ok(
            json!({ "hits": Vec::from_iter(hits), "truncated": found["truncated"], "warnings": found["warnings"] }),
        )
    }
}

#[derive(Deserialize, JsonSchema)]
#[serde(deny_unknown_fields)]
pub struct List {
    /// A bucket or a folder. Omit it to list the buckets and the databases.
    #[serde(default)]
    path: String,
    /// The `next` of the previous result.
    cursor: Option<String>,
}

impl Call for List {
    const NAME: &'static str = "list";
    const DESCRIPTION: &'static str =
        "Lists the files and folders in a folder, or the buckets and the databases.";

    async fn run(self, session: &Session) -> Outcome {
        let paged = |url: Url| url.with("limit", PAGE).maybe("cursor", self.cursor.as_deref());
        let (bucket, folder) = split(self.path.trim_end_matches('/'));
        if bucket.is_empty() {
            let page: Value = session.api.get(&paged(Url::new("/api/v1/buckets"))).await?;
            let folders = Vec::from_iter(items(&page["items"]).map(|one| format!("{}/", text(&one["name"]))));
            let databases = match session.api.get(&Url::new("/api/v1/databases")).await.map_err(Failure::from)
            {
                Err(failure) if failure.is(codes::ACCESS_DENIED) => Value::Null,
                databases => databases?,
            };
            let databases = Vec::from_iter(items(&databases).map(|one| &one["name"]));
            return Ok(json!({ "folders": folders, "databases": databases, "next": page["next"] }));
        }
        let prefix = if folder.is_empty() { String::new() } else { format!("{folder}/") };
        let url = Url::new("/api/v1/objects").segment(bucket).with("prefix", &prefix).with("delimiter", "/");
        let page: Value = session.api.get(&paged(url)).await?;
        let folders = Vec::from_iter(items(&page["prefixes"]).map(|one| format!("{bucket}/{}", text(one))));
        let files = items(&page["items"]).filter(|one| one["key"] != prefix);
        let files =
            files.map(|one| json!({ "path": path_of(one), "bytes": one["size"], "modified": one["at"] }));
        Ok(json!({ "folders": folders, "files": Vec::from_iter(files), "next": page["next"] }))
    }
}

#[derive(Deserialize, JsonSchema)]
#[serde(deny_unknown_fields)]
pub struct Read {
    /// The file, as BUCKET/KEY.
    path: String,
    /// The `next` of the previous result.
    offset: Option<u64>,
    /// Read an earlier state: a `position` from `history`.
    position: Option<u64>,
}

impl Call for Read {
    const NAME: &'static str = "read";
    const DESCRIPTION: &'static str = "\
        Returns up to 20,000 characters of the text of a file, also of a PDF file, an office document, a message or \
        an indexed scan.";

    async fn run(self, session: &Session) -> Outcome {
        let [offset, at] = [self.offset, self.position].map(|number| number.map(|number| number.to_string()));
        let url = file_url("/api/v1/text", &self.path)?;
        Ok(session.api.get(&url.maybe("offset", offset.as_deref()).maybe("at", at.as_deref())).await?)
    }
}

#[derive(Deserialize, JsonSchema)]
#[serde(deny_unknown_fields)]
pub struct History {
    /// The file, as BUCKET/KEY. It may be deleted.
    path: String,
    /// The `next` of the previous result.
    cursor: Option<String>,
}

impl Call for History {
    const NAME: &'static str = "history";
    const DESCRIPTION: &'static str = "Lists who changed or deleted a file, when and how, the newest first.";

    async fn run(self, session: &Session) -> Outcome {
        let url = file_url("/api/v1/meta", &self.path)?.maybe("cursor", self.cursor.as_deref());
        let meta: Value = session.api.get(&url).await?;
        let states = items(&meta["versions"]["items"]).map(|state| {
            json!({
                "position": state["position"], "time": state["at"], "by": state["actor"], "via": state["via"],
                "bytes": state["size"], "deleted": state["marker"], "etag": state["etag"],
            })
        });
        Ok(json!({ "states": Vec::from_iter(states), "next": meta["versions"]["next"] }))
    }
}

#[derive(Deserialize, JsonSchema)]
#[serde(deny_unknown_fields)]
pub struct Sql {
    /// A database from `list`.
    database: String,
    /// A query in the dialect of SQLite. `SELECT sql FROM sqlite_schema` describes the tables.
    sql: String,
    /// The values of $1, $2 and so on.
    #[serde(default)]
    parameters: Vec<Value>,
}

impl Call for Sql {
    const NAME: &'static str = "sql";
    const DESCRIPTION: &'static str = "Runs a read-only SQL query, and returns up to 200 rows.";

    async fn run(self, session: &Session) -> Outcome {
        let url = Url::new("/api/v1/databases").segment(&self.database).segment("sql");
        let request = json!({
            "sql": self.sql, "parameters": self.parameters, "read_only": true, "timeout_secs": SQL_TIMEOUT_SECS,
        });
        // The API's advice is for people with other tools.
        let response = session.api.post(&url, &request).await;
        let response: Value = response.map_err(|error| Failure::from(error).next(""))?;
        let mut bytes = 0;
        let results = items(&response["results"]).map(|result| {
            let fits = |row: &&Value| {
                bytes += row.to_string().len();
                bytes <= MAX_ROW_BYTES
            };
            let rows = Vec::from_iter(items(&result["rows"]).take(MAX_ROWS).take_while(fits));
            let omitted = items(&result["rows"]).count() - rows.len();
            json!({ "columns": result["columns"], "rows": rows, "omitted_rows": omitted })
        });
        Ok(json!({ "results": Vec::from_iter(results) }))
    }
}
