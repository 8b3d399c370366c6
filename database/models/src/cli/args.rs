//! Command-line arguments. Most are the fields of an operation.

use crate::documents::{DocCount, DocDelete, DocFind, DocGet, DocIndex, DocPatch};
use crate::graph::{GraphDelete, GraphEdge, GraphGet, GraphNeighbors, GraphNode, GraphPath, GraphTraverse};
use crate::search::{SearchCreate, SearchDrop, SearchQuery};
use crate::series::promql::PromqlQuery;
use crate::series::{SeriesExpire, SeriesList, SeriesQuery, SeriesRetention};
use clap::{Args, Subcommand};
use std::path::PathBuf;

/// An operation and its database.
#[derive(Args)]
pub struct In<T: Args> {
    /// The database
    pub database: String,
    #[command(flatten)]
    pub operation: T,
}

#[derive(Subcommand)]
pub enum Command {
    /// Run SQL and other operations in one database transaction
    #[command(
        after_help = "Example:\n  stead transaction shop order.json\n\nThe file holds a JSON array of operations, such as:\n  [{\"op\": \"sql\", \"sql\": \"DELETE FROM cart\"}, {\"op\": \"graph.node\", \"id\": \"ada\"}]"
    )]
    Transaction {
        /// The database
        database: String,
        /// A JSON file of operations (default: standard input)
        file: Option<PathBuf>,
        /// Read the database as it was at this time or age
        #[arg(long, value_name = "TIME")]
        at: Option<String>,
    },
    /// Index and search the text of database tables
    #[command(
        subcommand,
        after_help = "Examples:\n  stead search create shop products name description\n  stead search query shop products 'green tea'"
    )]
    Search(Search),
    /// Store and find JSON documents in a database
    #[command(
        subcommand,
        after_help = "Examples:\n  stead doc put shop people people.json\n  stead doc find shop people '{\"age\": {\"$gt\": 30}}'"
    )]
    Doc(Doc),
    /// Write, query and expire time series in a database
    #[command(
        subcommand,
        after_help = "Examples:\n  echo 'cpu,host=a load=0.5' | stead series write shop\n  stead series query shop cpu --from 1h --every 5m"
    )]
    Series(Series),
    /// Edit and search the property graph of a database
    #[command(
        subcommand,
        after_help = "Examples:\n  stead graph edge shop ada follows grace\n  stead graph path shop ada linus"
    )]
    Graph(Graph),
    /// Store files for the OBJECT columns of a database
    #[command(
        subcommand,
        after_help = "Examples:\n  stead attachment add shop photo.jpg\n  stead attachment get shop CID > copy.jpg"
    )]
    Attachment(Attachment),
}

#[derive(Subcommand)]
pub enum Search {
    /// Create or replace the full-text index of a table
    #[command(
        after_help = "Example:\n  stead search create shop products name description --tokenizer porter"
    )]
    Create(In<SearchCreate>),
    /// Search a table, best match first
    #[command(after_help = "Example:\n  stead search query shop products 'green te*' --limit 10")]
    Query(In<SearchQuery>),
    /// Delete the full-text index of a table
    #[command(after_help = "Example:\n  stead search drop shop products")]
    Drop(In<SearchDrop>),
}

#[derive(Subcommand)]
pub enum Doc {
    /// Insert or replace documents, and print their ids
    #[command(after_help = "Example:\n  echo '{\"_id\": \"ada\", \"age\": 36}' | stead doc put shop people")]
    Put {
        /// The database
        database: String,
        /// The collection, which is created if necessary
        collection: String,
        /// A JSON object, a JSON array or JSON Lines (default: standard input)
        file: Option<PathBuf>,
    },
    /// Print a document
    #[command(after_help = "Example:\n  stead doc get shop people ada")]
    Get(In<DocGet>),
    /// Print the documents that match a filter
    #[command(
        after_help = "Example:\n  stead doc find shop people '{\"age\": {\"$gt\": 30}}' --sort -age --limit 10"
    )]
    Find(In<DocFind>),
    /// Count the documents that match a filter
    #[command(after_help = "Example:\n  stead doc count shop people '{\"address.city\": \"London\"}'")]
    Count(In<DocCount>),
    /// Apply a JSON merge patch to documents
    #[command(after_help = "Example:\n  stead doc patch shop people '{\"age\": 37}' --id ada")]
    Patch(In<DocPatch>),
    /// Delete documents
    #[command(after_help = "Example:\n  stead doc delete shop people --id ada")]
    Delete(In<DocDelete>),
    /// Create or drop an index on JSON paths
    #[command(after_help = "Example:\n  stead doc index shop people email --unique")]
    Index(In<DocIndex>),
}

