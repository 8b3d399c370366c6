//! Infers the types of parameters and of result expressions, which SQLite does not report.
//!
//! This is a heuristic. A wrong guess causes a conversion error, because every value is checked against its type.

use super::command::main_keyword;
use super::lexer::{Kind, Range, Tokens};
use crate::types::{PostgresType, Type};
use serde::{Deserialize, Serialize};
use std::cell::Cell;
use std::collections::{BTreeMap, HashMap};

const MAX_DEPTH: usize = 40;
const MAX_TABLES: usize = 64;
/// The number of tokens that inference may visit. Types stay unknown after that.
const BUDGET: usize = 2_000_000;

const COMPARISONS: &str = "= == <> != < <= > >= is";
const ARITHMETIC: &str = "+ - * / %";
const PREDICATES: &str = "and or not like glob match regexp in between exists isnull notnull";
/// Functions that return one of their arguments.
const SELECTORS: &str = "min max coalesce ifnull nullif abs sum first_value last_value nth_value lag lead";
const FUNCTIONS: [(Type, &str); 7] = [
    (
        Type::Int8,
        "count length octet_length instr unicode random changes last_insert_rowid row_number rank dense_rank ntile sign json_array_length",
    ),
    (
        Type::Float8,
        "avg total round julianday sqrt pow power exp ln log log10 log2 pi sin cos tan percent_rank cume_dist bm25",
    ),
    (
        Type::Text,
        "lower upper trim ltrim rtrim replace printf format hex quote typeof char concat concat_ws group_concat string_agg strftime json_type snippet highlight",
    ),
    (
        Type::Json,
        "json json_object json_array json_group_array json_group_object json_set json_insert json_replace json_remove json_patch",
    ),
    (Type::Bytea, "randomblob zeroblob unhex"),
    (Type::Timestamp, "datetime"),
    (Type::Date, "date"),
];

pub struct TableColumn {
    pub name: String,
    pub declared: Option<Type>,
    /// False for generated and hidden columns, which an `INSERT` without a column list skips.
    pub insertable: bool,
}

/// Columns by lowercase table name.
pub type Schema = BTreeMap<String, Vec<TableColumn>>;

/// Type hints for a result column, inferred from the SQL text.
#[derive(Clone, Serialize, Deserialize)]
pub struct Hint {
    pub inferred: Option<Type>,
    /// The text of the item, which is SQLite's name for it unless it has an alias, and PostgreSQL's name for it.
    pub rename: Option<(String, String)>,
}

/// Hints for the result columns. `None` marks a `*`.
#[derive(Clone, Default, Serialize, Deserialize)]
pub struct Hints(Vec<Option<Hint>>);

impl Hints {
    /// The approximate size in memory.
    pub fn bytes(&self) -> usize {
        self.0.len() * 2 * size_of::<Hint>()
    }

    /// Items before the first `*` count from the start, and items after the last one from the end.
    pub fn get(&self, index: usize, columns: usize) -> Option<&Hint> {
        let leading = self.0.iter().map_while(Option::as_ref).nth(index);
        leading.or_else(|| {
            self.0
                .iter()
                .rev()
                .map_while(Option::as_ref)
                .nth(columns - 1 - index)
        })
    }
}

pub struct Inference<'a> {
    tokens: &'a Tokens<'a>,
    schema: &'a Schema,
    /// The aliases and names of the tables, in order of appearance.
    tables: Vec<(String, String)>,
    /// Expressions by the name after their `AS`.
    aliases: HashMap<String, Range>,
    parameters: Vec<Option<Type>>,
    budget: Cell<usize>,
    used_schema: Cell<bool>,
}

impl<'a> Inference<'a> {
    /// `parameters` has an entry for each parameter, with the type that the client declared.
    pub fn new(tokens: &'a Tokens<'a>, schema: &'a Schema, parameters: Vec<Option<Type>>) -> Self {
        let (tables, aliases) = (Vec::new(), HashMap::new());
        let (budget, used_schema) = (Cell::new(BUDGET), Cell::new(false));
        let mut inference = Self {
            tokens,
            schema,
            tables,
            aliases,
            parameters,
            budget,
            used_schema,
        };
        inference.find_names();
        if inference.parameters.contains(&None) {
            inference.infer_parameters();
        }
        inference
    }

