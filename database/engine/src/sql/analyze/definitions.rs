//! Tables, indexes, views and triggers. The stored text keeps every part that needs no change.

use super::clauses::{check_column, check_constraint, check_key};
use super::scope::fields_of;
use super::typed::Typed;
use super::{Analyzer, Place, Result, clause, lowercase, show, unquote, unsupported};
use crate::sql::lexer::{Range, Tokens};
use crate::sql::ranges::Width;
use crate::sql::{Declared, Edits, Kind, Table, TableColumn};
use crate::{Value, quote};
use sqlite3_parser::ast::{
    AlterTableBody, ColFlags, ColumnConstraint, ColumnDefinition, CreateTableBody, Expr, Name,
    NamedTableConstraint, QualifiedName, Select, Stmt, TabFlags, TableConstraint,
};
use std::sync::Arc;

const SERIAL: [&str; 6] = ["serial", "bigserial", "smallserial", "serial2", "serial4", "serial8"];

fn is_serial(column: &TableColumn) -> bool {
    SERIAL.iter().any(|name| column.type_name.eq_ignore_ascii_case(name))
}

fn serial_error() -> crate::Error {
    unsupported("serial is supported only as the whole primary key of a new table")
}

/// The width that a constraint enforces, if it is the check that an earlier translation added.
fn checked_width(constraint: &ColumnConstraint<'_>) -> Option<Width> {
    let ColumnConstraint::Check(test @ Expr::Between { .. }) = constraint else {
        return None;
    };
    Width::of_check(&Tokens::new(&format!("({})", show(test))).ok()?, 0)
}

fn column_of(definition: &ColumnDefinition<'_>) -> TableColumn {
    let type_name = definition.col_type.as_ref().map(show).unwrap_or_default();
    let not_null = |constraint: &ColumnConstraint<'_>| {
        matches!(constraint, ColumnConstraint::NotNull { nullable: false, .. })
    };
    TableColumn {
        name: unquote(definition.col_name.0),
        declared: Declared::of_column(&type_name),
        width: definition.constraints.first().and_then(|named| checked_width(&named.constraint)),
        // With its quotes, this is a one-byte type of PostgreSQL.
        type_name: if type_name == r#""char""# { type_name } else { unquote(&type_name) },
        not_null: definition.constraints.iter().any(|named| not_null(&named.constraint)),
        primary_key: definition.flags.contains(ColFlags::PRIMKEY),
        ..TableColumn::default()
    }
}

fn constraint_name(name: Option<&Name<'_>>) -> String {
    clause("CONSTRAINT ", name.map(|name| name.0))
}

/// The index of the first top-level token after `start` that is this word.
pub fn find(tokens: &Tokens<'_>, start: usize, word: &str) -> usize {
    let found = tokens
        .top_level(start..tokens.len())
        .find(|&at| tokens.at(at).is(word) && !tokens.before(at, 1).is("."));
    found.unwrap_or(tokens.len())
}

fn replace(tokens: &Tokens<'_>, range: Range, text: &str) -> Option<String> {
    let mut edits = Edits::default();
    edits.replace(tokens, range, text);
    edits.apply(tokens.sql)
}

