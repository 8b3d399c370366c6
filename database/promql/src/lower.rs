//! Turns the parser's syntax tree into a [`Plan`], and refuses what is unsupported.

use crate::labels::{Grouping, is_label_name};
use crate::matcher::Regexes;
use crate::plan::{
    Aggregation, At, Fold, LabelValue, Matching, Matrix, MatrixInput, Operator, Order, Plan, Scalar,
    Selector, SetOperator, Shift, Vector,
};
use crate::scan::{scan, syntax_error};
use crate::times::MAX_MS;
use crate::{Error, Labels, METRIC_NAME, MatchOp, ROLLUP_LABEL, functions, range, unsupported};
use promql_parser::parser::value::ValueType;
use promql_parser::parser::{
    AggregateExpr, AtModifier, BinaryExpr, Call, Expr, LabelModifier, Offset, VectorMatchCardinality,
    VectorSelector, token,
};
use std::time::{Duration, UNIX_EPOCH};

/// The step of a subquery that names none: Prometheus's default evaluation interval.
const DEFAULT_SUBQUERY_STEP_MS: i64 = 60_000;
/// Functions that must see every sample of a series.
const RAW_ONLY: [&str; 5] = ["rate", "irate", "increase", "resets", "changes"];

pub fn parse(query: &str) -> Result<Plan, Error> {
    let scanned = scan(query)?;
    let expr = promql_parser::parser::parse(&scanned.text).map_err(syntax_error)?;
    let mut lowering =
        Lowering { matchers: scanned.matchers, regexes: Regexes::default(), rollup_selectors: 0 };
    Ok(match expr.value_type() {
        ValueType::Scalar => Plan::Scalar(lowering.scalar(&expr)?),
        ValueType::Vector => Plan::Vector(*lowering.vector(&expr)?),
        ValueType::Matrix => Plan::Matrix(lowering.matrix(&expr)?),
        ValueType::String => Plan::String(string(&expr)?),
    })
}

struct Lowering {
    matchers: Vec<(MatchOp, String)>,
    regexes: Regexes,
    rollup_selectors: usize,
}

fn unwrap_parentheses(mut expr: &Expr) -> &Expr {
    while let Expr::Paren(inner) = expr {
        expr = &inner.expr;
    }
    expr
}

fn wrong_type(expected: &str, expr: &Expr) -> Error {
    syntax_error(format!("expected type {expected}, got {}", expr.value_type()))
}

fn string(expr: &Expr) -> Result<String, Error> {
    match unwrap_parentheses(expr) {
        Expr::StringLiteral(literal) => Ok(literal.val.clone()),
        other => Err(wrong_type("string", other)),
    }
}

fn label_name(expr: &Expr) -> Result<String, Error> {
    let name = string(expr)?;
    match is_label_name(&name) {
        true => Ok(name),
        false => Err(Error::Invalid(format!("invalid label name `{name:.100}`"))),
    }
}

fn millis(duration: Duration) -> Result<i64, Error> {
    let millis = i64::try_from((duration.as_nanos() + 500_000) / 1_000_000).ok();
    let millis = millis.filter(|millis| *millis <= MAX_MS);
    millis.ok_or_else(|| Error::Invalid("a time or duration is out of range".into()))
}

fn shift(at: Option<&AtModifier>, offset: Option<&Offset>) -> Result<Shift, Error> {
    let at = match at {
        None => None,
        Some(AtModifier::Start) => Some(At::Start),
        Some(AtModifier::End) => Some(At::End),
        Some(AtModifier::At(time)) => Some(At::Time(match time.duration_since(UNIX_EPOCH) {
            Ok(after) => millis(after)?,
            Err(before) => -millis(before.duration())?,
        })),
    };
    let offset_ms = match offset {
        None => 0,
        Some(Offset::Pos(duration)) => millis(*duration)?,
        Some(Offset::Neg(duration)) => -millis(*duration)?,
    };
    Ok(Shift { at, offset_ms })
}

fn grouping(modifier: &LabelModifier) -> Grouping {
    match modifier {
        LabelModifier::Include(names) => Grouping::Only(names.labels.clone()),
        LabelModifier::Exclude(names) => Grouping::Except(names.labels.clone()),
    }
}