    pub fn parameters(&self) -> Vec<Option<Type>> {
        self.parameters.clone()
    }

    /// The tables whose columns affect the results so far.
    pub fn tables_needed(&self) -> Vec<&str> {
        let needed = self.tables.iter().filter(|_| self.used_schema.get());
        needed.map(|(_, name)| name.as_str()).collect()
    }

    /// With `all` unset, plain columns get no type, because SQLite reports their declared types.
    pub fn hints(&self, all: bool) -> Hints {
        let (tokens, main) = (self.tokens, main_keyword(self.tokens));
        let keyword = match tokens.at(main).is("select") {
            true => Some(main),
            false => tokens
                .top_level(main..tokens.len())
                .find(|&at| tokens.at(at).is("returning")),
        };
        let hint = |item: Range| {
            let expression = self.without_alias(item.clone());
            let last = tokens.before(expression.end, 1);
            let plain = last.is_name()
                && !last.is_any("end true false null current_timestamp current_date")
                && tokens.operand_start(expression.end - 1) == item.start;
            (!last.is("*")).then(|| Hint {
                inferred: (all || !plain)
                    .then(|| self.expression(expression.clone(), 0))
                    .flatten(),
                rename: (!plain && expression == item)
                    .then(|| (tokens.text(item).into(), self.label(expression))),
            })
        };
        let items = keyword.map(|at| tokens.select_list(at, tokens.len()));
        Hints(items.into_iter().flatten().map(hint).collect())
    }

    /// PostgreSQL's name for an expression without an alias.
    fn label(&self, range: Range) -> String {
        let (tokens, mut at) = (self.tokens, range.start);
        if tokens.operand_start(range.end.saturating_sub(1)) != at {
            return "?column?".into();
        }
        while tokens.at(at).is_any("pg_cast cast") && tokens.at(at + 1).is("(") {
            at += 2;
        }
        while tokens.at(at + 1).is(".") {
            at += 2;
        }
        match tokens.at(at) {
            name if name.is_name() && !name.is_any("null true false") || name.is("case") => name.lowercase(),
            _ => "?column?".into(),
        }
    }

    fn without_alias(&self, item: Range) -> Range {
        let (last, before) = (self.tokens.before(item.end, 1), self.tokens.before(item.end, 2));
        let follows_operand =
            before.is(")") || before.is_name() || !matches!(before.kind, Kind::Symbol | Kind::Word);
        let implicit =
            follows_operand && last.is_name() && !before.is("over") && !last.is_any("end isnull notnull");
        match item.len() {
            3.. if before.is("as") => item.start..item.end - 2,
            2.. if implicit => item.start..item.end - 1,
            _ => item,
        }
    }

    fn find_names(&mut self) {
        let tokens = self.tokens;
        // The end of each open bracket.
        let mut ends = Vec::new();
        for (at, token) in tokens.iter().enumerate() {
            ends.pop_if(|end| *end == at);
            if token.partner > at {
                ends.push(token.partner);
            } else if token.kind != Kind::Word {
                continue;
            } else if token.is("select") && self.budget.get() > 0 {
                let items = tokens.select_list(at, ends.last().copied().unwrap_or(tokens.len()));
                self.spend(items.last().map_or(0, |item| item.end.saturating_sub(at)));
                if tokens.before(at, 2).is("as") && tokens.before(at, 3).is(")") {
                    // The column list of a common table expression.
                    let names = tokens.items(tokens.inside(tokens.before(at, 3).partner));
                    for (name, item) in names.into_iter().zip(items.clone()) {
                        self.aliases
                            .insert(tokens.at(name.start).lowercase(), self.without_alias(item));
                    }
                }
                for item in items {
                    let expression = self.without_alias(item.clone());
                    if expression != item {
                        self.aliases
                            .entry(tokens.at(item.end - 1).lowercase())
                            .or_insert(expression);
                    }
                }
            } else if token.is_any("from join into update") {
                self.find_tables(at + if tokens.at(at + 1).is("or") { 3 } else { 1 });
            }
        }
    }

