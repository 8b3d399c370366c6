//! Reads a table one page at a time.

use crate::catalog::{BUCKETS, VOLUMES};
use crate::client::{Client, is_invisible};
use crate::filter::Filter;
use crate::schema::{Partitions, Table};
use percent_encoding::{NON_ALPHANUMERIC, utf8_percent_encode};
use serde_json::Value as Json;
use std::collections::VecDeque;
use stead_module::api::{ApiError, paging};
use stead_module::auth::Permission;

pub struct Scan<'a> {
    client: &'a Client,
    table: &'static Table,
    filter: Filter,
    /// The partitions that have not been started.
    pending: VecDeque<String>,
    pub partition: String,
    /// The unread rows of the current page, and the cursor of the partition's next page.
    rows: VecDeque<Json>,
    next: Option<String>,
}

impl<'a> Scan<'a> {
    pub fn new(client: &'a Client, table: &'static Table, filter: Filter) -> Result<Self, ApiError> {
        let pending = match (&filter.partition, table.partitions) {
            _ if filter.empty => VecDeque::new(),
            (Some(partition), _) => [partition.clone()].into(),
            (_, Partitions::Buckets) => names(client, &BUCKETS, "")?,
            (_, Partitions::Volumes) => names(client, &VOLUMES, "")?,
            (_, Partitions::Streams) if !Permission::ReadLog.allows(&client.identity) => {
                names(client, &BUCKETS, "bucket/")?
            }
            (_, Partitions::Streams | Partitions::Single) => [String::new()].into(),
        };
        Ok(Self {
            client,
            table,
            filter,
            pending,
            partition: String::new(),
            rows: VecDeque::new(),
            next: None,
        })
    }

    pub fn next_row(&mut self) -> Result<Option<Json>, ApiError> {
        loop {
            if let Some(row) = self.rows.pop_front() {
                if !self.filter.is_past_end(&row) {
                    return Ok(Some(row));
                }
                (self.rows, self.next) = (VecDeque::new(), None);
            } else if let Some(cursor) = self.next.take() {
                self.fetch(Some(cursor), paging::MAX_LIMIT)?;
            } else if let Some(partition) = self.pending.pop_front() {
                self.partition = partition;
                // The first page is small, for LIMIT. A failure on a later page is always an error.
                let limit = if self.filter.lookup { 1 } else { paging::DEFAULT_LIMIT };
                match self.fetch(self.filter.start.clone(), limit) {
                    Err(error) if self.table.partitions != Partitions::Single && is_invisible(&error) => {}
                    result => result?,
                }
            } else {
                return Ok(None);
            }
        }
    }

    fn fetch(&mut self, cursor: Option<String>, limit: usize) -> Result<(), ApiError> {
        let encode = |text: &str| utf8_percent_encode(text, NON_ALPHANUMERIC).to_string();
        let mut route = self.table.route.replace("{}", &encode(&self.partition));
        let separator = if route.contains('?') { '&' } else { '?' };
        route += &format!("{separator}limit={limit}");
        for (name, value) in
            self.filter.parameters.iter().chain(cursor.iter().map(|cursor| (&"cursor", cursor)))
        {
            route += &format!("&{name}={}", encode(value));
        }
        let mut page = self.client.get(&route)?;
        self.next = page["next"].as_str().filter(|_| !self.filter.lookup).map(str::to_owned);
        let Some(Json::Array(rows)) = page.pointer_mut(self.table.rows).map(Json::take) else {
            return Err(ApiError::internal("the API response contains no list"));
        };
        self.rows = rows.into();
        Ok(())
    }
}

/// The `name` of every row of a table, after `prefix`.
fn names(client: &Client, table: &'static Table, prefix: &str) -> Result<VecDeque<String>, ApiError> {
    let (mut scan, mut names) = (Scan::new(client, table, Filter::default())?, VecDeque::new());
    while let Some(row) = scan.next_row()? {
        names.extend(row["name"].as_str().map(|name| format!("{prefix}{name}")));
    }
    Ok(names)
}
