//! Classifies a statement, and parses those that the gateway runs itself.

use super::lexer::{Kind, Tokens};
use crate::copy::Copy;
use stead_database::Error;

pub enum Command {
    Empty,
    Sql(Verb),
    Begin(Mode),
    SetTransaction(Mode),
    Commit,
    Rollback,
    Savepoint,
    Release,
    RollbackTo,
    /// No value restores the default.
    Set {
        name: String,
        value: Option<String>,
        local: bool,
    },
    /// No name means `ALL`, here and below.
    Reset(Option<String>),
    Show(Option<String>),
    Deallocate(Option<String>),
    Close(Option<String>),
    DiscardAll,
    /// Has nothing to undo, because its feature is absent. Connection pools send these.
    Ignored(&'static str),
    Copy(Box<Copy>),
}

impl Command {
    pub fn writes(&self) -> bool {
        match self {
            Self::Sql(verb) => !matches!(verb, Verb::Select | Verb::Inspect(_)),
            Self::Copy(copy) => copy.from_client,
            _ => false,
        }
    }
}

/// The kind of a statement that SQLite runs.
pub enum Verb {
    Select,
    Insert,
    Update,
    Delete,
    CreateTableAs {
        if_not_exists: bool,
    },
    /// `EXPLAIN` or `PRAGMA`.
    Inspect(String),
    Other(String),
}

impl Verb {
    pub fn tag(&self, rows: u64, changes: u64) -> String {
        match self {
            Self::Select => format!("SELECT {rows}"),
            Self::Insert => format!("INSERT 0 {changes}"),
            Self::Update => format!("UPDATE {changes}"),
            Self::Delete => format!("DELETE {changes}"),
            // The primary does not say whether the table existed, which is the usual reason for no rows.
            Self::CreateTableAs { if_not_exists: true } if changes == 0 => "CREATE TABLE AS".into(),
            Self::CreateTableAs { .. } => format!("SELECT {changes}"),
            Self::Inspect(tag) | Self::Other(tag) => tag.clone(),
        }
    }
}

/// Transaction options. Every isolation level runs as serializable.
#[derive(Clone, Copy, Default)]
pub struct Mode {
    pub read_only: Option<bool>,
    pub immediate: bool,
}

/// The index of the statement's main keyword, which follows any `WITH` clause.
pub fn main_keyword(tokens: &Tokens<'_>) -> usize {
    let is_main = |&at: &usize| {
        tokens.before(at, 1).is(")") && tokens.at(at).is_any("select values insert replace update delete")
    };
    match tokens.at(0).is("with") {
        true => tokens.top_level(0..tokens.len()).find(is_main).unwrap_or(0),
        false => 0,
    }
}

fn is_create_table_as(tokens: &Tokens<'_>) -> bool {
    let is_table = tokens.at(1).is("table") || tokens.at(2).is("table");
    is_table && tokens.top_level(0..tokens.len()).any(|at| tokens.at(at).is("as"))
}

pub fn parse(tokens: &Tokens<'_>) -> Result<Command, Error> {
    let keyword = tokens.at(main_keyword(tokens)).text.to_ascii_uppercase();
    let options = 1 + usize::from(tokens.at(1).is_any("transaction work"));
    let ends = |at: usize| {
        if at < tokens.len() { Err(tokens.syntax_error(at)) } else { Ok(()) }
    };
    Ok(match keyword.as_str() {
        "" => Command::Empty,
        "SELECT" | "VALUES" => Command::Sql(Verb::Select),
        "INSERT" | "REPLACE" => Command::Sql(Verb::Insert),
        "UPDATE" => Command::Sql(Verb::Update),
        "DELETE" => Command::Sql(Verb::Delete),
        "EXPLAIN" | "PRAGMA" => Command::Sql(Verb::Inspect(keyword)),
        "TRUNCATE" => Command::Sql(Verb::Other("TRUNCATE TABLE".into())),
        "CREATE" if is_create_table_as(tokens) => Command::Sql(Verb::CreateTableAs {
            if_not_exists: (2..4).any(|at| tokens.matches(at, "if not exists")),
        }),
        "CREATE" | "DROP" | "ALTER" => {
            let object = tokens.at(1 + usize::from(tokens.at(1).is_any("unique temp temporary virtual")));
            Command::Sql(Verb::Other(format!("{keyword} {:.20}", object.text.to_ascii_uppercase())))
        }
        "BEGIN" => Command::Begin(mode(tokens, options)?),
        "START" if options == 2 => Command::Begin(mode(tokens, options)?),
        "COMMIT" | "END" => ends(options).map(|()| Command::Commit)?,
        "ROLLBACK" if tokens.at(options).is("to") => Command::RollbackTo,
        "ROLLBACK" | "ABORT" => ends(options).map(|()| Command::Rollback)?,
        "SAVEPOINT" => Command::Savepoint,
        "RELEASE" => Command::Release,
        "SET" => set(tokens)?,
        "RESET" => Command::Reset(variable(tokens)?),
        "SHOW" => Command::Show(variable(tokens)?),
        "DEALLOCATE" => {
            Command::Deallocate(name_or_all(tokens, 1 + usize::from(tokens.at(1).is("prepare")))?)
        }
        "CLOSE" => Command::Close(name_or_all(tokens, 1)?),
        "DISCARD" if tokens.at(1).is("all") => ends(2).map(|()| Command::DiscardAll)?,
        "DISCARD" if tokens.at(1).is_any("plans sequences") => {
            ends(2).map(|()| Command::Ignored("DISCARD"))?
        }
        "UNLISTEN" => Command::Ignored("UNLISTEN"),
        "COPY" => Command::Copy(Box::new(Copy::parse(tokens)?)),
        _ => Command::Sql(Verb::Other(keyword)),
    })
}

fn mode(tokens: &Tokens<'_>, mut at: usize) -> Result<Mode, Error> {
    const OPTIONS: [&str; 13] = [
        "read only",
        "read write",
        "immediate",
        "exclusive",
        "deferred",
        "transaction",
        "isolation level serializable",
        "isolation level repeatable read",
        "isolation level read committed",
        "isolation level read uncommitted",
        "deferrable",
        "not deferrable",
        ",",
    ];
    let mut mode = Mode::default();
    while at < tokens.len() {
        let option = OPTIONS.into_iter().find(|option| tokens.matches(at, option));
        let option = option.ok_or_else(|| tokens.syntax_error(at))?;
        match option {
            "read only" | "read write" => mode.read_only = Some(option == "read only"),
            "immediate" | "exclusive" => mode.immediate = true,
            _ => {}
        }
        at += option.split(' ').count();
    }
    Ok(mode)
}

fn set(tokens: &Tokens<'_>) -> Result<Command, Error> {
    if tokens.at(1).is("transaction") {
        return Ok(Command::SetTransaction(mode(tokens, 2)?));
    }
    let local = tokens.at(1).is("local");
    let start = 1 + usize::from(local || tokens.at(1).is("session"));
    let (name, first) = if tokens.matches(start, "characteristics as transaction") {
        return Ok(match mode(tokens, start + 3)?.read_only {
            Some(read_only) => {
                let (name, value) = ("default_transaction_read_only".into(), Some(read_only.to_string()));
                Command::Set { name, value, local }
            }
            None => Command::Ignored("SET"),
        });
    } else if tokens.matches(start, "time zone") {
        ("timezone".into(), start + 2)
    } else if tokens.at(start).is("names") {
        ("client_encoding".into(), start + 1)
    } else {
        let end = tokens.operand_end(start);
        if !tokens.at(end).is_any("to =") {
            return Err(tokens.syntax_error(end));
        }
        ((start..end).map(|at| tokens.at(at).lowercase()).collect(), end + 1)
    };
    if first >= tokens.len() {
        return Err(tokens.syntax_error(first));
    }
    let part = |at| {
        if tokens.at(at).is(",") {
            ", ".into()
        } else if tokens.at(at).kind == Kind::Word {
            tokens.at(at).lowercase()
        } else {
            tokens.at(at).value()
        }
    };
    let value = (!tokens.at(first).is("default")).then(|| (first..tokens.len()).map(part).collect());
    Ok(Command::Set { name, value, local })
}

fn variable(tokens: &Tokens<'_>) -> Result<Option<String>, Error> {
    let name: String = tokens.iter().skip(1).map(|token| token.lowercase()).collect();
    match name.as_str() {
        "" => Err(tokens.syntax_error(1)),
        "all" => Ok(None),
        "transactionisolationlevel" => Ok(Some("transaction_isolation".into())),
        _ => Ok(Some(name)),
    }
}

fn name_or_all(tokens: &Tokens<'_>, at: usize) -> Result<Option<String>, Error> {
    let token = tokens.at(at);
    match token.kind {
        _ if tokens.len() != at + 1 => Err(tokens.syntax_error(at + 1)),
        Kind::QuotedName => Ok(Some(token.value())),
        _ => Ok((!token.is("all")).then(|| token.lowercase())),
    }
}
