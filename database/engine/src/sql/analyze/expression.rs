//! Literals, parameters, predicates and conditionals.

use super::compare::{Comparison, Side};
use super::select::Query;
use super::typed::{Form, Typed, list};
use super::{Analyzer, Place, Result, clause, lowercase, precedence, show, unquote, unsupported};
use crate::Value;
use crate::sql::runtime::decimal::Decimal;
use crate::sql::{Declared, Kind};
use sqlite3_parser::ast::{Expr, Literal, Operator};

fn predicate(sql: String) -> Typed {
    Typed::new(sql, Kind::Bool, false)
}

fn negation(not: bool) -> &'static str {
    if not { " NOT" } else { "" }
}

impl Analyzer<'_> {
    pub fn expression(&mut self, expr: &Expr<'_>) -> Result<Typed> {
        self.operand(expr).map(|value| self.settle(value))
    }

    pub fn expressions(&mut self, exprs: &[Expr<'_>]) -> Result<Vec<Typed>> {
        exprs.iter().map(|expr| self.expression(expr)).collect()
    }

    pub fn operands(&mut self, exprs: &[Expr<'_>]) -> Result<Vec<Typed>> {
        exprs.iter().map(|expr| self.operand(expr)).collect()
    }

    /// An expression whose truth is tested.
    pub fn condition(&mut self, expr: &Expr<'_>) -> Result<String> {
        let value = self.expression(expr)?;
        Ok(match value.kind {
            Kind::Unknown if self.postgres => self.coerce(value, Kind::Bool)?,
            Kind::Bool => self.checked(value)?,
            _ => self.plain(value),
        }
        .sql)
    }

    /// A clause such as `WHERE`, or nothing.
    pub fn filter(&mut self, keyword: &str, expr: Option<&Expr<'_>>) -> Result<String> {
        Ok(clause(keyword, expr.map(|expr| self.condition(expr)).transpose()?))
    }

    /// Like [`Self::expression`], but a decimal may keep its scale.
    pub fn operand(&mut self, expr: &Expr<'_>) -> Result<Typed> {
        let value = match self.nested(|this| this.noting_constants(expr, |this| this.refined_node(expr))) {
            Err(error) if self.catalog.is_partial() && !error.is("54001") => Typed::default(),
            value => value?,
        };
        self.spend(value.sql.len()).map(|()| value)
    }

    /// Adds the properties that follow the same rule for every kind of expression.
    fn refined_node(&mut self, expr: &Expr<'_>) -> Result<Typed> {
        let start = self.grouping.mark();
        let overflows = self.overflows;
        let value = self.node(expr)?;

        let value = self.note_overflow(expr, value, overflows);
        let value = self.with_known_width(expr, value);
        self.note_expression(expr, start);
        Ok(value)
    }

    fn node(&mut self, expr: &Expr<'_>) -> Result<Typed> {
        if self.is_checked() {
            precedence::check(expr)?;
        }
        Ok(match expr {
            Expr::Literal(Literal::CurrentTime) if self.postgres && self.place == Place::Statement => {
                let now = self.now();
                let time = self.coerce(now, Kind::Time)?;
                // `Typed::is_current_time` looks for this comment.
                Typed::new(format!("({} /*CURRENT_TIME*/)", time.sql), Kind::Time, false)
            }
            Expr::Literal(value) => self.literal(value)?,
            Expr::Variable(name) => self.parameter(name),
            Expr::Id(name) => self.column(None, name.0, name.0.into())?,
            Expr::Name(name) => self.column(None, name.0, name.0.into())?,
            Expr::Qualified(table, name) | Expr::DoublyQualified(_, table, name) => {
                self.column(Some(table.0), name.0, show(expr))?
            }
            Expr::Parenthesized(row) if row.len() == 1 => {
                let value = self.operand(&row[0])?;
                Typed { sql: format!("({})", value.sql), ..value }
            }
            Expr::Parenthesized(row) => {
                Typed::new(format!("({})", list(&self.expressions(row)?)), Kind::Any, false)
            }
            Expr::Collate(value, name) => {
                let value = self.expression(value)?;
                let value = self.json_text(value);
                let kind = if value.kind == Kind::Unknown { Kind::Text } else { value.kind };
                self.infer(&value, Kind::Text);
                Typed {
                    sql: format!("{} COLLATE {}", value.sql, self.collation(name)?),
                    kind,
                    constant: None,
                    ..value
                }
            }
            Expr::Unary(operator, value) => self.unary(*operator, value)?,
            Expr::Binary(left, operator, right) => self.binary(left, *operator, right)?,
            Expr::IsNull(value) => predicate(format!("{} ISNULL", self.expression(value)?.sql)),
            Expr::NotNull(value) => predicate(format!("{} NOTNULL", self.expression(value)?.sql)),
            Expr::Between { lhs, not, start, end } => {
                let sides = vec![self.side(lhs)?, self.side(start)?, self.side(end)?];
                let sql = self.align(sides, Comparison::Range(&[false, true, false]))?;
                predicate(format!("{}{} BETWEEN {} AND {}", sql[0], negation(*not), sql[1], sql[2]))
            }
            Expr::InList { lhs, not, rhs } => {
                if let Some(test) = self.in_elements(lhs, *not, rhs.unwrap_or_default())? {
                    return Ok(test);
                }
                let exprs = std::iter::once(*lhs).chain(rhs.unwrap_or_default());
                let mut sides = exprs.map(|expr| self.side(expr)).collect::<Result<Vec<_>>>()?;
                self.real_list(&mut sides)?;
                let sql = self.align(sides, Comparison::Equality)?;
                predicate(format!("{}{} IN ({})", sql[0], negation(*not), sql[1..].join(", ")))
            }
            Expr::InSelect { lhs, not, rhs } => {
                let query = self.select(rhs, false)?;
                self.member(lhs, *not, query)?
            }
            Expr::InTable { lhs, not, rhs, args } => {
                let query = self.whole_table(rhs, *args)?;
                self.member(lhs, *not, query)?
            }
            Expr::Exists(select) => predicate(format!("EXISTS ({})", self.select(select, false)?.sql)),
            Expr::Subquery(select) => {
                let query = self.select(select, false)?;
                self.scalar(query)
            }
            Expr::Like { lhs, not, op, rhs, escape } => {
                predicate(self.like(lhs, (negation(*not), *op), rhs, *escape)?)
            }
            Expr::Case { base, when_then_pairs, else_expr } => {
                self.case(*base, when_then_pairs, *else_expr)?
            }
            Expr::Cast { expr, type_name } => {
                let value = self.operand(expr)?;
                self.native_cast(value, &type_name.as_ref().map(show).unwrap_or_default())?
            }
            Expr::FunctionCall { .. } | Expr::FunctionCallStar { .. } => self.call(expr)?,
            Expr::Raise(action, message) => {
                let message = message.map(|message| self.expression(message)).transpose()?;
                let message =
                    message.map_or_else(String::new, |message| format!(", {}", self.plain(message).sql));
                Typed {
                    constant: Some(Value::Null),
                    ..Typed::new(format!("RAISE({}{message})", show(action)), Kind::Unknown, false)
                }
            }
        })
    }

    fn literal(&mut self, value: &Literal<'_>) -> Result<Typed> {
        let constant =
            |sql: String, kind, value| Typed { constant: Some(value), ..Typed::new(sql, kind, false) };
        Ok(match value {
            Literal::Numeric(text) => self.number(text)?,
            Literal::String(text) => constant((*text).into(), Kind::Unknown, Value::Text(unquote(text))),
            Literal::Blob(digits) => {
                constant(show(value), Kind::Bytea, Value::Blob(hex::decode(digits).unwrap_or_default()))
            }
            Literal::Null => constant("NULL".into(), Kind::Unknown, Value::Null),
            Literal::CurrentTimestamp if self.postgres && self.place == Place::Statement => self.now(),
            Literal::CurrentTimestamp => Typed::new(show(value), Kind::Timestamptz, false),
            Literal::CurrentDate => self.current_date(),
            Literal::CurrentTime => Typed::new(show(value), Kind::Time, false),
            Literal::Keyword(_) => Typed::new(show(value), Kind::Any, false),
        })
    }

    pub fn number(&mut self, text: &str) -> Result<Typed> {
        let digits = text.replace('_', "");
        let value = match (digits.parse::<i64>(), || Decimal::parse(&digits)) {
            (Ok(number), _) => {
                let kind = if i32::try_from(number).is_ok() { Kind::Int4 } else { Kind::Int8 };
                Typed::of_value(Value::Integer(number), kind)
            }
            (_, decimal) if decimal().is_some() => {
                Typed::of_value(Value::Text(digits.clone()), Kind::Numeric(0))
            }
            _ => Typed::new(
                String::new(),
                if text.contains(['x', 'X']) { Kind::Int8 } else { Kind::Float },
                false,
            ),
        };
        if self.postgres && value.kind == Kind::Float {
            return Err(unsupported(format!("the number {text:.40} has too many digits")));
        }
        Ok(match value.is_wide() && self.postgres {
            true => Typed { declared: false, ..value },
            false => Typed { sql: text.into(), form: Form::Canonical, declared: false, ..value },
        })
    }

    fn parameter(&mut self, name: &str) -> Typed {
        let number = name.trim_start_matches('$');
        let index = number.parse::<u16>().ok().and_then(|number| usize::from(number).checked_sub(1));
        if let Some(index) = index.filter(|index| *index >= self.parameters.len()) {
            self.parameters.resize(index + 1, Kind::Unknown.into());
        }
        let declared = index.and_then(|index| self.dialect.parameters.get(index).copied());
        let (kind, form) = match declared {
            Some(Declared::REAL) => (Kind::Float, Form::Unrounded),
            Some(of) if self.dialect.digits && of.kind.is_numeric() => (of.kind, Form::Digits),
            Some(of) => (of.kind, Form::Canonical),
            None => (Kind::Unknown, Form::Canonical),
        };
        let sql = if name.starts_with(['$', '#']) { name.into() } else { format!("?{name}") };
        Typed { parameter: index, form, ..Typed::new(sql, kind, false) }
    }

    pub fn now(&mut self) -> Typed {
        let sql =
            if self.place == Place::Statement { self.edit("stead_now()".into()) } else { "now()".into() };
        Typed { not_null: true, ..Typed::new(sql, Kind::Timestamptz, true) }
    }

    pub fn scalar(&mut self, query: Query) -> Typed {
        let [field] = &query.fields[..] else {
            return Typed::new(format!("({})", query.sql), Kind::Any, false);
        };
        let sql = match self.postgres && self.place == Place::Statement && !query.is_single && !field.opaque {
            true => {
                let name = self.new_name();
                self.edit(format!("(WITH {name}(c0) AS ({}) SELECT stead_single(c0) FROM {name})", query.sql))
            }
            false => self.sqlite_scalar(&query),
        };
        Typed {
            kind: field.value.visible_kind(),
            may_overflow: field.value.may_overflow,
            ..field.value.derived(sql)
        }
    }

    fn member(&mut self, value: &Expr<'_>, not: bool, query: Query) -> Result<Typed> {
        let sides = vec![self.side(value)?, Side { values: query.references(), query: Some(query) }];
        let sql = self.align(sides, Comparison::Equality)?;
        Ok(predicate(format!("{}{} IN {}", sql[0], negation(not), sql[1])))
    }

    pub fn comparison(&mut self, left: &Expr<'_>, operator: Operator, right: &Expr<'_>) -> Result<Typed> {
        let (symbol, comparison) = match operator {
            Operator::Less => ("<", Comparison::Range(&[false, true])),
            Operator::GreaterEquals => (">=", Comparison::Range(&[false, true])),
            Operator::Greater => (">", Comparison::Range(&[true, false])),
            Operator::LessEquals => ("<=", Comparison::Range(&[true, false])),
            Operator::Is | Operator::IsNot => ("is", Comparison::Equality),
            _ => ("=", Comparison::Equality),
        };
        let is_identity = matches!(operator, Operator::Is | Operator::IsNot);
        let sql = match right {
            Expr::Literal(Literal::Null) => vec![self.expression(left)?.sql, "NULL".into()],
            Expr::Id(name) if is_identity && matches!(lowercase(name.0).as_str(), "true" | "false") => {
                vec![self.condition(left)?, name.0.into()]
            }
            _ => {
                let sides = vec![self.side(left)?, self.side(right)?];
                for (left, right) in sides[0].values.iter().zip(&sides[1].values) {
                    self.check_operator(symbol, &[left, right])?;
                }
                self.align(sides, comparison)?
            }
        };
        Ok(predicate(format!("{} {} {}", sql[0], show(&operator), sql[1])))
    }

    fn case(
        &mut self,
        base: Option<&Expr<'_>>,
        branches: &[(Expr<'_>, Expr<'_>)],
        otherwise: Option<&Expr<'_>>,
    ) -> Result<Typed> {
        let tests = branches.iter().map(|(test, _)| test);
        let (base, tests) = match base {
            Some(base) => {
                let sides =
                    std::iter::once(base).chain(tests).map(|expr| self.side(expr)).collect::<Result<_>>()?;
                let mut sql = self.align(sides, Comparison::Equality)?;
                (Some(sql.remove(0)), sql)
            }
            None => (None, tests.map(|test| self.condition(test)).collect::<Result<_>>()?),
        };
        let results = branches.iter().map(|(_, result)| result).chain(otherwise);
        let mut results = results.map(|expr| self.operand(expr)).collect::<Result<Vec<_>>>()?;
        // PostgreSQL resolves the type of ELSE first.
        results.rotate_right(otherwise.iter().len());
        let unified = self.unify(&mut results)?;
        results.rotate_left(otherwise.iter().len());
        let mut sql = format!("CASE{}", clause("", base));
        for (test, result) in tests.iter().zip(&results) {
            sql += &format!(" WHEN {test} THEN {}", result.sql);
        }
        sql += &clause("ELSE ", results.get(tests.len()).map(|result| &result.sql));
        Ok(unified.derived(sql + " END"))
    }

    /// `CAST` to a type that SQLite has. In SQLite's dialect it keeps its meaning, unless the type has a
    /// size.
    fn native_cast(&mut self, value: Typed, name: &str) -> Result<Typed> {
        if let Some(cast) = self.listed_cast(&value, name)? {
            return Ok(cast);
        }
        let to = Declared::of_column(name);
        self.infer(&value, to.kind);
        let is_blob = value.kind == Kind::Bytea && !value.declared && value.parameter.is_none();
        let is_untyped = value.kind == Kind::Any && !matches!(value.form, Form::Foreign(_));
        let is_bytes = (is_blob || is_untyped) && to.kind == Kind::Text && value.json.is_none();
        if to.size.is_some()
            || self.postgres && !is_bytes && Declared::of_cast(name).is_ok() && to.kind != Kind::Bytea
        {
            // `integer` has 64 bits in SQLite, but its sum is still an integer.
            if to.kind == Kind::Int4 && !self.has_current_rules() {
                let wide = self.cast(value, Kind::Int8.into(), "int8")?;
                return Ok(Typed { kind: Kind::Int4, ..wide });
            }
            return self.cast(value, to, &to.to_string());
        }
        let (value, kind) = (self.plain(value), if to.kind.is_numeric() { Kind::Any } else { to.kind });
        Ok(Typed::new(format!("CAST({} AS {name})", value.sql), kind, false))
    }
}
