//! Window definitions and their frames.

use super::typed::Typed;
use super::{Analyzer, Result, clause, show, unsupported};
use crate::Value;
use crate::sql::Kind;
use crate::sql::runtime::math::millionths;
use sqlite3_parser::ast::{Expr, FrameBound, FrameMode, Window};

impl Analyzer<'_> {
    pub fn window(&mut self, window: &Window<'_>) -> Result<String> {
        let base = window.base.as_ref().map_or("", |base| base.0);
        let partition = self.group_by("PARTITION BY ", window.partition_by, &[])?;
        let mut order = self.order_by(window.order_by, &[])?;
        let Some(frame) = &window.frame_clause else {
            return Ok(format!("({base}{partition}{order})"));
        };
        let bounds = || std::iter::once(&frame.start).chain(&frame.end);
        let has_offset =
            bounds().any(|bound| matches!(bound, FrameBound::Preceding(_) | FrameBound::Following(_)));
        let is_scaled = has_offset && frame.mode == FrameMode::Range && self.range_key(window, &mut order)?;
        let mut parts = Vec::new();
        for bound in bounds() {
            parts.push(match bound {
                FrameBound::Preceding(offset) => {
                    self.frame_offset(offset, frame.mode, is_scaled)? + " PRECEDING"
                }
                FrameBound::Following(offset) => {
                    self.frame_offset(offset, frame.mode, is_scaled)? + " FOLLOWING"
                }
                _ => show(bound),
            });
        }
        let mode = show(&frame.mode);
        let between = if parts.len() > 1 { "BETWEEN " } else { "" };
        let exclude = clause("EXCLUDE ", frame.exclude.as_ref().map(show));
        Ok(format!("({base}{partition}{order} {mode} {between}{}{exclude})", parts.join(" AND ")))
    }

    /// Checks that SQLite can add an offset to the sort key. It would add decimals as floats, so they are
    /// scaled to integers in `order`. Returns whether that happened.
    fn range_key(&mut self, window: &Window<'_>, order: &mut String) -> Result<bool> {
        let key = match window.order_by {
            Some([term]) => self.expression(&term.expr)?,
            None if self.is_checked() && window.base.is_some() => {
                return Err(unsupported(
                    "RANGE with an offset requires ORDER BY in the same window definition",
                ));
            }
            _ => return Ok(false),
        };
        let refusal = || unsupported("RANGE with an offset requires an integer or float to order by");
        if key.is_wide() || key.kind.is_temporal() && (self.postgres || !self.is_irregular(&key)?) {
            return Err(refusal());
        }
        let function = match key.kind {
            Kind::Numeric(_) if self.postgres => "stead_millionths",
            Kind::Float if self.postgres && key.is_real() => "stead_real_double",
            _ => return Ok(false),
        };
        let direction = order.strip_prefix(&format!(" ORDER BY {}", key.sql)).ok_or_else(refusal)?;
        *order = self.edit(format!(" ORDER BY {function}({}){direction}", key.sql));
        Ok(key.kind.is_numeric())
    }

    fn frame_offset(&mut self, expr: &Expr<'_>, mode: FrameMode, is_scaled: bool) -> Result<String> {
        let offset = self.expression(expr)?;
        self.infer(&offset, Kind::Int8);
        let offset = match offset.sql.parse::<f32>() {
            Ok(number) if self.postgres && offset.is_real() => {
                Typed::of_value(Value::Real(number.into()), Kind::Float)
            }
            _ => self.plain(offset),
        };
        // SQLite neither rounds a number of rows, nor evaluates a function call here.
        let is_fraction =
            mode != FrameMode::Range && offset.sql.parse::<f64>().is_ok_and(|count| count.fract() != 0.0);
        if self.postgres && (is_fraction || offset.sql.contains("stead_")) {
            return Err(unsupported("this offset of a window frame is not supported"));
        }
        match &offset.constant {
            _ if !is_scaled => Ok(offset.sql),
            Some(number) if !offset.is_null() => Ok(millionths(number)?.to_string()),
            _ if offset.kind.is_integer() || offset.kind.is_open() => {
                Ok(format!("({}) * 1000000", offset.sql))
            }
            _ => Err(unsupported("a decimal offset of a window frame must be a literal")),
        }
    }
}