    fn find_tables(&mut self, mut at: usize) {
        let tokens = self.tokens;
        while tokens.at(at).is_name() && self.tables.len() < MAX_TABLES {
            at += if tokens.at(at + 1).is(".") { 2 } else { 0 };
            let name = tokens.at(at).lowercase();
            let alias = at + 1 + usize::from(tokens.at(at + 1).is("as"));
            at = if tokens.at(alias).is_name() { alias } else { at };
            self.tables.push((tokens.at(at).lowercase(), name));
            if !tokens.at(at + 1).is(",") {
                break;
            }
            at += 2;
        }
    }

    fn spend(&self, tokens: usize) -> bool {
        self.budget.set(self.budget.get().saturating_sub(tokens));
        self.budget.get() > 0
    }

    fn columns(&self, table: &str) -> &[TableColumn] {
        self.used_schema.set(true);
        self.schema.get(table).map_or(&[], Vec::as_slice)
    }

    /// The type of the column or alias whose name is at an index.
    fn column(&self, at: usize, depth: usize) -> Option<Type> {
        let name = self.tokens.at(at).lowercase();
        let qualifier = self
            .tokens
            .before(at, 1)
            .is(".")
            .then(|| self.tokens.before(at, 2).lowercase());
        let known = qualifier.filter(|qualifier| self.tables.iter().any(|(alias, _)| alias == qualifier));
        let tables = self
            .tables
            .iter()
            .filter(|(alias, _)| known.as_ref().is_none_or(|known| known == alias));
        let mut columns = tables
            .flat_map(|(_, table)| self.columns(table))
            .take_while(|_| self.spend(1));
        match columns
            .find(|column| column.name.eq_ignore_ascii_case(&name))
            .and_then(|column| column.declared)
        {
            Some(declared) => Some(declared),
            None if name == "rowid"
                || name == "value" && self.tables.iter().any(|(_, table)| table == "generate_series") =>
            {
                Some(Type::Int8)
            }
            None => self.expression(self.aliases.get(&name)?.clone(), depth + 1),
        }
    }

    fn expression(&self, range: Range, depth: usize) -> Option<Type> {
        let tokens = self.tokens;
        let cost = range.len() + tokens.text(range.clone()).len() / 64;
        if range.is_empty() || depth > MAX_DEPTH || !self.spend(cost) {
            return None;
        }
        if tokens.at(range.start).is("select") {
            let first = tokens.select_list(range.start, range.end).into_iter().next()?;
            return self.expression(self.without_alias(first), depth + 1);
        }
        let top: Vec<usize> = tokens.top_level(range.clone()).collect();
        let has = |list: &str| top.iter().any(|&at| tokens.at(at).is_any(list));
        if has(COMPARISONS) || has(PREDICATES) {
            Some(Type::Bool)
        } else if has("& | << >> ~") {
            Some(Type::Int8)
        } else if has(ARITHMETIC) {
            let operators = top.iter().copied().filter(|&at| tokens.at(at).is_any(ARITHMETIC));
            let (mut start, mut result) = (range.start, Type::Int8);
            for end in operators.chain([range.end]) {
                if start < end {
                    result = result.widen(self.expression(start..end, depth + 1)?)?;
                }
                start = end + 1;
            }
            // SQLite truncates the quotient of whole numbers and rounds any other, so it is not an exact decimal.
            Some(if has("/") && matches!(result, Type::Numeric(_)) {
                Type::Float8
            } else {
                result
            })
        } else if has("||") {
            Some(Type::Text)
        } else if has("->>") {
            None
        } else if has("->") {
            Some(Type::Json)
        } else {
            self.operand(range.start, depth + 1)
        }
    }

