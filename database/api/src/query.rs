//! Runs SQL scripts for API clients, and keeps the transactions that span several requests.

use crate::api::{Name, connect};
use parking_lot::Mutex;
use schemars::JsonSchema;
use serde::{Deserialize, Serialize};
use serde_json::Value as JsonValue;
use serde_json::value::RawValue;
use std::collections::HashMap;
use std::time::Duration;
use stead_database::sql::json_digits;
use stead_database::{Databases, Error, MAX_VALUE_BYTES, Session, Status, Value, keyword, numbers, split};
use stead_module::Host;
use stead_module::api::{Json, JsonBody, Path, Service};
use stead_module::auth::Caller;
use stead_runtime::Rng;

/// Beyond this number, the session that has been idle longest ends. Those without a transaction go first.
const MAX_TRANSACTIONS: usize = 64;

#[derive(Clone, Default, Serialize, Deserialize, JsonSchema)]
#[serde(deny_unknown_fields)]
pub struct SqlRequest {
    /// Statements. They are one transaction, unless they have their own BEGIN or `interactive` is set.
    pub sql: String,
    /// The values of `$1`, `$2` and so on, for a single statement.
    #[serde(default)]
    #[schemars(with = "Vec<JsonValue>")]
    pub parameters: Vec<Box<RawValue>>,
    /// Reads the state at this RFC 3339 time.
    pub at: Option<String>,
    /// Refuses every statement that would write, until the session ends.
    #[serde(default, skip_serializing_if = "std::ops::Not::not")]
    pub read_only: bool,
    /// The time limit of each statement, up to an hour.
    pub timeout_secs: Option<u64>,
    /// Lets a transaction stay open after the request. A statement's error is then reported in `error`.
    #[serde(default)]
    pub interactive: bool,
    /// With `interactive`, keeps the session's settings and temporary tables after its transaction ends.
    #[serde(default, skip_serializing_if = "std::ops::Not::not")]
    pub keep_session: bool,
    /// Continues the `transaction` or `session` of an earlier response from the same node.
    pub transaction: Option<String>,
}

#[derive(Serialize, Deserialize, JsonSchema)]
pub struct SqlResponse {
    /// One for each statement that ran.
    pub results: Vec<SqlResult>,
    /// Set while an interactive transaction is open.
    #[serde(skip_serializing_if = "Option::is_none")]
    pub transaction: Option<String>,
    /// Set if the request had `keep_session`.
    #[serde(skip_serializing_if = "Option::is_none")]
    pub session: Option<String>,
    /// Why a statement of an interactive request failed.
    #[serde(skip_serializing_if = "Option::is_none")]
    pub error: Option<String>,
    /// The SQLSTATE of `error`.
    #[serde(skip_serializing_if = "Option::is_none")]
    pub sqlstate: Option<String>,
}

#[derive(Serialize, Deserialize, JsonSchema)]
pub struct SqlResult {
    pub columns: Vec<String>,
    /// A blob is `\x` and hexadecimal digits. A `numeric` can have more digits than a float holds.
    #[schemars(with = "Vec<Vec<JsonValue>>")]
    pub rows: Vec<Vec<Box<RawValue>>>,
    /// The rows that were inserted, updated or deleted.
    pub changes: u64,
}

/// Open transactions by id, access key and database, each with its rank by last use.
pub struct Transactions {
    open: Mutex<HashMap<[String; 3], (u64, Session)>>,
    rng: Rng,
}

impl Transactions {
    pub fn new(host: &Host) -> Self {
        Self { open: Mutex::default(), rng: host.context().rng.clone() }
    }

    fn keep(&self, key: [String; 3], session: Session) {
        let mut open = self.open.lock();
        let newest = open.values().map(|(rank, _)| *rank).max();
        let oldest = open.values().min_by_key(|(rank, session)| (session.status() != Status::Idle, *rank));
        let oldest = oldest.map(|(rank, _)| *rank);
        if open.len() >= MAX_TRANSACTIONS {
            open.retain(|_, (rank, _)| Some(*rank) != oldest);
        }
        open.insert(key, (newest.unwrap_or(0) + 1, session));
    }
}