fn operator(binary: &BinaryExpr) -> Result<Operator, Error> {
    let comparison = match binary.return_bool() {
        true => Operator::Test,
        false => Operator::Filter,
    };
    Ok(match binary.op.id() {
        token::T_ADD => Operator::Arithmetic(|a, b| a + b),
        token::T_SUB => Operator::Arithmetic(|a, b| a - b),
        token::T_MUL => Operator::Arithmetic(|a, b| a * b),
        token::T_DIV => Operator::Arithmetic(|a, b| a / b),
        token::T_MOD => Operator::Arithmetic(|a, b| a % b),
        token::T_POW => Operator::Arithmetic(f64::powf),
        token::T_ATAN2 => Operator::Atan2,
        token::T_EQLC => comparison(f64::eq),
        token::T_NEQ => comparison(f64::ne),
        token::T_LSS => comparison(f64::lt),
        token::T_LTE => comparison(f64::le),
        token::T_GTR => comparison(f64::gt),
        token::T_GTE => comparison(f64::ge),
        _ => return Err(unsupported(format_args!("the operator {}", binary.op))),
    })
}

/// The labels that a selector determines: those with exactly one matcher, which is `=`.
fn absent_labels(selector: &Selector) -> Labels {
    let (mut labels, mut seen) = (Labels::default(), std::collections::HashSet::new());
    for matcher in &selector.matchers {
        let value = matcher.required_value().filter(|_| seen.insert(matcher.name()));
        labels.set(matcher.name(), value.unwrap_or_default());
    }
    labels.filter(|name| name != METRIC_NAME && name != ROLLUP_LABEL)
}

impl Lowering {
    fn scalar(&mut self, expr: &Expr) -> Result<Scalar, Error> {
        Ok(match unwrap_parentheses(expr) {
            Expr::NumberLiteral(number) => Scalar::Number(number.val),
            Expr::Unary(unary) => Scalar::Binary(
                Operator::Arithmetic(|a, b| a * b),
                Scalar::Number(-1.0).into(),
                self.scalar(&unary.expr)?.into(),
            ),
            Expr::Binary(binary) => Scalar::Binary(
                operator(binary)?,
                self.scalar(&binary.lhs)?.into(),
                self.scalar(&binary.rhs)?.into(),
            ),
            Expr::Call(call) => match (call.func.name, &call.args.args[..]) {
                ("time", []) => Scalar::Time,
                ("pi", []) => Scalar::Number(std::f64::consts::PI),
                ("scalar", [vector]) => Scalar::Only(self.vector(vector)?),
                (name, _) => return Err(unsupported(format_args!("the function {name}"))),
            },
            other => return Err(wrong_type("scalar", other)),
        })
    }

    fn vector(&mut self, expr: &Expr) -> Result<Box<Vector>, Error> {
        let vector = match unwrap_parentheses(expr) {
            Expr::VectorSelector(selector) => self.selector(selector).map(Vector::Selector),
            Expr::Unary(unary) => self.vector(&unary.expr).map(Vector::Negate),
            Expr::Binary(binary) => self.binary(binary),
            Expr::Aggregate(aggregate) => self.aggregate(aggregate),
            Expr::Call(call) => self.call(call),
            other => Err(wrong_type("vector", other)),
        };
        vector.map(Box::new)
    }

    fn matrix(&mut self, expr: &Expr) -> Result<Matrix, Error> {
        let (range, input) = match unwrap_parentheses(expr) {
            Expr::MatrixSelector(matrix) => (matrix.range, MatrixInput::Selector(self.selector(&matrix.vs)?)),
            Expr::Subquery(subquery) => {
                let input = MatrixInput::Subquery {
                    vector: *self.vector(&subquery.expr)?,
                    step_ms: subquery.step.map_or(Ok(DEFAULT_SUBQUERY_STEP_MS), millis)?.max(1),
                    shift: shift(subquery.at.as_ref(), subquery.offset.as_ref())?,
                };
                (subquery.range, input)
            }
            other => return Err(wrong_type("matrix", other)),
        };
        Ok(Matrix { range_ms: millis(range)?, input })
    }

