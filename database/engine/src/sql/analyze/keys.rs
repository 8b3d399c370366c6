//! Unique and foreign keys on the types whose equal values have several spellings. SQLite compares the spelling.

use super::typed::{Form, Typed};
use super::{Analyzer, Place, Result, lowercase, unquote, unsupported};
use crate::quote;
use crate::sql::{Kind, Table, TableColumn, literal};
use sqlite3_parser::ast::{Expr, SortedColumn};

/// Whether an import, another dialect or an earlier release may have stored other spellings of a type.
fn has_spellings(kind: Kind) -> bool {
    kind.has_date() || matches!(kind, Kind::Time | Kind::Uuid | Kind::Jsonb)
}

fn conversion_advice(table: &Table, column: &TableColumn) -> String {
    let target = quote(&table.name);
    let name = quote(&column.name);
    let kind = column.declared.kind;
    let zeros = if kind == Kind::Jsonb { "remove trailing zeros from its numbers, and " } else { "" };
    format!(
        "the key {} has values in other spellings, so it cannot detect duplicates: {zeros}run \
        UPDATE {target} SET {name} = {name}::{}; REINDEX {target}",
        table.label(column),
        kind.name()
    )
}

impl Analyzer<'_> {
    /// Makes a converted value collide with an equal key, or refuses it. `jsonb` takes that key's spelling.
    pub fn key_value(&mut self, value: Typed, table: &Table, column: &TableColumn) -> Result<Typed> {
        let kind = column.declared.kind;
        let applies = has_spellings(kind) || self.postgres && kind == Kind::Interval;
        if !applies || self.place != Place::Statement || !table.is_stored() || self.catalog.is_partial() {
            return Ok(value);
        }
        let Some(name) = table.key_table(column)? else {
            // The port uses SQLite's indexes on members only while the column is normalized.
            let is_indexed = kind == Kind::Jsonb
                && !self.postgres
                && self.catalog.has_native_json_index(&lowercase(&column.name), "->")?;
            return Ok(if is_indexed {
                self.note_spelling(&value.sql, &value, table, column)
            } else {
                value
            });
        };
        if !matches!(kind, Kind::Jsonb | Kind::Interval) {
            // Such keys are common, and a search for each row would be too slow. A foreign key fails by itself.
            let is_unique = column.primary_key || name == table.name;
            if !is_unique || self.catalog.is_canonical(table, column)? {
                return Ok(value);
            }
            if self.postgres {
                return Err(unsupported(conversion_advice(table, column)));
            }

            // An SQLite application may continue with its own spelling, but Stead's would not collide with it.
            let advice = literal(&conversion_advice(table, column));
            let sql = format!("stead_other_spelling({}, '{}', {advice})", value.sql, kind.name());
            return Ok(value.derived(self.edit(sql)).with_form(Form::Loose));
        }
        let Some(keys) = self.catalog.table(None, &name)? else {
            return Ok(value);
        };

        let type_name = kind.name();
        let new = match self.postgres {
            true => self.edit(format!("stead_new_key({}, '{type_name}')", value.sql)),
            false => value.sql.clone(),
        };
        let Some(stored) = self.equal_key(&value, kind, &keys)? else {
            return Ok(if new == value.sql { value } else { value.derived(new) });
        };

        let sql = format!("coalesce(({stored}), {new})");
        Ok(match kind {
            Kind::Interval => value.derived(self.edit(sql)).with_form(Form::Loose),
            _ => self.note_spelling(&sql, &value, table, column),
        })
    }

    /// Marks a `jsonb` column as irregular if the value that `sql` stores is not normalized.
    fn note_spelling(&mut self, sql: &str, value: &Typed, table: &Table, column: &TableColumn) -> Typed {
        let label = literal(&table.label(column));
        let sql = format!("stead_keep({sql}, 'jsonb pg_strict', 'any', {label})");
        value.derived(self.edit(sql)).with_form(Form::Loose)
    }

    /// The query for a key that equals a value, or `None` if SQLite's own comparison finds every such key.
    fn equal_key(&mut self, value: &Typed, kind: Kind, table: &Table) -> Result<Option<String>> {
        let mut queries = Vec::new();
        for column in table.columns.iter().filter(|column| column.declared.kind == kind) {
            // Only PostgreSQL's dialect normalizes `jsonb`.
            let may_be_canonical = self.postgres && kind == Kind::Jsonb;
            if table.key_table(column)?.is_some()
                && !(may_be_canonical && self.catalog.is_canonical(table, column)?)
            {
                let name = quote(&column.name);
                queries.push(format!("SELECT {name} AS stead_stored FROM {}", quote(&table.name)));
            }
        }
        if queries.is_empty() {
            return Ok(None);
        }

        let new = &value.sql;
        let type_name = kind.name();
        let test = if self.postgres {
            format!("stead_sort_key(stead_stored, '{type_name}') = stead_sort_key({new}, '{type_name}')")
        } else {
            format!("stead_stored = pg_cast({new}, 'text', 'jsonb')")
        };
        // In a key with several columns, the right one of two spellings is unknown. Equal intervals behave
        // differently in arithmetic, so one cannot replace the other.
        let mut conflict = "min(stead_stored) <> max(stead_stored)".to_owned();
        if kind == Kind::Interval {
            conflict += &format!(" OR min(stead_stored) <> {new}");
        }
        let refusal = "stead_refuse('an equal key has another spelling: ' || min(stead_stored))";
        let result = format!("iif({conflict}, {refusal}, min(stead_stored))");
        Ok(Some(format!("SELECT {result} FROM ({}) WHERE {test}", queries.join(" UNION ALL "))))
    }

    /// Refuses a new unique index that could not tell whether the stored values are equal.
    pub fn check_stored_keys(&mut self, table: &Table, terms: &[SortedColumn<'_>]) -> Result<()> {
        for term in terms {
            if let Expr::Id(name) = &term.expr
                && let Some(column) =
                    table.columns.iter().find(|column| column.name.eq_ignore_ascii_case(&unquote(name.0)))
                && has_spellings(column.declared.kind)
                && table.is_stored()
                && !self.catalog.is_canonical(table, column)?
            {
                return Err(unsupported(conversion_advice(table, column)));
            }
        }
        Ok(())
    }

    /// A term of an index. In PostgreSQL's dialect, an expression has the form that comparisons use.
    pub fn index_term(&mut self, expr: &Expr<'_>) -> Result<String> {
        let value = self.expression(expr)?;
        let needs_key = matches!(value.kind, Kind::Jsonb | Kind::Interval) && !value.is_column;
        Ok(if !self.postgres || self.native_members {
            value.sql
        } else if needs_key {
            self.apply("stead_key", &value).sql
        } else if value.is_postgres_member {
            self.json_text(value).sql
        } else {
            value.sql
        })
    }

    /// The target of an upsert. It must also match a unique index from another dialect or an earlier release.
    pub fn conflict_target(
        &mut self,
        table: &Table,
        terms: &[SortedColumn<'_>],
        filter: Option<&Expr<'_>>,
    ) -> Result<String> {
        let indexes = &table.unique_indexes;
        self.native_members = indexes.contains("->") && !indexes.contains("stead_member(");
        let target = self.index_key(terms, filter);
        self.native_members = false;
        target
    }
}
