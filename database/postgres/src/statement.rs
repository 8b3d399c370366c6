//! Prepares and describes statements.

use crate::connection::Connection;
use crate::results::{Fields, fields_of};
use crate::sql::command::{self, Command, Verb};
use crate::sql::infer::{Hints, Inference, Schema, TableColumn};
use crate::sql::lexer::Tokens;
use crate::sql::{catalog, rewrite::rewrite};
use crate::types::{PostgresType, Type};
use parking_lot::Mutex;
use stead_database::{Column, Error, Status, Value};

/// The OIDs with which a client leaves the type of a parameter to the server.
const UNSPECIFIED: [u32; 2] = [0, 705];

pub struct Parameter {
    /// The OID that the client declared.
    pub declared: Option<u32>,
    /// `None` if the declared type is not supported, or inference found none.
    pub of: Option<Type>,
}

pub struct Statement {
    /// The text in SQLite's syntax.
    pub sql: String,
    pub command: Command,
    pub parameters: Vec<Parameter>,
    /// A client may declare more parameters than the text uses.
    pub used_parameters: usize,
    pub is_catalog: bool,
    pub has_returning: bool,
    pub hints: Hints,
    /// The last description that the client received. It decodes later results with it.
    pub announced: Mutex<Option<Fields>>,
}

impl Connection {
    /// Makes a request to the database only if a type depends on a table's columns.
    pub async fn prepare(&mut self, sql: &str, oids: &[u32]) -> Result<Statement, Error> {
        let mut tokens = Tokens::new(sql)?;
        let catalog = catalog::translate(&tokens)?;
        let is_catalog = catalog.is_some();
        let rewritten = if is_catalog { catalog } else { rewrite(&tokens)? };
        if let Some(sql) = &rewritten {
            tokens = Tokens::new(sql)?;
        }
        let command = command::parse(&tokens)?;
        self.transaction.admit(&command)?;
        let numbers = tokens
            .iter()
            .filter_map(|token| token.parameter())
            .filter(|_| !is_catalog);
        let used_parameters = numbers.max().map_or(0, |index| index + 1);
        let declared = |index| oids.get(index).copied().filter(|oid| !UNSPECIFIED.contains(oid));
        let mut types: Vec<_> = (0..used_parameters.max(oids.len()))
            .map(|index| Type::of_oid(declared(index)?))
            .collect();
        let (mut hints, mut has_returning) = (Hints::default(), false);
        if let Command::Sql(Verb::Select | Verb::Insert | Verb::Update | Verb::Delete) = command
            && !is_catalog
        {
            has_returning = tokens
                .top_level(0..tokens.len())
                .any(|at| tokens.at(at).is("returning"));
            (types, hints) = self.infer(&tokens, types, false).await?;
        }
        let parameter = |(index, inferred)| {
            let declared = declared(index);
            Parameter {
                declared,
                of: declared.map_or(inferred, Type::of_oid),
            }
        };
        Ok(Statement {
            sql: tokens.text(0..tokens.len()).into(),
            command,
            parameters: types.into_iter().enumerate().map(parameter).collect(),
            used_parameters,
            is_catalog,
            has_returning,
            hints,
            announced: Mutex::default(),
        })
    }

    async fn infer(
        &mut self,
        tokens: &Tokens<'_>,
        types: Vec<Option<Type>>,
        all: bool,
    ) -> Result<(Vec<Option<Type>>, Hints), Error> {
        let infer = |schema: &Schema| {
            let inference = Inference::new(tokens, schema, types.clone());
            let result = (inference.parameters(), inference.hints(all));
            let tables = inference.tables_needed();
            (
                result,
                (!tables.is_empty()).then(|| serde_json::json!(tables).to_string()),
            )
        };
        match infer(&Schema::new()) {
            (result, None) => Ok(result),
            (_, Some(tables)) => Ok(infer(&self.schema(tables).await?).0),
        }
    }

    /// Reads the columns of the tables in a JSON array. It skips names that are not tables or views.
    pub async fn schema(&mut self, tables: String) -> Result<Schema, Error> {
        const SQL: &str = "select t.value, c.name, c.type, c.hidden \
            from (select distinct value from json_each(?1)) t cross join pragma_table_xinfo(t.value) c";
        let mut rows = self.session.execute(SQL, vec![Value::Text(tables)]).await?;
        let mut schema = Schema::new();
        loop {
            for row in std::mem::take(&mut rows.rows) {
                if let Ok(
                    [
                        Value::Text(table),
                        Value::Text(name),
                        Value::Text(declared),
                        hidden,
                    ],
                ) = <[_; 4]>::try_from(row)
                {
                    let (declared, insertable) = (Type::of_column(&declared), hidden == Value::Integer(0));
                    schema.entry(table).or_default().push(TableColumn {
                        name,
                        declared,
                        insertable,
                    });
                }
            }
            if !rows.more {
                return Ok(schema);
            }
            self.session.fetch(&mut rows).await?;
        }
    }

    /// Describes the result of a statement that has not run, and commits the statement to those types.
    pub async fn announce(&mut self, statement: &Statement) -> Result<Fields, Error> {
        self.transaction.admit(&statement.command)?;
        let verb = match &statement.command {
            Command::Sql(verb) => verb,
            Command::Show(name) => return Ok(self.show(name.as_deref())?.fields),
            _ => return Ok(Fields::default()),
        };
        let mut columns = self.session.describe(&statement.sql).await?.columns;
        let is_declared = |column: &Column| {
            column
                .declared_type
                .as_deref()
                .and_then(Type::of_column)
                .is_some()
        };
        let mut hints = Hints::default();
        if !columns.iter().all(is_declared) {
            let types = statement
                .parameters
                .iter()
                .map(|parameter| parameter.of)
                .collect();
            hints = self.infer(&Tokens::new(&statement.sql)?, types, true).await?.1;
            let inferred = |index| {
                hints
                    .get(index, columns.len())
                    .is_some_and(|hint| hint.inferred.is_some())
            };
            let known = columns
                .iter()
                .enumerate()
                .all(|(index, column)| is_declared(column) || inferred(index));
            if !known && matches!(verb, Verb::Select) && !statement.is_catalog {
                self.sample(statement, &mut columns).await?;
            }
        }
        let fields = fields_of(&columns, &hints, None)?;
        *statement.announced.lock() = Some(fields.clone());
        Ok(fields)
    }

    /// Learns the storage classes of a query's columns from its first rows, with placeholder parameters.
    async fn sample(&mut self, statement: &Statement, columns: &mut [Column]) -> Result<(), Error> {
        let placeholder = |parameter: &Parameter| match parameter.of {
            Some(Type::Int4 | Type::Int8) => Value::Integer(1),
            _ => Value::Null,
        };
        let parameters = statement.parameters[..statement.used_parameters]
            .iter()
            .map(placeholder)
            .collect();
        self.session.set_timeout(self.variables.statement_timeout());
        match self
            .session
            .execute(
                &format!("select * from ({}) limit 100", statement.sql),
                parameters,
            )
            .await
        {
            Ok(rows) => columns
                .iter_mut()
                .zip(rows.columns)
                .for_each(|(column, seen)| column.kinds = seen.kinds),
            Err(error) if error.is("57014") || self.session.status() == Status::Failed => return Err(error),
            // The placeholders may have caused the error.
            Err(_) => {}
        }
        Ok(())
    }
}