    fn selector(&mut self, selector: &VectorSelector) -> Result<Selector, Error> {
        let mut matchers = Vec::new();
        if let Some(name) = &selector.name {
            matchers.push(self.regexes.matcher((METRIC_NAME.into(), MatchOp::Equal, name.clone()))?);
        }
        for placeholder in &selector.matchers.matchers {
            let original = placeholder.value.parse().ok().and_then(|index: usize| self.matchers.get(index));
            let (op, value) = original.cloned().ok_or_else(|| unsupported("this form of matcher"))?;
            self.rollup_selectors += usize::from(placeholder.name == ROLLUP_LABEL);
            matchers.push(self.regexes.matcher((placeholder.name.clone(), op, value))?);
        }
        if matchers.iter().all(|matcher| matcher.accepts("")) {
            return Err(syntax_error("a selector needs a matcher that rejects the empty value".into()));
        }
        Ok(Selector { matchers, shift: shift(selector.at.as_ref(), selector.offset.as_ref())? })
    }

    fn binary(&mut self, binary: &BinaryExpr) -> Result<Vector, Error> {
        let modifier = binary.modifier.clone().unwrap_or_default();
        if modifier.fill_values != Default::default() {
            return Err(unsupported("the fill modifier"));
        }
        let sides = [(&binary.lhs, &binary.rhs, true), (&binary.rhs, &binary.lhs, false)];
        for (scalar, vector, scalar_is_left) in sides {
            if scalar.value_type() == ValueType::Scalar {
                return Ok(Vector::Broadcast {
                    operator: operator(binary)?,
                    vector: self.vector(vector)?,
                    scalar: self.scalar(scalar)?,
                    scalar_is_left,
                });
            }
        }
        let (left, right) = (self.vector(&binary.lhs)?, self.vector(&binary.rhs)?);
        let grouping = modifier.matching.as_ref().map_or(Grouping::Except(Vec::new()), grouping);
        let set = match binary.op.id() {
            token::T_LAND => SetOperator::And,
            token::T_LOR => SetOperator::Or,
            token::T_LUNLESS => SetOperator::Unless,
            _ => {
                let matching = Matching {
                    grouping,
                    include: modifier.card.labels().map(|names| names.labels.clone()),
                    many_is_right: matches!(modifier.card, VectorMatchCardinality::OneToMany(_)),
                };
                return Ok(Vector::Join(operator(binary)?, matching, left, right));
            }
        };
        Ok(Vector::Set(set, grouping, left, right))
    }

    fn aggregate(&mut self, aggregate: &AggregateExpr) -> Result<Vector, Error> {
        let mut grouping = aggregate.modifier.as_ref().map_or(Grouping::Only(Vec::new()), grouping);
        let aggregation = match (aggregate.op.id(), &aggregate.param) {
            (token::T_SUM, _) => Aggregation::Fold(Fold::Sum),
            (token::T_AVG, _) => Aggregation::Fold(Fold::Avg),
            (token::T_MIN, _) => Aggregation::Fold(Fold::Min),
            (token::T_MAX, _) => Aggregation::Fold(Fold::Max),
            (token::T_COUNT, _) => Aggregation::Fold(Fold::Count),
            (token::T_GROUP, _) => Aggregation::Fold(Fold::Group),
            (token::T_STDDEV, _) => Aggregation::Fold(Fold::Stddev),
            (token::T_STDVAR, _) => Aggregation::Fold(Fold::Stdvar),
            (token::T_QUANTILE, Some(quantile)) => Aggregation::Quantile(self.scalar(quantile)?),
            (token::T_TOPK, Some(count)) => Aggregation::First(Order::Descending, self.scalar(count)?),
            (token::T_BOTTOMK, Some(count)) => Aggregation::First(Order::Ascending, self.scalar(count)?),
            (token::T_COUNT_VALUES, Some(label)) => {
                let label = label_name(label)?;
                if let Grouping::Only(names) = &mut grouping {
                    names.push(label.clone());
                }
                Aggregation::CountValues(label)
            }
            _ => return Err(unsupported(format_args!("the aggregation {}", aggregate.op))),
        };
        Ok(Vector::Aggregate(aggregation, grouping, self.vector(&aggregate.expr)?))
    }