    fn operand(&self, at: usize, depth: usize) -> Option<Type> {
        let (tokens, token) = (self.tokens, self.tokens.at(at));
        match token.kind {
            Kind::String => Some(Type::Text),
            Kind::Blob => Some(Type::Bytea),
            Kind::Number if !token.text.contains(['.', 'e', 'E']) || token.text.contains(['x', 'X']) => {
                Some(Type::Int8)
            }
            Kind::Number => Some(Type::Float8),
            Kind::Parameter => *self.parameters.get(token.parameter()?)?,
            _ if token.is("(") => self.expression(tokens.inside(at), depth),
            _ if token.is("case") => {
                let keywords = tokens
                    .top_level(tokens.inside(at))
                    .filter(|&at| tokens.at(at).is_any("when then else"));
                let bounds: Vec<usize> = keywords.chain([token.partner]).collect();
                let branches = bounds.windows(2).filter(|pair| !tokens.at(pair[0]).is("when"));
                self.common(branches.map(|pair| pair[0] + 1..pair[1]), depth)
            }
            _ if token.is_any("true false") => Some(Type::Bool),
            _ if token.is("current_timestamp") => Some(Type::Timestamptz),
            _ if token.is("current_date") => Some(Type::Date),
            _ if token.is("null") || !token.is_name() => None,
            _ if tokens.at(at + 1).is("(") => self.call(at, depth),
            _ => self.column(tokens.operand_end(at) - 1, depth),
        }
    }

    /// The type that holds the values of several expressions.
    fn common(&self, ranges: impl Iterator<Item = Range>, depth: usize) -> Option<Type> {
        let types = ranges.filter_map(|range| self.expression(range, depth + 1));
        types.reduce(|first, next| first.widen(next).unwrap_or(first))
    }

    fn call(&self, at: usize, depth: usize) -> Option<Type> {
        let (tokens, name) = (self.tokens, self.tokens.at(at));
        let mut inside = tokens.inside(at + 1);
        if !self.spend(inside.len()) {
            None
        } else if name.is("pg_cast") {
            Type::of_cast(&tokens.at(inside.end - 1).value())
        } else if name.is("cast") {
            let keyword = tokens
                .top_level(inside.clone())
                .find(|&at| tokens.at(at).is("as"))?;
            Type::of_column(tokens.text(keyword + 1..inside.end))
        } else if name.is_any(SELECTORS) {
            inside.start += usize::from(tokens.at(inside.start).is("distinct"));
            let result = self.common(tokens.items(inside).into_iter(), depth)?;
            if name.is("sum") {
                result.widen(Type::Int8)
            } else {
                Some(result)
            }
        } else {
            FUNCTIONS
                .iter()
                .find(|(_, names)| name.is_any(names))
                .map(|(result, _)| *result)
        }
    }

    /// The types of the columns that an `INSERT` fills, and the index of its `VALUES` or `SELECT`.
    fn insert_target(&self) -> Option<(Vec<Option<Type>>, usize)> {
        let (tokens, main) = (self.tokens, main_keyword(self.tokens));
        let into = (main..main + 4).find(|&at| tokens.at(at).is("into"))?;
        let end = tokens.operand_end(into + 1);
        let source = tokens
            .top_level(end..tokens.len())
            .find(|&at| tokens.at(at).is_any("values select"))?;
        let columns = self.columns(
            &tokens
                .at(into + if tokens.at(into + 2).is(".") { 3 } else { 1 })
                .lowercase(),
        );
        let named = |item: Range| {
            let name = tokens.at(item.start).value();
            self.spend(columns.len()).then_some(())?;
            columns
                .iter()
                .find(|column| column.name.eq_ignore_ascii_case(&name))?
                .declared
        };
        let types = match tokens.before(source, 1) {
            close if close.is(")") => tokens
                .items(tokens.inside(close.partner))
                .into_iter()
                .map(named)
                .collect(),
            _ => columns
                .iter()
                .filter(|column| column.insertable)
                .map(|column| column.declared)
                .collect(),
        };
        Some((types, source))
    }

