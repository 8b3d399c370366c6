//! Errors with PostgreSQL's SQLSTATE codes, and their translations.

use http::StatusCode;
use rusqlite::{ErrorCode, ffi};
use serde::{Deserialize, Serialize};
use stead_module::Failure;
use stead_module::api::{ApiError, IntoResponse, Response};
use stead_module::codes::{self, Code, Page};
use stead_module::state::StateError;

const NOT_FOUND: Code = Code(770);
const STATEMENT: Code = Code(771);
const RETRY: Code = Code(772);
const UNKNOWN_OUTCOME: Code = Code(773);
pub(crate) const DEGRADED: Code = Code(774);

pub(crate) const PAGES: [Page; 5] = [
    Page {
        code: NOT_FOUND,
        title: "Database not found",
        meaning: "No database has this name.",
        next: "run `stead db list` or `stead trash list`, or create it with `stead db create NAME`",
    },
    Page {
        code: STATEMENT,
        title: "The database refused a request",
        meaning: "The request is invalid, violates a constraint, or exceeds a limit. The SQL dialect is SQLite's.",
        next: "correct the request; see docs/reference/database.md",
    },
    Page {
        code: RETRY,
        title: "The transaction did not complete",
        meaning: "It conflicted with another transaction, timed out, or lost its primary. It changed nothing.",
        next: "repeat the transaction",
    },
    Page {
        code: UNKNOWN_OUTCOME,
        title: "The outcome of a commit is unknown",
        meaning: "The primary or its quorum was lost during the commit. The transaction is applied wholly or not at all.",
        next: "check whether the change is there before you repeat it",
    },
    Page {
        code: DEGRADED,
        title: "A database is degraded",
        meaning: "A checkpoint is failing, or the database's journal has too few replicas or cannot be recovered.",
        next: "bring offline nodes back, and free disk space",
    },
];

/// The reason why a database request failed.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub struct Error {
    /// Five characters, with the meaning that they have in PostgreSQL.
    pub sqlstate: String,
    /// One sentence without a full stop.
    pub message: String,
}

impl Error {
    /// An error with any SQLSTATE.
    pub fn new(sqlstate: &str, message: impl Into<String>) -> Self {
        Self { sqlstate: sqlstate.to_owned(), message: message.into() }
    }

    /// An invalid parameter.
    pub fn invalid(message: impl Into<String>) -> Self {
        Self::new("22023", message)
    }

    pub(crate) fn unavailable(message: impl ToString) -> Self {
        Self::new("57P03", message.to_string())
    }

    pub(crate) fn internal(message: impl ToString) -> Self {
        Self::new("XX000", message.to_string())
    }

    pub(crate) fn disk_full() -> Self {
        Self::new("53100", "the disk of the database's primary is full")
    }

    pub(crate) fn unknown_outcome(cause: impl std::fmt::Display) -> Self {
        Self::new("08007", format!("the transaction may or may not have committed: {cause}"))
    }

    /// Whether it has this SQLSTATE.
    pub fn is(&self, sqlstate: &str) -> bool {
        self.sqlstate == sqlstate
    }

    /// The status of an HTTP response.
    pub fn http_status(&self) -> StatusCode {
        self.classify().1
    }

    fn classify(&self) -> (Code, StatusCode) {
        match self.sqlstate.as_str() {
            "3D000" => (NOT_FOUND, StatusCode::NOT_FOUND),
            "42P04" => (codes::CONFLICT, StatusCode::CONFLICT),
            "23505" | "23503" => (STATEMENT, StatusCode::CONFLICT),
            "28000" | "42501" | "25006" => (codes::ACCESS_DENIED, StatusCode::FORBIDDEN),
            "40001" | "55P03" | "25P02" | "25P03" => (RETRY, StatusCode::CONFLICT),
            "08007" => (UNKNOWN_OUTCOME, StatusCode::BAD_GATEWAY),
            "57P03" | "53300" | "58030" => (codes::UNAVAILABLE, StatusCode::SERVICE_UNAVAILABLE),
            "53100" => (codes::DISK_FULL, StatusCode::INSUFFICIENT_STORAGE),
            "XX000" | "XX001" => (codes::INTERNAL, StatusCode::INTERNAL_SERVER_ERROR),
            _ => (STATEMENT, StatusCode::BAD_REQUEST),
        }
    }
}