impl Analyzer<'_> {
    /// The changed text, and a statement that must precede it.
    pub fn definition(
        &mut self,
        statement: &Stmt<'_>,
        tokens: &Tokens<'_>,
    ) -> Result<(Option<String>, Option<String>)> {
        (self.edits, self.place) = (0, Place::Definition);
        let end = tokens.len();
        let (start, text) = match statement {
            Stmt::CreateTable { tbl_name, body: CreateTableBody::AsSelect(select), .. } => {
                return self.create_table_as(tbl_name, select, tokens);
            }
            Stmt::CreateTable { tbl_name, body, .. } => {
                return Ok((self.create_table(tbl_name, body, tokens, true)?, None));
            }
            Stmt::CreateView { select, .. } => return Ok((self.create_view(select, tokens)?, None)),
            Stmt::CreateIndex { unique, idx_name, tbl_name, columns, where_clause, .. } => {
                let schema = idx_name.db_name.as_ref().map(|name| lowercase(name.0));
                let table =
                    self.catalog.table(schema.as_deref(), &lowercase(tbl_name.0))?.unwrap_or_default();
                if self.postgres && *unique {
                    check_key(&table, columns)?;
                    self.check_stored_keys(&table, columns)?;
                }
                self.add_source(tbl_name.0, fields_of(&table), false)?;
                (find(tokens, 0, "("), self.index_key(columns, where_clause.as_ref())?)
            }
            Stmt::CreateTrigger { tbl_name, when_clause, commands, .. } => {
                let table = self.table(tbl_name)?.unwrap_or_default();
                ["new", "old"]
                    .into_iter()
                    .try_for_each(|row| self.add_source(row, fields_of(&table), true))?;
                self.item_texts.clear();
                self.in_trigger = true;
                let mut text = self.filter("WHEN ", when_clause.as_ref())? + " BEGIN ";
                for command in *commands {
                    text += &(self.trigger_command(command)? + "; ");
                }
                (
                    find(
                        tokens,
                        find(tokens, 0, "on") + 2,
                        if when_clause.is_some() { "when" } else { "begin" },
                    ),
                    text + "END",
                )
            }
            Stmt::AlterTable(
                name,
                body @ (AlterTableBody::AddColumn(_) | AlterTableBody::AddConstraint(_)),
            ) => {
                let mut columns = self.table(name)?.map_or_else(Vec::new, |table| table.columns.clone());
                if let AlterTableBody::AddColumn(definition) = body {
                    let first = columns.len();
                    let is_strict = self.table(name)?.is_some_and(|table| table.is_strict());
                    columns.push(column_of(definition));
                    self.declare_types(&mut columns, first, is_strict)?;
                }
                let table = self.enter_definition(name, columns, "")?;
                let text = match (body, table.columns.last()) {
                    (AlterTableBody::AddColumn(_), Some(column)) if is_serial(column) => {
                        return Err(serial_error());
                    }
                    (AlterTableBody::AddColumn(definition), Some(column)) => {
                        format!("COLUMN {}", self.column_definition(definition, &table, column, true)?)
                    }
                    (AlterTableBody::AddConstraint(named), _) => self.table_constraint(named, false, true)?,
                    _ => String::new(),
                };
                (find(tokens, 3, "add") + 1, text)
            }
            Stmt::AlterTable(name, AlterTableBody::DropColumnNotNull(column)) if self.postgres => {
                self.check_drop_not_null(name, column)?;
                return Ok((None, None));
            }
            _ => return Ok((None, None)),
        };
        Ok((replace(tokens, start..end, &text).filter(|_| self.edits > 0), None))
    }

    fn enter_definition(
        &mut self,
        name: &QualifiedName<'_>,
        columns: Vec<TableColumn>,
        sql: &str,
    ) -> Result<Arc<Table>> {
        let mut table = Table { name: lowercase(name.name.0), columns, ..Table::default() };
        self.add_source(
            name.name.0,
            fields_of(&Arc::new(Table { columns: table.columns.clone(), ..Table::default() })),
            false,
        )?;
        table.sql = sql.into();
        Ok(Arc::new(table))
    }

    /// Makes a serial column generate ids that never repeat, and forbids NULL in the primary key. With
    /// `typed`, it also translates defaults, checks and generated columns.
    pub fn create_table(
        &mut self,
        name: &QualifiedName<'_>,
        body: &CreateTableBody<'_>,
        tokens: &Tokens<'_>,
        typed: bool,
    ) -> Result<Option<String>> {
        let CreateTableBody::ColumnsAndConstraints { columns: definitions, constraints, flags } = body else {
            return Ok(None);
        };
        let (constraints, mut columns) =
            (constraints.unwrap_or_default(), definitions.iter().map(column_of).collect::<Vec<_>>());
        for named in constraints {
            if let TableConstraint::PrimaryKey { columns: terms, .. } = &named.constraint {
                self.spend(8 * terms.len() * columns.len())?;
                for term in *terms {
                    let (Expr::Collate(&ref key, _) | ref key) = term.expr;
                    let key = unquote(&self.expression(key)?.sql);
                    columns
                        .iter_mut()
                        .for_each(|column| column.primary_key |= column.name.eq_ignore_ascii_case(&key));
                }
            }
        }
        let (has_serial, keys) =
            (columns.iter().any(is_serial), columns.iter().filter(|column| column.primary_key).count());
        if columns.iter().any(|column| is_serial(column) && !(column.primary_key && keys == 1)) {
            return Err(serial_error());
        }
        let is_sqlite = flags.intersects(TabFlags::WithoutRowid | TabFlags::Strict);
        self.declare_types(&mut columns, 0, is_sqlite)?;
        // The port's gateway has already replaced a serial type, and added its check. So this key has 64 bits
        // without one: it is a `bigserial`, or SQLite's own syntax.
        let has_autoincrement = tokens.iter().any(|token| token.is("autoincrement"));
        for (column, definition) in columns.iter_mut().zip(definitions.iter()) {
            if is_serial(column) && (self.postgres || !typed) {
                column.width = Width::of_name(&column.type_name);
            } else if has_autoincrement && column.primary_key {
                column.width = column_of(definition).width;
            }
        }
        let table = self.enter_definition(
            name,
            columns,
            if flags.contains(TabFlags::Strict) { "CREATE TABLE () STRICT" } else { "" },
        )?;
        if self.postgres {
            self.spend(8 * constraints.len() * table.columns.len())?;
            for named in constraints {
                check_constraint(&table, &named.constraint)?;
            }
        }
        let inside = tokens.inside(find(tokens, 0, "("));
        let (items, mut edits) = (tokens.items(inside.clone()), Edits::default());
        for ((definition, column), item) in definitions.iter().zip(&table.columns).zip(&items) {
            let (before, text) = (self.edits, self.column_definition(definition, &table, column, typed)?);
            if self.edits > before {
                edits.replace(tokens, item.clone(), &text);
            }
            let may_be_null =
                column.primary_key && !column.not_null && !is_serial(column) && !table.is_rowid(column);
            if may_be_null && !flags.intersects(TabFlags::WithoutRowid | TabFlags::Strict) {
                edits.append(tokens, item.end - 1, " NOT NULL");
            }
        }
        let before = self.edits;
        let texts = constraints.iter().map(|named| self.table_constraint(named, has_serial, typed));
        let text = texts.collect::<Result<Vec<_>>>()?.join(",");
        if let Some(first) = items.get(definitions.len()).filter(|_| self.edits > before) {
            edits.replace(tokens, first.start..inside.end, text.trim_start());
        }
        Ok(edits.apply(tokens.sql))
    }

    fn column_definition(
        &mut self,
        definition: &ColumnDefinition<'_>,
        table: &Table,
        column: &TableColumn,
        typed: bool,
    ) -> Result<String> {
        if self.postgres {
            check_column(definition, table, column)?;
        }
        // SQLite generates keys only for INTEGER PRIMARY KEY, and reuses the highest one without
        // AUTOINCREMENT.
        let type_name = match is_serial(column) {
            true => Some(self.edit("integer".into())),
            false if column.type_name != column_of(definition).type_name => {
                Some(self.edit(column.type_name.clone()))
            }
            false => definition.col_type.as_ref().map(|name| show(name).replace(" (", "(")),
        };
        let mut sql = definition.col_name.0.to_owned() + &clause("", type_name);

        // This check comes first, because SQLite would give it the name of an earlier constraint.
        let has_check = column_of(definition).width.is_some();
        if let Some(width) = column.width {
            sql += &format!(" {}", width.check(definition.col_name.0));
            self.edits += usize::from(!has_check);
        }

        for named in definition.constraints.iter().skip(has_check.into()) {
            let text = match &named.constraint {
                key @ ColumnConstraint::PrimaryKey { auto_increment: false, .. } if is_serial(column) => {
                    show(key) + " AUTOINCREMENT"
                }
                // This is the default, and SQLite would apply it to the table's latest foreign key.
                ColumnConstraint::Defer(timing) if self.postgres && !timing.deferrable => {
                    self.edit(String::new())
                }
                ColumnConstraint::Check(test) if typed => format!("CHECK ({})", self.condition(test)?),
                ColumnConstraint::Default(expr) if typed => {
                    let value = match expr {
                        // A name stands for its own text here.
                        Expr::Id(name)
                            if !matches!(name.0.to_ascii_lowercase().as_str(), "true" | "false") =>
                        {
                            Typed::of_value(Value::Text(unquote(name.0)), Kind::Unknown)
                        }
                        Expr::Parenthesized(row) => self.operand(&row[0])?,
                        _ => self.operand(expr)?,
                    };
                    // SQLite's clock has whole seconds, and does not stop at the start of the transaction.
                    let is_clock = self.postgres
                        && value.sql == "CURRENT_TIMESTAMP"
                        && column.declared.kind != Kind::Date;
                    let value = if is_clock {
                        self.edits += 1;
                        self.now()
                    } else {
                        value
                    };
                    match self.assign(value, table, column)? {
                        value if value.constant.is_some() && !value.sql.contains(['(', ' ']) => {
                            format!("DEFAULT {}", value.sql)
                        }
                        value => format!("DEFAULT ({})", value.sql),
                    }
                }
                ColumnConstraint::Generated { expr, typ } if typed => {
                    let value = self.operand(expr)?;
                    let value = self.assign(value, table, column)?.sql;
                    format!("GENERATED ALWAYS AS ({value}){}", clause("", typ.as_ref().map(show)))
                }
                other => show(other),
            };
            sql += &format!("{} {text}", constraint_name(named.name.as_ref()));
        }
        Ok(sql)
    }

    fn table_constraint(
        &mut self,
        named: &NamedTableConstraint<'_>,
        has_serial: bool,
        typed: bool,
    ) -> Result<String> {
        let conflict = |action: &Option<_>| clause("ON CONFLICT ", action.as_ref().map(show));
        let text = match &named.constraint {
            TableConstraint::PrimaryKey { columns: [key], auto_increment: false, conflict_clause }
                if has_serial =>
            {
                self.edit(format!("PRIMARY KEY ({} AUTOINCREMENT){}", show(key), conflict(conflict_clause)))
            }
            TableConstraint::Check(test, action) if typed => {
                format!("CHECK ({}){}", self.condition(test)?, conflict(action))
            }
            other => show(other),
        };
        Ok(format!("{} {text}", constraint_name(named.name.as_ref())))
    }

    /// SQLite would give the new columns only an affinity, so a date would become a number.
    fn create_table_as(
        &mut self,
        name: &QualifiedName<'_>,
        select: &Select<'_>,
        tokens: &Tokens<'_>,
    ) -> Result<(Option<String>, Option<String>)> {
        self.place = Place::Statement;
        let mut query = self.select(select, true)?;
        let at = find(tokens, 0, "as");
        let labels: Vec<_> = query.fields.iter().map(|field| field.postgres_name().to_owned()).collect();
        self.check_case("columns", labels.iter().cloned())?;
        // Only SQLite accepts a query whose labels repeat.
        if self.postgres && labels.iter().collect::<std::collections::HashSet<_>>().len() == labels.len() {
            for (field, label) in query.fields.iter_mut().zip(labels) {
                field.name = label;
            }
        }
        let (mut values, mut names) = (query.references(), std::collections::HashSet::new());
        // SQLite stores a quotient as a float, but a numeric column would refuse its digits.
        for value in values.iter_mut().filter(|value| value.is_wide() && value.size.is_none()) {
            if !self.postgres {
                *value = Typed::new(self.plain(std::mem::take(value)).sql, Kind::Any, false);
            }
        }
        let loses_type = |value: &Typed| {
            value.declared
                && !matches!(
                    value.kind,
                    Kind::Any | Kind::Int4 | Kind::Int8 | Kind::Float | Kind::Text | Kind::Bytea
                )
        };
        let has_names =
            query.fields.iter().all(|field| !field.opaque && names.insert(field.name.to_ascii_lowercase()));
        let existing = self.table(name)?;
        let is_temporary = tokens.at(1).is_any("temp temporary");
        if self.postgres
            && name.db_name.is_none()
            && existing.as_ref().is_some_and(|table| table.temporary != is_temporary)
        {
            return Err(unsupported(
                "CREATE TABLE AS cannot give a temporary and a permanent table the same name",
            ));
        }
        let needs_types = self.postgres || values.iter().any(loses_type);
        if !has_names || !needs_types || existing.is_some() {
            self.each(&mut values, |this, value| Ok(this.plain(value)))?;
            let sql = self.project(&query, &values);
            return Ok((replace(tokens, at + 1..tokens.len(), &sql).filter(|_| self.edits > 0), None));
        }
        let column = |(field, value): (&super::Field, &Typed)| {
            let declared = value.column_type();
            let type_name = match declared.kind {
                Kind::Any => String::new(),
                Kind::Bytea => "blob".into(),
                _ => declared.to_string(),
            };
            let width = value.width().filter(|_| self.postgres);
            TableColumn { name: field.name.clone(), declared, width, type_name, ..TableColumn::default() }
        };
        let columns = query.fields.iter().zip(&values).map(column).collect();
        let table = Table { name: lowercase(name.name.0), columns, ..Table::default() };
        self.assign_row(&mut values, &table, &table.columns.iter().map(Some).collect::<Vec<_>>())?;
        let definition = |column: &TableColumn| {
            let name = quote(&column.name);
            let check = clause("", column.width.map(|width| width.check(&name)));
            format!("{name} {}{check}", column.type_name)
        };
        let definitions: Vec<_> = table.columns.iter().map(definition).collect();
        let insert = format!("INSERT INTO {} {}", show(name), self.project(&query, &values));
        Ok((Some(insert), replace(tokens, at..tokens.len(), &format!("({})", definitions.join(", ")))))
    }
}