    fn infer_parameters(&mut self) {
        let tokens = self.tokens;
        if let Some((types, source)) = self.insert_target() {
            let rows = match tokens.at(source).is("select") {
                true => vec![tokens.select_list(source, tokens.len())],
                false => (tokens.top_level(source + 1..tokens.len()))
                    .take_while(|&at| tokens.at(at).is_any("( ,"))
                    .map(|at| tokens.items(tokens.inside(at)))
                    .collect(),
            };
            for (item, declared) in rows.into_iter().flat_map(|row| row.into_iter().zip(&types)) {
                if item.len() == 1 {
                    self.assign(item.start, |_| *declared);
                }
            }
        }
        // Each open bracket, with the type of its items once that is computed.
        let mut open: Vec<(usize, Option<Type>)> = Vec::new();
        for (at, token) in tokens.iter().enumerate() {
            open.pop_if(|(start, _)| tokens.at(*start).partner == at);
            if token.partner > at {
                open.push((at, None));
            }
            self.assign(at, |this| {
                let whole_item = tokens.before(at, 1).is_any("( , then else")
                    && tokens.at(at + 1).is_any(") , as when else end");
                match open.last_mut().filter(|_| whole_item) {
                    Some((start, cached)) => {
                        *cached = cached.or_else(|| this.item_of(*start));
                        cached.or_else(|| this.argument(*start, at))
                    }
                    None => this.by_neighbors(at),
                }
            });
        }
    }

    /// Sets the type of the token at an index, if it is a parameter that has none.
    fn assign(&mut self, at: usize, infer: impl FnOnce(&Self) -> Option<Type>) {
        let index = self.tokens.at(at).parameter();
        if let Some(index) = index.filter(|&index| self.parameters.get(index) == Some(&None)) {
            self.parameters[index] = infer(self);
        }
    }

    /// The type of the operand that ends just before an index.
    fn left_of(&self, at: usize) -> Option<Type> {
        let end = at - usize::from(self.tokens.before(at, 1).is("not"));
        let start = self.tokens.operand_start(end.checked_sub(1)?);
        let is_path = self.tokens.before(start, 1).is_any("-> ->>");
        self.expression(start..end, 0).filter(|_| !is_path)
    }

    /// The type of every item in the bracket that opens at an index.
    fn item_of(&self, open: usize) -> Option<Type> {
        match self.tokens.before(open, 1) {
            _ if self.tokens.at(open).is("case") => self.operand(open, 0),
            name if name.is("in") => self.left_of(open - 1),
            name if name.is_any("pg_cast cast") || name.is_any(SELECTORS) => self.call(open - 1, 0),
            name if name.is_any("generate_series zeroblob randomblob ntile char") => Some(Type::Int8),
            name if name.is_any("sqrt pow power exp ln log") => Some(Type::Float8),
            _ => None,
        }
    }

    fn argument(&self, open: usize, at: usize) -> Option<Type> {
        let counts = at > open + 1 && self.tokens.before(open, 1).is_any("substr substring round");
        counts.then_some(Type::Int8)
    }

    fn by_neighbors(&self, at: usize) -> Option<Type> {
        let tokens = self.tokens;
        let (before, after) = (tokens.before(at, 1), tokens.at(at + 1));
        let right = || self.expression(at + 2..tokens.operand_end(at + 2), 0);
        let number = |operand: Option<Type>| operand.and_then(|operand| operand.widen(Type::Int8));
        if before.is_any("limit offset") || before.is(",") && tokens.before(at, 3).is("limit") {
            Some(Type::Int8)
        } else if before.is_any("|| -> ->> like glob match regexp") || after.is_any("|| -> ->> like glob") {
            Some(Type::Text)
        } else if before.is_any(ARITHMETIC) {
            number(self.left_of(at - 1)).or(Some(Type::Float8))
        } else if after.is_any(ARITHMETIC) {
            number(right()).or(Some(Type::Float8))
        } else if before.is_any(COMPARISONS) || before.is("between") {
            self.left_of(at - 1)
        } else if before.is("not") && tokens.before(at, 2).is("is") {
            self.left_of(at - 2)
        } else if after.is_any(COMPARISONS) || after.is("between") {
            right()
        } else if before.is("and") {
            let low = tokens.operand_start(at.checked_sub(2)?);
            if tokens.before(low, 1).is("between") {
                self.left_of(low - 1)
            } else {
                Some(Type::Bool)
            }
        } else {
            before.is_any("where or not").then_some(Type::Bool)
        }
    }
}
