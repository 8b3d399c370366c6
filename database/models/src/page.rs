//! Reads one page of a list, and detects whether more entries follow.

use crate::store::{Store, require_at_most};
use stead_database::rusqlite::params_from_iter;
use stead_database::{Error, Rows, Value};

const DEFAULT_LIMIT: u32 = 100;
const MAX_LIMIT: u32 = 10_000;

pub struct Page {
    limit: u32,
    offset: u32,
}

impl Page {
    pub fn new(limit: Option<u32>, offset: Option<u32>) -> Result<Self, Error> {
        let limit = limit.unwrap_or(DEFAULT_LIMIT);
        require_at_most(limit as usize, MAX_LIMIT as usize, "results per page")?;

        Ok(Self { limit, offset: offset.unwrap_or(0) })
    }

    /// The clauses that sort a query by `order` and select this page.
    pub fn clauses(&self, order: &str) -> String {
        format!("ORDER BY {order} LIMIT {} OFFSET {}", self.limit, self.offset)
    }

    /// Reads this page of a query, and marks the running operation as truncated if more rows follow.
    pub fn select(
        &self,
        db: &Store<'_>,
        query: &str,
        order: &str,
        parameters: &[Value],
    ) -> Result<Rows, Error> {
        let rows = db.select(&format!("{query} {}", self.clauses(order)), parameters)?;

        // Reading one more row with the page could exceed the size limit of a result. This query needs no sorting.
        if rows.rows.len() == self.limit as usize {
            let end = u64::from(self.offset) + u64::from(self.limit);
            let mut next = db.prepare_cached(&format!("{query} LIMIT 1 OFFSET {end}"))?;
            db.is_truncated.set(next.exists(params_from_iter(parameters))?);
        }

        Ok(rows)
    }
}
