//! Calls of scalar, aggregate and window functions.

use super::compare::Comparison;
use super::signatures::kind_of;
use super::typed::{Form, Typed, list};
use super::{Analyzer, Result, clause, lowercase, unsupported};
use crate::sql::runtime::math::{BINARY, UNARY};
use crate::sql::{Declared, Kind};
use crate::{Error, Value};
use sqlite3_parser::ast::{Distinctness, Expr, FunctionCallOrder, FunctionTail, Over};

/// The result types of the functions that need no translation.
const RESULTS: [(Kind, &str); 10] = [
    (Kind::Int4, "length octet_length instr unicode ntile json_array_length"),
    (Kind::Int8, "count random changes last_insert_rowid row_number rank dense_rank sign unixepoch"),
    (Kind::Float, "avg total round julianday pi percent_rank cume_dist bm25"),
    (
        Kind::Text,
        "lower upper trim ltrim rtrim replace printf format hex quote typeof char concat \
        concat_ws group_concat \
        string_agg strftime json_type snippet highlight left right unistr",
    ),
    (
        Kind::Json,
        "json json_object json_array json_group_array json_group_object json_set json_insert json_replace \
        json_remove json_patch json_quote",
    ),
    (Kind::Bytea, "randomblob zeroblob unhex"),
    (Kind::Timestamp, "datetime"),
    (Kind::Date, "date"),
    (Kind::Timestamptz, "to_timestamp"),
    (Kind::Uuid, "gen_random_uuid"),
];

/// PostgreSQL's names for SQLite's functions.
const SYNONYMS: [(&str, &str); 6] = [
    ("char_length", "length"),
    ("strpos", "instr"),
    ("btrim", "trim"),
    ("bool_and", "min"),
    ("every", "min"),
    ("bool_or", "max"),
];

fn is_any(name: &str, names: &str) -> bool {
    names.split(' ').any(|known| known == name)
}

/// A call without its arguments.
pub(super) struct Call {
    pub name: String,
    pub distinct: bool,
    /// The `ORDER BY` among the arguments.
    order: String,
    /// The `FILTER` and `OVER` clauses.
    tail: String,
}

impl Call {
    /// The argument of an aggregate. For `DISTINCT`, PostgreSQL reads the values in order.
    pub fn sorted(&self, argument: &str) -> String {
        match self.distinct && self.order.is_empty() {
            true => format!("{argument} ORDER BY {argument}"),
            false => argument.into(),
        }
    }

    fn is_window(&self) -> bool {
        !self.distinct && self.tail.contains("OVER ")
    }

    pub fn print(&self, name: &str, arguments: &str) -> String {
        format!(
            "{name}({}{arguments}{}){}",
            if self.distinct { "DISTINCT " } else { "" },
            self.order,
            self.tail
        )
    }
}

