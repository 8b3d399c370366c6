//! Translates the statements of one connection, and caches the results until the schema changes.

use super::catalog::{Catalog, Spellings, Table, TableColumn};
use super::lexer::Tokens;
use super::runtime::temporal::clock::LocalClock;
use super::types::Kind;
use super::upkeep::Survey;
use super::{Translation, runtime, translate};
use crate::{Error, Value, quote};
use hashlink::LruCache;
use rusqlite::Connection;
use rusqlite::hooks::AuthAction;
use std::collections::{BTreeSet, HashMap};
use std::sync::Arc;
use std::sync::atomic::{AtomicBool, AtomicI64, Ordering};
use stead_event::Timestamp;
use stead_runtime::Rng;

const CACHED_STATEMENTS: usize = 128;
const CACHED_TABLES: usize = 256;
const MAX_CACHED_BYTES: usize = 64 << 10;
/// The scan for values that are not canonical reads this many rows, so that it fits into a statement's
/// timeout.
const SCANNED_ROWS: u32 = 1_000_000;

type Tables = HashMap<(Option<String>, String), Option<Arc<Table>>>;

pub struct Translator {
    statements: LruCache<String, Arc<Translation>>,
    tables: Tables,
    survey: Option<Arc<Survey>>,
    spellings: Arc<Spellings>,
    generation: u64,
    /// Set when this connection prepares a change of the schema.
    altered: Arc<AtomicBool>,
    /// The schema versions, while the transaction has changes to the schema that a rollback could undo.
    uncommitted: Option<[i64; 2]>,
    now: Arc<AtomicI64>,
    clock: LocalClock,
}

impl Translator {
    pub fn new(spellings: Arc<Spellings>) -> Self {
        Self {
            statements: LruCache::new(CACHED_STATEMENTS),
            tables: Tables::new(),
            survey: None,
            spellings,
            generation: 0,
            altered: Arc::default(),
            uncommitted: None,
            now: Arc::default(),
            clock: LocalClock::default(),
        }
    }

