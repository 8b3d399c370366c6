//! Runs a compiled plan on the primary and renders its rows as JSON.
//!
//! A relation is one prepared statement that runs for each parent row, inside the same call and transaction.

use crate::Result;
use crate::catalog::Catalog;
use crate::json::Kind;
use serde::{Deserialize, Serialize};
use stead_database::rusqlite::Row;
use stead_database::sql::ChangedRows;
use stead_database::sql::json_digits;
use stead_database::{Context, Error, Procedure, Value};

const MAX_RESPONSE_ROWS: u64 = 100_000;
const MAX_RESPONSE_BYTES: usize = 16 << 20;

/// The default plan only asks for the catalog.
#[derive(Default, Serialize, Deserialize)]
pub struct Plan {
    /// The schema version that the steps were compiled against.
    version: Option<i64>,
    /// A gateway of release 1d823f41 sends the version in this field instead.
    #[serde(skip_serializing)]
    translated_version: Option<i64>,
    steps: Vec<Step>,
}

#[derive(Serialize, Deserialize)]
pub struct Step {
    pub writes: bool,
    /// A query that returns an SQLSTATE and a message if the step must fail.
    pub check: Option<Sql>,
    pub node: Node,
    /// A query for [`Outcome::summary`].
    pub summary: Option<Sql>,
    pub exactly_one: bool,
    pub max_affected: Option<i64>,
}

#[derive(Serialize, Deserialize)]
pub struct Sql {
    pub text: String,
    /// The statement runs once for each list of parameters.
    pub bindings: Vec<Vec<Value>>,
    /// False for the SQL of the change log.
    is_typed: bool,
}

#[derive(Serialize, Deserialize)]
pub struct Node {
    pub statements: Vec<Sql>,
    pub fields: Fields,
    pub shape: Shape,
}

/// The members of a JSON object. The keys are already JSON strings.
pub type Fields = Vec<(String, Output)>;

#[derive(Clone, Copy, PartialEq, Serialize, Deserialize)]
pub enum Shape {
    List,
    /// The first row, or null.
    Object,
    /// The first column of the first row.
    Scalar,
}

#[derive(Serialize, Deserialize)]
pub enum Output {
    Column(usize, Kind),
    Json(String),
    Object(Fields),
    /// A node whose first parameters are these columns of the current row.
    Nested(Vec<usize>, Node),
}

#[derive(Serialize, Deserialize)]
pub enum Reply {
    Done(Vec<Outcome>),
    /// Nothing ran, because the schema has changed.
    Stale(Catalog),
}

#[derive(Serialize, Deserialize)]
pub struct Outcome {
    pub json: String,
    /// Top-level rows read or changed.
    pub rows: i64,
    pub has_nested_rows: bool,
    /// The total count of a read, or the next position of a feed.
    pub summary: Option<i64>,
}

impl Plan {
    pub fn new(catalog: &Catalog, steps: Vec<Step>) -> Self {
        Self { version: Some(catalog.version), translated_version: None, steps }
    }
}

impl Sql {
    pub fn new(text: impl Into<String>, parameters: Vec<Value>) -> Self {
        Self { text: text.into(), bindings: vec![parameters], is_typed: false }
    }

    /// A statement on the user's tables, which the primary translates.
    pub fn typed(text: String, parameters: Vec<Value>) -> Self {
        Self { is_typed: true, ..Self::new(text, parameters) }
    }
}

impl Node {
    pub fn scalar(sql: Sql) -> Self {
        Self { statements: vec![sql], fields: Vec::new(), shape: Shape::Scalar }
    }
}

impl Step {
    pub fn read(node: Node) -> Self {
        Self { writes: false, check: None, node, summary: None, exactly_one: false, max_affected: None }
    }

    pub fn write(node: Node) -> Self {
        Self { writes: true, ..Self::read(node) }
    }
}

impl Procedure for Plan {
    const NAME: &'static str = "rest.plan";
    type Output = Reply;

    fn writes(&self) -> bool {
        self.steps.iter().any(|step| step.writes)
    }

    fn run(&self, db: &Context<'_>) -> Result<Reply> {
        let version = self.version.or(self.translated_version);
        let schema_version = Catalog::version(db)?;
        if version != Some(schema_version) {
            let mut catalog = Catalog::load(db)?;
            catalog.infer_types(db)?;
            return Ok(Reply::Stale(catalog));
        }
        let mut executor = Executor { db, schema_version, json: String::new(), rows: 0, earlier_bytes: 0 };
        let outcomes = self.steps.iter().map(|step| executor.step(step));
        outcomes.collect::<Result<_>>().map(Reply::Done)
    }
}

struct Executor<'a, 'db> {
    db: &'a Context<'db>,
    schema_version: i64,
    json: String,
    rows: u64,
    earlier_bytes: usize,
}