impl Analyzer<'_> {
    pub fn call(&mut self, expr: &Expr<'_>) -> Result<Typed> {
        let (written, distinct, exprs, order, tail) = match expr {
            Expr::FunctionCall { name, distinctness, args, order_by, filter_over } => {
                (name.0, *distinctness, Some(args.unwrap_or_default()), order_by.as_ref(), filter_over)
            }
            Expr::FunctionCallStar { name, filter_over } => (name.0, None, None, None, filter_over),
            _ => return Err(Error::internal("expected a function call")),
        };
        let listed_name = lowercase(written);
        // Without quotes, these are type names in PostgreSQL. With quotes, they are casts.
        if self.postgres && matches!(written, "\"char\"" | "\"time\"") {
            return Err(unsupported(format!("function {written} is not supported")));
        }
        let mut name = listed_name.clone();
        let mut written = if is_any(&name, "lower upper") { listed_name.as_str() } else { written };
        if let Some((_, synonym)) = SYNONYMS.iter().find(|entry| entry.0 == name) {
            (name, written) = (self.edit((*synonym).into()), *synonym);
        }
        let order = order.map(|FunctionCallOrder::SortList(terms)| *terms);
        let mut call = Call {
            name,
            distinct: distinct == Some(Distinctness::Distinct),
            order: self.order_by(order, &[])?,
            tail: self.tail(tail.as_ref())?,
        };
        let Some(exprs) = exprs else {
            self.check_call(&listed_name, &mut [])?;
            let kind = if call.name == "count" { Kind::Int8 } else { Kind::Any };
            return Ok(Typed {
                not_null: kind == Kind::Int8,
                ..Typed::new(call.print(written, "*"), kind, self.postgres && kind == Kind::Int8)
            });
        };
        if let ("iif" | "if", [test, results @ ..]) = (call.name.as_str(), exprs)
            && matches!(results.len(), 1 | 2)
        {
            let (test, mut results) = (self.condition(test)?, self.operands(results)?);
            return Ok(self
                .unify(&mut results)?
                .derived(call.print(written, &format!("{test}, {}", list(&results)))));
        }
        let mut values = self.operands(exprs)?;
        self.check_call(&listed_name, &mut values)?;
        if is_any(&call.name, "sum avg total abs sign round trunc ceil ceiling floor") {
            self.each(&mut values, |this, value| Ok(this.text_as_number(value)))?;
        }
        if self.postgres {
            self.window_count(&mut call, &mut values);
        }
        if call.distinct {
            self.each(&mut values, Self::distinct)?;
        }
        if let Some(result) = self.zoned_call(&call.name, &mut values)? {
            return Ok(result);
        }
        for special in [Self::conversion, Self::selection, Self::aggregate, Self::mathematics] {
            if let Some(result) = special(self, &call, &mut values)? {
                return Ok(result);
            }
        }
        self.ordinary(&call, written, values)
    }

    fn ordinary(&mut self, call: &Call, written: &str, mut values: Vec<Typed>) -> Result<Typed> {
        let name = call.name.as_str();
        let takes_text = is_any(name, "concat concat_ws format string_agg group_concat length lower upper");
        let takes_integers = is_any(name, "zeroblob randomblob ntile char");
        for (index, value) in values.iter().enumerate() {
            let is_count = takes_integers || index > 0 && is_any(name, "substr substring left right round");
            self.infer(value, if is_count { Kind::Int8 } else { Kind::Any });
        }
        if is_any(name, "concat concat_ws format octet_length") {
            self.each(&mut values, |this, value| Ok(this.padded(value)))?;
        }
        self.each(&mut values, |this, value| match value.kind {
            _ if name == "count" => Ok(this.settle(value)),
            Kind::Bool if this.postgres && is_any(name, "concat concat_ws format") => {
                Ok(Typed::new(format!("substr({}, 1, 1)", this.text(value)?.sql), Kind::Text, false))
            }
            _ if is_any(name, "concat concat_ws format") && value.kind != Kind::Unknown => {
                this.text_part(value)
            }
            // SQLite's functions embed an argument as JSON only if it comes from one of them.
            Kind::Json | Kind::Jsonb
                if this.postgres && name.starts_with("json") && value.declared && !value.is_column =>
            {
                Ok(value.derived(this.edit(format!("json({})", value.sql))))
            }
            _ if takes_text && value.parameter.is_none() => this.text(value),
            _ if value.json.is_some()
                && is_any(
                    name,
                    "trim ltrim rtrim replace left right substr substring instr octet_length",
                ) =>
            {
                Ok(this.json_text(value))
            }
            _ => Ok(this.plain(value)),
        })?;
        if self.postgres
            && let Some(result) = self.overridden(call, &values)?
        {
            return Ok(result);
        }
        let first = values.first().map_or(Kind::Any, Typed::visible_kind);
        let (sql, kind) = match (name, &values[..]) {
            ("now", []) => return Ok(self.now()),
            ("substr" | "substring", _) if first == Kind::Text => {
                (call.print(written, &list(&values)), Kind::Text)
            }
            _ => {
                let kind = RESULTS.iter().find(|(_, names)| is_any(name, names));
                (call.print(written, &list(&values)), kind.map_or(Kind::Any, |(kind, _)| *kind))
            }
        };
        // This modifier adds a fraction with trailing zeros.
        let has_fraction =
            values.iter().any(|value| value.constant.is_some() && value.sql.contains("subsec"));
        Ok(match kind {
            Kind::Timestamp if has_fraction => Typed::new(sql, kind, false).with_form(Form::Loose),
            // These are a `bigint` in PostgreSQL, so their sum is a `numeric`.
            Kind::Int8 if is_any(name, "count row_number rank dense_rank") => {
                Typed::new(sql, kind, self.postgres)
            }
            Kind::Int8 if has_fraction => Typed::new(sql, Kind::Float, false),
            _ => Typed::new(sql, kind, matches!(kind, Kind::Timestamptz | Kind::Uuid)),
        })
    }

    /// Casts, and functions of dates and times.
    fn conversion(&mut self, call: &Call, values: &mut [Typed]) -> Result<Option<Typed>> {
        let text = |value: &Typed| match &value.constant {
            Some(Value::Text(text)) => Some(text.clone()),
            _ => None,
        };
        Ok(Some(match (call.name.as_str(), &mut *values) {
            ("pg_cast", [value, name]) if let Some(name) = text(name) => {
                match self.listed_cast(value, &name)? {
                    Some(cast) => cast,
                    None => self.cast(std::mem::take(value), Declared::of_cast(&name)?, &name)?,
                }
            }
            ("abs", [value]) if self.postgres && value.is_real() => {
                value.derived(call.print("abs", &value.sql))
            }
            ("sum", [value]) if self.postgres && value.is_real() => {
                value.derived(self.edit(call.print("stead_real_sum", &value.sql)))
            }
            ("json", [value])
                if self.is_checked()
                    && matches!(kind_of(value), Kind::Unknown | Kind::Text | Kind::Json | Kind::Jsonb) =>
            {
                self.json_cast(std::mem::take(value))?
            }
            // This is a cast in PostgreSQL. With `json`, SQLite's functions still take the result for JSON.
            ("jsonb", [value])
                if self.postgres
                    && matches!(value.kind, Kind::Unknown | Kind::Text | Kind::Json | Kind::Jsonb) =>
            {
                let document = self.cast(std::mem::take(value), Kind::Jsonb.into(), "jsonb")?;
                Typed::new(format!("json({})", document.sql), Kind::Jsonb, true)
            }
            // SQLite's `date` applies an offset, and returns NULL for text that it cannot read.
            ("date", [value]) if self.postgres && matches!(kind_of(value), Kind::Text | Kind::Unknown) => {
                match value.sql.eq_ignore_ascii_case("'now'") {
                    true => self.current_date(),
                    false => self.cast(std::mem::take(value), Kind::Date.into(), "date")?,
                }
            }
            // The value without its type, which compares in its stored spelling and so can always use an index.
            ("stead_stored", [value]) => {
                let value = self.plain(std::mem::take(value));
                Typed::new(self.edit(format!("({})", value.sql)), Kind::Any, false)
            }
            // The text of a schema that was dumped and restored is already translated.
            ("pg_cast" | "stead_assign", [_, name, ..]) if let Some(name) = text(name) => {
                let to = Declared::of_cast(&name)?;
                let form = if call.name == "pg_cast" && to.kind.is_numeric() {
                    Form::Digits
                } else {
                    Form::of_type(to)
                };
                Typed {
                    size: to.size,
                    form,
                    ..Typed::new(call.print(&call.name, &list(&*values)), to.kind, true)
                }
            }
            ("extract" | "date_part" | "date_trunc", [unit, value]) => {
                self.infer(unit, Kind::Text);
                let value = match value.kind.is_temporal() {
                    true => std::mem::take(value),
                    false => self.coerce(std::mem::take(value), Kind::Timestamptz)?,
                };
                let arguments = format!("{}, {}", unit.sql, value.sql);
                if call.name == "date_trunc" {
                    let kind = if value.kind == Kind::Timestamp { value.kind } else { Kind::Timestamptz };
                    return match value.kind.has_date() {
                        true => Ok(Some(Typed::new(call.print("date_trunc", &arguments), kind, true))),
                        false => Err(unsupported(format!(
                            "date_trunc does not support type {}",
                            value.kind.name()
                        ))),
                    };
                }
                let is_float = call.name == "date_part";
                let of = if is_float && value.kind == Kind::Date { Kind::Timestamp } else { value.kind };
                let sql = self.edit(call.print("stead_extract", &format!("{arguments}, '{}'", of.name())));
                let number = Typed::new(sql, Kind::Numeric(0), true).with_form(Form::Digits);
                if is_float { self.coerce(number, Kind::Float)? } else { number }
            }
            _ => return Ok(None),
        }))
    }

    /// Functions that return one of their arguments.
    fn selection(&mut self, call: &Call, values: &mut [Typed]) -> Result<Option<Typed>> {
        let name = call.name.as_str();
        let names = "coalesce ifnull min max greatest least nullif lag lead first_value last_value nth_value";
        if values.is_empty() || !is_any(name, names) {
            return Ok(None);
        }

        let result = match (name, &mut *values) {
            ("nullif", [first, second]) => {
                let (mut pair, value) = ([first.clone(), second.clone()], self.json_text(first.clone()));
                self.comparable(&mut pair, Comparison::Equality)?;
                let kind = match value.kind.common(second.kind) {
                    Some(Kind::Float) if self.postgres => Kind::Float,
                    Some(Kind::Numeric(_)) if self.postgres => Kind::Numeric(value.kind.scale()),
                    _ if value.kind == Kind::Unknown => pair[0].visible_kind(),
                    _ => value.kind,
                };
                let value = match kind.is_numeric() && value.has_scale() {
                    true => value,
                    false => self.coerce(value, kind)?,
                };
                let sql = match value.sql == pair[0].sql {
                    true => call.print(name, &list(&pair)),
                    false => {
                        self.edit(format!("iif(({}) = ({}), NULL, {})", pair[0].sql, pair[1].sql, value.sql))
                    }
                };
                return Ok(Some(value.derived(sql)));
            }
            ("coalesce", [value]) if self.postgres => {
                let result = self.unify(std::slice::from_mut(value))?;
                return Ok(Some(result.derived(self.edit(format!("coalesce({}, NULL)", value.sql)))));
            }
            ("lag" | "lead", [value, offset, default]) => {
                self.infer(offset, Kind::Int8);
                let mut pair = [std::mem::take(value), std::mem::take(default)];
                let result = self.unify(&mut pair)?;
                [*value, *default] = pair;
                result
            }
            ("lag" | "lead" | "first_value" | "last_value" | "nth_value", [value, rest @ ..]) => {
                rest.iter().for_each(|count| self.infer(count, Kind::Int8));
                self.unify(std::slice::from_mut(value))?
            }
            _ => self.unify(values)?,
        };
        let orders = is_any(name, "min max greatest least");
        if orders && result.kind == Kind::Jsonb {
            return Err(unsupported("jsonb values can only be compared for equality"));
        } else if !orders || !result.is_wide() && result.kind != Kind::Interval {
            return Ok(Some(result.derived(call.print(name, &list(&*values)))));
        }
        self.each(values, |this, value| Ok(this.apply("stead_rank", &Typed { kind: result.kind, ..value })))?;
        let form = if result.is_wide() { Form::Digits } else { Form::Canonical };
        let arguments = list(&*values);
        // PostgreSQL has its own rules for choosing between equal values. With several arguments, `min` is SQLite's.
        let sql = match name {
            "greatest" | "least" if self.postgres => call.print(&format!("stead_{name}"), &arguments),
            _ if !self.postgres || values.len() > 1 => call.print(name, &arguments),
            _ if call.is_window() => call.print(&format!("stead_{name}"), &format!("{arguments}, 1")),
            _ => call.print(&format!("stead_{name}"), &arguments),
        };
        Ok(Some(result.derived(format!("stead_unrank({sql})")).with_form(form)))
    }

    fn aggregate(&mut self, call: &Call, values: &mut [Typed]) -> Result<Option<Typed>> {
        let (name @ ("sum" | "avg"), [value]) = (call.name.as_str(), values) else {
            return Ok(None);
        };
        if self.postgres && value.kind == Kind::Float {
            let number = self.plain(value.clone()).sql;
            let arguments = match call.is_window() {
                true => number + ", 1",
                false => call.sorted(&number),
            };
            let sql = self.edit(call.print(&format!("stead_float_{name}"), &arguments));
            return Ok(Some(Typed::new(sql, Kind::Float, value.declared)));
        }
        let is_exact = match value.kind {
            Kind::Numeric(_) => value.declared || self.postgres,
            Kind::Interval => true,
            Kind::Int8 => self.postgres && (value.declared || value.constant.is_some() || name == "avg"),
            Kind::Int4 => self.postgres && name == "avg",
            kind if value.declared
                && (kind == Kind::Uuid || kind.is_temporal() && (self.postgres || !kind.is_timestamp())) =>
            {
                return Err(Error::new("42883", format!("function {name}({}) does not exist", kind.name())));
            }
            _ => false,
        };
        if !is_exact {
            let value = match value.kind.is_timestamp() && value.declared {
                true => Typed::new(self.edit(format!("stead_unix_time({})", value.sql)), Kind::Any, false),
                false => self.checked(value.clone())?,
            };
            let kind = match value.kind {
                _ if name == "avg" => Kind::Float,
                Kind::Bool | Kind::Int4 | Kind::Int8 => Kind::Int8,
                Kind::Float | Kind::Numeric(_) => Kind::Float,
                _ => Kind::Any,
            };
            return Ok(Some(Typed::new(
                call.print(name, &value.sql),
                kind,
                value.declared || self.postgres && value.kind == Kind::Int4,
            )));
        }
        // SQLite allows DISTINCT only with one argument.
        let sql = match (call.distinct, value.kind) {
            (true, Kind::Interval) => {
                return Err(unsupported("DISTINCT is not supported in a sum of intervals"));
            }
            (true, _) => call.print(&format!("stead_{name}"), &value.sql),
            (false, _) => {
                call.print(&format!("stead_{name}"), &format!("{}, {}", value.sql, value.type_literal()))
            }
        };
        Ok(Some(match value.kind {
            Kind::Interval => Typed::new(self.edit(sql), Kind::Interval, true),
            kind => Typed::new(self.edit(sql), Kind::Numeric(kind.scale()), true).with_form(Form::Digits),
        }))
    }

    fn mathematics(&mut self, call: &Call, values: &mut [Typed]) -> Result<Option<Typed>> {
        let name = call.name.as_str();
        let is_known = match values.len() {
            1 => is_any(name, "abs sign round") || UNARY.iter().any(|entry| entry.0 == name),
            2 => is_any(name, "round trunc") || BINARY.iter().any(|entry| entry.0 == name),
            _ => false,
        };
        if !is_known {
            return Ok(None);
        }
        let (first, second) = (values[0].clone(), values.get(1).cloned());
        let is_strict = values.iter().any(|value| value.declared) || self.postgres && first.kind != Kind::Any;
        let rounds = is_any(name, "round trunc");
        if let ("mod", Some(second), true) = (name, &second, is_strict) {
            let [first, second] = [first, second.clone()].map(|value| match value.constant {
                Some(_) => value,
                None => Typed { sql: format!("({})", value.sql), ..value },
            });
            let remainder = self.arithmetic("%", first, second)?;
            return Ok(Some(Typed { sql: self.edit(format!("({})", remainder.sql)), ..remainder }));
        }
        if self.postgres
            && let Some(result) = self.decimal_power(name, values)
        {
            return Ok(Some(result));
        }
        self.infer(&first, Kind::Float);
        second.iter().for_each(|value| self.infer(value, if rounds { Kind::Int8 } else { Kind::Float }));
        let is_decimal =
            first.kind.is_numeric() || first.kind.is_integer() && rounds && second.is_some() && self.postgres;
        if is_strict && is_decimal && (rounds || is_any(name, "abs sign ceil ceiling floor")) {
            let mut digits = second.unwrap_or_else(|| Typed::of_value(Value::Integer(0), Kind::Int4));
            if self.postgres && digits.sql.parse::<i8>().is_err() {
                digits.sql = format!("stead_places({})", digits.sql);
            }
            let scale = match digits.constant {
                _ if name == "abs" => first.kind.scale(),
                Some(Value::Integer(scale)) => u8::try_from(scale).unwrap_or(0),
                _ => 0,
            };
            return Ok(Some(self.decimal(name, &first, &digits, scale)));
        }
        if first.kind.is_temporal() && self.postgres {
            return Err(Error::new(
                "42883",
                format!("function {name}({}) does not exist", first.kind.name()),
            ));
        }
        self.each(values, |this, value| Ok(this.plain(value)))?;
        let (arguments, declared) = (list(&*values), first.declared);
        Ok(Some(match name {
            "abs" if first.width().is_some() => self
                .check_range(Typed::new(call.print(name, &arguments), first.kind, declared), first.width()),
            "abs" => Typed::new(
                call.print(name, &arguments),
                if first.kind.is_number() { first.kind } else { Kind::Any },
                declared,
            ),
            "sign" if self.postgres => {
                Typed::new(self.edit(format!("CAST(sign({arguments}) AS REAL)")), Kind::Float, declared)
            }
            "sign" => Typed::new(call.print(name, &arguments), Kind::Int8, declared),
            "cbrt" | "asinh" | "acosh" | "atanh" | "degrees" | "radians" if self.postgres && is_strict => {
                Typed::new(self.edit(format!("stead_libm('{name}', {arguments})")), Kind::Float, true)
            }
            "exp" | "pow" | "power" | "sinh" | "cosh" if self.postgres && is_strict => Typed::new(
                self.edit(format!("stead_float_function('{name}', {arguments})")),
                Kind::Float,
                true,
            ),
            // SQLite rounds a tie away from zero, and PostgreSQL to the even number.
            _ if is_strict
                && first.kind.is_number()
                && (!rounds || self.postgres && second.is_none())
                && !is_any(name, "ceil ceiling floor") =>
            {
                Typed::new(self.edit(format!("stead_math('{name}', {arguments})")), Kind::Float, true)
            }
            _ => Typed::new(call.print(name, &arguments), Kind::Float, declared),
        }))
    }

    fn tail(&mut self, tail: Option<&FunctionTail<'_>>) -> Result<String> {
        let Some(tail) = tail else {
            return Ok(String::new());
        };
        let filter = tail.filter_clause.map(|test| self.condition(test)).transpose()?;
        let over = tail.over_clause.map(|over| match over {
            Over::Name(name) => Ok(name.0.to_owned()),
            Over::Window(window) => self.window(window),
        });
        Ok(clause("FILTER ", filter.map(|test| format!("(WHERE {test})")))
            + &clause("OVER ", over.transpose()?))
    }
}
