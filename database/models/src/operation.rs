//! The operations of a transaction, and the procedure that runs them.

use crate::documents::Object;
use crate::json::unmark;
use crate::store::{Store, at};
use crate::{attachments, documents, graph, search, series};
use schemars::JsonSchema;
use serde::{Deserialize, Serialize};
use serde_json::{Value as Json, json};
use stead_database::sql::json_digits;
use stead_database::{Context, Error, Procedure, Value, numbers};
use stead_event::Timestamp;

macro_rules! operations {
    ($($name:literal $variant:ident($arguments:ty) writes: $writes:literal,)*) => {
        /// One step of a transaction. `op` selects its kind.
        #[derive(Serialize, Deserialize, JsonSchema)]
        #[serde(tag = "op")]
        #[schemars(rename = "DatabaseOperation")]
        pub enum Operation {$(
            #[doc = concat!("The `", $name, "` operation.")]
            #[serde(rename = $name)]
            $variant($arguments),
        )*}

        $(impl From<$arguments> for Operation {
            fn from(arguments: $arguments) -> Self {
                Self::$variant(arguments)
            }
        })*

        impl Operation {
            fn writes(&self) -> bool {
                match self {$(Self::$variant(_) => $writes,)*}
            }

            fn run(&self, db: &Store<'_>) -> Result<Json, Error> {
                match self {$(Self::$variant(arguments) => arguments.run(db),)*}
            }
        }
    };
}

// `writes` is a hint to take the write lock at the start. Other operations take it when they first write.
operations! {
    "sql" Sql(SqlOperation) writes: false,
    "search.create" SearchCreate(search::SearchCreate) writes: true,
    "search.drop" SearchDrop(search::SearchDrop) writes: true,
    "search.query" SearchQuery(search::SearchQuery) writes: false,
    "doc.put" DocPut(documents::DocPut) writes: true,
    "doc.get" DocGet(documents::DocGet) writes: false,
    "doc.find" DocFind(documents::DocFind) writes: false,
    "doc.count" DocCount(documents::DocCount) writes: false,
    "doc.patch" DocPatch(documents::DocPatch) writes: true,
    "doc.delete" DocDelete(documents::DocDelete) writes: true,
    "doc.index" DocIndex(documents::DocIndex) writes: true,
    "series.write" SeriesWrite(series::SeriesWrite) writes: true,
    "series.list" SeriesList(series::SeriesList) writes: false,
    "series.query" SeriesQuery(series::SeriesQuery) writes: false,
    "series.retention" SeriesRetention(series::SeriesRetention) writes: false,
    "series.expire" SeriesExpire(series::SeriesExpire) writes: false,
    "graph.node" GraphNode(graph::GraphNode) writes: true,
    "graph.edge" GraphEdge(graph::GraphEdge) writes: true,
    "graph.get" GraphGet(graph::GraphGet) writes: false,
    "graph.delete" GraphDelete(graph::GraphDelete) writes: true,
    "graph.neighbors" GraphNeighbors(graph::GraphNeighbors) writes: false,
    "graph.traverse" GraphTraverse(graph::GraphTraverse) writes: false,
    "graph.path" GraphPath(graph::GraphPath) writes: false,
}

impl Operation {
    /// Whether a primary of an earlier release would misread a filter, an order, a number or a partial policy.
    pub(crate) fn needs_current_primary(&self) -> bool {
        let has_conditions =
            |filter: &Option<Object>| filter.as_ref().is_some_and(|filter| !filter.is_empty());
        let has_marks = || serde_json::to_string(self).is_ok_and(|text| numbers::restore(&text) != text);

        match self {
            Self::DocFind(find) => has_conditions(&find.filter) || !find.sort.is_empty(),
            Self::SeriesRetention(policy) => policy.is_partial(),
            Self::DocCount(count) => has_conditions(&count.filter),
            Self::DocDelete(delete) => has_conditions(&delete.filter),
            Self::DocPatch(patch) => has_conditions(&patch.filter) || has_marks(),
            Self::Sql(_) | Self::DocPut(_) | Self::GraphNode(_) | Self::GraphEdge(_) => has_marks(),
            _ => false,
        }
    }
}

/// Runs one SQL statement.
#[derive(Serialize, Deserialize, JsonSchema)]
#[serde(deny_unknown_fields)]
pub struct SqlOperation {
    sql: String,
    #[serde(default)]
    parameters: Vec<Json>,
}

impl SqlOperation {
    fn run(&self, db: &Store<'_>) -> Result<Json, Error> {
        let (request, parameters) = json_digits::bind(&self.sql, &self.parameters);
        let result = db.select(&request, &parameters)?;
        let sql = self.sql.to_ascii_lowercase();
        if sql.contains("table") && sql.contains("object") && result.columns.is_empty() {
            attachments::add_checks(db)?;
        }
        let columns: Vec<_> = result.columns.iter().map(|column| &column.name).collect();
        let row = |row: &Vec<Value>| row.iter().map(Value::to_json).collect();
        let rows: Vec<Json> = result.rows.iter().map(row).collect();
        Ok(json!({ "columns": columns, "rows": rows, "changes": result.changes }))
    }
}

#[derive(Serialize, Deserialize)]
pub struct Transaction {
    pub operations: Vec<Operation>,
    /// The only time by which an operation may destroy data.
    pub retention_now: Timestamp,
    /// The time at which a shorter retention policy takes effect. `None` means at once.
    #[serde(default)]
    pub takes_effect: Option<Timestamp>,
    /// Adds one more result: the indexes of the truncated lists. Older nodes neither set nor read this field.
    #[serde(default)]
    pub reports_truncation: bool,
    /// Allows marked numbers in the results. Older nodes do not set this field.
    #[serde(default)]
    pub keeps_digits: bool,
}

impl Procedure for Transaction {
    const NAME: &'static str = "models.transaction";
    type Output = Vec<Json>;

    fn writes(&self) -> bool {
        self.operations.iter().any(Operation::writes)
    }

    fn run(&self, db: &Context<'_>) -> Result<Vec<Json>, Error> {
        let db = Store::new(db, self.retention_now, self.takes_effect);
        let mut results = Vec::new();
        let mut truncated = Vec::new();

        for (index, operation) in self.operations.iter().enumerate() {
            db.check()?;
            results.push(operation.run(&db).map_err(|error| match self.operations.len() {
                1 => error,
                _ => at(format_args!("operation {}", index + 1), error),
            })?);
            if db.is_truncated.take() {
                truncated.push(index);
            }
        }

        if !self.keeps_digits {
            results.iter_mut().try_for_each(unmark)?;
        }
        if self.reports_truncation {
            results.push(json!(truncated));
        }
        Ok(results)
    }
}

/// A transaction under a name that a primary of an earlier release refuses.
#[derive(Serialize, Deserialize)]
pub struct CurrentTransaction(pub Transaction);

impl Procedure for CurrentTransaction {
    const NAME: &'static str = "array filters, exact numbers and partial retention changes";
    type Output = Vec<Json>;

    fn writes(&self) -> bool {
        self.0.writes()
    }

    fn run(&self, db: &Context<'_>) -> Result<Vec<Json>, Error> {
        self.0.run(db)
    }
}