    /// Adds the functions to a new connection. Its authorizer must pass every action to the result.
    pub fn attach(
        &self,
        connection: &Connection,
        rng: Rng,
    ) -> rusqlite::Result<impl Fn(&AuthAction<'_>) + Send + use<>> {
        self.clock.reset();
        runtime::register(connection, &self.now, self.spellings.clone(), rng)?;
        let altered = self.altered.clone();
        altered.store(true, Ordering::Relaxed);
        Ok(move |action: &AuthAction<'_>| {
            // Every change of the schema writes to one of its tables.
            let alters = match action {
                AuthAction::Insert { table_name } | AuthAction::Delete { table_name } => {
                    table_name.starts_with("sqlite_")
                }
                other => matches!(other, AuthAction::AlterTable { .. }),
            };
            if alters {
                altered.store(true, Ordering::Relaxed);
            }
        })
    }

    /// Call this when a committed change of the schema becomes visible.
    pub fn schema_changed(&mut self, version: [u8; 4]) {
        self.spellings.reset(Some(version));
        self.clear();
    }

    /// Makes later statements scan their columns again.
    pub fn rescan(&self) {
        self.spellings.reset(None);
    }

    /// Sets the result of `now()`.
    pub fn start_transaction(&self, now: Timestamp) {
        self.now.store(now.as_micros(), Ordering::Relaxed);
    }

    fn clear(&mut self) {
        self.statements.clear();
        self.tables.clear();
        self.survey = None;
    }

    /// The triggers and conflict clauses of the current schema.
    pub(super) fn survey(
        &mut self,
        connection: &Connection,
        registry: &stead_module::Registry,
    ) -> Result<Arc<Survey>, Error> {
        self.validate(connection)?;
        if let Some(survey) = &self.survey {
            return Ok(survey.clone());
        }
        Ok(self.survey.insert(Arc::new(Survey::load(connection, registry)?)).clone())
    }

    fn validate(&mut self, connection: &Connection) -> rusqlite::Result<()> {
        let (altered, generation) =
            (self.altered.swap(false, Ordering::Relaxed), self.spellings.generation());
        let mut versions = None;
        if (altered || self.uncommitted.is_some()) && !connection.is_autocommit() {
            let version = |sql| connection.prepare_cached(sql)?.query_row([], |row| row.get(0));
            versions = Some([version("PRAGMA main.schema_version")?, version("PRAGMA temp.schema_version")?]);
        }
        if altered || versions != self.uncommitted || generation != self.generation {
            self.clear();
        }
        (self.uncommitted, self.generation) = (versions, generation);
        Ok(())
    }

    /// Defines each view that a generated query reads again, with its translation, and leaves the rest as it
    /// is.
    pub fn with_views(&mut self, connection: &Connection, sql: &str) -> Result<Option<String>, Error> {
        self.validate(connection)?;
        let (tokens, mut views) = (Tokens::new(sql)?, BTreeSet::new());
        for at in (0..tokens.len()).filter(|&at| tokens.at(at).is("from") && tokens.at(at + 1).is_name()) {
            let name = tokens.at(at + 1).lowercase();
            if self.catalog(connection).table(None, &name)?.is_some_and(|table| table.is_view) {
                let query = format!("SELECT * FROM {}", quote(&name));
                if let Some(query) = &self.translate(connection, &query, &query)?.sql {
                    views.insert(format!("{} AS NOT MATERIALIZED ({query})", quote(&name)));
                }
            }
        }
        let views: Vec<_> = views.into_iter().collect();
        Ok((!views.is_empty()).then(|| format!("WITH {} {sql}", views.join(", "))))
    }

    /// Translates a generated `UPDATE` up to its `WHERE`.
    pub fn with_assignments(&mut self, connection: &Connection, sql: &str) -> Result<Option<String>, Error> {
        let tokens = Tokens::new(sql)?;
        let filter = tokens.top_level(0..tokens.len()).find(|&at| tokens.at(at).is("where"));
        let (head, rest) = sql.split_at(filter.map_or(sql.len(), |at| tokens.at(at).start));
        Ok(self.translate(connection, head, head)?.sql.as_ref().map(|head| format!("{head} {rest}")))
    }

    fn catalog<'a>(&'a mut self, connection: &'a Connection) -> Live<'a> {
        Live { connection, tables: &mut self.tables, spellings: &self.spellings }
    }

    /// The translation of a request, if it is cached and needs no validation.
    pub fn cached(&mut self, request: &str) -> Option<Arc<Translation>> {
        let is_valid = !self.altered.load(Ordering::Relaxed)
            && self.uncommitted.is_none()
            && self.generation == self.spellings.generation();
        self.statements.get(request).filter(|_| is_valid).cloned()
    }

    /// Like [`Self::translate`], but with a cache that outlives the connection. The connection must see the
    /// committed schema of that version, and have no temporary tables.
    pub fn translate_shared(
        &mut self,
        connection: &Connection,
        schema_version: i64,
        sql: &str,
    ) -> Result<Arc<Translation>, Error> {
        let key = (self.spellings.generation(), schema_version, sql.to_owned());
        if let Some(translation) = self.spellings.translations.lock().get(&key) {
            return Ok(translation.clone());
        }
        let translation = self.translate(connection, sql, sql)?;
        // The connection's own cache has checked the size.
        if self.statements.contains_key(sql) {
            let mut shared = self.spellings.translations.lock();
            if shared.len() >= CACHED_STATEMENTS {
                shared.clear();
            }
            shared.insert(key, translation.clone());
        }
        Ok(translation)
    }

    /// `request` is the text as it was sent, and `sql` is the statement in it.
    pub fn translate(
        &mut self,
        connection: &Connection,
        request: &str,
        sql: &str,
    ) -> Result<Arc<Translation>, Error> {
        self.validate(connection)?;
        self.clock.follow(connection, request, &self.now)?;
        if let Some(translation) = self.statements.get(request) {
            return Ok(translation.clone());
        }

        let translation =
            Arc::new(translate(sql, &super::Dialect::of(request), &mut self.catalog(connection))?);
        if let Some(error) = &translation.unparsed {
            let prepared = connection.prepare(translation.sql.as_deref().unwrap_or(sql));
            // SQLite may stop at another error first, but the gateway recognizes PostgreSQL's syntax by 42601.
            let is_syntax =
                ["syntax error", "unknown table option"].iter().any(|part| error.message.contains(part));
            let needs_syntax_error = translation.postgres && is_syntax;
            return Err(match prepared.map_err(Error::from) {
                Err(native) if native.is("42601") || !needs_syntax_error => native,
                _ => error.clone(),
            });
        }
        for constant in &translation.constants {
            // In a condition, SQLite skips the operands of AND and OR that PostgreSQL skips.
            let query = format!("SELECT CASE WHEN {constant} THEN 1 END");
            connection.query_row(&query, [], |_| Ok(()))?;
        }
        if request.len() + translation.sql.as_ref().map_or(0, String::len) <= MAX_CACHED_BYTES {
            self.statements.insert(request.into(), translation.clone());
        }
        Ok(translation)
    }
}