    fn call(&mut self, call: &Call) -> Result<Vector, Error> {
        let name = call.func.name;
        if let Some(function) = range::by_name(name) {
            return self.range_call(call, function);
        }
        Ok(match (name, &call.args.args[..]) {
            ("vector", [scalar]) => Vector::Scalar(self.scalar(scalar)?),
            ("sort", [vector]) => Vector::Sort(Order::Ascending, self.vector(vector)?),
            ("sort_desc", [vector]) => Vector::Sort(Order::Descending, self.vector(vector)?),
            ("histogram_quantile", [quantile, vector]) => {
                Vector::HistogramQuantile(self.scalar(quantile)?, self.vector(vector)?)
            }
            ("absent", [vector]) => {
                let vector = self.vector(vector)?;
                match &*vector {
                    Vector::Selector(selector) => Vector::Absent(absent_labels(selector), vector),
                    _ => Vector::Absent(Labels::default(), vector),
                }
            }
            ("label_replace", [vector, target, replacement, source, pattern]) => {
                let value = LabelValue::Replace {
                    source: string(source)?,
                    regex: self.regexes.compile(&string(pattern)?)?,
                    replacement: string(replacement)?,
                };
                Vector::Relabel(label_name(target)?, value, self.vector(vector)?)
            }
            ("label_join", [vector, target, separator, sources @ ..]) => {
                let value = LabelValue::Join {
                    separator: string(separator)?,
                    sources: sources.iter().map(|source| label_name(source)).collect::<Result<_, _>>()?,
                };
                Vector::Relabel(label_name(target)?, value, self.vector(vector)?)
            }
            _ => return self.map_call(call),
        })
    }

    fn map_call(&mut self, call: &Call) -> Result<Vector, Error> {
        let name = call.func.name;
        let function =
            functions::by_name(name).ok_or_else(|| unsupported(format_args!("the function {name}")))?;
        // Only the date functions can have no argument.
        let Some((vector, parameters)) = call.args.args.split_first() else {
            return Ok(Vector::Map(function, Vector::Scalar(Scalar::Time).into(), Vec::new()));
        };
        let parameters = parameters.iter().map(|parameter| self.scalar(parameter));
        let parameters = parameters.collect::<Result<_, _>>()?;
        Ok(match *self.vector(vector)? {
            Vector::Selector(selector) if name == "timestamp" => {
                // Prometheus 2.42 ignores the offset here, although it applies it everywhere else.
                if selector.shift.at.is_some() && selector.shift.offset_ms != 0 {
                    return Err(unsupported("timestamp of a selector with both offset and @"));
                }
                Vector::SampleTimes(selector)
            }
            vector => Vector::Map(function, vector.into(), parameters),
        })
    }

    fn range_call(&mut self, call: &Call, function: crate::plan::RangeFunction) -> Result<Vector, Error> {
        let (name, rollup_selectors) = (call.func.name, self.rollup_selectors);
        let (mut matrix, mut parameters) = (None, Vec::new());
        for argument in &call.args.args {
            match argument.value_type() {
                ValueType::Scalar => parameters.push(self.scalar(argument)?),
                _ => matrix = Some(self.matrix(argument)?),
            }
        }
        let matrix = matrix.ok_or_else(|| syntax_error(format!("{name} needs a range")))?;
        if RAW_ONLY.contains(&name) && self.rollup_selectors > rollup_selectors {
            return Err(Error::Invalid(format!(
                "{name} cannot read {ROLLUP_LABEL} series, because rollups do not record resets or changes"
            )));
        }
        let labels = match &matrix.input {
            MatrixInput::Selector(selector) => absent_labels(selector),
            MatrixInput::Subquery { .. } => Labels::default(),
        };
        let vector = Vector::Range(function, matrix.into(), parameters);
        Ok(match name {
            "absent_over_time" => Vector::Absent(labels, vector.into()),
            _ => vector,
        })
    }
}