#[derive(Subcommand)]
pub enum Series {
    /// Write points in InfluxDB line protocol
    #[command(after_help = "Example:\n  echo 'cpu,host=a load=0.5' | stead series write shop")]
    Write {
        /// The database
        database: String,
        /// The file (default: standard input)
        file: Option<PathBuf>,
        /// The unit of the timestamps: ns (default), us, ms, s, m or h
        #[arg(long)]
        precision: Option<String>,
    },
    /// List the series
    #[command(after_help = "Example:\n  stead series list shop cpu")]
    List(In<SeriesList>),
    /// Print points, or their aggregates by time bucket
    #[command(after_help = "Example:\n  stead series query shop cpu --tag host=a --from 1h --every 5m")]
    Query {
        #[command(flatten)]
        query: In<SeriesQuery>,
        /// Only series that have this tag value; may be repeated
        #[arg(long, value_name = "NAME=VALUE", value_parser = stead_cli::pair)]
        tag: Vec<(String, String)>,
    },
    /// Evaluate a PromQL expression
    #[command(
        after_help = "Example:\n  stead series promql shop 'avg by (host) (cpu_load)' --from 1h --step 5m"
    )]
    Promql(In<PromqlQuery>),
    /// Show, set or remove retention policies and rollups
    #[command(
        after_help = "Examples:\n  stead series retention shop --keep 7d --rollup 1h --keep-rollups 365d\n  stead series retention shop --rollup none\n\nAn option that you omit keeps its value."
    )]
    Retention(In<SeriesRetention>),
    /// Apply the retention policies now
    #[command(after_help = "Example:\n  stead series expire shop")]
    Expire(In<SeriesExpire>),
}

#[derive(Subcommand)]
pub enum Graph {
    /// Create or update a node
    #[command(
        after_help = "Example:\n  stead graph node shop ada --label person --properties '{\"age\": 36}'"
    )]
    Node(In<GraphNode>),
    /// Create or update an edge
    #[command(after_help = "Example:\n  stead graph edge shop ada follows grace")]
    Edge(In<GraphEdge>),
    /// Print a node
    #[command(after_help = "Example:\n  stead graph get shop ada")]
    Get(In<GraphGet>),
    /// Delete a node with its edges, or one edge
    #[command(after_help = "Example:\n  stead graph delete shop ada follows grace")]
    Delete(In<GraphDelete>),
    /// List the edges of a node
    #[command(after_help = "Example:\n  stead graph neighbors shop ada --direction in")]
    Neighbors(In<GraphNeighbors>),
    /// List the nodes within a number of edges from a node
    #[command(after_help = "Example:\n  stead graph traverse shop ada --depth 2 --label follows")]
    Traverse(In<GraphTraverse>),
    /// Find a shortest path
    #[command(after_help = "Example:\n  stead graph path shop london rome --weight km")]
    Path(In<GraphPath>),
}

#[derive(Subcommand)]
pub enum Attachment {
    /// Store a file or a copy of an object, and print its CID
    #[command(
        after_help = "Examples:\n  stead attachment add shop photo.jpg\n  stead attachment add shop --object photos/tea.jpg"
    )]
    Add {
        /// The database
        database: String,
        /// The local file
        #[arg(required_unless_present = "object", conflicts_with = "object")]
        file: Option<PathBuf>,
        /// An object to attach instead of a file
        #[arg(long, value_name = "BUCKET/KEY")]
        object: Option<String>,
    },
    /// Write an attachment to standard output
    #[command(after_help = "Example:\n  stead attachment get shop CID > photo.jpg")]
    Get {
        /// The database
        database: String,
        /// The attachment
        cid: String,
        /// Read from the database as it was at this time or age
        #[arg(long, value_name = "TIME")]
        at: Option<String>,
    },
    /// List attachments, and values of OBJECT columns that are missing
    #[command(after_help = "Example:\n  stead attachment list shop")]
    List {
        /// The database
        database: String,
    },
    /// Release the content that no database needs to garbage collection
    #[command(after_help = "Example:\n  stead attachment sweep")]
    Sweep,
}