impl std::fmt::Display for Error {
    fn fmt(&self, formatter: &mut std::fmt::Formatter<'_>) -> std::fmt::Result {
        formatter.write_str(&self.message)
    }
}

impl std::error::Error for Error {}

/// The message of SQLSTATE 21000 for a scalar subquery. Stored triggers raise it, so it must not change.
pub(crate) const SEVERAL_ROWS: &str = "more than one row returned by a subquery used as an expression";

/// SQLite reports these conditions with one code, so only the message tells them apart.
const MESSAGES: [(&str, &str); 16] = [
    ("no such table", "42P01"),
    ("no such column", "42703"),
    ("has no column named", "42703"),
    ("no such function", "42883"),
    ("wrong number of arguments", "42883"),
    ("syntax error", "42601"),
    ("incomplete input", "42601"),
    ("unrecognized token", "42601"),
    ("already exists", "42P07"),
    ("duplicate column name", "42701"),
    ("ambiguous column name", "42702"),
    ("integer overflow", "22003"),
    ("malformed JSON", "22P02"),
    ("no such savepoint", "3B001"),
    ("within a transaction", "25001"),
    ("no transaction is active", "25P01"),
];

/// Parts of SQLite's messages about its own limits, in statements that PostgreSQL may accept.
const UNSUPPORTED: &[&str] = &[
    "Cannot add a ",
    "HAVING clause on a non-aggregate query",
    // PostgreSQL also finds a partial index whose condition follows from the given one.
    "ON CONFLICT clause does not match",
    "ORDER BY term does not match",
    "cannot use window functions in recursive",
    "circular reference",
    " may not be altered",
    "misuse of aggregate",
    "multiple references to recursive table",
    "recursive reference in a subquery",
    "cannot add a STORED column",
    "cannot drop ",
    "cannot modify ",
    "cannot rename columns of ",
    "constraint may not be dropped",
    "default value of column ",
    " after drop column",
    " after rename",
    "error in view ",
    "generated columns cannot be part of the PRIMARY KEY",
    "no such collation sequence",
    // SQLite does not generate names for constraints.
    "no such constraint",
    "non-deterministic ",
    "object name reserved for internal use",
    "unsupported use of NULLS",
    "unknown database ",
    "row value misused",
    "LIKE or GLOB pattern too complex",
    "bad JSON path",
    "too many arguments on function",
    "frame starting offset",
    "frame ending offset",
];

impl Error {
    /// Gives an error of SQLite the SQLSTATE that it has in PostgreSQL's dialect.
    pub(crate) fn for_postgres(self) -> Self {
        let message = self.message.as_str();
        let sqlstate = match message {
            _ if !self.sqlstate.starts_with("42") => return self,
            "Cannot add a NOT NULL column with default value NULL" => "23502",
            "CHECK constraint failed" => "23514",
            _ if message.starts_with("error in view ") && message.contains(" after drop column") => "2BP01",
            _ if UNSUPPORTED.iter().any(|part| message.contains(part)) => "0A000",
            _ => return self,
        };
        Self::new(sqlstate, self.message)
    }
}