async fn execute(
    session: &mut Session,
    sql: &str,
    parameters: &[JsonValue],
    budget: &mut usize,
) -> Result<SqlResult, Error> {
    let (request, values) = json_digits::bind(sql, parameters);
    let mut chunk = session.execute(&request, values).await?;
    let types = std::mem::take(&mut chunk.columns);
    let columns = types.iter().map(|column| column.name.clone()).collect();
    let mut result = SqlResult { columns, rows: Vec::new(), changes: chunk.changes };
    loop {
        let too_large =
            || Error::new("54000", "the results exceed 16 MiB; add a LIMIT, or use `stead db export`");
        *budget =
            budget.checked_sub(chunk.rows.iter().flatten().map(Value::size).sum()).ok_or_else(too_large)?;
        for row in &chunk.rows {
            let cells = types.iter().zip(row).map(|(column, value)| json_digits::write(column, value));
            let cells: Result<Vec<_>, _> = cells.map(RawValue::from_string).collect();
            result.rows.push(cells.map_err(|error| Error::new("XX000", error.to_string()))?);
        }
        if !chunk.more {
            return Ok(result);
        }
        session.fetch(&mut chunk).await?;
    }
}

async fn execute_script(
    session: &mut Session,
    request: &SqlRequest,
    results: &mut Vec<SqlResult>,
) -> Result<(), Error> {
    let (statements, mut budget) = (split(&request.sql), MAX_VALUE_BYTES);
    if statements.len() != 1 && !request.parameters.is_empty() {
        return Err(Error::invalid("parameters require exactly one statement"));
    }
    let parameters = request.parameters.iter().map(|json| numbers::parse(json.get()));
    let parameters: Vec<JsonValue> = parameters
        .collect::<Result<_, _>>()
        .map_err(|error| Error::invalid(format!("invalid parameter: {error}")))?;

    let keywords: Vec<_> = statements.iter().map(|sql| keyword(sql)).collect();
    let has = |wanted: &[&str]| keywords.iter().any(|keyword| wanted.contains(&keyword.as_str()));
    let reads =
        keywords.iter().all(|keyword| ["SELECT", "VALUES", "EXPLAIN", "PRAGMA"].contains(&keyword.as_str()));
    let wrap = !(request.interactive || has(&["BEGIN", "VACUUM"]) || reads && statements.len() < 2);
    if wrap {
        let immediate = !reads && keywords != ["WITH"] && session.authorize(true).is_ok();
        let begin = if immediate { "BEGIN IMMEDIATE" } else { "BEGIN DEFERRED" };
        session.execute(begin, Vec::new()).await?;
    }
    for (sql, number) in statements.iter().zip(1..) {
        let escapes = session.status() == Status::Idle || ["COMMIT", "END"].contains(&keyword(sql).as_str());
        let result = match wrap && escapes {
            true => Err(Error::new("25P01", "COMMIT and ROLLBACK require a BEGIN")),
            false => execute(session, sql, &parameters, &mut budget).await,
        };
        results.push(result.map_err(|error| match statements.len() {
            1 => error,
            _ => Error { message: format!("statement {number}: {}", error.message), ..error },
        })?);
    }
    match session.status() {
        Status::Open if wrap => session.execute("COMMIT", Vec::new()).await.map(drop),
        Status::Open if !request.interactive => {
            Err(Error::new("25001", "the script has no COMMIT, so its transaction was rolled back"))
        }
        _ => Ok(()),
    }
}

pub async fn run(
    Service(databases): Service<Databases>,
    Service(transactions): Service<Transactions>,
    caller: Caller,
    Path(name): Name,
    JsonBody(request): JsonBody<SqlRequest>,
) -> Result<Json<SqlResponse>, Error> {
    let id = request.transaction.clone().unwrap_or_else(|| hex::encode(transactions.rng.bytes::<16>()));
    let key = [id.clone(), caller.identity.access_key.clone(), name.clone()];
    let mut session = match request.transaction {
        None => connect(&databases, caller, &name, request.at.as_deref()).await?,
        Some(_) => {
            let kept = transactions.open.lock().remove(&key);
            kept.ok_or_else(|| {
                Error::new(
                    "25P03",
                    "the session has ended and any open transaction was rolled back, or it belongs to another node",
                )
            })?
            .1
        }
    };
    if request.read_only {
        session.forbid_writes();
    }
    if let Some(seconds) = request.timeout_secs {
        session.set_timeout(Duration::from_secs(seconds));
    }
    let mut response =
        SqlResponse { results: Vec::new(), transaction: None, session: None, error: None, sqlstate: None };
    let result = execute_script(&mut session, &request, &mut response.results).await;
    if !request.interactive {
        return result.map(|()| Json(response));
    }
    (response.error, response.sqlstate) = result.err().map(|error| (error.message, error.sqlstate)).unzip();
    response.transaction = (session.status() != Status::Idle).then(|| id.clone());
    response.session = request.keep_session.then_some(id);
    if response.transaction.is_some() || request.keep_session {
        transactions.keep(key, session);
    }
    Ok(Json(response))
}