impl Executor<'_, '_> {
    fn step(&mut self, step: &Step) -> Result<Outcome> {
        if let Some(check) = &step.check {
            each_row(self.db, self.schema_version, check, &[], None, |row| {
                Err(Error::new(&row.get::<_, String>(0)?, row.get::<_, String>(1)?))
            })?;
        }
        let earlier_rows = self.rows;
        let rows = self.node(&step.node, &[])?;
        if step.exactly_one && rows != 1 {
            return Err(Error::new("PGRST116", format!("The result contains {rows} rows, not exactly one")));
        }
        if let Some(limit) = step.max_affected.filter(|limit| rows > *limit) {
            return Err(Error::new(
                "PGRST124",
                format!("The request affects {rows} rows, but max-affected is {limit}"),
            ));
        }
        let mut summary = None;
        if let Some(sql) = &step.summary {
            each_row(self.db, self.schema_version, sql, &[], None, |row| {
                summary = row.get(0)?;
                Ok(())
            })?;
        }
        self.earlier_bytes += self.json.len();
        let has_nested_rows = self.rows - earlier_rows > rows.unsigned_abs();
        Ok(Outcome { json: std::mem::take(&mut self.json), rows, has_nested_rows, summary })
    }

    fn node(&mut self, node: &Node, key: &[Value]) -> Result<i64> {
        let (mut rows, mut written) = (0, 0);
        if node.shape == Shape::List {
            self.json.push('[');
        }

        // The rows of an upsert run one by one, but count as one statement.
        let runs: usize = node.statements.iter().map(|sql| sql.bindings.len()).sum();
        let mut changed = (runs > 1).then(ChangedRows::default);
        for sql in &node.statements {
            rows += each_row(self.db, self.schema_version, sql, key, changed.as_mut(), |row| {
                written += 1;
                match node.shape {
                    Shape::List if written > 1 => self.json.push(','),
                    _ if written > 1 => return Ok(()),
                    _ => {}
                }
                self.rows += 1;
                match node.shape {
                    Shape::Scalar => self.output(&Output::Column(0, Kind::Any), row),
                    _ => self.object(&node.fields, row),
                }
            })?;
        }
        match node.shape {
            Shape::List => self.json.push(']'),
            _ if written == 0 => self.json.push_str("null"),
            _ => {}
        }
        Ok(rows)
    }

    fn object(&mut self, fields: &Fields, row: &Row) -> Result<()> {
        self.json.push('{');
        for (index, (key, output)) in fields.iter().enumerate() {
            self.json.extend([if index > 0 { "," } else { "" }, key, ":"]);
            self.output(output, row)?;
        }
        self.json.push('}');
        self.check_size()
    }

    fn output(&mut self, output: &Output, row: &Row) -> Result<()> {
        match output {
            Output::Column(index, kind) => kind.write(row.get_ref(*index)?, &mut self.json),
            Output::Json(json) => self.json.push_str(json),
            Output::Object(fields) => self.object(fields, row)?,
            Output::Nested(columns, node) => {
                let key = columns.iter().map(|index| row.get(*index));
                self.node(node, &key.collect::<Result<Vec<Value>, _>>()?)?;
            }
        }
        self.check_size()
    }

    fn check_size(&self) -> Result<()> {
        if self.rows > MAX_RESPONSE_ROWS || self.earlier_bytes + self.json.len() > MAX_RESPONSE_BYTES {
            let limits = format!("{MAX_RESPONSE_ROWS} rows or {} MiB", MAX_RESPONSE_BYTES >> 20);
            return Err(Error::new(
                "54000",
                format!("The response exceeds {limits}; set a limit or select less"),
            ));
        }
        Ok(())
    }
}

/// Runs a statement, and returns the number of rows that it returned or changed.
fn each_row(
    db: &Context<'_>,
    schema_version: i64,
    sql: &Sql,
    key: &[Value],
    changed: Option<&mut ChangedRows>,
    mut visit: impl FnMut(&Row) -> Result<()>,
) -> Result<i64> {
    let (mut statement, is_upsert) = match sql.is_typed {
        true if changed.is_some() => db.prepare_repeated(schema_version, &sql.text)?,
        // Each request has a new session, whose own cache is empty.
        true => (db.prepare_shared(schema_version, &json_digits::bind(&sql.text, &[]).0)?, false),
        false => (db.prepare_generated(&sql.text)?, false),
    };
    let mut changed = changed.filter(|_| is_upsert);
    let returns_rows = statement.column_count() > usize::from(is_upsert);

    let mut count = 0;
    for parameters in &sql.bindings {
        db.check()?;
        for (index, value) in key.iter().chain(parameters).enumerate() {
            statement.raw_bind_parameter(index + 1, value)?;
        }
        let mut rows = statement.raw_query();
        while let Some(row) = rows.next()? {
            if let Some(changed) = &mut changed {
                changed.add(row)?;
            }
            if returns_rows {
                count += 1;
                visit(row)?;
            }
        }
        if !returns_rows {
            count += db.changes().cast_signed();
        }
    }
    Ok(count)
}

#[cfg(test)]
mod tests {
    use super::*;
    use serde_json::json;
    use stead_database::rusqlite::Connection;

    #[test]
    fn a_primary_serves_a_gateway_of_the_previous_release() {
        let plan =
            json!({"version": null, "translated_version": 7, "supports_translation": true, "steps": []});
        let plan: Plan = serde_json::from_value(plan).unwrap();
        assert_eq!(plan.translated_version, Some(7));

        let db = Connection::open_in_memory().unwrap();
        db.execute_batch("CREATE TABLE t(a date)").unwrap();
        let catalog = serde_json::to_value(Catalog::load(&db).unwrap()).unwrap();
        assert_eq!(catalog["is_translated"], true);
        assert_eq!(catalog["tables"][0]["columns"][0]["is_translated"], true);
    }
}