struct Live<'a> {
    connection: &'a Connection,
    tables: &'a mut Tables,
    spellings: &'a Spellings,
}

impl Catalog for Live<'_> {
    fn table(&mut self, schema: Option<&str>, name: &str) -> Result<Option<Arc<Table>>, Error> {
        let key = (schema.map(String::from), name.to_owned());
        if let Some(table) = self.tables.get(&key) {
            return Ok(table.clone());
        } else if !matches!(schema, None | Some("main" | "temp")) {
            return Ok(None);
        } else if self.tables.len() >= CACHED_TABLES {
            self.tables.clear();
        }
        let mut query = self.connection.prepare_cached(&Table::full_query())?;
        let count = query.column_count();
        let rows = query.query_map((name, schema), |row| (0..count).map(|index| row.get(index)).collect())?;
        let table = Table::from_rows(name, &rows.collect::<Result<Vec<Vec<Value>>, _>>()?);
        let table = table.map(Table::with_widths).transpose()?.map(Arc::new);
        self.tables.insert(key, table.clone());
        Ok(table)
    }

    fn has_native_json_index(&mut self, column: &str, key: &str) -> Result<bool, Error> {
        let sql = "SELECT 1 FROM main.sqlite_schema WHERE type = 'index' AND instr(sql, '->') \
            AND NOT instr(sql, 'stead_member(') AND instr(lower(sql), ?1) AND instr(sql, ?2)";
        Ok(self.connection.prepare_cached(sql)?.exists((column, key))?)
    }

    fn is_canonical(&mut self, table: &Table, column: &TableColumn) -> Result<bool, Error> {
        let label = table.label(column);
        // A temporary table belongs to one connection, so it has no shared result.
        match self.spellings.get(&label) {
            Some(canonical) if !table.temporary || !canonical => return Ok(canonical),
            _ => {}
        }
        let (name, kind) = (quote(&column.name), column.declared.kind);
        let irregular = match kind {
            Kind::Bool => "value NOT IN (0, 1)".into(),
            Kind::Bytea => "typeof(value) = 'text'".into(),
            _ => format!("NOT stead_is_canonical(value, '{}')", kind.name()),
        };
        let (schema, source) = (if table.temporary { "temp" } else { "main" }, quote(&table.name));
        let rows = format!("SELECT {name} AS value FROM {schema}.{source} NOT INDEXED LIMIT {SCANNED_ROWS}");
        let canonical =
            !self.connection.prepare(&format!("SELECT 1 FROM ({rows}) WHERE {irregular}"))?.exists([])?;
        Ok(if table.temporary { canonical } else { self.spellings.learn(label, canonical) })
    }
}