fn sqlstate(error: ffi::Error, message: &str) -> &'static str {
    match (error.code, error.extended_code.get()) {
        (
            _,
            ffi::SQLITE_CONSTRAINT_UNIQUE | ffi::SQLITE_CONSTRAINT_PRIMARYKEY | ffi::SQLITE_CONSTRAINT_ROWID,
        ) => "23505",
        (_, ffi::SQLITE_CONSTRAINT_FOREIGNKEY) => "23503",
        (_, ffi::SQLITE_CONSTRAINT_NOTNULL) => "23502",
        (_, ffi::SQLITE_CONSTRAINT_CHECK) => "23514",
        (_, ffi::SQLITE_CONSTRAINT_DATATYPE) | (ErrorCode::TypeMismatch, _) => "42804",
        (ErrorCode::ConstraintViolation, _) if message.starts_with("FOREIGN KEY") => "23503",
        (ErrorCode::ConstraintViolation, _) if message == SEVERAL_ROWS => "21000",
        (ErrorCode::ConstraintViolation, _) => "23000",
        (ErrorCode::DatabaseBusy, _) => "55P03",
        (ErrorCode::ReadOnly, _) => "25006",
        (ErrorCode::OperationInterrupted, _) => "57014",
        (ErrorCode::TooBig, _) => "54000",
        (ErrorCode::OutOfMemory, _) => "53200",
        (ErrorCode::DiskFull, _) => "53100",
        (ErrorCode::SystemIoFailure, _) => "58030",
        (ErrorCode::DatabaseCorrupt | ErrorCode::NotADatabase, _) => "XX001",
        (ErrorCode::CannotOpen, _) => "57P03",
        (ErrorCode::AuthorizationForStatementDenied, _)
            if ["not authorized", "authorization denied"].contains(&message) =>
        {
            "0A000"
        }
        (ErrorCode::AuthorizationForStatementDenied, _) => "42501",
        _ => {
            MESSAGES.iter().find(|(text, _)| message.contains(text)).map_or("42000", |(_, sqlstate)| sqlstate)
        }
    }
}

impl From<rusqlite::Error> for Error {
    fn from(error: rusqlite::Error) -> Self {
        let (error, message) = match error {
            rusqlite::Error::SqliteFailure(error, Some(message)) => (error, message),
            // Its text would repeat the whole statement.
            rusqlite::Error::SqlInputError { error, msg, .. } => (error, msg),
            rusqlite::Error::SqliteFailure(error, None) => (error, error.to_string()),
            other => return Self::new("22000", other.to_string()),
        };
        if let Some(error) = crate::sql::runtime::restore(&message) {
            return error;
        }
        let sqlstate = sqlstate(error, &message);
        if sqlstate == "23514"
            && let Some(error) = crate::sql::ranges::violation(&message)
        {
            return error;
        }
        match sqlstate {
            "0A000" => Self::new(
                sqlstate,
                "ATTACH, VACUUM INTO, pragmas that change storage, and changes to stead_redis_* tables are not allowed",
            ),
            "54000" => Self::new(sqlstate, format!("{message}: the limit is 16 MiB")),
            _ if message == "Recursion limit" => Self::new("54001", "the statement is nested too deeply"),
            _ => Self::new(sqlstate, message),
        }
    }
}

impl From<Failure> for Error {
    fn from(failure: Failure) -> Self {
        let known = [
            (codes::DISK_FULL, "53100"),
            (codes::ACCESS_DENIED, "42501"),
            (codes::INVALID, "22023"),
            (codes::INTERNAL, "XX000"),
        ];
        let sqlstate = known.into_iter().find(|(code, _)| failure.is(*code));
        Self::new(sqlstate.map_or("57P03", |(_, sqlstate)| sqlstate), failure.message)
    }
}

impl From<StateError> for Error {
    fn from(error: StateError) -> Self {
        Failure::from(error).into()
    }
}

impl From<stead_block::BlockError> for Error {
    fn from(error: stead_block::BlockError) -> Self {
        StateError::from(error).into()
    }
}

impl From<stead_journal::JournalError> for Error {
    fn from(error: stead_journal::JournalError) -> Self {
        Failure::from(error).into()
    }
}

impl From<std::io::Error> for Error {
    fn from(error: std::io::Error) -> Self {
        match error.kind() {
            std::io::ErrorKind::StorageFull | std::io::ErrorKind::QuotaExceeded => Self::disk_full(),
            _ => Self::new("58030", format!("I/O on a temporary file failed: {error}")),
        }
    }
}

impl From<Error> for Failure {
    fn from(error: Error) -> Self {
        ApiError::from(error).into()
    }
}

impl From<Error> for ApiError {
    fn from(error: Error) -> Self {
        let (code, status) = error.classify();
        let error = Self::new(status, code, error.message);
        match code {
            codes::ACCESS_DENIED => error.next("use a key that may do this; see docs/reference/database.md"),
            _ => error,
        }
    }
}

impl IntoResponse for Error {
    fn into_response(self) -> Response {
        ([("x-stead-sqlstate", self.sqlstate.clone())], ApiError::from(self)).into_response()
    }
}
